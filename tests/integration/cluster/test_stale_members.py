"""Members whose state is stale or has another history (rule 18 in `docs/internals/safety.md`)."""

import os
import signal
from pathlib import Path

import pytest
from msgspec.structs import replace

from faunadb.disk import checkpoint
from faunadb.disk.marker_files import decode_redundant_marker
from faunadb.state_machine import StateHash
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import PAGE_BYTES
from faunadb.store.replicated.metadata import metadata_pair, read_metadata
from fuzz.bit_flips.layout import Target, live_spans
from support.disk.edit import edited_state
from support.fql.workers import COUNT_IN_WORKER
from support.process.cluster import CONNECTION_ERRORS, MemberProcess, cluster, wait_until
from support.process.workers import using_workers

pytestmark = pytest.mark.process
CORRUPTION = 78
ACCOUNT = keys.document_prefix(0, 1024, 500)
BALANCE = "Account(500)!.balance"
READ_IN_WORKER = COUNT_IN_WORKER  # It waits until all earlier writes are stored.


def balance(member: MemberProcess) -> object:
    try:
        return member.query(BALANCE).body.get("data")
    except CONNECTION_ERRORS:
        return None


def account_leaf(member: MemberProcess) -> tuple[Path, int, bytes]:
    """Return the state file, and the offset and contents of the page with the account's version."""
    with using_workers(member):
        assert member.query(READ_IN_WORKER).data
    (path,) = member.data_dir.glob("state-*/data.mdb")
    data = path.read_bytes()
    spans = (span for span in live_spans(data) if span.target is Target.KEYS)
    offset = next(span.offset for span in spans if span.key.startswith(ACCOUNT))
    offset -= offset % PAGE_BYTES
    return path, offset, data[offset : offset + PAGE_BYTES]


@pytest.mark.parametrize("role", ["leader", pytest.param("follower", marks=pytest.mark.extended)])
def test_only_the_member_with_a_stale_page_is_repaired(role: str) -> None:
    with cluster(3) as members:
        leader = members.leader()
        stale = leader if role == "leader" else members.followers()[0]
        healthy = [member for member in members.members if member is not stale]
        assert leader.query('Collection.create({name: "Account"})').data
        leader.query("Set.sequence(1, 1000).forEach(id => Account.create({id: id, balance: 100}))")
        assert leader.query("Account(500)!.update({balance: 100})").data
        _, _, old = account_leaf(stale)
        assert leader.query("Account(500)!.update({balance: 0})").data
        path, offset, _ = account_leaf(stale)
        with path.open("r+b") as file:
            os.pwrite(file.fileno(), old[8:], offset + 8)  # after the page's own number
        assert 100 == balance(stale)

        written = leader.query(f"Account(500)!.update({{balance: {BALANCE} - 30}}).balance")

        assert (CORRUPTION, "state") == (stale.exit_code(), stale.last_line()["reason"])
        for reporter in healthy if role == "leader" else ():
            (mismatch,) = reporter.status()["mismatches"]
            assert written.body["txn_ts"] == mismatch["txn_ts"]
            assert ["Account(500)"] == [each["name"] for each in mismatch["documents"]]
            assert 'documents="Account(500)"' in reporter.admin("/metrics").body
            reporter.wait_for_log("transaction_mismatch")
        stale.start()
        wait_until(lambda: balance(stale) == written.data, "the stale member is repaired")
        before = f"Time.epoch({written.body['txn_ts'] - 1}, 'microseconds')"
        assert 0 == stale.query(f"at ({before}) {{ {BALANCE} }}").data
        assert 3 == len(members.alive)
        stale.kill()
        stale.start()
        finding = f'part="state",wrong_writes="{"possible" if role == "leader" else "no"}"'
        wait_until(lambda: balance(stale) == written.data, "the member serves again")
        assert [stale] == [each for each in members.alive if finding in each.admin("/metrics").body]


def alerts(member: MemberProcess) -> bool:
    return "\nfaunadb_members_diverged 1.0" in member.admin("/metrics").body


def is_confirmed(member: MemberProcess) -> bool:
    """Return whether the member's hash counts toward a majority against another member."""
    marker = (member.data_dir / checkpoint.NAME).read_bytes()
    return decode_redundant_marker(checkpoint.MAGIC, checkpoint.Checkpoint, marker).is_confirmed


def files_of(member: MemberProcess) -> dict[Path, int]:
    paths = [*member.data_dir.glob("wal/0*"), *member.data_dir.glob("state-*/data.mdb")]
    return {path: path.stat().st_mtime_ns for path in (*paths, member.data_dir / "CHECKPOINT")}


def test_member_with_another_history_stops_and_keeps_its_files() -> None:
    """Its state is consistent in itself, so no scrub can find the difference."""
    with cluster(3) as members:
        leader, (odd, other) = members.leader(), members.followers()
        assert leader.query('Collection.create({name: "Account"})').data
        wait_until(lambda: is_confirmed(leader) and is_confirmed(other), "the first comparison")
        odd.signal(signal.SIGTERM)
        assert 0 == odd.exit_code()
        with edited_state(odd.data_dir) as engine, engine.write() as writer:
            record = read_metadata(writer)
            pairs = [(ACCOUNT + keys.suffix(1), mvcc.encode_version({"balance": 1}, None))]
            state_hash = StateHash(record.state_hash)
            state_hash.add(pairs)
            record = replace(record.with_sizes(pairs), state_hash=state_hash.digest())
            writer.put_many([*pairs, metadata_pair(record)])

        odd.start()

        assert (CORRUPTION, "diverged") == (odd.exit_code(), odd.last_line()["reason"])
        kept = files_of(odd)
        odd.start()
        assert (CORRUPTION, "diverged") == (odd.exit_code(), odd.last_line()["reason"])
        assert kept == files_of(odd)
        wait_until(lambda: alerts(leader) and alerts(other), "the others raise the alert")
        assert leader.query("Account.create({})").data
