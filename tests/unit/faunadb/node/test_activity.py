"""The totals of query shapes, and the cancellation of queries by an administrator."""

import json
from itertools import count

import msgspec
import pytest

from faunadb.cli.query.report import _top
from faunadb.errors import CancelledInDoubt, QueryCancelled
from faunadb.fql.codegen.interface import describe
from faunadb.fql.wire.plans import SAMPLE_CHARACTERS_MAX
from faunadb.fql.wire.query_shape import SHAPE_CHARACTERS_MAX
from faunadb.node.activity import totals
from faunadb.node.activity.models import Activity, Shape, TopRequest
from faunadb.node.activity.totals import OTHER, ShapeTotals
from faunadb.node.call import Call
from faunadb.node.requests import Fql, LiveQuery, Query
from faunadb.node.tenants.tenant import Tenant
from faunadb.raft.messages import MESSAGE_BYTES_MAX
from faunadb.server.monitoring.activity import merge, rank
from support.node.cluster import Cluster, Host, query
from support.node.helpers import request

LONG_WRITE = "Set.sequence(0, 3000).fold(0, (a, b) => a + b); T.create({}).id"


@pytest.fixture
def hosts() -> tuple[Cluster, Host, Host]:
    cluster = Cluster(3)
    leader = cluster.elect()
    leader.data('Collection.create({name: "T"}).name')
    return cluster, leader, cluster.others(leader)[0]


def top(*hosts: Host) -> dict[str, Shape]:
    reports = {str(id(h)): Activity(shapes=h.member.running.totals.since((), {})) for h in hosts}
    return {shape.query: shape for shape in merge(TopRequest(), reports).shapes}


def cancel_all(host: Host) -> None:
    for each in host.member.running.oldest((), 10).queries:
        assert 1 == host.member.running.cancel((), each.id).count


def deliver_job(host: Host) -> None:
    host.workers.evaluate()()


def of(*scope: int, text: str) -> Query:
    return query(text, tenant=Tenant((*scope, -1)))


@pytest.mark.parametrize("padding", [0, 10_000])
@pytest.mark.parametrize(
    "literal", ['"%d"', "'%d'", "%d", "%d.5", '"#{%d}"', '"\\"%d"', "1/* %d */", "<<+E\n%d\nE\n"]
)
def test_queries_that_differ_in_values_share_a_shape_without_them(literal, padding):
    table, found = ShapeTotals(), set()
    for value in (4711, 4712):
        parts = [f"f({literal % value}, ", {"value": str(value)}, ")"]
        body = {"query": {"fql": parts}, "arguments": {"a": str(value) + " " * padding}}
        fql = Fql(json.dumps(body).encode())
        found |= {table.find(Query(fql)), table.find(Query(LiveQuery(fql, 1)))}

    assert ["f(?,?)"] == [each.shape.query.replace(" ", "") for each in found]


@pytest.mark.parametrize("flooded", [lambda _: (2,), lambda n: (2, n + 9), lambda n: (1, 4, n + 9)])
def test_tenant_cannot_evict_the_shapes_of_others(flooded, monkeypatch):
    monkeypatch.setattr(totals, "SHAPES_MAX", 50)
    monkeypatch.setattr(totals, "SHAPES_KEPT", 40)
    table = ShapeTotals()
    others = {table.find(of(1, 3, text=f"f{n}")) for n in range(10)}
    for n in range(200):
        table.find(of(*flooded(n), text=f"g{n}")).shape.cpu_s = 100

    assert others == table.snapshot((1, 3)).keys()
    assert len(table.snapshot(())) <= 50


@pytest.mark.parametrize("sort", ["cpu_s", "wait_s", "calls", "keys", "errors"])
def test_report_of_a_full_table_fits_in_a_message_and_has_the_highest_totals(sort):
    text, sample = "\U00010000" * SHAPE_CHARACTERS_MAX, "\U00010000" * SAMPLE_CHARACTERS_MAX
    shapes = [
        Shape(str(n), "0", text, plan=sample, hint=sample, name=text[:255])
        for n in range(totals.SHAPES_MAX)
    ]
    setattr(shapes[-1], sort.replace("wait", "total"), 1)
    report = rank(shapes, sort)
    result = merge(TopRequest(sort, limit=1), {"a": report})

    assert len(msgspec.msgpack.encode(report)) < MESSAGE_BYTES_MAX
    assert (len(shapes), shapes[-1:]) == (result.count, result.shapes)


def test_generated_query_is_shown_with_its_name_and_the_cost_of_one_call():
    [call] = describe({}, {"q.fql": "query listArticles(tag: String?) { tag }"}).calls
    shape = ShapeTotals().find(query('"tea"'.join(call.fragments))).shape
    assert "per call" not in "".join(_top(Activity(1, [shape])))
    shape.add(Shape("", "", "", calls=4, cpu_s=0.05, keys=10, evaluations=5))

    assert [
        "  name: listArticles",
        "  query: { let tag: String? = ?; tag }",
        "  per call: 12.50 ms CPU, 2.5 keys, 1.25 evaluations",
    ] == list(_top(Activity(1, [shape])))[2:5]


def test_name_neither_joins_nor_renames_the_shape_of_another_query():
    table = ShapeTotals()
    texts = "f(1)", "/* query a1 */ f(1)", "/* query a2 */ f(1)", "/* query a1 */ g(1)"
    shapes = [table.find(query(text)).shape for text in texts]

    assert ["", "a1", "a2", "a1"] == [each.name for each in shapes]
    assert ["f(?)", "f(?)", "f(?)", "g(?)"] == [each.query for each in shapes]
    assert 4 == len({each.id for each in shapes})


@pytest.mark.parametrize(
    "text", ['"/* query a */"', "/* a */ 1", "1 /* query a */", "/* query (export) */ 1"]
)
def test_other_comments_and_values_are_not_names(text):
    assert "" == ShapeTotals().find(query(text)).shape.name


def test_time_for_new_shapes_is_limited_for_each_tenant():
    now_s = 0.0
    table = ShapeTotals(lambda: now_s, count().__next__)
    shapes = [table.find(of(1, text=text)).shape.query for text in "aba"]

    assert ["a", OTHER, "a"] == shapes
    assert "b" == table.find(of(2, text="b")).shape.query
    now_s += 1
    assert "b" == table.find(of(1, text="b")).shape.query


def test_forwarded_write_counts_once_with_the_work_of_the_leader(hosts):
    _, leader, follower = hosts
    follower.data("T.create({n: T.all().count()}).id")
    shape = top(leader, follower)["T.create({n: T.all().count()}).id"]

    assert (1, 1, 0) == (shape.calls, shape.evaluations, shape.errors)
    assert shape.keys > 0


@pytest.mark.parametrize("write", ["", "U.create({}); "])
@pytest.mark.parametrize("condition", [".a == T(1)!.a", ".b.c == 1 && .a == 1 && .a == 2"])
def test_sample_changes_no_response(hosts, monkeypatch, write, condition):
    _, leader, _ = hosts
    leader.data('T.create({id: 1, a: 1}); Collection.create({name: "U"}).name')
    text = f"{write}T.where({condition}).count() + T.where(.z == 1).count()"
    plain = leader.execute(text)
    created = leader.data("U.all().count()")
    monkeypatch.setattr(totals, "LARGE_KEYS", 0)
    monkeypatch.setattr(leader.member.running.totals, "_now_s", lambda: 100.0)
    sampled = [leader.execute(text) for _ in range(2)]

    assert {(plain.data, plain.stats)} == {(each.data, each.stats) for each in sampled}
    assert any("index" in shape.hint for shape in top(leader).values())
    assert (3, 5) in {(shape.calls, shape.evaluations) for shape in top(leader).values()}
    assert 3 * created == leader.data("U.all().count()")


def test_errors_include_refusals_and_timeouts(hosts):
    cluster, _, follower = hosts
    follower.execute("abort(1)")
    cluster.isolate(follower)
    follower.submit(query("abort(2)", timeout_ms=20))
    cluster.tick(40)
    follower.submit(query("abort(3)"))
    follower.member.router.close()
    shape = top(follower)["abort(?)"]

    assert (3, 3, 1, 1) == (shape.calls, shape.errors, shape.refusals, shape.timeouts)
    assert 1 == shape.evaluations


@pytest.mark.sampled(3)
@pytest.mark.parametrize("is_forwarded", [False, True])
@pytest.mark.parametrize("moment", range(4))
def test_cancelled_write_reports_whether_it_was_applied(hosts, is_forwarded, moment):
    cluster, leader, follower = hosts
    host, outcomes = follower if is_forwarded else leader, []
    host.member.router.submit(Call(query(LONG_WRITE), outcomes.append))
    steps = [host.member.end_batch, cluster.tick, lambda: deliver_job(leader)]
    for step in steps[:moment]:
        step()
    assert [] == outcomes
    cancel_all(host)
    cluster.tick(25)

    is_proposed = moment == len(steps)
    assert is_proposed == leader.data("T.all().nonEmpty()")
    assert [200 if is_proposed else 400] == [each.http_status for each in outcomes]
    assert is_proposed or isinstance(outcomes[0], QueryCancelled)


def test_cancelled_retry_of_a_committed_write_does_not_look_unapplied(hosts):
    cluster, leader, follower = hosts
    request_id, outcomes = request(leader), []
    leader.data("T.create({}).id", request=request_id)
    follower.member.router.submit(
        Call(query("T.create({}).id", request=request_id, attempt=2), outcomes.append)
    )
    cancel_all(follower)
    cluster.tick()

    assert [CancelledInDoubt] == list(map(type, outcomes))
