"""One member and three of them, whole, over maps in memory."""

from faunadb.errors import InvalidRequest, OutcomeUnknown, TooManyPending
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.leader import PROPOSALS_PENDING_MAX
from faunadb.node.query.request import NotReadOnly, Outcome
from faunadb.raft.log import READY_ENTRIES_MAX
from faunadb.raft.state import CoreConfig
from faunadb.store.idempotency import REQUEST_HORIZON_US
from faunadb.store.metadata import read_metadata
from support.node import Cluster, Host
from support.node.cluster import query
from support.node.helpers import SECONDS, US_PER_HOUR, held, request, statuses, value

LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"


def test_two_election_timeouts_after_healing_no_write_waits(three: Cluster) -> None:
    """Who led and was cut off has caught up by then, and has disturbed nobody by coming back."""
    (old,) = three.leaders()
    three.isolate(old)
    new = three.elect(after=old)
    term = new.member.core.term
    for _ in range(20):
        new.data("A.create({}).id")
        three.tick(10)
    three.heal()
    three.tick(2 * CoreConfig().election_ticks)
    answers: list[object] = []
    for host in three.hosts:
        host.member.submit(query("A.create({}).id"), answers.append)
    three.pump()

    assert [200] * 3 == statuses(answers)
    assert {(term, new.state.applied)} == {
        (h.member.core.term, h.state.applied) for h in three.hosts
    }


def test_a_disk_that_is_well_again_counts_at_once() -> None:
    """A member whose sync hung does not campaign; when it is over nothing is waited for."""
    cluster = Cluster(1)
    (host,) = cluster.hosts
    host.log.sync_age_s = 1.0
    cluster.tick(SECONDS // 2)
    assert not cluster.leaders()
    host.log.sync_age_s = 0.0
    cluster.tick(5)

    assert [host] == cluster.leaders()


# ---------------------------------------------------------------- one member


def test_an_answer_waits_for_the_disk(one: Host) -> None:
    """A write, and an error or a value that was computed on top of it (SAFETY 4)."""
    held(one)
    write = one.submit(query('A.create({name: "x"})'))
    one.cluster.pump()
    error = one.submit(query('A.create({name: "x"})'))
    seen = one.submit(query('let d = A.create({name: "y"}) abort(A.all().map(.name).toArray())'))
    read = one.submit(query("A.all().map(.name).toArray()"))
    one.cluster.pump()
    assert [[], [], [], []] == [write, error, seen, read]
    one.log.hangs = False
    one.cluster.pump()

    assert [200, 400, 400, 200] == statuses([*write, *error, *seen, *read])
    assert ["x"] == value(read[0])
    times = [a.txn_ts for a in (*write, *error, *seen, *read) if isinstance(a, QueryResponse)]
    assert times == sorted(set(times))


def test_two_queries_of_one_turn_see_each_other(one: Host) -> None:
    """The tip holds what is appended, whether it is applied or not (SAFETY 2)."""
    one.data('A.create({id: 1, name: "stock", left: 5})')
    takes = [
        one.submit(query("A.byId(1)!.update({left: A.byId(1)!.left - 1})!.left")) for _ in range(3)
    ]
    one.cluster.pump()

    assert [[4], [3], [2]] == [[value(answer) for answer in answers] for answers in takes]


def test_a_query_sees_the_schema_of_the_query_before_it(one: Host) -> None:
    """Within a turn, and while nothing is applied; an error of the query changes nothing."""
    one.data("A.all().count()")
    one.log.hangs = True
    texts = [
        'Collection.create({name: "B"}) B.create({}) 1',  # B is not known to the compiler yet
        'Collection.create({name: "B"}).name',
        'B.create({x: "b"}).x',
        'Collection.create({name: "C"}) abort(0)',
        "C.all().count()",
    ]
    asked = [one.submit(query(text)) for text in texts[:3]]
    one.cluster.pump()
    asked += [one.submit(query(text)) for text in texts[3:]]
    one.log.hangs = False
    one.cluster.pump()

    assert [400, 200, 200, 400, 400] == [statuses(answers)[0] for answers in asked]
    assert ["B", "b"] == [value(answers[0]) for answers in asked[1:3]]


def test_a_read_point_before_a_change_of_the_schema_sees_the_one_before(one: Host) -> None:
    """A read may be evaluated when later entries are applied already."""
    before = one.state.last_ts
    one.data('Collection.create({name: "B"}).name')
    answers: list[Outcome | NotReadOnly] = []
    for ts in (before, one.state.last_ts):
        one.state.read_at(query("B.all().count()"), ts, one.clock.monotonic_s() + 1, answers.append)

    assert [400, 200] == [a.http_status for a in answers if isinstance(a, QueryResponse)]


def test_every_member_knows_a_new_schema_once_it_is_applied(three: Cluster) -> None:
    """What a member proves of a program stands on its own newest schema."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    for text in ('Function.create({name: "f", body: "_ => 1"}).name', "A.all().count()"):
        leader.data(text)
    assert 1 == follower.data("f(0)")
    leader.data(
        'Function.byName("f")!.update({body: "_ => A.create({id: 7, name: \\"n\\"}).name"})!.name'
    )
    assert "n" == follower.data("f(0)")
    assert ["n"] == leader.data('A.all().map(.name).toArray().filter(.startsWith("n"))')


def test_the_leader_draws_the_ids_that_a_read_wants(three: Cluster) -> None:
    """A cursor or a computed field may ask for one where the program itself does not."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    leader.data('Collection.create({name: "I", computed_fields: {i: {body: "_ => newId()"}}}).name')
    leader.data("I.create({id: 1}).id")
    after = leader.data("Set.sequence(0, 3).map(_ => newId()).paginate(1).after")

    for host in (leader, follower):
        assert host.data(f'Set.paginate("{after}").data[0]').isdecimal()
        assert host.data("I(1)!.i").isdecimal()


def test_the_tip_holds_what_is_appended_and_not_applied(one: Host) -> None:
    """Through many turns, while the disk hangs (SAFETY 2)."""
    one.data('A.create({id: 1, name: "stock", left: 5})')
    one.log.hangs = True
    takes = []
    for _ in range(3):
        takes.append(one.submit(query("A.byId(1)!.update({left: A.byId(1)!.left - 1})!.left")))
        one.cluster.pump()
    assert [[], [], []] == takes
    one.log.hangs = False
    one.cluster.pump()

    assert [[4], [3], [2]] == [[value(answer) for answer in answers] for answers in takes]


def test_a_retry_finds_its_answer(one: Host) -> None:
    """In the state, in the tail, or while it is still being written (SAFETY 5)."""
    text, named = 'A.create({name: "x"}).name', request(one)
    held(one)
    first = one.submit(query(text, request=named))
    second = one.submit(query(text, request=named))
    one.cluster.pump()
    one.log.hangs = False
    one.cluster.pump()
    third = one.submit(query(text, request=named))
    one.cluster.pump()

    assert 1 == len({answer.txn_ts for answer in (*first, *second, *third)})  # type: ignore[union-attr]
    assert ["x", "x", "x"] == [value(answer) for answer in (*first, *second, *third)]
    assert 1 == one.data("A.all().count()")


def test_a_retry_that_finds_only_a_digest_is_told_so(one: Host) -> None:
    """It was applied; what it answered is too long to be kept."""
    text = f'A.create({{name: "x", big: "{"y" * 5000}"}})'
    named = request(one)
    assert 200 == statuses([one.ask(text, request=named)])[0]

    assert isinstance(one.ask(text, request=named), OutcomeUnknown)
    assert 1 == one.data("A.all().count()")


def test_a_request_id_that_may_have_been_forgotten_is_refused(one: Host) -> None:
    """Its outcome cannot be looked up any more (SAFETY 5)."""
    old = RequestId(one.clock.wall_us() - REQUEST_HORIZON_US - 1_000_000, bytes(16))
    future = RequestId(one.clock.wall_us() + US_PER_HOUR, bytes(16))

    refused = [one.ask('A.create({name: "x"})', request=each) for each in (old, future)]

    assert [InvalidRequest] * 2 == [type(answer) for answer in refused]
    assert "dated 121 s before the cluster's time" in str(refused[0])
    assert "s after the cluster's time" in str(refused[1])
    assert 0 == one.data("A.all().count()")


def test_a_write_that_does_not_commit_in_time_is_unknown(one: Host) -> None:
    """It was proposed: nobody may say that it was not applied (SAFETY 6)."""
    held(one)
    answers = one.submit(query('A.create({name: "x"})', timeout_ms=500))
    one.cluster.tick(SECONDS)
    assert [OutcomeUnknown] == statuses([*answers])
    one.log.hangs = False
    one.cluster.tick()

    assert 1 == len(answers)
    assert 1 == one.data("A.all().count()")


def test_a_cluster_that_is_not_open_refuses_writes_only() -> None:
    """It is opened once, when all voters are there (SAFETY 26)."""
    leader = Cluster(1).elect(open_for_clients=False)

    assert isinstance(leader.ask('Collection.create({name: "A"})'), TooManyPending)
    assert 2 == leader.data("1 + 1")


def test_so_many_proposals_may_wait(one: Host) -> None:
    """What comes beyond is refused before it is evaluated."""
    held(one)
    answers = [one.submit(query("A.create({})")) for _ in range(PROPOSALS_PENDING_MAX + 2)]
    one.cluster.pump()

    assert {TooManyPending} == {type(found[0]) for found in answers if found}


# ---------------------------------------------------------------- long queries


def test_a_long_write_is_validated_when_it_comes_back(one: Host) -> None:
    """Effects that nothing contradicts are appended as they are (SAFETY 1)."""
    answers = one.submit(query(f"A.create({{n: {LONG}}}).n"))
    assert 200 == statuses([one.ask('A.create({name: "other"})')])[0]
    one.workers.evaluate()()
    one.cluster.pump()

    assert [199_990_000] == [value(answer) for answer in answers]


def test_a_long_write_that_was_overtaken_is_evaluated_again(one: Host) -> None:
    """What it read was written meanwhile; its second sight is what counts (SAFETY 3)."""
    one.data("A.create({id: 1, left: 5})")
    text = f"{LONG}; A.byId(1)!.update({{left: A.byId(1)!.left - 1}})!.left".replace(";", "\n")
    answers = one.submit(query(text))
    came = one.workers.evaluate()
    assert 4 == one.data("A.byId(1)!.update({left: A.byId(1)!.left - 1})!.left")
    came()
    one.cluster.pump()
    assert [] == answers
    one.workers.evaluate()()
    one.cluster.pump()

    assert [3] == [value(answer) for answer in answers]


def test_a_long_write_sees_what_was_applied_before_it_began(one: Host) -> None:
    """It was given its time when it was sent, and waited for a free worker (SAFETY 3)."""
    one.data("A.create({id: 1, left: 5})")
    left = "A.byId(1)!.update({left: A.byId(1)!.left - 1})!.left"
    answers = one.submit(query(f"{LONG}\n{left}"))
    assert 4 == one.data(left)
    one.cluster.tick()
    one.workers.evaluate()()
    one.cluster.pump()

    assert [3] == [value(answer) for answer in answers]


def test_a_long_write_depends_on_a_past_that_is_still_being_written(one: Host) -> None:
    """`at` a moment ago is another past once a transaction of before it is applied."""
    one.data("A.create({id: 1, left: 5})")
    held(one)
    one.submit(query("A.byId(1)!.update({left: 4})"))
    one.cluster.pump()
    past = 'at (Time.now().subtract(1, "microsecond")) { A.byId(1)!.left }'
    answers = one.submit(query(f"{LONG}\nA.create({{n: {past}}}).n"))
    came = one.workers.evaluate()
    one.log.hangs = False
    one.cluster.tick(20)
    came()
    one.cluster.pump()
    one.workers.evaluate()()
    one.cluster.pump()

    assert [4] == [value(answer) for answer in answers]


def test_a_page_that_ends_with_an_own_write_goes_on_behind_it(one: Host) -> None:
    """Its place in an order by time is known only when the transaction has a time."""
    late = '{ late: { values: [{ field: ".ts", order: "desc" }] } }'
    one.data(f'Collection.create({{ name: "L", indexes: {late} }})')
    for number in range(3):
        one.data(f"L.create({{ n: {number} }})")
    after = one.data("L.create({ n: 8 })\nL.late().paginate(1)")["after"]
    one.data("L.create({ n: 9 })")

    assert [2, 1] == one.data(f'Set.paginate("{after}", 2).data.map(.n)')


def test_a_cursor_of_an_index_that_was_replaced_is_refused(one: Host) -> None:
    """Its place would mean something else in the new one, or nothing."""
    one.data('Collection.create({name: "L", indexes: {late: {values: [{field: ".n"}]}}})')
    one.data("[1, 2, 3].forEach(n => L.create({ n: n, name: n.toString() }))")
    after = one.data("L.late().paginate(1)")["after"]
    again = f'Set.paginate("{after}")'
    assert 1 == len(one.data(again)["data"])
    one.data("L.definition.update({indexes: {late: null}})")
    for values in ('[{field: ".name"}]', '[{field: ".name"}, {field: ".n"}]'):
        one.data(f"L.definition.update({{indexes: {{late: {{values: {values}}}}}}})")
        answer = one.ask(again)
        assert isinstance(answer, QueryResponse)
        assert (400, True) == (answer.http_status, b"invalid_cursor" in answer.data)


def test_five_attempts_and_no_more(one: Host) -> None:
    """Then the client is told, and nothing was applied."""
    one.data("A.create({id: 1, left: 5})")
    answers = one.submit(query(f"{LONG}\nA.byId(1)!.update({{left: A.byId(1)!.left - 1}})!.left"))
    for nth in range(5):
        came = one.workers.evaluate()
        one.data(f"A.byId(1)!.update({{left: {50 + nth}}})!.left")
        came()
        one.cluster.pump()

    assert ["Contended"] == [type(answer).__name__ for answer in answers]
    assert 0 == len(one.workers.jobs)
    assert 54 == one.data("A.byId(1)!.left")


def test_a_phantom_is_a_conflict(one: Host) -> None:
    """What was looked for and not found is read too (SAFETY 3)."""
    answers = one.submit(query(f"{LONG}\nA.create({{n: A.all().count()}}).n"))
    came = one.workers.evaluate()
    one.data("A.create({n: 77})")
    came()
    one.cluster.pump()
    one.workers.evaluate()()
    one.cluster.pump()

    assert [1] == [value(answer) for answer in answers]


def test_two_sendings_of_a_long_write_are_applied_once(one: Host) -> None:
    """Neither is in the table when the other begins."""
    text, named = f"A.create({{n: {LONG}}}).n", request(one)
    answers = [*(one.submit(query(text, request=named)) for _ in range(2))]
    first, second = one.workers.evaluate(), one.workers.evaluate()
    first()
    second()
    one.cluster.pump()

    assert [[199_990_000], [199_990_000]] == [[value(a) for a in found] for found in answers]
    assert 1 == one.data("A.all().count()")


def test_a_long_read_is_one_state(one: Host) -> None:
    """Whatever is written while a worker reads at its timestamp (SAFETY 8)."""
    one.data("A.create({n: 1})")
    answers = one.submit(query(f"{LONG}\nA.all().map(.n).toArray()"))
    one.cluster.pump()
    one.data("A.create({n: 2})")
    one.workers.evaluate()()
    one.cluster.pump()

    assert [[1]] == [value(answer) for answer in answers]


# ---------------------------------------------------------------- three members


def test_every_member_answers_every_query(three: Cluster) -> None:
    """And each sees what any other was told (SAFETY 7)."""
    for nth, host in enumerate(three.hosts):
        assert 4 - nth == host.data("A.byId(1)!.update({left: A.byId(1)!.left - 1})!.left")
        assert [4 - nth] * 3 == [other.data("A.byId(1)!.left") for other in three.hosts]


def test_two_answers_never_share_a_time(three: Cluster) -> None:
    """Reads included, whoever was asked, and in the order in which they were asked (SAFETY 8)."""
    times = []
    for nth in range(30):
        host = three.hosts[nth % 3]
        answer = host.ask("A.byId(1)!.update({left: 1})" if nth % 5 == 0 else "A.byId(1)!.left")
        assert isinstance(answer, QueryResponse)
        times.append(answer.txn_ts)

    assert times == sorted(set(times))


def test_a_leader_that_is_cut_off_answers_nobody(three: Cluster) -> None:
    """Neither what it reads nor an error that it computes is proven (SAFETY 4, 7)."""
    old = three.leaders()[-1]
    three.isolate(old)
    read = old.submit(query("A.byId(1)!.left", timeout_ms=60_000))
    error = old.submit(query('A.create({name: "stock"})', timeout_ms=60_000))
    write = old.submit(query('A.create({id: 5, name: "mine"})', timeout_ms=60_000))
    three.tick(10)
    assert [[], [], []] == [read, error, write]
    new = three.elect(after=old)
    assert new is not old
    new.data("A.byId(1)!.update({left: 77})")
    new.data('A.create({id: 6, name: "mine"})')
    three.heal()
    three.tick(2 * SECONDS)

    assert [77] == [value(answer) for answer in read]
    assert [400, 400] == statuses([*error, *write])
    assert b"unique" in write[0].data  # type: ignore[union-attr]


def test_a_new_leader_sees_the_tail_that_it_inherited(three: Cluster) -> None:
    """A unique value in an entry that is not committed yet is taken (SAFETY 2).

    All have led before: they have worker numbers, and evaluate before they applied the tail.
    """
    old = three.leaders()[-1]
    heirs = three.others(old)
    for host in (*heirs, old):
        three.leaders()[-1].member.transfer_leadership(host.id)
        three.tick(20)
    assert [old] == three.leaders()
    heirs[1].log.hangs = old.log.hangs = True
    written = old.submit(query('A.create({name: "seat"})', timeout_ms=60_000))
    three.pump()
    assert old.member.core.last.index == heirs[0].member.core.last.index > heirs[0].state.applied
    three.isolate(old)
    three.tick(2 * SECONDS)
    taken = [host.submit(query('A.create({name: "seat"})')) for host in heirs]
    heirs[1].log.hangs = False
    three.tick(3 * SECONDS)
    old.log.hangs = False
    three.heal()
    three.tick(3 * SECONDS)

    assert [[400], [400]] == [statuses([*answers]) for answers in taken]
    assert [200] == statuses([*written])
    assert [1] * 3 == [h.data('A.where(.name == "seat").count()') for h in three.hosts]


def test_a_write_whose_leader_is_lost_is_applied_once(three: Cluster) -> None:
    """The member that took it sends it again under its id (SAFETY 5)."""
    old = three.leaders()[-1]
    follower = three.others(old)[0]
    answers = follower.submit(query("A.create({n: 1}).n", timeout_ms=60_000))
    follower.member.flush_batch()
    old.deliver()
    old.member.flush_batch()
    three.isolate(old)
    new = three.elect(after=old)
    three.tick(SECONDS)

    assert new is not old
    assert [1] == [value(answer) for answer in answers]
    assert 1 == new.data("A.all().where(.n == 1).count()")


# ---------------------------------------------------------------- the store has it later


def test_writes_share_one_transaction_of_the_store(one: Host) -> None:
    """A write is answered before the store has it; a tick puts all that waits there at once."""
    one.data("A.create({n: 0}).n")
    one.member.tick()
    before = in_the_store(one)
    for n in range(3):
        one.data(f"A.create({{n: {n}}}).n")

    assert before == in_the_store(one)
    one.member.tick()
    assert one.state.applied == in_the_store(one) >= before + 3


def test_whoever_looks_finds_what_was_applied(one: Host) -> None:
    """A read does not wait for the tick, and misses nothing."""
    one.data("A.create({id: 1, n: 0}).n")
    one.member.tick()
    for n in range(1, 4):
        one.data(f"A.byId(1)!.update({{n: {n}}}).n")
        assert n == one.data("A.byId(1)!.n")


def in_the_store(host: Host) -> int:
    with host.kv.read() as reader:
        return read_metadata(reader).applied[1]


# ---------------------------------------------------------------- far behind


def test_a_member_that_is_far_behind_applies_in_pieces(three: Cluster) -> None:
    """Between them it answers heartbeats and probes."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    held(follower)
    answers = [leader.submit(query(f"A.create({{n: {n}}})")) for n in range(3000)]
    three.pump()
    before = follower.state.applied
    follower.log.hangs = False
    pieces = []
    while follower.state.applied < leader.state.applied:
        three.tick()
        pieces.append(follower.state.applied - before)
        before = follower.state.applied

    assert {200} == set(statuses([found[0] for found in answers]))
    assert len(pieces) >= 3000 // READY_ENTRIES_MAX
    assert max(pieces) <= 2 * READY_ENTRIES_MAX


# ---------------------------------------------------------------- what a query logs


def test_what_was_logged_stands_in_the_summary(one: Host) -> None:
    """With its place, in the order of time, also by functions and in a worker."""
    one.data('Function.create({name: "f", body: "x => log(x)"})')
    said = one.ask('log("n", 3)\nf(5)')
    submitted = one.submit(query(f'log("long")\n{LONG}'))
    one.cluster.pump()
    one.workers.evaluate()()
    one.cluster.pump()
    (apart,) = submitted

    assert isinstance(said, QueryResponse)
    assert isinstance(apart, QueryResponse)
    assert "info at *query*:1: n 3\n\ninfo at *udf:f*:1: 5" == said.summary
    assert "info at *query*:1: long" == apart.summary


def test_what_was_logged_stands_behind_the_error(one: Host) -> None:
    """`dbg` shows the place too."""
    failed = one.ask('log("before")\ndbg(1)\nabort(1)')

    assert isinstance(failed, QueryResponse)
    first, logged, debugged = failed.summary.split("\n\n")
    assert 400 == failed.http_status
    assert first.startswith("error: ")
    assert "info at *query*:1: before" == logged
    assert debugged.startswith("info: 1\nat *query*:2:")
    assert "dbg(1)" in debugged
