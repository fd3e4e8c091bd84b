"""The rarity of words in a text search: its effect, and what the counting may depend on."""

from typing import Any

import pytest

from faunadb.fql.executor.pagination import cursors
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.codec import FEATURE_LEVEL
from faunadb.store.indexes import text_search
from support.fql import scan_data
from support.fql.engine_store import EngineStore
from support.node.cluster import Cluster
from support.node.live import LiveCluster

SCHEMA = """
collection User {}
collection Article {
  index search { terms [.org]; text [.body] }
  index everywhere { text [.body] }
}
role reader { membership User; privileges Article { read { predicate (%s) } } }
"""
TENANT = "a => a.org == Query.identity()!.org"
WORDS = '"chargeback card payment", { anyWord: true }'
RARE = "99"
CREATE = """
Set.sequence(0, 6).forEach(n => Article.create({ id: n, org: 1, k: n % 2, body: "card payment" }))
Article.create({ id: 99, org: 1, k: 1, body: "online chargeback" }).id"""
OTHERS = "Set.sequence(100, 130).forEach(n => Article.create({ id: n, org: %d, body: '%s' }))"
SEARCHES = [f"Article.search(1, {WORDS})", f"Article.search({WORDS}).where(.org == 1)"]


def desk(predicate: str = TENANT) -> tuple[EngineStore, str]:
    """Return a store with the articles of organization 1, and the token of a user there."""
    store = EngineStore(feature_level=FEATURE_LEVEL)
    response = store.schema(SchemaRequest("update", (("main.fsl", SCHEMA % predicate),)))
    assert 200 == response["status"], response
    store.data(CREATE)
    user = "User.create({ id: 1, org: 1, orgs: [1, 3], isStaff: true })"
    return store, store.data(f"Token.create({{ id: 1, document: {user} }}).secret")


def rest_of(store: EngineStore, page: dict[str, Any], who: str = "admin") -> list[Any]:
    """Return the elements of a page and of all later ones."""
    found = page["data"]
    while page.get("after"):
        page = store.data("Set.paginate(after)", who, after=page["after"])
        found += page["data"]
    return list(found)


@pytest.mark.sampled(4)
@pytest.mark.parametrize(
    ("predicate", "search"),
    [
        *[("", search) for search in SEARCHES],
        ("", f"Article.search({WORDS})"),
        ("", f"Article.everywhere({WORDS})"),
        *[(TENANT, search) for search in SEARCHES],
        (TENANT, f"Article.search({WORDS})"),
        ("a => Query.identity()!.orgs.includes(a.org)", f"Article.search({WORDS})"),
        ("a => a.org == 1", f"Article.search({WORDS})"),
        ("a => Query.identity()!.isStaff", f"Article.everywhere({WORDS})"),
    ],
)
def test_rare_word_outweighs_common_ones(predicate: str, search: str) -> None:
    store, token = desk(predicate or TENANT)

    assert RARE == store.data(f"{search}.first()!.id", token if predicate else "admin")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("predicate", [TENANT, f"{TENANT} && a.k != null"])
@pytest.mark.parametrize(
    "search", [*SEARCHES, f"Article.search({WORDS})", f"Article.everywhere({WORDS})"]
)
def test_hidden_documents_do_not_affect_the_ranking(predicate: str, search: str) -> None:
    responses = []
    for body in ("chargeback", "card payment"):
        store, token = desk(predicate)
        store.data(OTHERS % (2 if predicate == TENANT else 1, body))
        responses.append(store.query(f"{search}.map(.id).paginate(5)", token))

    assert 200 == responses[0]["status"]
    assert responses[0] == responses[1]


@pytest.mark.sampled(2)
@pytest.mark.parametrize("has_token", [False, True])
@pytest.mark.parametrize(
    "form", ["%s", "%s.reverse()", "%s.order(.k)", "%s.distinct()", "[1].toSet().flatMap(_ => %s)"]
)
@pytest.mark.parametrize("search", SEARCHES)
def test_pages_keep_the_order_of_the_first(search: str, form: str, has_token: bool) -> None:
    store, token = desk()
    who, ids = token if has_token else "admin", f"{form % search}.map(.id)"
    expected, page = (store.data(f"{ids}.{read}", who) for read in ("toArray()", "paginate(2)"))
    store.data(OTHERS % (1, "chargeback"))

    assert expected == rest_of(store, page, who)


def test_cursor_without_a_snapshot_keeps_its_rarities() -> None:
    store, _ = desk()
    page = store.data(f"User.create({{}}); {SEARCHES[0]}.map(.id).paginate(2)")
    store.data(OTHERS % (1, "chargeback and other words"))

    assert [RARE, *"012345"] == [one for one in rest_of(store, page) if int(one) < 100]


@pytest.mark.parametrize("form", ["%s", "%s.reverse()"])
def test_cursor_without_the_field_for_rarities_keeps_its_order(form: str) -> None:
    store, _ = desk()
    ids = f"{form % SEARCHES[0]}.map(.id)"
    fields_of = cursors._encoded_fields
    with pytest.MonkeyPatch.context() as patch:
        # A search for a single word ignores rarities.
        patch.setattr("faunadb.fql.executor.search.count_words", lambda _: 1)
        patch.setattr(
            cursors,
            "_encoded_fields",
            lambda kind: [name for name in fields_of(kind) if name != "by_rarity"],
        )
        expected, page = store.data(f"{ids}.toArray()"), store.data(f"{ids}.paginate(2)")

    assert expected != store.data(f"{ids}.toArray()")
    assert expected == rest_of(store, page)


def test_counted_entries_are_not_in_the_read_set() -> None:
    store, _ = desk()
    store.data(OTHERS % (1, "card payment and other words"))
    _, effects = scan_data.evaluate(store, f"{SEARCHES[0]}.first()!.update({{ k: 2 }}).id")
    stored = set(store.world.kv.pairs)
    store.data("Article.create({ id: 200, org: 1, body: 'card payment and other words' }).id")

    for key in store.world.kv.pairs.keys() - stored:
        assert not any(start <= key < end for start, end in effects.reads.ranges)


@pytest.mark.parametrize("is_any", ["true", "false"])
def test_counting_is_bounded(monkeypatch: pytest.MonkeyPatch, is_any: str) -> None:
    monkeypatch.setattr(text_search, "COUNTED_IN_TOTAL_MAX", 8)
    store, _ = desk()
    search = f"Article.search(1, 'card payment', {{ anyWord: {is_any} }}).first()!.id"
    before = store.query(search)["stats"]["storage_bytes_read"]
    store.data(OTHERS % (1, "card payment"))

    assert before == store.query(search)["stats"]["storage_bytes_read"]


def test_live_query_follows_the_counts() -> None:
    cluster = Cluster(1)
    host, live = cluster.elect(), LiveCluster(cluster)
    live.run(2)  # The cluster raises its feature level.
    host.data(
        "Collection.create({ name: 'Article', indexes: { s: { text: [{ field: 'body' }] } } })"
    )
    host.data(CREATE)
    host.data("Set.sequence(0, 24).forEach(_ => Article.create({ body: 'card payment' }))")
    host.data("[97, 98].forEach(n => Article.create({ id: n, body: 'chargeback and so on' }))")
    first = f"Article.s({WORDS}).first()!.id"
    client = live.subscribe(host, first=first)
    assert RARE == client.results["first"]

    host.data(OTHERS % (1, "chargeback is one of many words in this long article"))
    live.run(2)

    assert "0" == host.data(first) == client.results["first"]
