"""Declared aggregates: their syntax, the reports that use them, their history and their cost."""

import re
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

import msgspec
import pytest

from faunadb.errors import QueryError
from faunadb.fql.fsl.printer import print_definition
from faunadb.fql.optimizer import selection
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.schema import SystemCollection
from faunadb.store.catalog import definitions, index_backfill
from faunadb.store.catalog.usage import exceeded_quota
from faunadb.store.history.mvcc_gc import RemovalPlanner
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import stored_bytes
from faunadb.store.writes.increments import with_totals
from support.fql import scan_data
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.work import measure

HOUR_US = 3600 * SECOND_US
BY_CITY = "index byCity { terms [.city]; aggregates [count, sum(.n)] }"
INDEXES = f"""{BY_CITY}
  index byPair {{ terms [.kind, .city]; values [.n]; aggregates [sum(.n), sum(.o.x)] }}
  index byTag {{ terms [mva(.tags)]; aggregates [count] }}
  compute upper = (.city.toUpperCase())
  index byUpper {{ terms [.upper]; aggregates [count] }}"""
REPORT = "T.all().groupBy(.city, { n: Set.sum(.n) }).toArray()"
TAGS = "flatMap(t => t.tags.distinct().toSet()).groupBy(tag => tag).map(.count).toArray()"


def push(store: EngineStore, members: str, *, staged: bool = False) -> dict[str, Any]:
    files = (("main.fsl", f"collection T {{\n{members}\n}}"),)
    return store.schema(SchemaRequest("update", files, staged=staged))


def store_with(members: str, documents: int = 12) -> EngineStore:
    store = EngineStore()
    assert 200 == push(store, members)["status"]
    store.data(f"""Set.sequence(0, {documents}).forEach(n => T.create({{ id: n + 1, n: n,
      city: "c#{{n % 3}}", kind: n % 2, tags: ["all", "t#{{n % 4}}"], o: {{ x: 1 }} }}))""")
    return store


def explained(store: EngineStore, text: str, who: str = "admin") -> tuple[Any, set[str]]:
    """Return the result of a query, and the operations of its plans."""
    response = store.query(text, who, explain=True, commit=False)
    assert 200 == response["status"], response
    return response["data"], {plan["operation"] for plan in response["stats"]["plans"]}


def remove_history(store: EngineStore) -> None:
    """Let an hour pass, and run a whole sweep."""
    store.now_us += HOUR_US
    world, removals = store.world, RemovalPlanner(store.world.schemas.at)
    for _ in range(60):
        with world.kv.read() as reader:
            command = removals.next(reader, store.now_us)
        if command is not None:
            world.append(command)
            world.apply()


def totals_prefix(store: EngineStore) -> bytes:
    (coll,) = store.world.view().schema.collections.values()
    return keys.index_prefix(0, coll.aggregates[0].id)


def stored_count(store: EngineStore, prefix: bytes) -> int:
    return sum(key.startswith(prefix) for key in store.world.kv.pairs)


@pytest.fixture(scope="module")
def store() -> EngineStore:
    return store_with(INDEXES)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("T.all().count()", 12),
        ("T.where(.city == 'c1').order(desc(.n), .ts, .id).count()", 4),
        ("T.all().sum(.n)", 66),
        ("T.all().map(.n).sum()", 66),
        ("T.all().average(.n)", 5.5),
        ("T.all().sum(.o.x)", 12),
        ("T.where(.city == 'c1').count()", 4),
        ("T.where(.city == 'none').average(.n)", None),
        ("T.where(t => ['c0', 'c1'].includes(t.city)).where(.kind == 1.0).sum(.n)", 20),
        ("T.where(.tags.includes('t1')).count()", 3),
        (f"T.all().{TAGS}", [12, 3, 3, 3, 3]),
        (f"T(1)!.update({{ tags: [] }}); T.all().{TAGS}", [11, 2, 3, 3, 3]),
        ("T.byCity('c2').sum(.n)", 26),
        ("T.byCity('c2').where(.kind == 0).count()", 2),
        ("T.byUpper('C2').count()", 4),
        ("T.all().groupBy(.kind, { n: Set.count(.n) }).last()", {"key": 1, "count": 6, "n": 6}),
        ("T.create({ city: 'c0', n: 100 }); T(4)!.delete(); T.byCity('c0').sum(.n)", 115),
    ],
)
def test_report_reads_only_totals(store: EngineStore, text: str, expected: Any) -> None:
    assert (expected, {"aggregates"}) == explained(store, text)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("text", [REPORT, "T.all().order(.n).count()", f"T.all().{TAGS}"])
def test_work_of_a_report_does_not_depend_on_the_number_of_documents(text: str) -> None:
    small, large = (measure(store_with(INDEXES, count), text) for count in (6, 60))

    assert (small.steps, small.keys) == (large.steps, large.keys)
    assert "" == large.response["summary"]


@pytest.mark.parametrize(
    "fields",
    [
        pytest.param("city: 'c0', n: 0.5", id="double"),
        pytest.param("city: ['c0']", id="array"),
        pytest.param("city: TransactionTime()", id="time"),
        pytest.param("city: 'c'.padEnd(2000, 'c')", id="long"),
        pytest.param("city: 1.0", id="equal"),
    ],
)
def test_totals_are_used_again_once_an_unsuitable_value_is_gone(fields: str) -> None:
    store = store_with(BY_CITY)
    store.data("T.create({ city: 1 }).id")
    before = explained(store, REPORT)

    store.data(f"T.create({{ id: 99, {fields} }}).id")
    assert "scan" in explained(store, REPORT)[1]
    assert (14, {"aggregates"}) == explained(store, "T.all().count()")

    store.data("T(99)!.delete(); null")
    assert (before[0], {"aggregates"}) == explained(store, REPORT)


def test_sum_is_exact_beyond_64_bits() -> None:
    store = store_with(BY_CITY, 0)
    for doc_id in range(1, 5):
        store.data(f"T.create({{ id: {doc_id}, n: {2**63 - 1} }}).id")
    assert (float(4 * (2**63 - 1)), {"aggregates"}) == explained(store, "T.all().sum(.n)")

    store.data("T.all().take(3).forEach(.delete())")
    assert (2**63 - 1, {"aggregates"}) == explained(store, "T.all().sum(.n)")


def test_size_of_a_transaction_includes_the_growth_of_its_totals() -> None:
    sums = ", ".join(f"sum(.n{number})" for number in range(32))
    store = store_with(f"index i {{ aggregates [{sums}] }}", 0)
    fields = ", ".join(f"n{number}: {2**63 - 1}" for number in range(32))
    store.data(f"[1, 2, 3].forEach(_ => T.create({{ {fields} }}))")
    _, effects = scan_data.evaluate(store, "T.create({}).id")

    with store.world.kv.read() as reader:
        resolved = with_totals(effects, reader, store.now_us + SECOND_US)

    assert stored_bytes(effects.writes) + 500 < stored_bytes(resolved.writes)
    assert stored_bytes(resolved.writes) <= effects.stored_bytes


def test_role_that_hides_documents_gets_a_scan() -> None:
    store = store_with(BY_CITY)
    for name, read in (("Some", "'t => t.n < 5'"), ("Every", "true")):
        privileges = f"[{{ resource: 'T', actions: {{ read: {read} }} }}]"
        store.data(f"Role.create({{ name: '{name}', privileges: {privileges} }}).name")

    assert (5, {"scan"}) == explained(store, "T.all().count()", "@role/Some")
    assert (12, {"aggregates"}) == explained(store, "T.all().count()", "@role/Every")


# ---------------------------------------------------------------- the schema


def test_declaration_is_printed_as_it_was_written(store: EngineStore) -> None:
    printed = print_definition(SystemCollection.COLLECTION, store.data("T.definition"))

    assert "  aggregates [count, sum(.n)]\n" in printed
    assert "  aggregates [sum(.n), sum(.o.x)]\n" in printed


@pytest.mark.parametrize(
    ("members", "message"),
    [
        ("index i { aggregates [] }", "Expected an array of aggregates"),
        ("index i { aggregates count }", "aggregates"),
        ("index i { aggregates [min(.n)] }", "Expected `count` or `sum(.field)`"),
        ("index i { aggregates [sum(.n + 1)] }", "Invalid field path"),
        ("index i { aggregates [sum(.n[0])] }", "cannot be summed"),
        ("index i { aggregates [sum(.ts)] }", "cannot be summed"),
        ("compute c = (.n * 2)\nindex i { aggregates [sum(.c)] }", "cannot be summed"),
        ("index i { text [.t]; aggregates [count] }", "A text index cannot have aggregates"),
        pytest.param(f"index i {{ aggregates [{'count, ' * 33}] }}", "can have 32", id="many"),
        ("n: Int\nindex i { aggregates [sum(.typo)] }", "typo"),
    ],
)
def test_invalid_declaration_is_refused(members: str, message: str) -> None:
    response = push(EngineStore(), members)

    assert 400 == response["status"]
    assert message in str(response)


@pytest.mark.parametrize("item", ["{ kind: 'sum' }", "{ kind: 'count', field: '.n' }"])
def test_only_a_sum_has_a_field(item: str) -> None:
    text = f"Collection.create({{ name: 'T', indexes: {{ i: {{ aggregates: [{item}] }} }} }})"

    assert "A `sum` needs a `field`" in str(EngineStore().query(text))


def test_index_stays_usable_while_its_aggregates_are_built(monkeypatch: pytest.MonkeyPatch) -> None:
    store = store_with("index byCity { terms [.city] }")
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    push(store, BY_CITY)

    listed = store.schema(SchemaRequest("indexes"))["data"]["indexes"]
    assert [
        ("index byCity { terms [.city] }", "complete"),
        ("aggregates [count, sum(.n)] of index byCity", "building"),
    ] == [(one["definition"], one["status"]) for one in listed]
    assert (4, {"index"}) == explained(store, "T.byCity('c0').count()")
    while store.build_step():
        pass
    assert (4, {"aggregates"}) == explained(store, "T.byCity('c0').count()")


def index_state(store: EngineStore) -> Any:
    return store.data("let i = T.definition.indexes.byCity; [i.status, i.queryable, i.reason]")


@pytest.mark.parametrize("before", ["", "; aggregates [count]"])
def test_index_is_not_complete_before_its_aggregates(
    monkeypatch: pytest.MonkeyPatch, before: str
) -> None:
    store = store_with(f"index byCity {{ terms [.city]{before} }}")
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)

    push(store, BY_CITY)

    assert ["building", True, None] == index_state(store)
    store.data("T.definition.update({ indexes: T.definition.indexes }).name")  # can be written back
    while store.build_step():
        pass
    assert ["complete", True, None] == index_state(store)


def test_index_reports_the_failure_of_its_aggregates(monkeypatch: pytest.MonkeyPatch) -> None:
    store = store_with("index byCity { terms [.city] }")
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    push(store, BY_CITY)

    def fail(*_: object) -> None:
        raise QueryError("invalid_request", "It is too large.")

    monkeypatch.setattr(index_backfill, "count_document", fail)

    while store.build_step():
        pass

    reason = "The document with id 1 cannot be indexed. It is too large."
    assert ["failed", True, reason] == index_state(store)
    assert (4, {"index"}) == explained(store, "T.byCity('c0').count()")


def test_dropping_unbuilt_aggregates_frees_their_history(monkeypatch: pytest.MonkeyPatch) -> None:
    """This is the remedy for a full disk, on which the build cannot end."""
    store = store_with("index byCity { terms [.city] }")
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    push(store, BY_CITY)
    store.data("T.all().forEach(.delete())")
    remove_history(store)
    assert 24 == stored_count(store, keys.collection_prefix(0, 1024))
    drop = "T.definition.update({ indexes: { byCity: { aggregates: null } } }).name"

    assert scan_data.evaluate(store, drop)[1].only_deletes
    store.data(drop)

    remove_history(store)
    assert 0 == stored_count(store, keys.collection_prefix(0, 1024))


def test_renamed_field_keeps_its_totals() -> None:
    store = EngineStore()
    push(store, f"city: String\nn: Int\n{BY_CITY}")
    store.data("T.create({ city: 'a', n: 5 }).id")
    before = totals_prefix(store)

    renamed = BY_CITY.replace("(.n)", "(.m)")
    push(store, f"city: String\nm: Int\n{renamed}\nmigrations {{ move .n -> .m }}")

    assert before == totals_prefix(store)
    assert (5, {"aggregates"}) == explained(store, "T.all().sum(.m)")


@pytest.mark.parametrize(
    ("fields", "path", "steps"),
    [
        ("n: Int?", ".n", "move .o.n -> .n; drop .o"),
        ("p: { n: Int? }?", ".p.n", "move .o -> .p"),
    ],
)
def test_moved_field_leaves_no_total_of_a_deleted_document(
    fields: str, path: str, steps: str
) -> None:
    """The document lacks the parent of the summed field, which a total records."""
    index = "k: Int\nindex byK {{ terms [.k]; aggregates [sum({})] }}".format
    store = store_with(f"o: {{ n: Int? }}?\n{index('.o.n')}", 0)
    store.data("T.create({ id: 1, k: 1 }); T.create({ k: 2, o: { n: 2 } }).k")
    assert 200 == push(store, f"{fields}\n{index(path)}\nmigrations {{ {steps} }}")["status"]

    store.data("T.byId(1)!.delete()")

    groups = explained(store, "T.all().groupBy(.k).toArray()")
    assert ([{"key": 2, "count": 1}], {"aggregates"}) == groups
    assert (2, {"aggregates"}) == explained(store, f"T.all().sum({path})")


def test_hint_suggests_a_declaration_that_the_report_then_uses(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(selection, "LARGE_SCAN_DOCUMENTS", 12)
    store = store_with("index byCity { terms [.city]; values [.n] }")
    pattern = r"missing_aggregates - .* has `(.*?)`"

    assert ["index totals { aggregates [count] }"] == re.findall(
        pattern, store.query("T.all().count()")["summary"]
    )
    assert "missing_aggregates" not in store.query("T.byCity('c0').count()")["summary"]
    (suggested,) = re.findall(pattern, store.query(REPORT)["summary"])
    assert "index byCity { terms [.city]; values [.n]; aggregates [count, sum(.n)] }" == suggested

    push(store, suggested)
    assert "" == store.query(REPORT)["summary"]
    store.data("T.create({ n: 0.5 }).id")
    assert "`.n` has a value that is not an integer" in store.query(REPORT)["summary"]


@pytest.mark.parametrize(
    ("report", "other_form"),
    [
        ("T.where(.kind >= 1).groupBy(.city, { n: Set.sum(.n) }).toArray()",
         "T.where(t => [1].includes(t.kind)).groupBy(.city, { n: Set.sum(.n) }).toArray()"),
        ("T.where(.kind > Math.abs(0)).count()", "T.where(.kind == 1).count()"),
        ("T.all().groupBy(.city.at(0)).map(.count).toArray()",
         "T.all().groupBy(.city).groupBy(.key.at(0), { n: Set.sum(.count) }).map(.n).toArray()"),
        ("T.all().groupBy(t => [t.kind, t.city]).map(.count).toArray()",
         "[0, 1].flatMap(kind => T.where(.kind == kind).groupBy(.city).map(.count).toArray())"),
        ("T.where(.n >= 1).groupBy(.city).toArray()", None),
        ("T.where(.kind >= 1 && .n % 2 == 1).count()", None),
        ("T.where(.kind >= 1).sum(.o.x)", None),
        ("T.all().groupBy(t => [t.kind, t.n]).toArray()", None),
        ("T.all().groupBy(t => [t.kind, Math.abs(t.n)]).toArray()", None),
    ],
)  # fmt: skip
def test_hint_names_the_totals_that_answer_another_form_of_a_report(
    report: str, other_form: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(selection, "LARGE_SCAN_DOCUMENTS", 6)
    store = store_with("index byPair { terms [.kind, .city]; aggregates [count, sum(.n)] }")

    response = store.query(report)

    assert bool(other_form) == ("aggregates of byPair can answer" in response["summary"])
    if other_form:
        assert "missing_index" not in response["summary"]
        assert (response["data"], {"aggregates"}) == explained(store, other_form)


# ---------------------------------------------------------------- history and space


def test_history_of_a_total_is_removed_with_that_of_its_documents() -> None:
    store = store_with(BY_CITY, 3)
    prefix = totals_prefix(store)
    store.data("T.create({ city: 'c0', ttl: Time.now().add(1, 'minute') }).id")
    store.data("T(3)!.delete(); null")
    for number in range(30):
        store.data(f"T(1)!.update({{ n: {number} }}).n")

    remove_history(store)
    assert 2 == stored_count(store, prefix)
    assert (30, {"aggregates"}) == explained(store, "T.all().sum(.n)")

    push(store, "index byCity { terms [.city] }")
    remove_history(store)
    assert 0 == stored_count(store, prefix)


@pytest.mark.parametrize("schema", ["active", "staged"])
def test_build_keeps_the_history_that_it_reads(
    monkeypatch: pytest.MonkeyPatch, schema: str
) -> None:
    store = store_with("")
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)
    push(store, BY_CITY, staged=schema == "staged")
    store.data("T(12)!.delete(); T(11)!.update({ n: 100 }).n")

    remove_history(store)
    while store.build_step():
        pass
    if schema == "staged":
        assert 200 == store.schema(SchemaRequest("commit"))["status"]

    assert (145, {"aggregates"}) == explained(store, "T.all().sum(.n)")
    remove_history(store)
    assert 11 == stored_count(store, keys.collection_prefix(0, 1024))


def test_deletion_is_exempt_from_limits_on_space_although_it_writes_totals() -> None:
    store = store_with(BY_CITY)
    _, effects = scan_data.evaluate(store, "T(1)!.delete()")

    assert effects.increments
    assert effects.only_deletes
    with store.world.kv.read() as reader:
        over_quota = msgspec.structs.replace(effects, quotas=((1, 0),))
        assert None is exceeded_quota(reader, over_quota, {1: 10**9})


# ---------------------------------------------------------------- the cost of a write


def bytecodes_of(action: Callable[[], object]) -> int:
    count = 0

    def trace(frame: FrameType, event: str, _: object) -> Any:
        nonlocal count
        frame.f_trace_opcodes = True
        count += event == "opcode" and frame.f_globals.get("__name__", "").startswith("faunadb.")
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(previous)
    return count


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "write",
    [
        "T.create({ city: 'c0', n: NUMBER }).id",
        "T(NUMBER)!.update({ n: 100 }).id",
        "T(NUMBER)!.update({ city: 'c0' }).id",
        "T(NUMBER)!.update({ kind: 100 }).id",
        "T(NUMBER)!.delete(); null",
    ],
)
def test_aggregates_cost_a_write_as_much_as_an_index_on_their_fields(write: str) -> None:
    """Count the bytecodes that evaluate, seal and apply a transaction, and its stored pairs."""

    def cost(members: str) -> tuple[int, int]:
        store = store_with(members, 6)
        store.data(write.replace("NUMBER", "2"))
        pairs = len(store.world.kv.pairs)
        bytecodes = bytecodes_of(lambda: store.data(write.replace("NUMBER", "3")))
        return bytecodes, len(store.world.kv.pairs) - pairs

    declared = cost(BY_CITY)
    indexed = cost("index byCity { terms [.city] }\nindex other { terms [.city]; values [.n] }")

    assert declared[0] <= 1.05 * indexed[0]  # Each total also takes a lookup on the leader.
    assert declared[1] <= indexed[1]
