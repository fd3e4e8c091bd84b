"""What a member remembers about a shape saves work, and never changes an outcome."""

import json

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.node.call import Call
from faunadb.node.requests import Fql, Query
from faunadb.node.routing.router import ARRIVED_MAX
from faunadb.node.tenants.tenant import LOGINS, group_of
from support.node.cluster import Cluster, Host, query
from support.node.helpers import identified, request, statuses, value


@pytest.fixture
def follower() -> Host:
    leader = Cluster(2).elect()
    leader.data('Collection.create({name: "A"}).name')
    leader.data('Function.create({name: "f", body: "x => 1"}).name')
    leader.cluster.tick(20)
    return leader.cluster.others(leader)[0]


def test_shape_that_begins_to_write_is_applied_once(follower: Host) -> None:
    follower.data("f(1)")
    follower.data('f.definition.update({body: "x => A.create({}).id"}).name')
    follower.data("f(1)")

    assert 1 == follower.data("A.all().count()")


@pytest.mark.parametrize("order", ["rwrw", "wrwr"])
def test_reads_and_writes_of_one_shape_get_their_own_outcomes(follower: Host, order: str) -> None:
    texts = {"r": "'r'", "w": "A.create({n: 'w'}).n"}
    bodies = [json.dumps({"query": {"array": [texts[each]]}}).encode() for each in order]
    outcomes = follower.submit_all([Query(Fql(body)) for body in bodies])
    follower.cluster.pump()

    assert [[each] for each in order] == [value(*each) for each in outcomes]
    assert 2 == follower.data("A.all().count()")


@pytest.mark.parametrize("text", ["A.create({}).id", "A.all().count()"])
def test_batch_of_one_shape_is_compiled_once_for_routing(follower: Host, text: str) -> None:
    lookups = follower.engine.programs.program_lookups
    outcomes = follower.submit_all([query(text) for _ in range(5)])
    assert 1 == lookups.hits + lookups.misses
    follower.cluster.pump()

    assert [[200]] * 5 == [statuses(each) for each in outcomes]


def test_shape_becomes_a_login_with_the_schema(follower: Host) -> None:
    secret = follower.data("Key.create({role: 'server'}).secret")
    sent = query("f(1)", caller=Authenticator("root").caller(f"Bearer {secret}"))
    groups = []
    for body in ("x => 2", "x => Credential.byId(1)!.login(x)"):
        follower.data(f'f.definition.update({{body: "{body}"}}).name')
        follower.cluster.tick(20)
        follower.submit(sent)  # The first request finds out what the function does.
        follower.cluster.pump()
        groups.append(group_of(identified(follower, sent).query.tenant.path))

    assert [0, LOGINS] == groups


@pytest.mark.parametrize("attempt", [1, 2])
def test_repeated_write_with_a_read_only_shape_gets_its_stored_response(
    follower: Host, attempt: int
) -> None:
    """A second evaluation would return "seen" without writing."""
    text = "\"#{if (A.all().isEmpty()) A.create({n: 'new'}).n else 'seen'}\""
    request_id, results = request(follower), []
    for number in (1, attempt):
        follower.data('"x"')
        shape = identified(follower, query(text)).shape
        assert shape is not None
        assert shape.is_read_only
        results.append(follower.data(text, request=request_id, attempt=number))

    assert ["new", "new"] == results


def test_end_of_a_batch_has_few_queries_left_to_admit(follower: Host) -> None:
    for _ in range(10 * ARRIVED_MAX - 1):
        follower.member.router.submit(Call(query("1"), lambda _: None))

    assert 9 * ARRIVED_MAX == follower.member.admission._in_flight.used
