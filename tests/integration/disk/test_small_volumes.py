"""Members on real file systems of the smallest supported size (safety rules 17, 21 and 30).

History expires after a second here, instead of 25 minutes.
"""

import contextlib
import json
import random
import string
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path

import pytest

from faunadb.disk.space import MIB
from faunadb.store.history.mvcc_gc import SWEEP_PAUSE_US
from support.process import shifted_clock, short_history
from support.process.cluster import (
    PROGRAM,
    SECRET,
    TIMEOUT_S,
    Cluster,
    MemberProcess,
    Response,
    cluster,
    wait_until,
)
from support.process.markers import needs_root
from support.texts import incompressible_text

pytestmark = [pytest.mark.process, needs_root]
VOLUME_BYTES = 128 * MIB
BLOB = incompressible_text(100_000)
PATIENT = {"x-query-timeout-ms": "60000"}  # a write may wait for space on a busy machine
# A member whose compactions last long enough to be observed.
SLOW_COMPACTION = f"""
import runpy
from faunadb.server.storage import manager
manager.OLD_STATE_GRACE_S *= 6
runpy.run_path({short_history.__file__!r}, run_name="__main__")
"""


@contextlib.contextmanager
def small_cluster(
    folder: Path,
    voters: int,
    *,
    spares: int = 0,
    volume_bytes: int = VOLUME_BYTES,
    program: Sequence[str] = (sys.executable, "-P", short_history.__file__),
    environment: Mapping[str, str] | None = None,
) -> Iterator[Cluster]:
    """Run a cluster in which each member has its own tmpfs. The `spares` are not added to it."""
    numbers = range(1, voters + spares + 1)
    root = folder / f"small-{uuid.uuid4().hex[:8]}"  # also names the log directory
    with contextlib.ExitStack() as stack:
        for number in numbers:
            volume = root / f"data-{number}"
            volume.mkdir(parents=True)
            mount = ["mount", "-t", "tmpfs", "-o", f"size={volume_bytes}", "tmpfs", str(volume)]
            subprocess.run(mount, check=True, timeout=60)
            stack.callback(subprocess.run, ["umount", "--lazy", str(volume)], check=True)
        members = stack.enter_context(
            cluster(
                len(numbers),
                formed=False,
                programs=dict.fromkeys(numbers, program),
                environments=dict.fromkeys(numbers, environment or {}),
                folder=root,
            )
        )
        Cluster(members.members[:voters], root, members.cluster_id).form()
        yield members


def query(member: MemberProcess, text: str, /, **arguments: object) -> Response:
    body = json.dumps({"query": text, "arguments": arguments}).encode()
    return member.post(body, 70.0, PATIENT)


def fill(member: MemberProcess, text: str, **arguments: object) -> int:
    """Repeat a write until the cluster refuses it, and return how often it succeeded."""
    count = 0
    while (response := query(member, text, **arguments)).status == 200:
        count += 1
    assert "only deletes are accepted" in response.body["error"]["message"]
    return count


def run_command(*arguments: str) -> str:
    completed = subprocess.run(
        [*PROGRAM, *arguments], capture_output=True, text=True, timeout=120, check=False
    )
    assert 0 == completed.returncode, completed.stderr
    return completed.stdout


def back_up(members: Cluster, store: Path) -> None:
    store.mkdir()
    run_command(
        *("backup", "create"),
        *("--members", members.leader().address.admin_endpoint.partition("//")[2]),
        *("--tls-dir", str(members.folder / "tls" / "backup"), "--store", f"file://{store}"),
        *("--cluster-id", members.cluster_id, "--backup-id", "full"),
    )


def wait_for_writes(members: Cluster, limit_s: float = TIMEOUT_S) -> None:
    wait_until(
        lambda: query(members.leader(), "Small.create({})").status == 200, "writes resume", limit_s
    )


@pytest.mark.extended
@pytest.mark.parametrize("voters", [1, 3])
def test_bounded_data_runs_on_a_bounded_volume(tmp_path: Path, voters: int) -> None:
    """A hot document is rewritten until the log has filled the volume twice."""
    with small_cluster(tmp_path, voters) as members:
        leader = members.leader()
        query(leader, 'Collection.create({name: "Hot", history_days: 0}).name')
        query(leader, "Hot.create({id: 1, n: 0, blob: blob}).id", blob=BLOB)
        for number in range(2 * VOLUME_BYTES // len(BLOB)):
            assert number == query(leader, "Hot.byId(1)!.update({n: n}).n", n=number).data
            if number % 50 == 0:  # keep the history bounded, however fast the machine is
                wait_until(
                    lambda: leader.status()["disk"]["available_bytes"] > 45 * MIB,
                    "old versions are removed",
                )
        survivors = len(members.alive)
        last = members.members[-1]
        last.kill()
        last.start()
        wait_until(last.status, "the member has restarted")

        assert (voters, number) == (survivors, query(last, "Hot.byId(1)!.n").data)


@pytest.mark.parametrize("voters", [1, pytest.param(3, marks=pytest.mark.extended)])
def test_full_cluster_can_be_recovered(tmp_path: Path, voters: int) -> None:
    """Each way out works while writes are refused. Then writes and space come back unaided."""
    with small_cluster(tmp_path, voters, spares=1) as members:
        leader, spare = members.leader(), members.members[-1]

        def has_logged(event: str) -> bool:
            return any(event in member.log.read_text() for member in members.members)

        for text in (
            'Collection.create({name: "Big", history_days: 30})',
            'Big.definition.update({indexes: {byN: {terms: [{field: "n"}]}}})',
            'Collection.create({name: "Small"})',
            'Collection.create({name: "Other"})',
            'Database.create({name: "child"})',
        ):
            assert query(leader, text).data
        count = 0

        def is_majority_full() -> bool:
            """A full leader hands over to a member whose pages leave a little more space."""
            nonlocal count
            count += fill(members.leader(), "Big.create({n: 1, blob: blob}).id", blob=BLOB)
            levels = [member.status()["disk"]["writes"] for member in members.members[:voters]]
            return levels.count("deletes_only") > voters // 2

        wait_until(is_majority_full, "a majority is full", 300)
        wait_until(lambda: members.leader().status()["writes"] == "deletes_only", "it is reported")
        wait_until(lambda: has_logged("disk_nearly_full"), "it is logged")

        back_up(members, tmp_path / "backups")
        members.add_voters([spare])
        assert count == query(spare, "Big.all().count()").data
        for text in (
            "Big.all().first()!.delete()",
            "Big.definition.update({indexes: {byN: null}})",
            "Other.definition.delete()",
            'Database.byName("child")!.delete()',
            "Big.all().forEach(.delete())",
            "Big.definition.update({history_days: 0})",
        ):
            assert 429 == query(spare, "Small.create({})").status
            assert 200 == query(spare, text).status, text
        wait_for_writes(members)

        def has_space_back() -> bool:
            query(members.leader(), "Small.create({})")
            disks = [member.status()["disk"] for member in members.members]
            return all(disk["free_bytes"] > 0.8 * VOLUME_BYTES for disk in disks)

        wait_until(has_space_back, "the state files and logs have shrunk")
        for event in ("disk_space_recovered", "compaction_completed"):
            wait_until(partial(has_logged, event), f"{event} is logged")
        assert count * len(BLOB) > 75 * MIB
        assert voters + 1 == len(members.alive)


@pytest.mark.extended
def test_members_of_a_full_cluster_can_be_replaced_and_removed(tmp_path: Path) -> None:
    """The leader is lost and replaced. Then a running member is removed."""
    with small_cluster(tmp_path, 3, spares=1) as members:
        lost, spare = members.leader(), members.members[-1]
        query(lost, 'Collection.create({name: "Big"}).name')
        count = fill(lost, "Big.create({blob: blob}).id", blob=BLOB)
        lost.kill()

        def voters() -> set[int]:
            configuration = members.leader().status().get("configuration") or {}
            return {peer["id"] for peer in configuration.get("voters", ())}

        members.replace_voter(lost, spare)
        assert {member.address.id for member in members.alive} == voters()
        wait_until(lambda: members.leader().status()["writes"] == "deletes_only", "it is reported")
        removed = next(member for member in members.followers() if member is not spare)
        members.change_membership("remove", lambda _: {"id": removed.address.id})
        removed.kill()

        assert {member.address.id for member in members.alive} == voters()
        assert count == query(spare, "Big.all().count()").data
        assert 429 == query(spare, "Big.create({})").status
        assert 200 == query(spare, "Big.all().first()!.delete()").status, "it needs the new voter"


@pytest.mark.extended
def test_members_compact_automatically_one_at_a_time(tmp_path: Path) -> None:
    """All three state files become mostly empty with the same log entry."""
    with small_cluster(
        tmp_path, 3, program=(sys.executable, "-P", "-c", SLOW_COMPACTION)
    ) as members:
        leader = members.leader()
        query(leader, 'Collection.create({name: "A", history_days: 0}).name')
        query(leader, "Set.sequence(0, 60).forEach(n => A.create({b: b}))", b=BLOB)
        query(leader, "A.all().forEach(.delete())")
        seen: set[int] = set()

        def running() -> set[int]:
            states = {m.address.id: m.admin("/compaction").body["state"] for m in members.members}
            return {number for number, state in states.items() if state == "running"}

        def have_all_compacted() -> bool:
            at_once = running() & running()  # each was running when the first round ended
            assert len(at_once) <= 1
            seen.update(at_once)
            return all(member.admin("/compaction").body["completed"] for member in members.members)

        wait_until(have_all_compacted, "every member has compacted its state")

        assert seen, "no compaction was observed"
        assert all(member.status()["disk"]["state_bytes"] < MIB for member in members.members)


def test_compact_command_compacts_each_member_under_load(tmp_path: Path) -> None:
    with small_cluster(tmp_path, 3) as members:
        leader = members.leader()
        query(leader, 'Collection.create({name: "A", history_days: 0}).name')
        create = "Set.sequence(0, 10).forEach(_ => A.create({b: b}))"
        assert {200} == {query(leader, create, b=BLOB).status for _ in range(10)}
        assert 200 == query(leader, "A.all().take(50).forEach(.delete())").status
        wait_until(
            lambda: leader.admin("/compaction").body["expected_bytes"] < 5.5 * MIB,
            "the deleted documents are removed",
        )
        leader = members.leader()
        arguments = ["--endpoint", leader.address.admin_endpoint]
        arguments += ["--tls-dir", str(leader.operator_tls)]
        written = 0
        with subprocess.Popen(
            [*PROGRAM, "volume", "compact", *arguments], stdout=subprocess.PIPE, text=True
        ) as command:
            while command.poll() is None:
                assert query(leader, "A.create({}).id").data
                written += 1
                time.sleep(0.005)  # or a fast machine writes as much as the compaction frees
            lines = command.communicate()[0].splitlines()

        assert (0, 3) == (command.returncode, sum("compacted from" in line for line in lines))
        assert lines[-1].startswith(f"member {leader.address.id}: compacted")
        for member in members.members:
            assert member.status()["disk"]["state_bytes"] < 9.5 * MIB
            assert 50 + written == query(member, "A.all().count()").data


@pytest.mark.extended
@pytest.mark.parametrize("voters", [1, 3])
def test_largest_transaction_fits_on_the_smallest_volume(tmp_path: Path, voters: int) -> None:
    """Further ones are refused once they would not fit, and no member runs out of space."""
    with small_cluster(tmp_path, voters) as members:
        leader = members.leader()
        query(leader, 'Collection.create({name: "A"}).name')
        text, blob = "[1, 2].forEach(n => A.create({blob: blob}))", incompressible_text(8_000_000)
        responses = [query(leader, text, blob=blob) for _ in range(6)]
        statuses = [response.status for response in responses]

        assert ([200] * 4, 429) == (statuses[:4], statuses[-1]), responses
        assert "Split it into smaller transactions" in responses[-1].body["error"]["message"]
        assert query(leader, "A.create({}).id").data
        members.wait_for_catch_up()
        assert voters == len(members.alive)


@pytest.mark.extended
def test_all_small_documents_of_a_full_volume_can_be_deleted(tmp_path: Path) -> None:
    """Their tombstones split every page, and nothing expires until history_days is lowered."""
    with small_cluster(tmp_path, 1) as members:
        leader = members.leader()
        query(leader, 'Collection.create({name: "A", history_days: 30}).name')
        query(leader, 'Collection.create({name: "Small"}).name')
        create = "Set.sequence(1, 1001).forEach(n => A.create({id: first + n, text: text}))"
        count = 0
        while query(leader, create, first=count, text="x" * 200).status == 200:
            count += 1000
        assert "deletes_only" == leader.status()["writes"]
        delete = "Set.sequence(1, 1001).forEach(n => A.byId(n)!.delete())"
        assert query(leader, delete).data is None
        connection = "--endpoint", leader.address.endpoint, "--secret", SECRET
        output = run_command("bulk", "delete", "A", "--all", *connection)
        assert f"Deleted {count - 1000:,} of {count - 1000:,} documents in A.\n" == output
        back_up(members, tmp_path / "backups")
        assert query(leader, "A.definition.update({history_days: 0})").data
        wait_for_writes(members)


@pytest.mark.extended
def test_documents_with_long_index_keys_can_be_deleted_from_a_full_volume(tmp_path: Path) -> None:
    """Their tombstones repeat the keys, and each one splits another page."""
    rng = random.Random(1)
    with small_cluster(tmp_path, 1, volume_bytes=VOLUME_BYTES // 2) as members:
        leader = members.leader()
        indexes = '{up: {values: [{field: "t"}]}, down: {values: [{field: "t", order: "desc"}]}}'
        query(leader, f'Collection.create({{name: "A", history_days: 30, indexes: {indexes}}})')
        query(leader, 'Collection.create({name: "Small"}).name')
        query(leader, "Set.sequence(0, 25).forEach(n => Small.create({b: b}))", b=BLOB)
        create = "Set.sequence(0, 250).forEach(n => A.create({id: first + n + 1, t: texts[n]}))"
        count = 0
        while True:
            texts = ["".join(rng.choices(string.ascii_letters, k=130)) for _ in range(250)]
            if query(leader, create, first=count, texts=texts).status != 200:
                break
            count += 250
        assert "deletes_only" == leader.status()["writes"]
        delete = "Set.sequence(1, size + 1).forEach(n => A.byId(first + n)?.delete())"
        deleted, size = 0, 1000
        while deleted < count:
            response = query(leader, delete, first=deleted, size=size)
            if response.status == 200:
                deleted += size
            else:
                size //= 2
                assert size >= 25, (deleted, count, leader.admin("/compaction").body)
        back_up(members, tmp_path / "backups")
        assert query(leader, "A.definition.update({history_days: 0})").data
        wait_for_writes(members)


@pytest.mark.extended
def test_full_queue_can_be_drained_one_document_at_a_time(tmp_path: Path) -> None:
    """Each delete returns its document, and its idempotency record keeps that for two minutes."""
    clock = shifted_clock.ShiftedClock(tmp_path / "clock")
    with small_cluster(
        tmp_path,
        1,
        volume_bytes=48 * MIB,
        program=shifted_clock.PROGRAM,
        environment=clock.environment,
    ) as members:
        leader = members.leader()
        query(leader, 'Collection.create({name: "Job", history_days: 0}).name')
        query(leader, 'Collection.create({name: "Small"}).name')
        query(leader, "Set.sequence(0, 30).forEach(n => Small.create({b: b}))", b=BLOB)
        count = 50 * fill(
            leader,
            "Set.sequence(0, 50).forEach(n => Job.create({t: t}))",
            t=incompressible_text(3800),
        )
        pop = "let job = Job.all().first()!\nlet text = job.t\njob.delete()\ntext"
        for _ in range(count):
            if (response := query(leader, pop)).status != 200:
                assert "keeps its response" in response.body["error"]["message"]
                clock.advance(140)
                wait_until(lambda: query(leader, pop).status == 200, "the records have expired")
        clock.advance(3600)
        # If the clock jumps at the end of a sweep, only the next one removes the documents.
        wait_for_writes(members, TIMEOUT_S + SWEEP_PAUSE_US / 1e6)


@pytest.mark.extended
def test_two_gibibytes_hold_1200_mebibytes_of_large_documents(tmp_path: Path) -> None:
    with small_cluster(tmp_path, 1, volume_bytes=2048 * MIB) as members:
        leader = members.leader()
        query(leader, 'Collection.create({name: "A"}).name')
        count = fill(leader, "Set.sequence(0, 10).forEach(n => A.create({b: b}))", b=BLOB)

        assert 10 * count * len(BLOB) >= 1200 * MIB


def test_restarts_use_no_log_space(tmp_path: Path) -> None:
    with small_cluster(tmp_path, 1) as members:
        (member,) = members.members
        query(member, 'Collection.create({name: "A"}).name')
        before = member.status()["disk"]["log_bytes"]
        for _ in range(3):
            member.kill()
            member.start()
            members.leader()
            assert query(member, "A.create({}).id").data

        assert member.status()["disk"]["log_bytes"] < before + MIB
