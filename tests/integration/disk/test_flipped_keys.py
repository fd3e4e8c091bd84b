"""Running members whose state has a flipped bit in a key (safety rule 18).

Each member must exit before it answers, and rebuild its state at the next start. The rule is in
`docs/internals/safety.md`.
"""

import os
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from faunadb.store.keyspace import keys
from fuzz.bit_flips.layout import Target, live_spans
from support.fql.workers import COUNT_IN_WORKER
from support.process.cluster import CONNECTION_ERRORS, Cluster, MemberProcess, cluster, wait_until
from support.process.workers import using_workers

pytestmark = pytest.mark.process
CORRUPTION = 78
BALANCE = 'Account.byId("1200")!.balance'
WITHDRAW = 'let a = Account.byId("1200")!; a.update({ balance: a.balance - 30 }).balance'
IN_WORKER = COUNT_IN_WORKER


def open_accounts(members: Cluster) -> None:
    """Create accounts with a balance of 100, and then empty one of them."""
    leader = members.leader()
    for text in (
        'Collection.create({ name: "Account" })',
        'Set.sequence(1000, 1400).forEach(n => Account.create({ id: "#{n}", balance: 100 }))',
        'Account.byId("1200")!.update({ balance: 0 })',
    ):
        assert leader.query(text, headers={"x-query-timeout-ms": "60000"}).status == 200
    for member in members.members:
        assert member.query(BALANCE).data == 0
        with using_workers(member):
            assert member.query(IN_WORKER).data, "a worker waits until the writes are stored"


def hide_newest_version(member: MemberProcess) -> None:
    """Flip the top bit of the timestamp in the key of the empty account's newest version."""
    path = next(member.data_dir.glob("state-*/data.mdb"))
    document = (1200).to_bytes(keys.ID_BYTES, "big")
    span = next(
        span
        for span in live_spans(path.read_bytes())
        if span.target is Target.KEYS and span.key[keys.HEAD_BYTES : -keys.SUFFIX_BYTES] == document
    )
    with path.open("r+b") as file:
        file.seek(span.offset + span.size - keys.SUFFIX_BYTES)
        file.write(bytes([span.key[-keys.SUFFIX_BYTES] ^ 0x80]))


def answer(member: MemberProcess, text: str) -> object:
    """Return the result of a query, or None if the member gives none."""
    with suppress(*CONNECTION_ERRORS):
        return member.query(text).body.get("data")
    return None


def assert_stops_and_recovers(member: MemberProcess, balance: int) -> None:
    assert member.exit_code() == CORRUPTION
    assert member.last_line()["reason"] == "state"
    member.start()
    wait_until(lambda: answer(member, BALANCE) is not None, "the member has rebuilt its state")
    assert member.query(BALANCE).data == balance


@pytest.mark.parametrize(
    "text",
    [
        pytest.param(BALANCE, id="read", marks=pytest.mark.extended),
        pytest.param(WITHDRAW, id="write"),
        pytest.param(f"{IN_WORKER}; {BALANCE}", id="worker-read", marks=pytest.mark.extended),
        pytest.param(f"{IN_WORKER}; {WITHDRAW}", id="worker-write"),
    ],
)
def test_member_stops_instead_of_using_an_old_version(text: str) -> None:
    with cluster(1) as members:
        open_accounts(members)
        hide_newest_version(members.leader())

        assert answer(members.members[0], text) is None

        assert_stops_and_recovers(members.members[0], 0)


@pytest.mark.extended
def test_follower_stops_when_it_applies_a_write_beside_the_damage() -> None:
    with cluster(3) as members:
        open_accounts(members)
        follower = members.followers()[0]
        hide_newest_version(follower)

        assert members.leader().query(WITHDRAW).data == -30

        assert_stops_and_recovers(follower, -30)


def test_crash_of_a_worker_starts_a_scrub() -> None:
    """No query reads the damaged key, and the next regular scrub is an hour away."""
    with cluster(1) as members:
        open_accounts(members)
        (member,) = members.members
        assert member.query(IN_WORKER).data == 5000
        hide_newest_version(member)

        for children in Path(f"/proc/{member.pid}/task").glob("*/children"):
            for worker in children.read_text().split():
                os.kill(int(worker), signal.SIGSEGV)
        answer(member, IN_WORKER)

        assert_stops_and_recovers(member, 0)
