"""Long writes that compete with short ones, in in-memory clusters (safety rule 1)."""

import json
import random
from collections.abc import Callable
from typing import Any

import pytest

from faunadb.errors import Contended, DeadlineExceeded, Overloaded, TooManyPending
from faunadb.fql.auth.credentials import decode_secret
from faunadb.model.codec import QueryResponse
from faunadb.node.call import Call
from faunadb.node.leader import reservations
from faunadb.node.leader.reservations import RESERVATION_S_MAX, RESERVATION_S_MIN
from faunadb.node.requests import Caller, Import, Outcome, Query
from support.importing import tagged
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, statuses, value

SLOW = "Set.sequence(0, 5000).count()\n"  # exceeds the budget of the event loop
SCHEMA = """
    Collection.create({name: "Job", indexes: {
      byKind: {terms: [{field: ".kind"}]}, byTs: {values: [{field: ".ts"}]}
    }})
    Collection.create({name: "Other"})
"""
HOT = "Job.byId(1)!.update({n: Job.byId(1)!.n + 1}).n"
UPDATE_ALL = SLOW + "Job.all().forEach(job => job.update({seen: job.n}))"
CHILD = Caller(path=("child",))
# What a long write reads, and a short write that changes it.
CONFLICTS = {
    "document": ("Job.byId(1)!.n", HOT),
    "absent document": ("Job.byId(9).exists()", "Job.byId(9)?.delete() ?? Job.create({id: 9})"),
    "insert into a collection": ("Job.all().count()", "Job.create({})"),
    "insert into an index": ('Job.byKind("a").count()', 'Job.create({kind: "a"})'),
    "insert into an index by time": ("Job.byTs().count()", "Job.create({})"),
    "document found by an index": ('Job.byKind("a").map(.n).toArray()', HOT),
}


def prepare(leader: Host, **options: Any) -> Host:
    leader.data(SCHEMA, **options)
    leader.data('[1, 2, 3].forEach(id => Job.create({id: id, n: 0, kind: "a"}))', **options)
    return leader


@pytest.fixture
def leader() -> Host:
    return prepare(Cluster(1).elect())


def send(host: Host, text: str, **options: Any) -> list[Outcome]:
    outcomes = host.submit(query(text, **options))
    host.cluster.pump()
    return outcomes


def finish_job(leader: Host, meanwhile: Callable[[], object] = lambda: None) -> None:
    """Evaluate the oldest job, call `meanwhile`, and deliver the job's result."""
    deliver = leader.workers.evaluate()
    meanwhile()
    deliver()
    leader.cluster.pump()


def reserve(leader: Host, text: str = UPDATE_ALL, **options: Any) -> list[Outcome]:
    """Send a long write and let its first attempt conflict. The second one awaits a worker."""
    outcomes = send(leader, text, **options)
    finish_job(leader, lambda: leader.data(HOT, caller=options.get("caller", Caller())))
    return outcomes


@pytest.mark.parametrize(("read", "short"), CONFLICTS.values(), ids=CONFLICTS)
def test_long_write_commits_at_its_second_attempt(leader: Host, read: str, short: str) -> None:
    long = send(leader, f"{SLOW}Other.create({{read: {read}}})")
    finish_job(leader, lambda: leader.data(short))
    deliver = leader.workers.evaluate()
    waiting = send(leader, short)
    assert [] == waiting
    deliver()
    leader.cluster.pump()

    assert [200, 200] == statuses([*long, *waiting])


def test_read_set_that_is_too_large_to_keep_reserves_its_whole_collections(
    leader: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reservations, "WAITING_BYTES_MAX", 16 * reservations.WRITE_BYTES)
    reads = "Set.sequence(0, 1000).forEach(id => Job.byId(id).exists())\n"
    long = reserve(leader, f"{SLOW}{reads}Job.create({{id: 2000}})")

    waiting, unrelated = send(leader, "Job.create({id: 5000})"), send(leader, "Other.create({})")
    assert [] == waiting
    finish_job(leader)

    assert [200] * 3 == statuses([*long, *waiting, *unrelated])


def test_waiting_writes_are_evaluated_again_after_the_long_write(leader: Host) -> None:
    reserve(leader, SLOW + "Job.byId(1)!.update({n: Job.byId(1)!.n + 100})")
    waiting = [send(leader, HOT) for _ in range(3)]
    finish_job(leader)

    assert [102, 103, 104] == [value(outcome) for (outcome,) in waiting]
    assert 1 == leader.member.leadership.reservation_counts.granted
    assert 3 == leader.member.leadership.reservation_counts.writes_delayed


def test_retry_sees_the_writes_that_were_in_flight(leader: Host) -> None:
    long = send(leader, UPDATE_ALL)
    leader.log.stalled = True
    finish_job(leader, lambda: send(leader, HOT))
    assert not leader.workers.jobs
    leader.log.stalled = False
    leader.cluster.pump()
    finish_job(leader)

    assert [200] == statuses([*long])


def test_reservation_follows_a_read_set_that_changes(leader: Host) -> None:
    long = send(leader, SLOW + 'Other.create({n: Job.byKind("a").map(.n).toArray()})')
    finish_job(leader, lambda: leader.data('Job.create({id: 4, n: 0, kind: "a"})'))
    finish_job(leader, lambda: leader.data("Job.byId(4)!.update({n: 1})"))
    waiting = send(leader, "Job.byId(4)!.update({n: 2})")
    assert [] == waiting
    finish_job(leader)

    assert [200, 200] == statuses([*long, *waiting])


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    "text",
    [
        "Job.byId(1)!.n",
        "Other.create({n: Job.byId(1)!.n})",
        "Job.byId(1)!.update({n: 5})\nif (false) 1",
        "Key.create({role: 'server'})",
        "Key.all().first()!.delete()",
        "Token.create({document: Job.byId(1)})",
        "Token.all().first()!.delete()",
        "Token.all().first()!.delete()\nJob.byId(1)!.delete()",
        "Role.create({name: 'r'})",
        "Job.definition.update({history_days: 1})",
        "Job.definition.delete()",
        "Database.create({name: 'other'})",
        "Database.byName('child')!.delete()",
    ],
)
def test_only_conflicting_writes_to_documents_wait(leader: Host, text: str) -> None:
    leader.data("Database.create({name: 'child'})\nKey.create({role: 'admin'})")
    leader.data("Token.create({document: Job.byId(1)})")
    reserve(leader, "[Key, Token, Role, Database].map(.all().count())\n" + UPDATE_ALL)

    assert ([] if "n: 5" in text else [200]) == statuses([*send(leader, text)])


def test_import_waits_like_any_other_write(leader: Host) -> None:
    long = reserve(leader)
    deliver = leader.workers.evaluate()
    header = {"action": "documents", "collection": "Job", "key": "k", "origin": "snapshot"}
    body = "\n".join(map(json.dumps, [header, tagged("Job", 8)])).encode()
    imported = leader.submit(Query(Import(body)))
    leader.cluster.pump()
    while leader.workers.jobs:
        finish_job(leader)
    assert [] == imported
    deliver()
    leader.cluster.pump()

    assert [200] == statuses([*long])


def test_reservation_does_not_reach_into_a_parent_or_child_database(leader: Host) -> None:
    leader.data("Database.create({name: 'child'})")
    prepare(leader, caller=CHILD)
    for holder, other in ((CHILD, Caller()), (Caller(), CHILD)):
        long = reserve(leader, caller=holder)
        assert [200] == statuses([*send(leader, HOT, caller=other)])
        finish_job(leader)
        assert [200] == statuses([*long])


def test_databases_reserve_at_the_same_time(leader: Host) -> None:
    leader.data("Database.create({name: 'child'})")
    prepare(leader, caller=CHILD)
    first = reserve(leader)
    deliver = leader.workers.evaluate()
    second = reserve(leader, caller=CHILD)
    finish_job(leader)
    deliver()
    leader.cluster.pump()

    assert [200, 200] == statuses([*first, *second])


@pytest.mark.parametrize(
    "text", ["if (Job.byId(1)!.n < 0) Other.create({})", "Job.byId(1)!.update({x: 1})\nabort(1)"]
)
def test_transaction_that_writes_nothing_holds_nothing_back(leader: Host, text: str) -> None:
    reserve(leader, SLOW + text)

    assert [200] == statuses([*send(leader, HOT)])


def test_transaction_that_writes_nothing_reads_the_snapshot_of_its_timestamp(leader: Host) -> None:
    """It sees the write that was in flight, and does not conflict with later ones."""
    long = send(leader, SLOW + "if (false) Other.create({})\nJob.byId(1)!.n")
    in_flight: list[list[Outcome]] = []
    leader.log.stalled = True
    finish_job(leader, lambda: in_flight.append(send(leader, HOT)))
    leader.log.stalled = False
    leader.cluster.pump()
    later = send(leader, HOT)
    leader.cluster.tick(5)
    finish_job(leader, lambda: leader.data(HOT))
    outcomes = [*in_flight[0], *long, *later]

    assert [1, 1, 2] == [value(outcome) for outcome in outcomes]
    times = [each.txn_ts for each in outcomes if isinstance(each, QueryResponse)]
    assert sorted(set(times)) == times


def test_attempt_at_a_fixed_timestamp_cannot_write(leader: Host) -> None:
    """The write that it missed is in its base, where validation would not find it."""
    long = reserve(leader, f"{SLOW}if (Job.byId(1)!.n > 0) {HOT}")
    assert 2 == leader.data(HOT)
    leader.cluster.tick(5)
    leader.state.flush()  # A worker sees only what is stored.
    while leader.workers.jobs:
        finish_job(leader)

    assert [3] == [value(outcome) for outcome in long]


def test_attempt_at_a_fixed_timestamp_does_not_hide_later_documents(leader: Host) -> None:
    """Only the second attempt scans. The range that it finds dead has a new document by then."""
    leader.data("Set.sequence(0, 34).forEach(n => Other.create({id: 2 * n}))")
    leader.data("Other.all().forEach(.delete())")
    reserve(leader, SLOW + "if (Job.byId(1)!.n > 0 && Other.all().count() < 0) Other.create({})")
    leader.data("Other.create({id: 41})")
    leader.cluster.tick(5)
    leader.state.flush()
    finish_job(leader)

    assert 1 == leader.data("Job.create({n: Other.all().count()}).n")


def test_write_fails_unapplied_before_its_own_deadline(leader: Host) -> None:
    long = reserve(leader)
    waiting = send(leader, HOT, timeout_ms=1000)
    leader.cluster.tick(SECONDS - 1)
    assert [Contended] == statuses([*waiting])
    finish_job(leader)

    assert [200] == statuses([*long])
    assert 1 == leader.data("Job.byId(1)!.n")


def test_number_of_waiting_writes_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reservations, "WAITING_BYTES_MAX", 4 * reservations.WRITE_BYTES)
    leader = prepare(Cluster(1).elect())
    for _ in range(2):  # The first round must give back all that it took.
        reserve(leader)
        waiting = [send(leader, HOT) for _ in range(3)]
        finish_job(leader)
        assert [200, 200, TooManyPending] == statuses([outcome for (outcome,) in waiting])


def test_reservation_ends_when_its_attempt_takes_too_long(leader: Host) -> None:
    """The write still commits later, and does not overwrite what it had missed."""
    long = reserve(leader)
    deliver = leader.workers.evaluate()
    waiting = send(leader, HOT)
    leader.cluster.tick(int(RESERVATION_S_MIN * SECONDS) + 20)
    assert [200] == statuses([*waiting])
    deliver()
    leader.cluster.tick(int(RESERVATION_S_MIN * SECONDS) + 20)
    finish_job(leader)

    assert [200] == statuses([*long])
    assert [2, 2] == leader.data("[Job.byId(1)!.n, Job.byId(1)!.seen]")


def test_slow_first_attempt_does_not_extend_a_reservation_beyond_its_limit(leader: Host) -> None:
    send(leader, UPDATE_ALL)
    leader.cluster.now_s += RESERVATION_S_MAX
    finish_job(leader, lambda: leader.data(HOT))
    waiting = send(leader, HOT)
    leader.cluster.now_s += RESERVATION_S_MAX - 1
    leader.cluster.tick(10)
    assert [] == waiting
    leader.cluster.tick(SECONDS + 10)

    assert [200] == statuses([*waiting])


def test_reservation_ends_at_the_deadline_of_its_holder(leader: Host) -> None:
    reserve(leader, timeout_ms=500)
    waiting = send(leader, HOT)
    leader.cluster.tick(SECONDS * 6 // 10 + 1)

    assert [200] == statuses([*waiting])


def test_reservation_ends_when_its_holder_fails(leader: Host) -> None:
    long = reserve(leader, f"if (Job.byId(1)!.n > 0) {{\n{SLOW}abort(1)\n}}\n{UPDATE_ALL}")
    waiting = send(leader, HOT)
    finish_job(leader)

    assert [400, 200] == statuses([*long, *waiting])


def test_reservation_ends_when_its_holder_is_cancelled(leader: Host) -> None:
    long: list[Outcome] = []
    leader.member.router.submit(call := Call(query(UPDATE_ALL), long.append))
    cancel = call.cancel
    leader.cluster.pump()
    finish_job(leader, lambda: leader.data(HOT))
    waiting = send(leader, HOT)
    assert cancel is not None
    cancel()
    leader.cluster.tick(10)

    assert [DeadlineExceeded, 200] == statuses([*long, *waiting])


def test_cancelled_write_stops_waiting_and_is_not_applied() -> None:
    cluster = Cluster(3)
    leader = prepare(cluster.elect())
    reserve(leader)
    outcomes: list[Outcome] = []
    cancels = []
    for host in cluster.hosts:
        host.member.router.submit(call := Call(query(HOT), outcomes.append))
        cancels.append(call.cancel)
    cluster.pump()
    for cancel in cancels:
        assert cancel is not None
        cancel()
    cluster.tick(20)
    finish_job(leader)

    assert [DeadlineExceeded] * 3 == statuses([*outcomes])
    assert 1 == leader.data("Job.byId(1)!.n")


def test_waiting_writes_move_to_the_next_leader() -> None:
    cluster = Cluster(3)
    old = prepare(cluster.elect())
    reserve(old)
    waiting = [send(host, HOT) for host in cluster.hosts]
    assert [[], [], []] == waiting
    old.member.transfer_leadership()
    new = cluster.elect(after=old)

    assert [2, 3, 4] == sorted(value(outcome) for (outcome,) in waiting)  # type: ignore[type-var]
    assert 4 == new.data("Job.byId(1)!.n")


@pytest.mark.slow
def test_back_to_back_reservations_leave_half_of_the_time_to_other_writes(leader: Host) -> None:
    """Each attempt takes 0.5 s, and a new long write is sent for each one that ends."""
    long = [send(leader, UPDATE_ALL) for _ in range(4)]
    running: list[tuple[int, Callable[[], None]]] = []
    undelayed = 0
    for step in range(60):
        while leader.workers.jobs:
            running.append((step + 5, leader.workers.evaluate()))
        undelayed += bool(send(leader, HOT))
        leader.cluster.tick(SECONDS // 10)
        while running and running[0][0] <= step:
            running.pop(0)[1]()
        long = [send(leader, UPDATE_ALL) if each else each for each in long]

    assert leader.member.leadership.reservation_counts.granted >= 4
    assert undelayed >= 30


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_overlapping_long_writes_all_commit_and_lose_no_update(seed: int) -> None:
    """There are more of them than each has attempts, and they finish in a random order."""
    rng, cluster = random.Random(seed), Cluster(3)
    leader = prepare(cluster.elect())
    text = SLOW + "Job.all().forEach(job => job.update({n: job.n + 1}))"
    long = [send(rng.choice(cluster.hosts), text) for _ in range(7)]
    short: list[list[Outcome]] = []
    running: list[Callable[[], None]] = []
    while not all(long) and cluster.now_s < 30:
        while leader.workers.jobs:
            running.append(leader.workers.evaluate())
        short.append(send(rng.choice(cluster.hosts), HOT))
        cluster.tick(3)
        if running:
            running.pop(rng.randrange(len(running)))()
        cluster.pump()

    assert {200} == set(statuses([outcome for (outcome,) in long + short]))
    assert 7 + len(short) == leader.data("Job.byId(1)!.n")


KEY, TOKEN = "Key.create({role: 'r'})", "Token.create({document: Job.byId(2)})"
LOG_IN = "{resource: 'logIn', actions: {call: true}}"


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("secret", "privilege", "text", "reserves"),
    [
        (TOKEN, "{resource: 'Job', actions: {write: '(a, b) => true'}}", "work()", False),
        (TOKEN, "{resource: 'Other', actions: {write: true}}", "work()", False),
        (TOKEN, "{resource: 'Job', actions: {write: true}}", "work()", True),
        (KEY, LOG_IN, "work(); 1 + 1", False),
        (KEY, LOG_IN, "work()", True),
        (KEY, LOG_IN + ", {resource: 'Other', actions: {write: true}}", "work(); 1 + 1", True),
        (KEY, "", "work(); 1 + 1", True),
    ],
)
def test_backend_holds_up_writes_and_a_visitor_does_not(
    leader: Host, secret: str, privilege: str, text: str, reserves: bool
) -> None:
    body = json.dumps(f"() => {{ {UPDATE_ALL} }}")
    leader.data(f"Function.create({{name: 'work', role: 'server', body: {body}}}).name")
    leader.data("Function.create({name: 'logIn', body: 'p => Credential(1).login(p)'}).name")
    leader.data(
        "Role.create({name: 'r', membership: {resource: 'Job'}, "
        f"privileges: [{{resource: 'work', actions: {{call: true}}}}, {privilege}]}}).name"
    )
    caller = Caller("", claim=decode_secret(leader.data(f"{secret}.secret")))
    long = send(leader, text, caller=caller)
    finish_job(leader, lambda: leader.data(HOT))

    assert ([] if reserves else [200]) == statuses([*send(leader, HOT)])
    while leader.workers.jobs:
        finish_job(leader)
    assert [200] == statuses([*long])


@pytest.mark.slow
@pytest.mark.parametrize("arrivals", [2, 3, 5])
def test_long_writes_keep_committing_when_more_arrive_than_can_get_a_turn(
    leader: Host, arrivals: int
) -> None:
    """Each attempt takes half a second. The oldest write that waits has less time than that."""
    sent, committed = [], []
    for _ in range(24):
        sent += [send(leader, SLOW + HOT, timeout_ms=2800) for _ in range(arrivals)]
        results = [leader.workers.evaluate() for _ in range(len(leader.workers.jobs))]
        leader.cluster.tick(SECONDS // 4)
        for deliver in results[-arrivals:]:  # The first attempts are faster.
            deliver()
        leader.cluster.tick(SECONDS // 2 - SECONDS // 4)
        for deliver in results[:-arrivals]:
            deliver()
        leader.cluster.pump()
        committed.append(statuses([outcome for each in sent for outcome in each]).count(200))

    assert committed[-1] - committed[-11] >= 9


def test_write_with_just_enough_time_keeps_its_turn(leader: Host) -> None:
    reserve(leader)
    hurried = send(leader, SLOW + HOT, timeout_ms=2300)
    send(leader, SLOW + HOT, timeout_ms=60_000)
    holder, *others = [leader.workers.evaluate() for _ in range(3)]
    leader.cluster.tick(SECONDS)
    for deliver in (*others, holder):
        deliver()
    leader.cluster.pump()
    finish_job(leader, lambda: leader.cluster.tick(SECONDS))

    assert [200] == statuses([*hurried])


def test_quick_write_with_a_short_timeout_keeps_its_turn_between_slow_ones(leader: Host) -> None:
    reserve(leader)
    deliver = leader.workers.evaluate()
    quick = send(leader, SLOW + HOT, timeout_ms=2000)
    finish_job(leader)
    send(leader, UPDATE_ALL, timeout_ms=60_000)
    finish_job(leader)
    leader.cluster.tick(SECONDS)
    deliver()
    leader.cluster.pump()
    finish_job(leader)

    assert [200] == statuses([*quick])


def test_write_with_the_most_time_left_gets_the_turn_when_all_are_late(leader: Host) -> None:
    """The last turn took a second, and the next one takes half of that."""
    reserve(leader)
    send(leader, SLOW + HOT, timeout_ms=1300)
    patient = send(leader, SLOW + HOT, timeout_ms=1900)
    holder, *others = [leader.workers.evaluate() for _ in range(3)]
    leader.cluster.tick(SECONDS)
    for deliver in (*others, holder):
        deliver()
    leader.cluster.pump()
    finish_job(leader, lambda: leader.cluster.tick(SECONDS // 2))

    assert [200] == statuses([*patient])


def increment(number: int) -> str:
    return f"Job.byId({number})!.update({{n: Job.byId({number})!.n + 1}}).n"


def conflict_once(leader: Host, texts: list[str], **options: Any) -> list[list[Outcome]]:
    """Send long writes, and change every job during their first attempts."""
    sent = [send(leader, SLOW + text, **options) for text in texts]
    results = [leader.workers.evaluate() for _ in texts]
    leader.data("Job.all().forEach(job => job.update({n: job.n + 1}))")
    for deliver in results:
        deliver()
    leader.cluster.pump()
    return sent


@pytest.mark.parametrize(
    ("second", "at_once"),
    [
        (increment(2), 2),
        ("Other.create({n: Job.byId(3)!.n})", 2),
        (increment(1), 1),
        (increment(3), 1),
        ("Other.create({n: Job.all().count()})", 1),
    ],
)
def test_long_writes_take_turns_only_if_they_conflict(
    leader: Host, second: str, at_once: int
) -> None:
    sent = conflict_once(leader, [f"Job.byId(3)!.n\n{increment(1)}", second])
    assert at_once == len(leader.workers.jobs)
    for _ in sent:
        finish_job(leader)

    assert [200, 200] == statuses([outcome for (outcome,) in sent])


def test_short_write_waits_for_every_reservation_that_covers_it(leader: Host) -> None:
    conflict_once(leader, ["Other.create({n: Job.byId(1)!.n})"] * 2)
    waiting = send(leader, HOT)
    finish_job(leader)
    assert [] == waiting
    finish_job(leader)

    assert [200] == statuses([*waiting])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("sample_keys", [0, reservations.SAMPLE_KEYS_MAX])
@pytest.mark.parametrize("seed", range(8))
def test_long_writes_with_random_overlaps_never_deadlock(
    leader: Host, seed: int, sample_keys: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a sample, every conflict is found only after both writes hold a reservation."""
    monkeypatch.setattr(reservations, "SAMPLE_KEYS_MAX", sample_keys)
    rng = random.Random(seed)
    texts = [f"Job.byId({rng.randint(1, 3)})!.n\n{increment(rng.randint(1, 3))}" for _ in range(12)]
    long = conflict_once(leader, texts)
    short: list[list[Outcome]] = []
    running: list[Callable[[], None]] = []
    while not all(long) and leader.cluster.now_s < 10:
        while leader.workers.jobs:
            running.append(leader.workers.evaluate())
        short.append(send(leader, increment(rng.randint(1, 3))))
        leader.cluster.tick()
        if running:
            running.pop(rng.randrange(len(running)))()
        leader.cluster.pump()
    results = statuses([outcome for (outcome,) in long + short])

    assert set(results) <= ({200} if sample_keys else {200, Contended})
    assert 3 + results.count(200) == leader.data("Job.all().fold(0, (sum, job) => sum + job.n)")


def test_writes_that_would_not_get_a_turn_are_refused_after_the_first_turn(leader: Host) -> None:
    sent = [send(leader, SLOW + HOT, timeout_ms=5500) for _ in range(10)]
    results = [leader.workers.evaluate() for _ in sent]
    leader.cluster.tick(SECONDS)
    for deliver in results:
        deliver()
    leader.cluster.pump()
    finish_job(leader, lambda: leader.cluster.tick(SECONDS))
    assert [Overloaded] * 5 == statuses([outcome for (outcome,) in sent[5:]])
    while leader.workers.jobs:
        finish_job(leader, lambda: leader.cluster.tick(SECONDS))

    assert [200] * 5 == statuses([outcome for (outcome,) in sent[:5]])


def test_conflict_with_an_expiry_names_the_ttl(leader: Host) -> None:
    leader.data('Set.sequence(1, 9).forEach(n => Job.create({ttl: Time.now().add(n, "seconds")}))')
    long = send(leader, SLOW + "Other.create({n: Job.all().count()})")
    while not long:
        finish_job(leader, lambda: leader.cluster.tick(SECONDS + 1))

    assert [Contended] == statuses([*long])
    assert "`ttl`" in str(long[0])


@pytest.mark.slow
def test_write_that_reads_two_busy_documents_is_not_overtaken_forever(leader: Host) -> None:
    """Two streams of long writes reserve one of the documents each, at alternating times."""
    running: list[tuple[int, Callable[[], None]]] = []
    wide: list[Outcome] = []
    for step in range(200):
        if step % 5 == 0:
            send(leader, f"{SLOW}Other.create({{n: Job.byId({1 + step % 2})!.n}})")
        if step == 20:
            wide = send(leader, SLOW + "Other.create({n: Job.byId(1)!.n + Job.byId(2)!.n})")
        while leader.workers.jobs:
            running.append((step + 6, leader.workers.evaluate()))
        send(leader, increment(1))
        send(leader, increment(2))
        leader.cluster.tick(2)
        while running and running[0][0] <= step:
            running.pop(0)[1]()

    assert [200] == statuses([*wide])
