"""The fencing record and its lease, with real members and a real S3 server (safety rule 38)."""

import http.client
import json
import shutil
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from support.process.archive import create_backup, running_archiver, write_mark
from support.process.cluster import Cluster, MemberProcess, cluster, wait_until
from support.process.standby import administer, running_replayer, seeded_standby, wait_for_replay
from support.s3 import S3Server, s3_server

pytestmark = pytest.mark.process
READ_MARK, WRITE_MARK = 'Mark.byId("1")!.t', 'Mark.byId("1")!.update({t: "probe"})'


class Relay(ThreadingHTTPServer):
    """One site's way to the S3 server. It can fail, or ignore the conditions of writes."""

    def __init__(self, server: S3Server) -> None:
        super().__init__(("127.0.0.1", 0), _Relayed)
        self.target, self.is_down, self.ignores_conditions = server, False, False

    def options(self, site: str, folder: Path) -> list[str]:
        """Return the options of members that reach the record through this relay."""
        (keys := folder / "keys").mkdir(exist_ok=True)
        (keys / "current").write_text("ab" * 32)
        url = self.target.url("fencing/orders").replace(
            self.target.endpoint, f"http://127.0.0.1:{self.server_port}"
        )
        return [
            *("--fencing-store", url, "--fencing-site", site, "--fencing-key-dir", str(keys)),
            *("--fencing-credentials-dir", str(self.target.credentials)),
        ]


class _Relayed(BaseHTTPRequestHandler):
    server: Relay

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if self.server.is_down:
            self.send_error(503)
            return
        target = self.server.target
        with closing(http.client.HTTPConnection(target.host, target.port)) as connection:
            connection.request(self.command, self.path, body, dict(self.headers))
            response = connection.getresponse()
            status, headers, data = response.status, response.getheaders(), response.read()
        if status == 412 and self.server.ignores_conditions:
            status, headers, data = 200, [("etag", '"other"')], b""
        self.send_response_only(status)
        for name, value in headers:
            self.send_header(name, value)
        self.send_header("connection", "close")
        self.end_headers()
        self.wfile.write(data)

    do_PUT = do_POST = do_DELETE = do_GET  # noqa: N815 - the names that the base class calls

    def log_message(self, *_arguments: Any, **_fields: Any) -> None:
        pass


@contextmanager
def relay(server: S3Server) -> Iterator[Relay]:
    with Relay(server) as running:
        threading.Thread(target=running.serve_forever, daemon=True).start()
        try:
            yield running
        finally:
            running.shutdown()


def two_sites(stack: ExitStack, folder: Path) -> tuple[Cluster, Relay, Cluster, S3Server]:
    """Return a primary, its relay, a standby, and the store of the record."""
    server, store = stack.enter_context(s3_server(folder / "s3")), folder / "east"
    east_relay, west_relay = stack.enter_context(relay(server)), stack.enter_context(relay(server))
    east = stack.enter_context(cluster(1, arguments=east_relay.options("east", folder)))
    stack.enter_context(running_archiver(east, store, east.members))
    assert 200 == east.leader().query('Collection.create({name: "Mark"})').status
    write_mark(east, "seed")
    create_backup(east, store)
    west = stack.enter_context(
        seeded_standby(store, 1, arguments=west_relay.options("west", folder))
    )
    stack.enter_context(running_replayer(west, store))
    return east, east_relay, west, server


def fencing(member: MemberProcess) -> dict[str, Any]:
    return member.status().get("fencing") or {}


def has_saved_lease(member: MemberProcess) -> bool:
    is_saved = (member.data_dir / "LEASE").exists() and fencing(member)["lease_ms"] > 0
    return is_saved and not member.status()["cluster_role"]["fencing"]["is_overridden"]


def write_error(members: Cluster) -> str:
    """Write, and return the code of the error or ""."""
    code: str = members.leader().query(WRITE_MARK).body.get("error", {}).get("code", "")
    return code


def succeed(members: Cluster, *arguments: str) -> None:
    result = administer(members, *arguments)
    assert 0 == result.returncode, result.stderr


@pytest.mark.gate
def test_superseded_primary_stops_and_stays_stopped(tmp_path: Path) -> None:
    with ExitStack() as stack:
        east, east_relay, west, server = two_sites(stack, tmp_path)
        east_relay.ignores_conditions = True
        east[1].kill()
        east[1].start()
        assert "conditional writes" in administer(east, "fencing", "set").stderr
        east_relay.ignores_conditions = False
        wait_until(lambda: administer(east, "fencing", "set").returncode == 0, "fencing is on")
        wait_for_replay(west, shared_ts := write_mark(east, "shared"))

        east_relay.is_down = True
        succeed(west, "standby", "promote", "--accept-data-loss")
        assert "" == write_error(west)
        lost_ts = write_mark(east, "only in the east")
        east_relay.is_down = False

        lacking = wait_until(lambda: fencing(east[1]).get("unreplicated"), "the east is fenced")
        assert shared_ts <= lacking["after_ts"] < lost_ts <= lacking["until_ts"]
        assert "faunadb_fenced 1.0" in east[1].admin("/metrics").body
        (record,) = (server.data / "fencing" / "orders").iterdir()
        record.unlink()
        east[1].kill()
        east[1].start()
        # A member that has just started may first ask for a retry. It must apply no write.
        [code] = wait_until(lambda: {write_error(east)} - {"limit_exceeded"}, "a final response")
        assert "read_only_standby" == code
        assert "only in the east" == east.leader().query(READ_MARK).data
        assert "" == write_error(west)


def test_restart_and_election_do_not_cost_the_lease(tmp_path: Path) -> None:
    with (
        s3_server(tmp_path / "s3") as server,
        relay(server) as way,
        cluster(3, arguments=way.options("east", tmp_path)) as east,
    ):
        assert 200 == east.leader().query('Collection.create({name: "Mark"})').status
        write_mark(east, "first")
        succeed(east, "fencing", "set", "--lease", "3600")
        wait_until(lambda: all(map(has_saved_lease, east.members)), "every member has a lease")

        way.is_down = True
        (first := east.leader()).kill()
        assert "" == write_error(east)
        first.start()
        east.move_leadership(first)

        assert "" == write_error(east)
        assert fencing(first)["lease_ms"] > 0


def test_lease_expires_and_a_failover_waits_it_out(tmp_path: Path) -> None:
    with ExitStack() as stack:
        east, east_relay, west, _ = two_sites(stack, tmp_path)
        succeed(east, "fencing", "set", "--lease", "20")
        wait_until(lambda: has_saved_lease(east[1]), "the member has a lease")
        last_ts = write_mark(east, "leased")
        east_relay.is_down = True

        promotion = {"accept_data_loss": True}
        while west.leader().admin("/cluster/promote", promotion).status != 200:
            last_ts = east.leader().query(WRITE_MARK).body.get("txn_ts") or last_ts
        assert "lease_expired" == write_error(east)
        assert last_ts < west.leader().status()["promotion"]["ts"]
        assert "" == write_error(west)

        succeed(east, "fencing", "override-lease")
        assert "" == write_error(east)
        east_relay.is_down = False
        wait_until(lambda: write_error(east) == "read_only_standby", "the east is fenced")


def test_volume_that_is_reverted_to_before_a_demotion_accepts_no_writes(tmp_path: Path) -> None:
    role_file, snapshot = tmp_path / "role.json", tmp_path / "snapshot"
    with cluster(1, arguments=["--role-file", str(role_file)]) as east:
        member = east[1]
        assert 200 == east.leader().query('Collection.create({name: "Mark"})').status
        write_mark(east, "before")
        member.kill()
        shutil.copytree(member.data_dir, snapshot)
        member.start()
        assert 200 == east.leader().admin("/cluster/demote", {}).status
        role = member.status()["cluster_role"]
        role_file.write_text(json.dumps(role))
        member.kill()
        shutil.rmtree(member.data_dir)
        shutil.copytree(snapshot, member.data_dir)
        member.start()

        assert "read_only_standby" == write_error(east)
        assert member.status()["cluster_role"]["is_primary"]
