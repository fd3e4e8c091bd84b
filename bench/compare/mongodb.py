"""A MongoDB replica set as a system under test."""

import json
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from bench.compare.measure import exchange_line
from bench.compare.programs import LOADGEN, MONGODB, install
from bench.compare.systems import (
    LOAD_BATCH,
    TIMEOUT_S,
    Job,
    System,
    batches,
    is_listening,
    job_operation,
)
from bench.compare.workloads import Document, Workload

from support.process.cluster import DIE_WITH_PARENT, MemberAddress, free_addresses, wait_until

DURABLE = {"w": "majority", "j": True}
INDEXES = {"Item": {"category": 1, "_id": 1}, "User": {"city": 1, "age": 1}}


class MongoDB(System):
    """Members whose primary serves every command, with the read concern `read_concern`.

    A `majority` read can be stale after a failover. A `linearizable` read cannot.
    """

    def __init__(self, shell: subprocess.Popen[str], pids: Mapping[MemberAddress, int]) -> None:
        self._shell, self.pids, self.read_concern = shell, list(pids.values()), "linearizable"
        self.primary = _host(next(iter(pids)))
        members = [
            {"_id": number, "host": _host(address), "priority": int(number == 0)}
            for number, address in enumerate(pids)
        ]
        self.run({"replSetInitiate": {"_id": "bench", "members": members}}, "admin")
        wait_until(self._is_formed, "MongoDB has a primary and its secondaries", TIMEOUT_S)
        for collection, key in INDEXES.items():
            self.create_index(collection, key)

    def create_index(self, collection: str, key: Mapping[str, int]) -> None:
        index = {"name": "secondary", "key": key}
        self.run({"createIndexes": collection, "indexes": [index], "writeConcern": DURABLE})

    def run(self, command: Mapping[str, Any], database: str = "bench") -> Any:
        return json.loads(exchange_line(self._shell, json.dumps({**command, "$db": database})))

    def _is_formed(self) -> bool:
        """Return whether the primary accepts writes, and all other members vote as secondaries."""
        status = self.run({"replSetGetStatus": 1}, "admin")
        states = [member["stateStr"] for member in status["members"]]
        return bool(
            states.count("SECONDARY") + 1 == len(states) == status["votingMembersCount"]
            and self.run({"hello": 1})["isWritablePrimary"]
        )

    def load(self, collection: str, documents: Sequence[Document], *, ids: bool = True) -> None:
        everywhere = DURABLE | {"w": len(self.pids)}  # so that no member is still catching up
        for batch in batches(documents, LOAD_BATCH):
            values = [{"_id": each["key"], **each} for each in batch] if ids else batch
            self.run({"insert": collection, "documents": values, "writeConcern": everywhere})

    def job(self, workload: Workload, clients: int, *, multiplexed: bool) -> Job:  # noqa: ARG002
        operations = []
        for share, op in workload.operations:
            command = {**op.mongodb, "$db": "bench"}
            if "insert" in command:  # its response has no document
                command["writeConcern"] = DURABLE
                checks = {"Expect": ['"n":1,'], "Documents": "0"}
            else:
                command["readConcern"], checks = {"level": self.read_concern}, {}
            operations.append(job_operation(share, op, ("", command), '"count"') | checks)
        return {
            "Protocol": "mongodb",
            "Endpoints": [self.primary],
            "ClientsPerConnection": 1,
            "Operations": operations,
        }


def _host(address: MemberAddress) -> str:
    return f"{address.host}:{address.client_port}"


@contextmanager
def mongodb(count: int) -> Iterator[MongoDB]:
    """Run a replica set in which only the first member can become the primary."""
    addresses = free_addresses(count)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-mongodb-")))
        pids = {}
        for address in addresses:
            (data := folder / str(address.id)).mkdir()
            options = {
                "replSet": "bench",
                "dbpath": data,
                "logpath": data / "log",
                "bind_ip": address.host,
                "port": address.client_port,
                "wiredTigerCacheSizeGB": 0.5,
            }
            arguments = [f"--{name}={value}" for name, value in options.items()]
            command = [*DIE_WITH_PARENT, str(install(MONGODB)), "--nounixsocket", *arguments]
            member = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL))
            stack.callback(member.kill)
            pids[address] = member.pid
        for address in addresses:
            wait_until(partial(is_listening, address), "MongoDB listens", TIMEOUT_S)
        command = [*DIE_WITH_PARENT, str(install(LOADGEN)), _host(addresses[0])]
        pipe = subprocess.PIPE
        shell = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)
        stack.callback(stack.enter_context(shell).kill)
        yield MongoDB(shell, pids)
