"""Tests of the pace, isolation and failure of background work, in virtual time."""

from collections import Counter
from collections.abc import Callable
from itertools import product
from unittest.mock import Mock

import pytest

from faunadb.errors import DeadlineExceeded, FaunaError, InvalidRequest, TooManyPending
from faunadb.node.leader.index_builder import ATTEMPTS_MAX, BUILDS_MAX
from faunadb.node.member import TICK_S, TIMEOUT_CHECK_EVERY_TICKS
from faunadb.node.requests import Caller
from faunadb.node.workers.jobs import JobTooSlow, WorkerDied
from faunadb.store.catalog import build_parts, definitions, index_backfill, index_builds
from faunadb.store.history import mvcc_gc
from faunadb.store.keyspace import keys
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, statuses, value

DOCUMENTS = 150
STEP = 10
ADD_INDEX = 'A.definition.update({indexes: {byN: {terms: [{field: "n"}]}}})\nnull'
ADD_SORTED_INDEX = 'A.definition.update({indexes: {byN: {values: [{field: "n"}, {field: "m"}]}}})'
UNPLANNED = "A.all().map(doc => doc)"  # The planner cannot replace this scan with the index.
STATUS = "A.definition.indexes.byN.status"


@pytest.fixture(autouse=True)
def small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(index_backfill, "STEP_ENTRIES_MAX", STEP)
    monkeypatch.setattr(mvcc_gc, "VISITED_KEYS_MAX", STEP)


def start(size: int = 1) -> Host:
    leader = Cluster(size).elect()
    leader.data('Collection.create({name: "A"})')
    for_each(leader, "A.create({id: n, n: n})")
    return leader


def for_each(leader: Host, body: str, every: int = 1) -> None:
    for first in range(0, DOCUMENTS, 50):
        leader.data(f"{list(range(first, first + 50, every))}.forEach(n => {body})")


def stored_keys(host: Host, head: bytes) -> int:
    host.state.flush()
    with host.kv.read() as reader:
        return sum(1 for _ in reader.scan(head, keys.successor(head)))


def begin_build(leader: Host) -> None:
    """Add an index and let the leader pass the first step to a worker."""
    leader.data(ADD_INDEX)
    for _ in range(TIMEOUT_CHECK_EVERY_TICKS):
        leader.cluster.now_s += TICK_S
        leader.member.tick()


def test_index_build_takes_the_next_step_when_the_last_has_committed() -> None:
    leader = start(3)
    begin_build(leader)

    leader.cluster.pump()

    assert "complete" == leader.data(STATUS)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("share", "pause_s"), [(1.0, 0.0), (0.5, 0.2), (0.25, 0.6)])
def test_index_build_pauses_after_a_step_according_to_its_share(
    share: float, pause_s: float
) -> None:
    leader = start()
    leader.pacer.write_share = share
    counts = leader.member.leadership.build_counts
    begin_build(leader)
    leader.cluster.now_s += 0.2  # the duration of the first step
    ended_s = leader.cluster.now_s

    leader.cluster.pump()
    while counts.steps < 2:
        leader.cluster.tick()

    waited_s = leader.cluster.now_s - ended_s
    assert pause_s <= waited_s <= pause_s + 2 * TIMEOUT_CHECK_EVERY_TICKS * TICK_S


def test_index_build_does_not_run_ahead_of_its_commits() -> None:
    leader = start()
    before = leader.member.core.last.index
    begin_build(leader)
    leader.log.stalled = True

    leader.cluster.pump()

    assert before + 2 == leader.member.core.last.index  # the definition and one step


def test_queries_take_turns_with_an_index_build() -> None:
    leader = start()
    begin_build(leader)
    outcomes = [leader.submit(query(text)) for text in ("A.create({n: -1}).n", STATUS)]

    leader.cluster.pump()

    assert [200, 200] == statuses([outcome for (outcome,) in outcomes])
    assert "building" == value(outcomes[1][0])
    assert "complete" == leader.data(STATUS)


def test_leadership_transfer_interrupts_an_index_build() -> None:
    leader = start(3)
    begin_build(leader)
    leader.workers.run_builds()

    leader.member.transfer_leadership()
    leader.cluster.pump()

    (successor,) = leader.cluster.leaders()
    assert successor is not leader
    assert STEP == stored_keys(successor, keys.INDEXES)
    leader.cluster.tick(SECONDS)
    assert "complete" == successor.data(STATUS)


def test_index_build_claims_disk_space_for_each_step() -> None:
    """Between two measurements of the disk, the steps may use only the space that was free."""
    leader = start()
    leader.cluster.tick(SECONDS)
    begin_build(leader)
    leader.snapshots.room_bytes = 5000

    leader.cluster.pump()

    assert STEP < stored_keys(leader, keys.INDEXES) < DOCUMENTS
    leader.cluster.tick(2 * SECONDS)
    assert "complete" == leader.data(STATUS)


@pytest.mark.parametrize(("every", "is_fast"), [(1, True), (10, False)])
def test_history_is_removed_without_pauses_only_where_there_is_much(
    every: int, *, is_fast: bool
) -> None:
    leader, head = start(), keys.collection_prefix(0, 1024)
    for_each(leader, "A.byId(n)!.update({m: 1})", every)
    versions = stored_keys(leader, head)
    leader.cluster.tick(SECONDS)  # The first sweep ends.
    leader.cluster.now_s += 3600
    for _ in range(5 * SECONDS):
        leader.cluster.tick()
        if stored_keys(leader, head) < versions:
            break

    assert is_fast == (stored_keys(leader, head) == DOCUMENTS)
    leader.cluster.tick(5 * SECONDS)
    assert DOCUMENTS == stored_keys(leader, head)


def next_job(leader: Host) -> None:
    """Advance the time until a held step waits for a worker."""
    for _ in range(SECONDS):
        if leader.workers.jobs:
            return
        leader.cluster.tick()
    raise AssertionError("no step was submitted")


def fail_step(leader: Host, error: FaunaError) -> None:
    next_job(leader)
    _, done = leader.workers.jobs.popleft()
    done(error)


def held_build() -> Host:
    leader = start()
    leader.workers.holds_builds = True
    leader.data(ADD_INDEX)
    return leader


def finish_builds(leader: Host) -> None:
    leader.workers.holds_builds = False
    while leader.workers.jobs:
        leader.workers.evaluate()()
    leader.cluster.tick(SECONDS)


def test_member_itself_never_computes_the_entries_of_a_build(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    leader, scan = held_build(), Mock()
    monkeypatch.setattr(index_backfill, "EntrySource", scan)

    leader.cluster.tick(SECONDS)

    scan.assert_not_called()
    assert 1 == len(leader.workers.jobs)


WRITES = (
    "A.byId(id)?.update({other: 1})",
    "A.byId(id)?.update({n: -1})",
    "A.byId(id)?.update({n: id})",
    "A.byId(id)?.update({m: 5})",
    "A.byId(id)?.update({ttl: Time.now().add(1, 'days')})",
    "A.byId(id)?.delete()",
    "A.byId(id) ?? A.create({id: id, n: id})",
)


def test_writes_during_a_step_neither_repeat_it_nor_leave_wrong_entries() -> None:
    """Every pair of writes changes a document between the evaluation of a step and its commit."""
    leader = start()
    leader.workers.holds_builds = True
    leader.data(ADD_SORTED_INDEX)
    pairs = list(product(WRITES, WRITES))

    for first in range(0, DOCUMENTS, STEP):
        next_job(leader)
        deliver = leader.workers.evaluate()
        for number, writes in list(enumerate(pairs))[first : first + STEP]:
            for write in writes:
                leader.data(f"let id = {number}\n{write}\nnull")
        deliver()
        leader.cluster.pump()

    assert_index_equals_a_scan(leader)


def assert_index_equals_a_scan(leader: Host) -> None:
    assert "complete" == leader.data(STATUS)
    for first in range(-1, DOCUMENTS, 50):
        indexed = f"A.byN({{from: {first}, to: {first + 49}}})"
        scanned = f"{UNPLANNED}.where(.n >= {first} && .n <= {first + 49}).order(.n, .m)"
        assert rows(leader, scanned) == rows(leader, indexed)


def rows(leader: Host, source: str) -> object:
    outcomes = leader.submit(query(f"{source}.map(a => [a.id, a.n, a.m]).toArray()"))
    leader.cluster.pump()
    finish_builds(leader)
    return value(outcomes[0])


@pytest.fixture
def in_parts(monkeypatch: pytest.MonkeyPatch) -> Host:
    """Return a leader that has evaluated a whole build as one step, and proposed its first part."""
    monkeypatch.setattr(index_backfill, "STEP_ENTRIES_MAX", DOCUMENTS)
    for module in (build_parts, index_backfill):
        monkeypatch.setattr(module, "PART_ENTRIES_MAX", STEP)
    leader = start()
    leader.workers.holds_builds = True
    leader.data(ADD_SORTED_INDEX)
    next_job(leader)
    leader.workers.evaluate()()
    return leader


def test_step_is_committed_in_parts_that_are_ranges_of_the_index(in_parts: Host) -> None:
    in_parts.cluster.pump()

    assert "complete" == in_parts.data(STATUS)
    with in_parts.kv.read() as reader:
        times = [keys.key_ts(key) for key, _ in reader.scan(keys.INDEXES, b"j")]
    assert sorted(times) == times
    assert [STEP] * (DOCUMENTS // STEP) == list(Counter(times).values())
    assert 0 == in_parts.member.memory.backlog.used


def test_part_is_not_proposed_before_the_previous_one_has_committed(in_parts: Host) -> None:
    in_parts.log.stalled = True
    last = in_parts.member.core.last.index

    in_parts.cluster.pump()

    assert last + 1 == in_parts.member.core.last.index


@pytest.mark.slow
def test_writes_between_the_parts_of_a_step_leave_no_wrong_entries(in_parts: Host) -> None:
    pairs = list(product(WRITES, WRITES))
    texts = [
        f"let id = {DOCUMENTS - 1 - number}\n{write}\nnull"
        for number, writes in enumerate(pairs)
        for write in writes
    ]

    outcomes = [in_parts.submit(query(text)) for text in (*texts, STATUS)]
    in_parts.cluster.pump()

    assert "building" == value(outcomes[-1][0])
    assert not in_parts.workers.jobs
    assert_index_equals_a_scan(in_parts)


def test_schema_change_ends_a_step_and_the_next_one_is_short(in_parts: Host) -> None:
    in_parts.data("Function.create({name: 'f', body: '() => 1'})\nnull")
    next_job(in_parts)
    written = stored_keys(in_parts, keys.INDEXES)
    assert written < DOCUMENTS
    assert 0 == in_parts.member.memory.backlog.used

    for expected in (written + STEP, written + DOCUMENTS):
        next_job(in_parts)
        in_parts.workers.evaluate()()
        in_parts.cluster.pump()
        assert expected == stored_keys(in_parts, keys.INDEXES)

    assert_index_equals_a_scan(in_parts)


def test_step_that_waits_for_disk_space_between_parts_repeats_no_entry(in_parts: Host) -> None:
    """Repeated entries would take the very space that is short."""
    in_parts.snapshots.room_bytes = 3000
    in_parts.cluster.pump()
    assert STEP <= stored_keys(in_parts, keys.INDEXES) < DOCUMENTS

    finish_builds(in_parts)
    in_parts.cluster.tick(3 * SECONDS)

    assert DOCUMENTS == stored_keys(in_parts, keys.INDEXES)
    assert_index_equals_a_scan(in_parts)
    assert 0 == in_parts.member.memory.backlog.used


def change_every_document(leader: Host) -> None:
    for_each(leader, "A.byId(n)!.update({m: 1})")


def drop_and_add_the_index(leader: Host) -> None:
    leader.data("A.definition.update({indexes: {byN: null}})")
    change_every_document(leader)
    leader.data(ADD_SORTED_INDEX)


def replace_the_collection(leader: Host) -> None:
    leader.data("A.definition.delete()")
    leader.data('Collection.create({name: "A"})')
    for_each(leader, "A.create({id: n, n: n, m: 1})")
    leader.data(ADD_SORTED_INDEX)


def lose_leadership(leader: Host) -> None:
    leader.member.leadership.resign()
    assert leader.member.leadership.start()
    change_every_document(leader)


def outlast_the_deadline_and_the_history(leader: Host) -> None:
    change_every_document(leader)
    leader.cluster.now_s += 3600
    leader.cluster.tick(SECONDS)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "event",
    [
        change_every_document,
        drop_and_add_the_index,
        replace_the_collection,
        lose_leadership,
        outlast_the_deadline_and_the_history,
    ],
)
def test_part_is_validated_again_after_it_has_waited_for_disk_space(
    in_parts: Host, event: Callable[[Host], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    in_parts.snapshots.is_reclaiming = True
    in_parts.cluster.pump()
    assert STEP == stored_keys(in_parts, keys.INDEXES)
    assert in_parts.member.memory.backlog.used

    with monkeypatch.context() as patch:  # Only the waiting part does not notice the free space.
        patch.setattr(in_parts.member.leadership.leader, "disk_measured", Mock())
        in_parts.snapshots.is_reclaiming = False
        event(in_parts)
    finish_builds(in_parts)
    in_parts.cluster.tick(SECONDS)

    assert_index_equals_a_scan(in_parts)
    assert 0 == in_parts.member.memory.backlog.used


def test_next_leader_repeats_a_step_that_was_interrupted_between_parts(in_parts: Host) -> None:
    in_parts.member.leadership.resign()
    in_parts.cluster.pump()
    assert 0 == in_parts.member.memory.backlog.used

    assert in_parts.member.leadership.start()
    finish_builds(in_parts)

    assert_index_equals_a_scan(in_parts)


def test_step_is_repeated_after_a_schema_change() -> None:
    leader = held_build()
    next_job(leader)
    deliver = leader.workers.evaluate()
    leader.data("A.definition.update({indexes: {byN: null}})")

    deliver()
    finish_builds(leader)

    assert 0 == stored_keys(leader, keys.INDEXES)


@pytest.mark.parametrize(
    ("error", "attempts", "reason"),
    [
        (InvalidRequest("memory"), 1, "exceeded the memory or size limit"),
        (WorkerDied("killed"), ATTEMPTS_MAX, "ended its worker process"),
        (JobTooSlow("slow"), ATTEMPTS_MAX, "exceeded 30 s"),
    ],
)
def test_step_beyond_the_bounds_fails_the_build_with_a_reason(
    error: FaunaError, attempts: int, reason: str
) -> None:
    leader = held_build()

    for _ in range(attempts):
        fail_step(leader, error)
    finish_builds(leader)

    assert "failed" == leader.data(STATUS)
    assert reason in leader.data("A.definition.indexes.byN.reason", typecheck=True)
    assert 1 == leader.member.leadership.build_counts.failures
    leader.data("A.definition.update({indexes: A.definition.indexes})")  # can be written back


def test_new_index_does_not_inherit_the_failure_of_a_removed_one() -> None:
    leader = held_build()
    fail_step(leader, InvalidRequest("memory"))

    leader.data("A.definition.update({indexes: {byN: null}})\nnull")
    leader.data(ADD_INDEX)
    finish_builds(leader)

    assert "complete" == leader.data(STATUS)


@pytest.mark.parametrize(
    "errors",
    [
        [TooManyPending("queue full")] * 2 * ATTEMPTS_MAX,
        [DeadlineExceeded("no worker")] * 2 * ATTEMPTS_MAX,
        [WorkerDied("killed")] * (ATTEMPTS_MAX - 1),
    ],
)
def test_step_that_is_not_at_fault_is_repeated(errors: list[FaunaError]) -> None:
    leader = held_build()

    for error in errors:
        fail_step(leader, error)
    finish_builds(leader)

    assert "complete" == leader.data(STATUS)


@pytest.fixture
def add_build(monkeypatch: pytest.MonkeyPatch) -> Callable[..., Caller]:
    """Return a function that creates a database whose index must be built in the background."""
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1)
    monkeypatch.setattr(index_builds, "SCAN_RECORDS_MAX", 3)

    def add(leader: Host, *path: str) -> Caller:
        leader.data(f"Database.create({{name: '{path[-1]}'}})", caller=Caller(path=path[:-1]))
        leader.data('Collection.create({name: "A"})', caller=Caller(path=path))
        leader.data(ADD_INDEX, caller=Caller(path=path))
        return Caller(path=path)

    return add


@pytest.mark.slow
def test_stuck_builds_of_one_tenant_do_not_delay_another(add_build: Callable[..., Caller]) -> None:
    leader = Cluster(1).elect()
    leader.workers.holds_builds = True
    add_build(leader, "hostile")
    for number in range(2 * BUILDS_MAX):
        add_build(leader, "hostile", f"child{number}")
    leader.cluster.tick(SECONDS)
    leader.workers.holds_builds = False

    other = add_build(leader, "other")
    leader.cluster.tick(SECONDS)

    assert "complete" == leader.data(STATUS, caller=other)
    assert 1 < len(leader.workers.jobs) < BUILDS_MAX


def test_paused_leader_builds_and_removes_nothing() -> None:
    leader, head = start(), keys.collection_prefix(0, 1024)
    leader.cluster.tick(SECONDS)  # The first sweep ends.
    leader.member.leadership.is_background_paused = True
    for_each(leader, "A.byId(n)!.update({m: 1})")
    leader.data(ADD_INDEX)
    leader.cluster.now_s += 3600

    leader.cluster.tick(5 * SECONDS)

    assert "building" == leader.data(STATUS)
    assert 2 * DOCUMENTS == stored_keys(leader, head)
    leader.member.leadership.is_background_paused = False
    leader.cluster.tick(5 * SECONDS)
    assert "complete" == leader.data(STATUS)
    assert DOCUMENTS == stored_keys(leader, head)
