"""The supervisor behind `faunadb dev --members`: several real members on one address.

Each member is a child process that runs the same server as `faunadb serve`. It has three
consecutive ports, for clients, the admin API and its peers. Only the first can be exposed beyond
the loopback interface. An existing cluster keeps the addresses that it has recorded.

    {directory}/members.json    the members' peer addresses, which the cluster has recorded
    {directory}/member-N/       the data directory of member N, and member-N.log its log
    {directory}/tls/            certificates, replaced at each start
    {directory}/root-secret

Invariants:
- No member outlives the supervisor. The members are killed if the supervisor is killed.
- Each step of forming the cluster is derived from the leader's status, so a start that was
  interrupted is completed by the next one.
"""

import asyncio
import contextlib
import datetime as dt
import fcntl
import ipaddress
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import msgspec

from faunadb.cli.dev_ca import OPERATOR, write_dev_ca
from faunadb.cli.output import echo
from faunadb.disk.identity import NAME as IDENTITY_NAME
from faunadb.net.admin_client import AdminClient
from faunadb.net.tls import client_context, split_name, with_port
from faunadb.raft.entries import MemberId
from faunadb.server.dev import MEMBERS_FILE, exposure_warning
from faunadb.server.process.exit_codes import IDENTITY_OR_CORRUPTION, IO_ERROR, USAGE, fail
from faunadb.server.settings import Address, MemberSettings

PORTS_PER_MEMBER = 3
ALL_ADDRESSES = ("", "0.0.0.0")  # noqa: S104 - only if --listen asks for it
POLL_S = 0.25
STATUS_TIMEOUT_S = 2.0  # a frozen member must not delay the reports about the others for long
CHANGE_TIMEOUT_S = 15.0
RESTART_DELAY_S = 10
STOP_S_MAX = 10.0
Status = dict[str, Any]  # the response of `GET /cluster`


def member_settings(base: MemberSettings, count: int) -> list[MemberSettings]:
    """Return the settings of `count` members, the first of which listens where `base` does.

    Exits if the address cannot be used.
    """
    listen = base.client_listen
    port_max = 2**16 - PORTS_PER_MEMBER * count
    is_exposed = listen.host in ALL_ADDRESSES
    host = "127.0.0.1" if is_exposed or listen.host == "localhost" else listen.host
    if not (_is_loopback(host) and 0 < listen.port <= port_max):
        fail(
            USAGE,
            "usage",
            "with --members, --listen must be 0.0.0.0 or an IPv4 loopback address, and a port "
            f"between 1 and {port_max}, such as 127.0.0.1:8443, but it is {listen}",
        )
    peers = _recorded_peers(base.data_dir) or [
        Address(host, listen.port + PORTS_PER_MEMBER * index + 2) for index in range(count)
    ]
    if (len(peers), peers[0].host) != (count, host) or (is_exposed and peers[-1].host != host):
        fail(
            USAGE,
            "usage",
            f"{base.data_dir} belongs to a cluster with --members {len(peers)} that starts at "
            f"{peers[0].host}; use these values or choose another --data-dir",
        )
    to_client_port = listen.port - peers[0].port
    return [
        replace(
            base,
            data_dir=base.data_dir / f"member-{number}",
            member_id=MemberId(number),
            name=str(peer),
            client_listen=Address(
                listen.host if is_exposed else peer.host, peer.port + to_client_port
            ),
            admin_listen=Address(peer.host, peer.port + to_client_port + 1),
            peer_listen=peer,
            tls_dir=base.data_dir / "tls" / f"member-{number}",
            root_secret_file=base.data_dir / "root-secret",
        )
        for number, peer in enumerate(peers, 1)
    ]


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.IPv4Address(host).is_loopback
    except ValueError:
        return False


def _recorded_peers(directory: Path) -> list[Address]:
    path = directory / MEMBERS_FILE
    if (directory / IDENTITY_NAME).exists():
        fail(USAGE, "usage", f"{directory} belongs to a single member; choose another --data-dir")
    try:
        return msgspec.json.decode(path.read_bytes(), type=list[Address]) if path.exists() else []
    except msgspec.DecodeError as error:
        fail(IDENTITY_OR_CORRUPTION, "corrupt", f"{path}: {error}; choose another --data-dir")


def decode_settings(encoded: str) -> MemberSettings:
    """Return the settings that the supervisor passed to a member."""
    return msgspec.json.decode(encoded, type=MemberSettings, dec_hook=lambda _, text: Path(text))


@dataclass
class _Member:
    """One child process. `restart_at_s` is set while it waits to be started again."""

    settings: MemberSettings
    process: subprocess.Popen[bytes] | None = None
    restart_at_s: float | None = None
    is_returning: bool = False  # it was restarted and has not caught up yet

    @property
    def log(self) -> Path:
        return self.settings.data_dir.with_suffix(".log")

    @property
    def endpoint(self) -> str:
        return f"http://{with_port(self.settings.name, self.settings.client_listen.port)}"

    @property
    def pid(self) -> int:
        assert self.process is not None
        return self.process.pid

    def start(self) -> None:
        settings = msgspec.json.encode(self.settings, enc_hook=str).decode()
        command = [sys.executable, "-P", "-m", "faunadb", "dev-member", str(os.getpid()), settings]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(  # noqa: S603 - our own program
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,  # Ctrl-C must reach only the supervisor
            )
        self.restart_at_s = None


class _Supervisor:
    """Forms the cluster, restarts members that were stopped, and reports what happens."""

    def __init__(self, members: list[_Member], client: AdminClient) -> None:
        self._members = members
        self._client = client
        self._leader: int | None = None  # the ID that was last reported

    async def form(self) -> None:
        """Return when every member is a voter that knows the leader, and writes are enabled."""
        while True:
            self._restart_exited(is_forming=True)
            statuses = await self._statuses()
            leader = _leader_status(statuses)
            if leader is None:
                if len(statuses) == len(self._members) and all(
                    status["state"] == "waiting" for status in statuses
                ):
                    body = {"cluster_id": statuses[0]["cluster_id"], "incarnation": 1}
                    await self._post(1, "/cluster/init", body)
            elif step := self._next_step(leader):
                await self._post(leader["member_id"], *step)
            elif sum(bool(s["open"] and s["leader"]) for s in statuses) == len(self._members):
                self._leader = leader["member_id"]
                return
            await asyncio.sleep(POLL_S)

    def _next_step(self, leader: Status) -> tuple[str, dict[str, Any]] | None:
        """Return the path and body of the next request. A refused request is simply repeated."""
        configuration = leader["configuration"]
        voters = {peer["id"] for peer in configuration["voters"]}
        nonces = {peer["id"]: peer["nonce"] for peer in leader["members"]}
        for member in self._members:
            number = member.settings.member_id
            if number in voters:
                continue
            if number in {peer["id"] for peer in configuration["learners"]}:
                change = {"op": "promote", "member": {"id": number, "nonce": nonces.get(number)}}
            else:
                added = {"id": number, "name": member.settings.name}
                change = {"op": "add_learner", "member": added}
            return "/cluster/membership", {**change, "if": configuration["id"]}
        return None if leader["open"] else ("/cluster/open", {"voters": len(self._members)})

    def describe(self) -> str:
        """Return the list of members, with instructions for causing a failover."""
        assert self._leader is not None
        lines = [
            f"  member {number}  {member.endpoint}  PID {member.pid}"
            + ("  leader" if number == self._leader else "")
            for number, member in enumerate(self._members, 1)
        ]
        pid = self._members[self._leader - 1].pid
        return "\n".join([
            *lines,
            "To watch a failover, run one of these in another terminal:",
            f"  kill -KILL {pid}  # crashes the leader; it is restarted after {RESTART_DELAY_S} s",
            f"  kill -STOP {pid}  # freezes the leader until you run: kill -CONT {pid}",
        ])  # fmt: skip

    async def watch(self) -> None:
        """Report leader changes and restart members, until cancelled."""
        while True:
            await asyncio.sleep(POLL_S)
            self._restart_exited(is_forming=False)
            leader = _leader_status(await self._statuses())
            number = None if leader is None else leader["member_id"]
            if number != self._leader:
                self._leader = number
                if leader is None:
                    _report("no member responds as the leader")
                else:
                    pid = self._members[leader["member_id"] - 1].pid
                    _report(f"member {number} (PID {pid}) is the leader in term {leader['term']}")
            for progress in leader["members"] if leader else ():
                member = self._members[progress["id"] - 1]
                if member.is_returning and progress["caught_up"]:
                    member.is_returning = False
                    _report(f"member {progress['id']} has caught up")

    def _restart_exited(self, *, is_forming: bool) -> None:
        """Restart each member some time after it has exited. An error at startup is final."""
        for number, member in enumerate(self._members, 1):
            assert member.process is not None
            code = member.process.poll()
            if code is None:
                continue
            if member.restart_at_s is None:
                if code > 0:
                    line = member.log.read_text(errors="replace").strip().rpartition("\n")[2]
                    detail = f"member {number} exited with code {code}: {line} (see {member.log})"
                    if is_forming:
                        raise _MemberFailed(code, detail)
                    _report(detail)
                member.restart_at_s = time.monotonic() + RESTART_DELAY_S
                member.is_returning = False
                _report(f"member {number} has stopped; restarting it in {RESTART_DELAY_S} s")
            elif time.monotonic() >= member.restart_at_s:
                member.start()
                member.is_returning = True
                _report(f"member {number} is starting again with PID {member.pid}")

    async def _statuses(self) -> list[Status]:
        addresses = [str(member.settings.admin_listen) for member in self._members]
        found = await self._client.survey(addresses, timeout_s=STATUS_TIMEOUT_S)
        return [each.report for each in found if each.report is not None]

    async def _post(self, number: int, path: str, body: dict[str, Any]) -> None:
        """Request a change from a member, and ignore any failure."""
        url = f"https://{self._members[number - 1].settings.admin_listen}{path}"
        with contextlib.suppress(OSError, ValueError):
            await self._client.post(url, body, timeout_s=CHANGE_TIMEOUT_S)


class _MemberFailed(Exception):
    """A member exited with an error. The arguments are its exit code and a message."""


def _leader_status(statuses: list[Status]) -> Status | None:
    """Return the status of the member that a majority has just confirmed as its leader."""
    confirmed = [status for status in statuses if status["configuration"] is not None]
    return max(confirmed, key=lambda status: status["term"], default=None)


def _report(text: str) -> None:
    echo(f"{time.strftime('%H:%M:%S')} {text}")


def run_dev_cluster(
    base: MemberSettings, count: int, secret: str, on_ready: Callable[[str], None]
) -> None:
    """Run `count` members until SIGTERM or SIGINT. `on_ready` gets the first member's URL."""
    members = [_Member(settings) for settings in member_settings(base, count)]
    if warning := exposure_warning(base, secret):
        echo(warning, err=True)
    with _locked(base.data_dir):
        _check_ports(members)
        _write_files(base, members, secret)
        try:
            asyncio.run(_supervise(base.data_dir, members, on_ready))
        except _MemberFailed as error:
            fail(error.args[0], "member-failed", error.args[1])


async def _supervise(
    directory: Path, members: list[_Member], on_ready: Callable[[str], None]
) -> None:
    started_s = time.monotonic()
    task = asyncio.current_task()
    assert task is not None
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, task.cancel)
    tls = client_context(directory / "tls" / OPERATOR)
    try:
        async with contextlib.aclosing(AdminClient(lambda: tls)) as client:
            echo(f"Starting {len(members)} members. Their logs are in {directory}.")
            for member in members:
                member.start()
            supervisor = _Supervisor(members, client)
            await supervisor.form()
            endpoint = members[0].endpoint
            await asyncio.to_thread(on_ready, endpoint)
            echo(supervisor.describe())
            echo(
                f"faunadb dev is ready after {time.monotonic() - started_s:.2f} s: "
                f"{endpoint}  data in {directory}"
            )
            await supervisor.watch()
    except asyncio.CancelledError:
        pass
    finally:
        _stop([member.process for member in members if member.process is not None])


def _stop(processes: list[subprocess.Popen[bytes]]) -> None:
    for process in processes:
        process.terminate()
        process.send_signal(signal.SIGCONT)  # the user may have frozen it
    deadline_s = time.monotonic() + STOP_S_MAX
    for process in processes:
        try:
            process.wait(max(deadline_s - time.monotonic(), 0))
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


@contextlib.contextmanager
def _locked(directory: Path) -> Iterator[None]:
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            detail = f"another process is using {directory}; stop it or choose another --data-dir"
            fail(IO_ERROR, "in-use", detail)
        yield


def _check_ports(members: list[_Member]) -> None:
    for settings in (member.settings for member in members):
        for address in (settings.client_listen, settings.admin_listen, settings.peer_listen):
            assert address is not None
            try:
                socket.create_server((address.host, address.port)).close()
            except OSError as error:
                fail(
                    IO_ERROR,
                    "io",
                    f"cannot listen on {address}: {os.strerror(error.errno or 0)}. The members "
                    f"need {PORTS_PER_MEMBER * len(members)} ports from that of --listen on. Stop "
                    "the process that uses this one, or choose another port with --listen.",
                )


def _write_files(base: MemberSettings, members: list[_Member], secret: str) -> None:
    directory = base.data_dir
    all_settings = [member.settings for member in members]
    if not (directory / MEMBERS_FILE).exists():
        unfinished = directory / f"{MEMBERS_FILE}.new"
        unfinished.write_bytes(msgspec.json.encode([each.peer_listen for each in all_settings]))
        unfinished.rename(directory / MEMBERS_FILE)
    (directory / "root-secret").touch(mode=0o600)
    (directory / "root-secret").write_text(secret)
    shutil.rmtree(directory / "tls", ignore_errors=True)
    hosts = {each.data_dir.name: [split_name(each.name)[0]] for each in all_settings}
    now = dt.datetime.fromtimestamp(time.time(), dt.UTC)
    write_dev_ca(directory / "tls", base.cluster_id.hex(), hosts, now=now)
