"""Tests of `faunadb dev --demo` and `faunadb dev --members`."""

import json
import os
import re
import shutil
import signal
import socket
from pathlib import Path

import httpx
import pytest

from faunadb.cli.demo import EXAMPLES, load_demo
from faunadb.cli.dev_cluster import member_settings
from faunadb.server.dev import dev_settings
from faunadb.server.process.exit_codes import IO_ERROR, USAGE
from faunadb.server.settings import Address
from support.fql.workers import SUM_IN_WORKER
from support.process.cluster import SECRET, TIMEOUT_S, run_program, wait_until
from support.process.dev_server import DevServer, dev_server, free_listen_address
from support.process.interpreters import LIKE_MACOS

pytestmark = pytest.mark.process
COUNTS = "[Author, Book, Customer, Order].map(each => each.all().count())"


def members_of(server: DevServer) -> dict[int, tuple[str, int]]:
    """Return the endpoint and the PID that were printed for each member."""
    lines = re.findall(r"member (\d) +(http\S+) +PID (\d+)", server.log.read_text())
    return {int(number): (endpoint, int(pid)) for number, endpoint, pid in lines}


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


def test_demo_loads_once_and_its_examples_work(tmp_path: Path) -> None:
    with dev_server(tmp_path, "--demo") as server:
        assert f"{server.endpoint}/console/" in server.log.read_text()
        assert [11, 24, 11, 60] == server.query(COUNTS)
        books, author, order = map(server.query, EXAMPLES)
        assert {"name": "H. G. Wells"} == books["data"][0]["author"]
        assert 3 == len(author["books"])
        assert 15.9 == order["total"]
        token = server.query('Credential.byDocument(Customer("301"))!.login("demo").secret')
        assert [11, 24, 1, 7] == server.query(COUNTS, secret=token)
        server.query('Order("1001")!.delete(); Order("1002")!.delete(); null')

    with dev_server(tmp_path, "--demo") as server:
        assert [11, 24, 11, 59] == server.query(COUNTS)
        server.query('Database.create({ name: "own" }); null')
        server.query('Collection.create({ name: "Note" }); null', secret=f"{SECRET}:own:admin")
        assert "not loaded" in load_demo(server.endpoint, f"{SECRET}:own:admin")


def test_misspelled_field_is_an_error_unless_type_checking_is_turned_off(tmp_path: Path) -> None:
    """The long query runs in a worker, which must have the member's setting."""
    typo = "Book.where(.prise != 9).count()"
    long = f"{SUM_IN_WORKER}; {typo}"
    with (
        dev_server(tmp_path, "--demo") as server,
        pytest.raises(AssertionError, match="Did you mean `price`"),
    ):
        server.query(typo)

    with dev_server(tmp_path, "--no-typecheck") as server:
        assert [24, 24] == [server.query(typo), server.query(long)]


@pytest.mark.extended
def test_killed_leader_is_restarted_and_catches_up(tmp_path: Path) -> None:
    with dev_server(tmp_path, "--members", "3", "--demo") as server:
        members = members_of(server)
        pid = int(server.await_output(r"kill -KILL (\d+)")[1])
        [number] = [number for number, member in members.items() if member[1] == pid]
        os.kill(pid, signal.SIGKILL)
        server.await_output(rf"(?s)member {number} has stopped.*member {number} has caught up")
        assert [11, 24, 11, 60] == server.query(COUNTS, endpoint=members[number][0])


def test_members_fail_over_restart_and_never_outlive_the_supervisor(tmp_path: Path) -> None:
    with dev_server(tmp_path, "--members", "3", secret="weak") as server:
        members = members_of(server)
        assert [1, 2, 3] == list(members)
        server.query('Collection.create({ name: "Note" }); null', secret="weak")
        foreign = httpx.get(
            f"{server.endpoint}/ping", headers={"host": "evil.example"}, trust_env=False
        )
        assert 403 == foreign.status_code
        pid = int(server.await_output(r"kill -STOP (\d+)")[1])
        os.kill(pid, signal.SIGSTOP)
        server.await_output(rf"\(PID (?!{pid}\))\d+\) is the leader")
        server.process.send_signal(signal.SIGINT)
        assert 0 == server.process.wait(TIMEOUT_S)
        assert not any(is_running(pid) for _, pid in members.values())

    with dev_server(tmp_path, "--members", "3", listen=server.listen) as server:
        members = members_of(server)
        assert 0 == server.query("Note.all().count()", endpoint=members[3][0])
        server.process.kill()
        wait_until(lambda: not any(is_running(p) for _, p in members.values()), "members exit")

    for options in ((), ("--members", "2", "--listen", server.listen)):
        refused = run_program("dev", "--data-dir", str(tmp_path / "data"), *options, check=False)
        assert USAGE == refused.returncode
        assert "belongs to a cluster" in refused.stderr


def test_member_that_exits_with_an_error_does_not_stop_the_others(tmp_path: Path) -> None:
    with dev_server(tmp_path, "--members", "3") as server:
        shutil.rmtree(tmp_path / "data" / "member-3" / "wal")
        server.await_output(r'member 3 exited with code \d+: \{"reason"')
        server.await_output("member 3 has stopped; restarting it")

        assert 2 == server.query("1 + 1")


def test_members_without_linux_calls_serve_all_addresses_and_end_with_the_supervisor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTHONPATH", str(LIKE_MACOS), prepend=os.pathsep)
    port = int(free_listen_address().partition(":")[2])
    with dev_server(tmp_path, "--members", "3", listen=f"0.0.0.0:{port}") as server:
        endpoints, pids = zip(*members_of(server).values(), strict=True)
        assert tuple(f"http://127.0.0.1:{port + offset}" for offset in (0, 3, 6)) == endpoints
        assert 2 == server.query("1 + 1", endpoint=f"http://127.0.0.9:{port + 3}")
        headers = {"authorization": f"Bearer {SECRET}"}
        listed = httpx.get(f"{endpoints[1]}/cluster/1", headers=headers, trust_env=False).json()
        assert endpoints == tuple(each["endpoint"] for each in listed["members"])

    wait_until(lambda: not any(map(is_running, pids)), "members exit")


def test_cluster_with_an_address_for_each_member_keeps_them(tmp_path: Path) -> None:
    hosts = ["127.0.0.1", "127.0.0.2"]
    (tmp_path / "members.json").write_text(json.dumps([{"host": h, "port": 8445} for h in hosts]))

    members = member_settings(dev_settings(tmp_path, Address("localhost", 9000), SECRET), 2)

    assert [Address(host, 9000) for host in hosts] == [each.client_listen for each in members]


def test_busy_port_is_named(tmp_path: Path) -> None:
    listen = free_listen_address()
    host, _, port = listen.partition(":")
    with socket.create_server((host, int(port) + 2)):
        refused = run_program(
            "dev", "--members", "3", "--data-dir", str(tmp_path), "--listen", listen, check=False
        )

    assert IO_ERROR == refused.returncode
    assert f"cannot listen on {host}:{int(port) + 2}: Address already in use" in refused.stderr
