"""A cluster of real member processes on loopback addresses, for tests and benchmarks.

    with cluster(3) as members:      # three voters that accept writes
        members.leader().kill()      # SIGKILL
        members.leader()             # waits for the next leader

Invariants:
- Every process is started through `setpriv --pdeathsig KILL` and is killed by PID when the context
  exits, even after an exception.
- Conditions are polled, with timeouts far above the expected duration.
- The members' output is kept in `.run/logs/process/`.

Note: all members use the same three ports, each on its own IP address. A member assumes that its
own client port applies to every member when it reports their endpoints to clients.
"""

import contextlib
import http.client
import json
import os
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from faunadb.cli.dev_ca import write_dev_ca
from faunadb.net.tls import client_context
from support.process.failure_logs import watch_log

ROOT = Path(__file__).parents[3]
LOGS = ROOT / ".run" / "logs" / "process"
PROGRAM = (sys.executable, "-P", "-m", "faunadb")
DIE_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL", "--")  # killed when the starting thread exits
TIMEOUT_S = 60.0  # about twenty times the longest expected wait
REQUEST_TIMEOUT_S = 20.0
POLL_INTERVAL_S = 0.02
SECRET = "test-root-secret-4kP9zQ7m"
CONNECTION_ERRORS = (OSError, http.client.HTTPException)


class WaitTimeout(Exception):
    """A condition did not become true before its timeout."""


def wait_until[T](
    condition: Callable[[], T | None], description: str, limit_s: float = TIMEOUT_S
) -> T:
    """Poll `condition` and return its first truthy value. Raises `WaitTimeout`."""
    deadline_s = time.monotonic() + limit_s
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline_s:
            raise WaitTimeout(f"timed out after {limit_s:.0f} s waiting until {description}")
        time.sleep(POLL_INTERVAL_S)


@dataclass(frozen=True)
class Response:
    """An HTTP status and the decoded body."""

    status: int
    body: Any

    @property
    def data(self) -> Any:
        """The query result. Asserts that the query succeeded."""
        assert self.status == 200, f"{self.status}: {self.body}"
        return self.body["data"]


@dataclass(frozen=True)
class MemberAddress:
    """A member's ID, IP address and ports."""

    id: int
    host: str
    client_port: int
    admin_port: int
    peer_port: int
    peer_listen: str = ""  # if set, the member listens here, and a relay must serve `peer_port`

    @property
    def url_host(self) -> str:
        return f"[{self.host}]" if ":" in self.host else self.host

    @property
    def name(self) -> str:
        return f"{self.url_host}:{self.peer_port}"

    @property
    def endpoint(self) -> str:
        return f"http://{self.url_host}:{self.client_port}"

    @property
    def admin_endpoint(self) -> str:
        return f"https://{self.url_host}:{self.admin_port}"


@dataclass
class MemberProcess:
    """A `faunadb serve` process that can be started and stopped repeatedly."""

    address: MemberAddress
    data_dir: Path
    arguments: Sequence[str]
    operator_tls: Path
    log: Path
    program: Sequence[str] = PROGRAM
    environment: Mapping[str, str] = field(default_factory=dict)
    process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        """Start the process, which must not be running."""
        assert self.process is None or self.process.poll() is not None, (
            "the member is already running"
        )
        watch_log(self.log)
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [*DIE_WITH_PARENT, *self.program, *self.arguments],
                stdout=log,
                stderr=log,
                stdin=subprocess.DEVNULL,
                env={**os.environ, **self.environment},
            )

    @property
    def pid(self) -> int:
        assert self.process is not None
        return self.process.pid

    def signal(self, number: int) -> None:
        os.kill(self.pid, number)

    def kill(self) -> None:
        """Send SIGKILL if the process is running, and wait for it to exit."""
        if self.process is not None and self.process.poll() is None:
            self.process.kill()
            self.process.wait()

    def exit_code(self, limit_s: float = TIMEOUT_S) -> int:
        """Wait for the process to exit and return its exit code."""
        assert self.process is not None
        return self.process.wait(limit_s)

    def last_line(self) -> dict[str, Any]:
        """Return the last line of the log, parsed as JSON."""
        line = self.log.read_text().rstrip().rpartition("\n")[2]
        record: dict[str, Any] = json.loads(line)
        return record

    def rss_bytes(self) -> int:
        """Return the resident memory of the main process, excluding workers."""
        pages = int(Path(f"/proc/{self.pid}/statm").read_text().split()[1])
        return pages * os.sysconf("SC_PAGESIZE")

    # ------------------------------------------------------------ requests

    def query(
        self,
        text: str,
        timeout_s: float = REQUEST_TIMEOUT_S,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Run a query on a new connection. May raise `CONNECTION_ERRORS`."""
        body = json.dumps({"query": text}).encode()
        return self.post(body, timeout_s, headers)

    def post(
        self,
        body: bytes,
        timeout_s: float = REQUEST_TIMEOUT_S,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Send `body` unchanged to the query endpoint."""
        address = self.address
        connection = http.client.HTTPConnection(
            address.host, address.client_port, timeout=timeout_s
        )
        all_headers = {"authorization": f"Bearer {SECRET}", **(headers or {})}
        try:
            connection.request("POST", "/query/1", body, all_headers)
            response = connection.getresponse()
            return Response(response.status, json.loads(response.read()))
        finally:
            connection.close()

    def admin(self, path: str, body: Any = None) -> Response:
        """Call the admin API with the operator's certificate. May raise `CONNECTION_ERRORS`.

        The method is GET if `body` is None, and POST otherwise.
        """
        connection = http.client.HTTPSConnection(
            self.address.host,
            self.address.admin_port,
            timeout=REQUEST_TIMEOUT_S,
            context=client_context(self.operator_tls),
        )
        try:
            method = "GET" if body is None else "POST"
            connection.request(method, path, None if body is None else json.dumps(body))
            response = connection.getresponse()
            return Response(response.status, _decode_body(response))
        finally:
            connection.close()

    def status(self) -> dict[str, Any]:
        """Return the body of `GET /cluster`, or {} if the request fails."""
        try:
            response = self.admin("/cluster")
        except CONNECTION_ERRORS:
            return {}
        return response.body if response.status == 200 else {}

    def metric(self, name: str) -> float:
        """Return the value of a metric without labels."""
        lines = self.admin("/metrics").body.splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def wait_for_log(self, text: str) -> None:
        """Wait until the log contains `text`. A member can log a change after it is visible."""
        wait_until(lambda: text in self.log.read_text(), f"the member logs {text!r}")

    def is_leader(self) -> bool:
        return self.status().get("role") == "leader"


class Cluster:
    """The member processes of one cluster. Create it with `cluster`."""

    def __init__(self, members: list[MemberProcess], folder: Path, cluster_id: str) -> None:
        self.members, self.folder, self.cluster_id = members, folder, cluster_id

    def __getitem__(self, number: int) -> MemberProcess:
        """Return the member with this ID. IDs start at 1."""
        return self.members[number - 1]

    @property
    def alive(self) -> list[MemberProcess]:
        return [m for m in self.members if m.process is not None and m.process.poll() is None]

    def leader(self) -> MemberProcess:
        """Wait for a leader that has confirmed its quorum, and return it."""
        return wait_until(self._leader, "a leader is elected")

    def _leader(self) -> MemberProcess | None:
        for member in self.alive:
            status = member.status()
            if status.get("role") == "leader" and status.get("configuration") is not None:
                return member
        return None

    def followers(self) -> list[MemberProcess]:
        leader = self.leader()
        return [member for member in self.alive if member is not leader]

    def move_leadership(self, target: MemberProcess) -> None:
        """Request transfers until `target` is the leader."""

        def try_transfer() -> bool:
            leader = self.leader()
            if leader is not target:
                leader.admin("/cluster/transfer", {"to": target.address.id})
            return leader is target

        wait_until(try_transfer, f"member {target.address.id} is the leader")

    def form(self) -> None:
        """Bootstrap the first member, add the others as voters and enable writes."""
        first = self.members[0]
        wait_until(first.status, "the first member responds")
        body = {"cluster_id": self.cluster_id, "incarnation": 1}
        assert first.admin("/cluster/init", body).status == 200
        wait_until(first.is_leader, "the first member is the leader")
        self.add_voters(self.members[1:])
        self.enable_writes(len(self.members))

    def add_voters(self, members: Sequence[MemberProcess]) -> None:
        """Add running, empty members as learners, then promote them."""
        for member in members:
            added = {"id": member.address.id, "name": member.address.name}
            self.change_membership("add_learner", partial(_unchanged, added))
        for member in members:
            self.change_membership("promote", partial(_caught_up, member_id=member.address.id))

    def replace_voter(self, old: MemberProcess, new: MemberProcess) -> None:
        """Add a running, empty member as a learner, then swap it for `old` as the operator does."""
        added = {"id": new.address.id, "name": new.address.name}
        self.change_membership("add_learner", partial(_unchanged, added))
        caught_up = partial(_caught_up, member_id=new.address.id)
        self.change_membership("swap", caught_up, outgoing=old.address.id)

    def enable_writes(self, voters: int) -> None:
        """Enable client writes as soon as the cluster has `voters` voters."""
        wait_until(
            lambda: self.leader().admin("/cluster/open", {"voters": voters}).status == 200,
            "writes are enabled",
        )

    def change_membership(
        self, op: str, select_member: Callable[[dict[str, Any]], dict[str, Any]], **fields: int
    ) -> None:
        """Retry a membership change until it is committed, following leadership changes.

        `select_member` builds the request's `member` field from the leader's status. It returns {}
        if the change is not possible yet. `fields` are added to the request.
        """

        def attempt() -> bool:
            leader = self.leader()
            status = leader.status()
            member = select_member(status)
            if not member or not status.get("configuration"):
                return False
            body = {"op": op, "member": member, "if": status["configuration"]["id"], **fields}
            try:
                return leader.admin(
                    "/cluster/membership", body
                ).status == 200 or self._is_committed(op, member)
            except CONNECTION_ERRORS:
                return False

        wait_until(attempt, f"{op} is committed")

    def _is_committed(self, op: str, member: dict[str, Any]) -> bool:
        """Return whether a change is committed, in case its response was lost."""
        configuration = self.leader().status().get("configuration") or {}
        kind = "learners" if op == "add_learner" else "voters"
        ids = {peer["id"] for peer in configuration.get(kind, ())}
        return bool(configuration) and (member["id"] in ids) != (op == "remove")

    def wait_for_catch_up(self) -> None:
        """Wait until every running member has applied the leader's current commit index."""
        commit = self.leader().status()["commit"]
        for member in self.alive:
            wait_until(
                partial(_has_applied, member, commit),
                f"member {member.address.id} has applied {commit}",
            )

    def kill_all(self) -> None:
        for member in self.members:
            if member.process is not None and member.process.poll() is None:
                with contextlib.suppress(ProcessLookupError):
                    member.signal(signal.SIGCONT)
            member.kill()


def _decode_body(response: http.client.HTTPResponse) -> Any:
    """Decode the body as JSON, text or bytes, according to its content type."""
    block, kind = response.read(), response.headers.get("content-type", "")
    if "json" in kind:
        return json.loads(block)
    return block.decode() if "text" in kind else block


def _has_applied(member: MemberProcess, index: int) -> bool:
    applied: int = member.status().get("applied", 0)
    return applied >= index


def _unchanged(member: dict[str, Any], status: dict[str, Any]) -> dict[str, Any]:
    return member


def _caught_up(status: dict[str, Any], *, member_id: int) -> dict[str, Any]:
    for member in status.get("members") or ():
        if member["id"] == member_id and member["caught_up"] and member["nonce"]:
            return {"id": member_id, "nonce": member["nonce"]}
    return {}


@contextlib.contextmanager
def cluster(
    count: int,
    *,
    formed: bool = True,
    started: bool = True,
    programs: Mapping[int, Sequence[str]] | None = None,
    environments: Mapping[int, Mapping[str, str]] | None = None,
    member_addresses: Sequence[MemberAddress] | None = None,
    folder: Path | None = None,
    https: bool = False,
    arguments: Sequence[str] = (),
) -> Iterator[Cluster]:
    """Run `count` members. With `formed`, they are voters that accept writes.

    Without `started`, the caller starts them.
    `programs` and `environments` are keyed by member ID. `member_addresses` defaults to free
    loopback addresses. `folder` is removed on exit. With `https`, clients must trust `tls/ca.crt`
    in that folder. `arguments` are added to the command line of every member.
    """
    folder = folder or Path(tempfile.mkdtemp(prefix="fauna-process-"))
    result = Cluster([], folder, uuid.uuid4().hex)
    member_addresses = member_addresses or free_addresses(count)
    tls, secret = folder / "tls", folder / "root-secret"
    secret.write_text(SECRET)
    make_certificates(tls, result.cluster_id, member_addresses)
    logs = LOGS / folder.name
    logs.mkdir(parents=True)
    for address in member_addresses:
        member = MemberProcess(
            address=address,
            data_dir=folder / f"data-{address.id}",
            arguments=[
                *serve_arguments(folder, result.cluster_id, address),
                *(["--client-tls-dir", str(tls / f"m{address.id}")] if https else []),
                *arguments,
            ],
            operator_tls=tls / "operator",
            log=logs / f"member-{address.id}.log",
            program=(programs or {}).get(address.id, PROGRAM),
            environment=(environments or {}).get(address.id, {}),
        )
        result.members.append(member)
    try:
        for member in result.members if started else ():
            member.start()
        if formed:
            result.form()
        yield result
    finally:
        result.kill_all()
        shutil.rmtree(folder, ignore_errors=True)


def serve_arguments(folder: Path, cluster_id: str, address: MemberAddress) -> list[str]:
    """Return the `faunadb` arguments that start the member at `address`."""
    options = {
        "--data-dir": folder / f"data-{address.id}",
        "--cluster-id": cluster_id,
        "--incarnation": 1,
        "--member-id": address.id,
        "--name": address.name,
        "--tls-dir": folder / "tls" / f"m{address.id}",
        "--root-secret-file": folder / "root-secret",
        "--api-listen": f"{address.url_host}:{address.client_port}",
        "--admin-listen": f"{address.url_host}:{address.admin_port}",
        "--peer-listen": address.peer_listen or address.name,
    }
    return ["serve", *(str(arg) for pair in options.items() for arg in pair)]


def make_certificates(
    folder: Path, cluster_id: str, member_addresses: Sequence[MemberAddress]
) -> None:
    """Write what `faunadb dev-ca` writes, without the cost of another process."""
    hosts = {f"m{address.id}": [address.host] for address in member_addresses}
    write_dev_ca(folder, cluster_id, hosts, now=datetime.now(UTC))


def run_program(*args: str, check: bool = True) -> subprocess.CompletedProcess[str]:
    """Run a `faunadb` command to completion. With `check`, assert that it succeeded."""
    completed = subprocess.run(
        [*DIE_WITH_PARENT, *PROGRAM, *args],
        capture_output=True,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert not check or completed.returncode == 0, f"{args}: {completed.stdout}{completed.stderr}"
    return completed


def free_addresses(count: int) -> list[MemberAddress]:
    """Return loopback addresses on which the same three ports are free."""
    while True:
        net = f"127.{random.randint(64, 250)}.{random.randint(1, 250)}"
        base = random.randint(20_000, 32_000)  # below the ephemeral port range
        hosts = [f"{net}.{number + 1}" for number in range(count)]
        if all(is_free(host, base + offset) for host in hosts for offset in range(3)):
            return [
                MemberAddress(number + 1, host, base, base + 1, base + 2)
                for number, host in enumerate(hosts)
            ]


def is_free(host: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except OSError:
            return False
    return True
