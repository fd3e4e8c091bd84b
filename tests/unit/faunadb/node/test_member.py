"""One member and three of them, whole, over maps in memory."""

import json

import pytest

from faunadb.errors import DeadlineExceeded, InvalidRequest, OutcomeUnknown, TooManyPending
from faunadb.model.codec import QueryResponse, RequestId
from faunadb.node.leader import BACKLOG_BYTES_MAX, NO_SPACE, NO_SPACE_LEFT, PROPOSALS_PENDING_MAX
from faunadb.node.member import COMPACT_EVERY_BYTES
from faunadb.node.query.request import NotReadOnly, Outcome
from faunadb.raft.events import ChangeOp, ChangeRequested
from faunadb.raft.log import READY_ENTRIES_MAX
from faunadb.raft.state import CoreConfig
from faunadb.store.catalog_writes import SYNC_BUILD_DOCUMENTS_MAX
from faunadb.store.idempotency import REQUEST_HORIZON_US
from faunadb.store.metadata import read_metadata
from support.node import Cluster, Host
from support.node.cluster import BEGAN_US, query

US_PER_HOUR = 3_600_000_000
SECONDS = 100  # in ticks
LONG = "Set.sequence(0, 20000).fold(0, (a, b) => a + b)"


def value(answer: object) -> object:
    assert isinstance(answer, QueryResponse), answer
    return json.loads(answer.data)


def statuses(answers: list[object]) -> list[object]:
    return [a.http_status if isinstance(a, QueryResponse) else type(a) for a in answers]


@pytest.fixture
def one() -> Host:
    leader = Cluster(1).elect()
    leader.data('Collection.create({name: "A", constraints: [{unique: ["name"]}]})')
    return leader


@pytest.fixture
def three() -> Cluster:
    cluster = Cluster(3)
    leader = cluster.elect()
    leader.data('Collection.create({name: "A", constraints: [{unique: ["name"]}]})')
    leader.data('A.create({id: 1, name: "stock", left: 5})')
    return cluster


def request(host: Host, nonce: int = 1) -> RequestId:
    return RequestId(host.clock.wall_us(), nonce.to_bytes(16, "big"))


def held(host: Host) -> None:
    """From here on nothing becomes durable at this member."""
    host.log.hangs = True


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


def test_the_feature_level_is_what_the_last_member_understands(three: Cluster) -> None:
    """It rises when nobody is left who could not read what it brings, and not before."""
    levels = []
    for host in three.hosts:
        host.upgrade()
        three.tick(2 * SECONDS)
        levels.append({each.state.feature_level for each in three.hosts})

    assert [{1}, {1}, {2}] == levels


def test_a_member_that_is_silent_holds_the_feature_level(three: Cluster) -> None:
    """What it understands is not known; a new leader asks everybody again."""
    leader = three.leaders()[-1]
    silent, heir = three.others(leader)
    three.isolate(silent)
    for host in three.hosts:
        host.upgrade()
    leader.member.transfer_leadership(heir.id)
    three.elect(after=leader)
    three.tick(2 * SECONDS)
    assert {1} == {host.state.feature_level for host in three.hosts}

    three.cut_links.clear()
    three.tick(3 * SECONDS)

    assert {2} == {host.state.feature_level for host in three.hosts}


def test_a_leader_that_removes_itself_holds_the_feature_level(three: Cluster) -> None:
    """It is the last of the old version: it would apply what it cannot read, and end as corrupt."""
    old = three.leaders()[-1]
    others = three.others(old)
    for host in others:
        host.upgrade()
    three.tick(2 * SECONDS)
    at, configuration = old.member.core.committed_configuration
    peer = configuration.peer(old.id)
    assert peer is not None
    old.member.change_membership(
        lambda token: ChangeRequested(token, ChangeOp.REMOVE, peer, at), lambda _: None
    )
    others[0].log.hangs = True
    three.pump()
    at, configuration = old.member.core.configuration
    assert configuration.peer(old.id) is None
    three.tick(SECONDS)

    assert old.member.leadership is not None
    assert at == old.member.core.last
    others[0].log.hangs = False
    three.tick(5 * SECONDS)
    assert {2} == {host.state.feature_level for host in others}


def test_reads_that_are_late_are_let_go(three: Cluster) -> None:
    """A follower whose disk hangs gets read points that it never reaches: it keeps none of them."""
    follower = three.others(three.leaders()[0])[0]
    held(follower)
    three.leaders()[0].data('A.create({name: "x"}).name')
    asked = [follower.submit(query("A.all().count()", timeout_ms=500)) for _ in range(20)]
    three.pump()
    assert 20 == follower.member.pending_read_count
    three.tick(SECONDS)

    assert [DeadlineExceeded] * 20 == [type(answer) for (answer,) in asked]
    assert 0 == follower.member.pending_read_count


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
    assert "drawn 121 s before the cluster's time" in str(refused[0])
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


def test_a_follower_waits_until_it_has_applied_the_point(three: Cluster) -> None:
    """A read point is a time and an index; its own state may be behind (SAFETY 8)."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    held(follower)
    assert 4 == leader.data("A.byId(1)!.update({left: 4})!.left")
    answers = follower.submit(query("A.byId(1)!.left"))
    three.pump()
    assert [] == answers
    follower.log.hangs = False
    three.tick(20)

    assert [4] == [value(answer) for answer in answers]


def test_a_follower_may_be_told_of_a_collection_that_it_has_not_applied(three: Cluster) -> None:
    """Its proof that a program only reads stood on an older schema."""
    leader = three.leaders()[-1]
    follower = three.others(leader)[0]
    held(follower)
    leader.data('Collection.create({name: "B"})')
    answers = follower.submit(query("B.create({n: 3}).n"))
    follower.log.hangs = False
    three.tick(20)

    assert [3] == [value(answer) for answer in answers]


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


def test_a_program_of_a_schema_that_never_committed_is_forgotten(three: Cluster) -> None:
    """Two leaders may give one version to two schemas: their counters know only their logs."""
    old = three.leaders()[-1]
    three.isolate(old)
    lost = old.submit(query('Function.create({name: "f", body: "() => 1"})', timeout_ms=1000))
    assert [] == old.submit(query("f()", timeout_ms=1000))
    assert old.language._compile.cache_info().currsize > 0
    three.tick(3 * SECONDS)

    assert [OutcomeUnknown] == statuses([*lost])
    assert old.member.leadership is None
    assert 0 == old.language._compile.cache_info().currsize


# ---------------------------------------------------------------- time


@pytest.mark.parametrize("off_us", [US_PER_HOUR, -US_PER_HOUR])
@pytest.mark.parametrize("who", [0, 1, 2])
def test_one_clock_an_hour_off_moves_nothing(who: int, off_us: int) -> None:
    """And its owner does not lead for long (SAFETY 11)."""
    cluster = Cluster(3)
    cluster.hosts[who].clock.off_us = off_us
    cluster.elect()
    cluster.tick(3 * SECONDS)
    (leader,) = cluster.leaders()
    leader.data('Collection.create({name: "A"})')
    found = [host.ask("A.create({})") for host in cluster.hosts]
    now_us = BEGAN_US + int(cluster.now_s * 1_000_000)

    assert cluster.hosts[who] is not leader
    assert [200, 200, 200] == statuses([*found])
    assert all(abs(a.txn_ts - now_us) < 2_000_000 for a in found if isinstance(a, QueryResponse))


@pytest.mark.parametrize("off_us", [US_PER_HOUR, -US_PER_HOUR])
def test_leadership_goes_to_a_clock_that_is_right(off_us: int) -> None:
    """Two that are off do not hand it to each other (SAFETY 11)."""
    cluster = Cluster(5)
    off = cluster.hosts[:2]
    cluster.elect()
    cluster.leaders()[-1].member.transfer_leadership(off[0].id)
    cluster.tick(SECONDS)
    assert [off[0]] == cluster.leaders()
    for host in off:
        host.clock.off_us = off_us
    cluster.tick(5 * SECONDS)  # the new times are heard one after the other
    led = set()
    for _ in range(5 * SECONDS):
        cluster.tick()
        led.update(host.id for host in cluster.leaders())

    assert 1 == len(led)
    assert set() == led & {host.id for host in off}


def test_a_time_from_the_future_is_refused_and_a_near_one_is_kept(three: Cluster) -> None:
    """`x-last-txn-ts` up to a minute beyond what was issued, on an idle cluster (SAFETY 10)."""
    follower = three.others(three.leaders()[-1])[0]
    three.tick(30 * SECONDS)
    last = follower.ask("1 + 1")
    assert isinstance(last, QueryResponse)
    near = follower.ask("1 + 1", last_txn_ts=last.txn_ts + 30_000_000)
    assert isinstance(near, QueryResponse)

    assert near.txn_ts > last.txn_ts + 30_000_000
    assert isinstance(follower.ask("1 + 1", last_txn_ts=near.txn_ts + US_PER_HOUR), InvalidRequest)


def test_a_new_leader_begins_above_all_that_was_told(three: Cluster) -> None:
    """Reads leave no entry but their ceiling, and all clocks may have gone back (SAFETY 9)."""
    old = three.leaders()[-1]
    told = [old.ask("A.byId(1)!.left", last_txn_ts=0) for _ in range(5)][-1]
    three.isolate(old)
    for host in three.hosts:
        host.clock.off_us = -US_PER_HOUR
    new = three.elect(after=old)
    later = new.ask("A.byId(1)!.left")

    assert isinstance(told, QueryResponse)
    assert isinstance(later, QueryResponse)
    assert later.txn_ts > told.txn_ts


@pytest.mark.parametrize("off_us", [US_PER_HOUR, -US_PER_HOUR])
@pytest.mark.parametrize(("off", "down"), [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)])
def test_one_clock_off_and_one_member_down_refuses_nobody(off: int, down: int, off_us: int) -> None:
    """Of two clocks the lower counts; a client's id of today must be good nevertheless."""
    cluster = Cluster(3)
    cluster.hosts[off].clock.off_us = off_us
    cluster.elect()
    cluster.tick(3 * SECONDS)
    cluster.leaders()[-1].data('Collection.create({name: "A"})')
    cluster.isolate(cluster.hosts[down])
    cluster.tick(3 * SECONDS)
    cluster.tick(90 * SECONDS)  # idle
    alive = [host for host in cluster.hosts if host is not cluster.hosts[down]]
    born = RequestId(BEGAN_US + int(cluster.now_s * 1_000_000), b"1" * 16)
    answers = [
        host.submit(
            query(
                f"A.create({{id: {host.id}}})",
                request=RequestId(born.created_us, bytes([host.id]) * 16),
            )
        )
        for host in alive
    ]
    cluster.tick(2 * SECONDS)

    assert [200, 200] == statuses([found[0] for found in answers])


def test_a_leader_without_clocks_does_not_judge_ids_by_an_old_counter() -> None:
    """After a long idle time its counter is old; ids of today are not from the future."""
    cluster = Cluster(3)
    cluster.elect()
    cluster.now_s += 7200
    leader = cluster.leaders()[-1]
    leader.member._median.reset()
    answers = leader.submit(query('Collection.create({name: "A"})', request=request(leader)))
    cluster.pump()
    assert [] == answers
    cluster.tick(3 * SECONDS)

    assert [200] == statuses([*answers])


# ---------------------------------------------------------------- space


def refused(answer: object) -> str:
    assert isinstance(answer, TooManyPending), answer
    return str(answer)


def test_a_disk_that_is_nearly_full_takes_deletes(one: Host) -> None:
    """Ordinary writes are refused first; at the very end all are; reads go on (SAFETY 21)."""
    one.data('A.create({id: 1, name: "x"})')
    one.data('A.create({id: 2, name: "y"})')
    one.snapshots.takes_writes = False
    created, updated = one.ask("A.create({})"), one.ask("A.byId(1)!.update({n: 1})")
    mixed = one.ask("A.byId(2)!.delete()\nA.byId(1)!.update({n: 1})")
    one.data("A.byId(1)!.delete()")
    one.snapshots.takes_deletes = False
    deleted = one.ask("A.byId(2)!.delete()")

    assert [NO_SPACE] * 3 == [refused(answer) for answer in (created, updated, mixed)]
    assert NO_SPACE_LEFT == refused(deleted)
    assert ["y"] == one.data("A.all().map(.name).toArray()")


def test_writes_need_room_on_a_majority_of_disks(three: Cluster) -> None:
    """One full follower stops nobody; two that filled up would end, and the quorum with them."""
    leader = three.leaders()[-1]
    first, second = three.others(leader)
    first.snapshots.takes_writes = first.snapshots.takes_deletes = False
    three.tick(2 * SECONDS)
    leader.data('A.create({id: 101, name: "x"})')
    leader.data('A.create({id: 102, name: "y"})')

    second.snapshots.takes_writes = False
    three.tick(2 * SECONDS)
    assert NO_SPACE == refused(leader.ask("A.create({})"))
    leader.data("A.byId(101)!.delete()")

    second.snapshots.takes_deletes = False
    three.tick(2 * SECONDS)
    assert NO_SPACE_LEFT == refused(leader.ask("A.byId(102)!.delete()"))

    first.snapshots.takes_writes = first.snapshots.takes_deletes = True
    three.tick(2 * SECONDS)
    leader.data("A.create({})")


@pytest.mark.parametrize(("short_count", "hands_over"), [(1, True), (2, False), (3, False)])
def test_a_leader_that_is_short_of_space_hands_over_if_that_helps(
    three: Cluster, short_count: int, *, hands_over: bool
) -> None:
    leader = three.leaders()[-1]
    term = leader.member.core.term
    for host in [*three.others(leader), leader][-short_count:]:
        host.snapshots.takes_writes = False
        three.tick(SECONDS)  # until it has said so
    three.tick(10 * SECONDS)

    assert term + hands_over == leader.member.core.term
    assert hands_over == isinstance(leader.ask('A.create({name: "x"})'), QueryResponse)


@pytest.mark.parametrize("is_heard", [False, True])
def test_the_room_of_a_member_that_is_gone_or_hangs_helps_nobody(
    three: Cluster, *, is_heard: bool
) -> None:
    leader = three.leaders()[-1]
    gone, short = three.others(leader)
    if is_heard:
        gone.log.hangs, gone.log.sync_age_s = True, 10.0
    else:
        three.isolate(gone)
    three.tick(2 * SECONDS)
    leader.data('A.create({name: "x"})')
    short.snapshots.takes_writes = False
    three.tick(2 * SECONDS)

    assert NO_SPACE == refused(leader.ask("A.create({})"))


def test_a_full_disk_takes_what_the_cluster_needs(one: Host) -> None:
    """Ceilings, and removals of old versions, are no client's writes (SAFETY 21)."""
    one.data('A.create({id: 1, name: "x"})')
    one.snapshots.takes_writes = one.snapshots.takes_deletes = False
    last = one.member.core.last.index
    one.cluster.tick(20 * 60 * SECONDS)

    assert "x" == one.data("A.byId(1)!.name")
    assert one.member.core.last.index > last


def test_an_index_waits_for_space(one: Host) -> None:
    """Building it makes the state larger; it is built when there is space again."""
    for number in range(SYNC_BUILD_DOCUMENTS_MAX + 1):
        one.data(f'A.create({{name: "{number}"}})')
    one.data('Collection.byName("A")!.update({indexes: {byN: {terms: [{field: "n"}]}}})')
    status = 'Collection.byName("A")!.indexes.byN.status'
    one.snapshots.takes_writes = False
    one.cluster.tick(2 * SECONDS)
    without = one.data(status)
    one.snapshots.takes_writes = True
    one.cluster.tick(2 * SECONDS)

    assert ["building", "complete"] == [without, one.data(status)]


def test_an_index_that_waits_for_space_holds_up_no_removal(one: Host) -> None:
    def is_stored() -> bool:
        one.state.flush()
        with one.kv.read() as reader:
            return any(b"soon gone" in value for _, value in reader.scan(b"", None))

    for number in range(SYNC_BUILD_DOCUMENTS_MAX + 1):
        one.data(f'A.create({{name: "{number}"}})')
    one.data('A.create({id: 1, text: "soon gone"}).id')
    one.data("A.byId(1)!.delete()")
    one.data('Collection.byName("A")!.update({indexes: {byN: {terms: [{field: "n"}]}}})')
    one.snapshots.takes_writes = False
    assert is_stored()
    for _ in range(3):
        one.cluster.now_s += 3600
        one.cluster.tick(5 * SECONDS)

    assert not is_stored()


def test_who_applies_much_does_not_wait_to_cut_its_log(one: Host) -> None:
    """It asks with the next tick what may leave memory, and once."""
    before = one.snapshots.ticks
    for _ in range(COMPACT_EVERY_BYTES // 60_000 + 1):
        one.data(f'A.create({{big: "{"y" * 60_000}"}}).id')
    one.cluster.tick(3)

    assert before + 1 == one.snapshots.ticks


def test_a_log_that_does_not_commit_refuses_what_is_large(three: Cluster) -> None:
    """Before the core refuses a whole turn; what was proposed goes on (SAFETY 6)."""
    leader = three.leaders()[-1]
    for host in three.others(leader):
        held(host)
    text = f'A.create({{big: "{"y" * 60_000}"}}).id'
    answers = [leader.submit(query(text)) for _ in range(BACKLOG_BYTES_MAX // 60_000 + 20)]
    three.pump()
    early = [found[0] for found in answers if found]
    for host in three.others(leader):
        host.log.hangs = False
    three.tick(20)

    assert {"The cluster is behind with its writes."} == {refused(answer) for answer in early}
    assert 0 < len(early) < 25
    assert {200, TooManyPending} == set(statuses([found[0] for found in answers]))
    assert leader.member.leadership is not None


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
