"""The systems under test, each as a context manager that starts and stops its processes."""

import base64
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from functools import cache, partial
from pathlib import Path
from typing import Any

import httpx
from bench.compare import workloads
from bench.compare.capture import SECRET_PLACEHOLDER, capture, python_query
from bench.compare.programs import ETCD, POSTGRES, install
from bench.compare.workloads import Document, Operation, Workload
from fauna.client import Client

from support.process.cluster import (
    DIE_WITH_PARENT,
    Cluster,
    MemberAddress,
    MemberProcess,
    cluster,
    free_addresses,
    is_free,
    wait_until,
)

TIMEOUT_S = 60.0
CATCH_UP_S_MAX = 600.0
LOAD_BATCH = 1000
ETCD_OPERATIONS_MAX = 128  # in one transaction
STREAMS = 64  # clients that share one HTTP/2 connection
POSTGRES_POOL = 64  # connections; further clients wait for one, as they would at a pooler
Job = dict[str, Any]  # fields of `job` in loadgen/main.go


class System(ABC):
    """A running system. `pids` are its server processes, with the leader's first."""

    pids: Sequence[int]

    @abstractmethod
    def load(self, collection: str, documents: Sequence[Document], *, ids: bool = True) -> None:
        """Insert documents in batches. With `ids`, the ID of each is its `key` field."""

    @abstractmethod
    def job(self, workload: Workload, clients: int, *, multiplexed: bool) -> Job:
        """Return the system's part of a job for the load generator."""

    def settle(self) -> None:  # noqa: B027 - optional
        """Finish the work that follows a load, so that it does not disturb a measurement."""

    def build_index(self) -> None:
        """Add an index to `Item` and wait until it can be used."""
        raise NotImplementedError


def batches(documents: Sequence[Document], size: int) -> Iterator[Sequence[Document]]:
    return (documents[start : start + size] for start in range(0, len(documents), size))


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value, separators=(",", ":"))


def job_operation(
    share: float, operation: Operation, request: Sequence[Any], count_label: str = ""
) -> Job:
    """Return an `operation` of the load generator. `request` is a statement and its arguments."""
    fields = {
        "Share": share,
        "NewKey": operation.new_key,
        "Statement": request[0],
        "Arguments": [_text(argument) for argument in request[1:]],
        "Expect": operation.expect,
        "Documents": str(operation.documents),
        "Label": operation.label or count_label,
    }
    return fields if operation.number is None else fields | {"Number": str(operation.number)}


def _endpoints(addresses: Sequence[MemberAddress]) -> list[str]:
    return [f"{address.host}:{address.client_port}" for address in addresses]


# ---------------------------------------------------------------- this database


@cache
def driver_requests(protocol: str) -> tuple[Sequence[tuple[str, str]], Mapping[str, str]]:
    """Return a driver's headers, and its body for the `repr` of each operation's template."""
    templates = [op.fql for each in workloads.workloads(0).values() for _, op in each.operations]
    captured = capture(protocol, templates)
    return captured.headers, dict(zip(map(repr, templates), captured.bodies, strict=True))


class Fauna(System):
    """Members of this database, used with a key of the role `server`."""

    def __init__(self, members: Cluster) -> None:
        self.members, self.leader = members, members.leader()
        self.targets: list[MemberProcess] = [self.leader, *members.followers()]
        self.pids = [member.pid for member in self.targets]
        self.extra_headers: list[tuple[str, str]] = []
        for query in workloads.FQL_SCHEMA:
            assert self.leader.query(query).data
        self._secret = self.leader.query('Key.create({role: "server"}).secret').data
        timeout = timedelta(seconds=TIMEOUT_S)
        self._client = Client(self.leader.address.endpoint, self._secret, query_timeout=timeout)

    def load(self, collection: str, documents: Sequence[Document], *, ids: bool = True) -> None:
        if definition := workloads.FQL_ON_DEMAND.get(collection):
            assert self.leader.query(definition).data
        for batch in batches(documents, LOAD_BATCH):
            values = [{"id": str(each["key"]), **each} for each in batch] if ids else batch
            text = f".forEach(document => {collection}.create(document))"
            self.query("", values, text)

    def query(self, *template: Any) -> Any:
        """Return the result of a query that is given as alternating text and values."""
        return self._client.query(python_query(template)).data

    def settle(self) -> None:
        self.members.wait_for_catch_up()

    def build_index(self) -> None:
        start_s = time.monotonic()
        assert self.leader.query(workloads.FQL_NEW_INDEX).data
        while self.leader.query("Item.definition.indexes.byPrice.status").data != "complete":
            time.sleep(0.1 + (time.monotonic() - start_s) / 10)  # each poll costs CPU time
        assert self.leader.query("Item.byPrice(1).first()!.price").data == 1

    def job(self, workload: Workload, clients: int, *, multiplexed: bool) -> Job:  # noqa: ARG002
        protocol = "http2" if multiplexed else "http1"
        headers, bodies = driver_requests(protocol)
        return {
            "Protocol": protocol,
            "Endpoints": _endpoints([member.address for member in self.targets]),
            "ClientsPerConnection": STREAMS if multiplexed else 1,
            "Headers": [
                (name, value.replace(SECRET_PLACEHOLDER, self._secret))
                for name, value in (*headers, *self.extra_headers)
            ],
            "Operations": [
                job_operation(share, op, ("", bodies[repr(op.fql)]), '"data"')
                for share, op in workload.operations
            ],
        }


def environment_of(checkout: Path) -> dict[str, str]:
    """Return the environment in which `faunadb` is imported from a checkout."""
    return {"PYTHONPATH": str(checkout / "database"), "PYTHONDONTWRITEBYTECODE": ""}


def python_of(checkout: Path) -> str:
    """Return the Python of a checkout, which has its own libraries after `make dev` there."""
    own = checkout / ".venv/bin/python"
    return str(own) if own.exists() else sys.executable


def program_of(checkout: Path) -> tuple[str, ...]:
    """Return the command `faunadb` of a checkout, which needs `environment_of`."""
    return python_of(checkout), "-P", "-m", "faunadb"


def verify_checkout(checkout: Path) -> None:
    """Compile a checkout's modules, and assert that members would really import them."""
    command = [python_of(checkout), "-P", "-c", "import faunadb.cli.main as m; print(m.__file__)"]
    imported = subprocess.check_output(command, env=os.environ | environment_of(checkout))
    assert Path(imported.decode()).is_relative_to(checkout), f"{checkout} is not a checkout"


@contextmanager
def members_of(checkout: Path, voters: int, spares: int = 0) -> Iterator[tuple[Cluster, Cluster]]:
    """Yield a cluster of voters, and running empty members that can be added to it."""
    count = voters + spares
    programs = dict.fromkeys(range(1, count + 1), program_of(checkout))
    environments = dict.fromkeys(programs, environment_of(checkout))
    with cluster(count, formed=False, programs=programs, environments=environments) as everyone:
        members = Cluster(everyone.members[:voters], everyone.folder, everyone.cluster_id)
        members.form()
        yield members, Cluster(everyone.members[voters:], everyone.folder, everyone.cluster_id)


def add_learner(members: Cluster, learner: MemberProcess) -> None:
    added = {"id": learner.address.id, "name": learner.address.name}
    members.change_membership("add_learner", lambda _: added)


def wait_until_applied(member: MemberProcess, index: int) -> None:
    def has_applied() -> bool:
        time.sleep(0.1)  # each poll costs a TLS handshake
        return bool(member.status().get("applied", 0) >= index)

    wait_until(has_applied, "the new member has caught up", CATCH_UP_S_MAX)


@contextmanager
def faunadb(checkout: Path, count: int) -> Iterator[System]:
    with members_of(checkout, count) as (members, _):
        yield Fauna(members)


# ---------------------------------------------------------------- etcd


class Etcd(System):
    """Members of etcd, which store each document as JSON under `COLLECTION/KEY`."""

    def __init__(self, pids: Mapping[MemberAddress, int]) -> None:
        for address in pids:
            wait_until(partial(is_listening, address), "etcd listens")
        leader = wait_until(lambda: next(filter(_is_etcd_leader, pids), None), "etcd has a leader")
        self._addresses = sorted(pids, key=lambda address: address != leader)
        self.pids = [pids[address] for address in self._addresses]

    def load(self, collection: str, documents: Sequence[Document], *, ids: bool = True) -> None:
        assert ids

        def put(document: Document) -> dict[str, Any]:
            pair = {"key": f"{collection}/{document['key']}", "value": _text(document)}
            return {
                "requestPut": {k: base64.b64encode(v.encode()).decode() for k, v in pair.items()}
            }

        with httpx.Client(timeout=TIMEOUT_S, trust_env=False) as client:
            for batch in batches(documents, ETCD_OPERATIONS_MAX):
                url = f"{self._addresses[0].endpoint}/v3/kv/txn"
                client.post(url, json={"success": list(map(put, batch))}).raise_for_status()

    def job(self, workload: Workload, clients: int, *, multiplexed: bool) -> Job:  # noqa: ARG002
        operations = []
        for share, op in workload.operations:
            method, *arguments = op.etcd
            operation = job_operation(share, op, (f"/etcdserverpb.KV/{method}", *arguments))
            if method == "Put":  # its response has no document
                operation |= {"Expect": [], "Documents": "0"}
            operations.append(operation)
        return {
            "Protocol": "grpc",
            "Endpoints": _endpoints(self._addresses),
            "ClientsPerConnection": STREAMS if multiplexed else 1,
            "Operations": operations,
        }


def is_listening(address: MemberAddress) -> bool:
    return not is_free(address.host, address.client_port)


def _is_etcd_leader(address: MemberAddress) -> bool:
    metrics = httpx.get(f"{address.endpoint}/metrics", timeout=TIMEOUT_S, trust_env=False)
    return "etcd_server_is_leader 1" in metrics.text.splitlines()


@contextmanager
def etcd(count: int) -> Iterator[System]:
    addresses = free_addresses(count)
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-etcd-")))
        pids = {}
        for address in addresses:
            options = {
                "name": f"m{address.id}",
                "data-dir": folder / str(address.id),
                "listen-client-urls": address.endpoint,
                "advertise-client-urls": address.endpoint,
                "listen-peer-urls": f"http://{address.name}",
                "initial-advertise-peer-urls": f"http://{address.name}",
                "initial-cluster": ",".join(f"m{a.id}=http://{a.name}" for a in addresses),
                "log-level": "fatal",
            }
            arguments = [f"--{name}={value}" for name, value in options.items()]
            command = [*DIE_WITH_PARENT, str(install(ETCD)), *arguments]
            member = stack.enter_context(subprocess.Popen(command))
            stack.callback(member.kill)
            pids[address] = member.pid
        yield Etcd(pids)


# ---------------------------------------------------------------- PostgreSQL

POSTGRES_SETTINGS = """
unix_socket_directories = ''
shared_buffers = 256MB
max_connections = 200
max_parallel_maintenance_workers = 0  # parallel plans would need more CPU time
max_parallel_workers_per_gather = 0
log_min_messages = panic
"""


def run_in_shell(shell: subprocess.Popen[str], text: str, echo: str) -> str:
    """Return the output of statements in an SQL shell, whose command `echo` prints a word."""
    assert shell.stdin is not None
    assert shell.stdout is not None
    print(text, f"{echo} end", sep="\n", file=shell.stdin, flush=True)
    lines = []
    while (line := shell.stdout.readline()) != "end\n":
        assert line, f"the SQL shell failed at: {text[:100]}"
        lines.append(line)
    return "".join(lines).strip()


class Postgres(System):
    """A primary with its standbys. Only the primary serves queries, as only it is linearizable."""

    def __init__(self, url: str, psql: subprocess.Popen[str], pids: Sequence[int]) -> None:
        self.url, self._psql, self.pids = url, psql, pids

    def sql(self, text: str) -> str:
        """Run statements in the one open session and return their output."""
        return run_in_shell(self._psql, text, "\\echo")

    def load(self, collection: str, documents: Sequence[Document], *, ids: bool = True) -> None:
        columns = "(id, doc) select (d->'key')::bigint, d" if ids else "(doc) select d"
        for batch in batches(documents, LOAD_BATCH):
            source = f"jsonb_array_elements('{_text(batch)}') d"
            self.sql(f"insert into {collection} {columns} from {source};")

    def settle(self) -> None:
        self.sql("vacuum analyze item, warmup, record, product, customer;")

    def build_index(self) -> None:
        self.sql(workloads.SQL_NEW_INDEX)

    def job(self, workload: Workload, clients: int, *, multiplexed: bool) -> Job:  # noqa: ARG002
        return {
            "Protocol": "postgres",
            "Endpoints": [self.url],
            "ClientsPerConnection": -(-clients // POSTGRES_POOL),
            "Operations": [job_operation(share, op, op.sql) for share, op in workload.operations],
        }


def postgres_command(program: str, *arguments: object) -> list[str]:
    # PostgreSQL refuses to run as root. In a user namespace, it still owns root's files.
    user = ("unshare", "--map-user=1000", "--map-group=1000") if os.geteuid() == 0 else ()
    path = install(POSTGRES).with_name(program)
    return [*user, *DIE_WITH_PARENT, str(path), *map(str, arguments)]


def start_postgres(stack: ExitStack, folder: Path, address: MemberAddress) -> int:
    place = ("-h", address.host, "-p", address.client_port)
    server = stack.enter_context(
        subprocess.Popen(postgres_command("postgres", "-D", folder, *place))
    )
    stack.callback(server.send_signal, signal.SIGQUIT)  # also ends its child processes
    is_ready = postgres_command("pg_isready", "--quiet", "--username=bench", *place)
    wait_until(lambda: subprocess.call(is_ready) == 0, "PostgreSQL accepts connections")
    return server.pid


@contextmanager
def postgres(count: int) -> Iterator[Postgres]:
    """Run a primary and `count - 1` standbys. A commit waits for the disk of any one standby."""
    primary, *standbys = free_addresses(count)
    url = f"postgresql://bench@{primary.host}:{primary.client_port}/postgres?sslmode=disable"
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-postgres-")))
        data = folder / "primary"
        options = (
            "--username=bench",
            "--auth=trust",
            "--no-locale",
            "--encoding=UTF8",
            "--no-sync",
        )
        subprocess.check_output(postgres_command("initdb", *options, data))
        with (data / "postgresql.conf").open("a") as settings:
            settings.write(POSTGRES_SETTINGS)
            settings.write("synchronous_standby_names = 'ANY 1 (*)'\n" if standbys else "")
        (data / "pg_hba.conf").write_text("host all,replication all 127.0.0.0/8 trust\n")
        pids = [start_postgres(stack, data, primary)]
        for standby in standbys:
            copy = folder / f"standby-{standby.id}"
            options = ("-d", url, "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
            subprocess.check_output(postgres_command("pg_basebackup", *options, "-D", copy))
            pids.append(start_postgres(stack, copy, standby))
        command = postgres_command("psql", "-XqAt", "--set=ON_ERROR_STOP=1", url)
        psql = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        stack.callback(stack.enter_context(psql).kill)
        system = Postgres(url, psql, pids)
        in_quorum = "select count(*) from pg_stat_replication where sync_state = 'quorum';"
        wait_until(lambda: int(system.sql(in_quorum)) == len(standbys), "the standbys replicate")
        system.sql(workloads.SQL_SCHEMA)
        yield system
