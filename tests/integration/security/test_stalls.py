"""A planted slow built-in stalls each member only once, and a slow machine moves no caller."""

import signal
import threading
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from faunadb.node.overload.stalls import STALL_S
from support.process.careless_built_ins import PROGRAM
from support.process.cluster import SECRET, MemberProcess, cluster
from support.process.markers import needs_root
from support.process.memory_limit import cpu_limit

pytestmark = pytest.mark.process
STALLS = "faunadb_evaluation_stalls_total"
SCHEMA = """
Collection.create({ name: "User" })
Function.create({ name: "logIn", role: "server",
  body: "password => Credential.all().first()!.login(password).secret" })
Role.create({ name: "visitor", membership: { resource: "User" }, privileges: [
  { resource: "logIn", actions: { call: true } },
  { resource: "User", actions: { create: true } }] })
null
"""
VISITOR = """
Credential.create({ document: User.create({}), password: "sesame" })
Key.create({ role: "visitor" }) { id, secret }
"""


def run(member: MemberProcess, secret: str, text: str) -> Any:
    headers = {"authorization": f"Bearer {secret}", "x-query-timeout-ms": "60000"}
    return member.query(text, 65, headers).data


def visitor_key(member: MemberProcess) -> dict[str, str]:
    run(member, SECRET, 'Database.create({ name: "app" }).name')
    run(member, f"{SECRET}:app:admin", SCHEMA)
    return run(member, f"{SECRET}:app:admin", VISITOR)


def test_slow_built_in_stalls_each_member_once_and_logins_keep_working() -> None:
    with cluster(3, programs=dict.fromkeys((1, 2, 3), PROGRAM)) as members:
        key = visitor_key(members.leader())
        secret = key["secret"]

        for member in members.members * 2:
            assert "private" == run(member, secret, "'private'.spin(120)")
            assert "a" == run(member, secret, "User.create({}); 'a'.spin(120)")

        for member in members.members:
            assert 1 == run(member, run(member, secret, "logIn('sesame')"), "1")
            assert 1 == member.metric(STALLS)
            assert 1 == member.metric("faunadb_caller_groups_moved")
        log = members[1].log.read_text()
        (entry,) = [line for line in log.splitlines() if "query_stalled_member" in line]
        assert "private" not in log
        assert f'moved="role_keys" database="/app" key="{key["id"]}"' in entry
        assert '?.spin(?)"' in entry


@pytest.fixture(scope="module")
def member() -> Iterator[MemberProcess]:
    with cluster(1, programs={1: PROGRAM}) as members:
        yield members.leader()


@pytest.fixture(scope="module")
def secret(member: MemberProcess) -> str:
    return visitor_key(member)["secret"]


def assert_delay_is_no_stall(member: MemberProcess, secret: str, text: str) -> None:
    """Run `text` on the event loop, and verify that its caller can still use that."""
    assert "a" == run(member, secret, text)
    assert 0 == member.metric(STALLS)
    busy_s = member.metric("faunadb_worker_busy_seconds_total")
    assert 1 == run(member, secret, "1")
    assert busy_s == member.metric("faunadb_worker_busy_seconds_total")


@pytest.mark.parametrize("text", ["'a'.block(300)", "'a'.collect(300)"])
def test_slow_disk_and_garbage_collection_are_no_stall(
    member: MemberProcess, secret: str, text: str
) -> None:
    assert_delay_is_no_stall(member, secret, text)


def test_root_secret_causes_no_stall(member: MemberProcess, secret: str) -> None:
    assert_delay_is_no_stall(member, f"{SECRET}:app:@role/visitor", "'a'.spin(150)")
    assert_delay_is_no_stall(member, secret, "'a'")


def test_busy_node_is_no_stall(member: MemberProcess, secret: str) -> None:
    """The member runs for a twentieth of the time."""
    stopped = threading.Event()

    def preempt() -> None:
        while not stopped.wait(0.01):
            member.signal(signal.SIGSTOP)
            stopped.wait(0.2)
            member.signal(signal.SIGCONT)

    with ExitStack() as stack:
        (thread := threading.Thread(target=preempt)).start()
        stack.callback(thread.join)
        stack.callback(stopped.set)
        assert_delay_is_no_stall(member, secret, "'a'.spin(40)")


@needs_root
def test_cpu_limit_is_no_stall() -> None:
    with cpu_limit(0.1) as limit, cluster(1, programs={1: PROGRAM}) as members:
        member = members.leader()
        secret = visitor_key(member)["secret"]
        (limit.path / "cgroup.procs").write_text(str(member.pid))

        assert_delay_is_no_stall(member, secret, "'a'.spin(40)")
        assert member.metric("faunadb_event_loop_delay_max_seconds") > STALL_S
