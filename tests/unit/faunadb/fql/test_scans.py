"""Tests of the scans that avoid decoding, and of sorting in bounded memory.

The differential tests run each query three times on one snapshot: in batches, by row, and with
every document decoded and authorized on its own, as for a role with a predicate.
"""

import json
import random
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from faunadb.fql.executor import scans, sets
from faunadb.fql.executor.batches import operators
from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.model.times import format_time
from faunadb.model.values import Time
from faunadb.store import documents, field_decoder, row_blocks
from faunadb.store.keyspace import blocks, keys
from faunadb.store.writes.effects import conflicts
from support.effort import seeds
from support.fql.batch_modes import begin_batches_at, plain_evaluator
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.scan_data import (
    CALLERS,
    FIELDS,
    MIGRATION,
    SCHEMA,
    VALUES,
    empty_store,
    evaluate,
    merged,
    random_store,
    random_write,
)

pytestmark = pytest.mark.usefixtures("small_batches")


def random_set(rng: random.Random) -> str:
    field, other, value = rng.choice(FIELDS), rng.choice(FIELDS), rng.choice(VALUES)
    source = rng.choice(
        ["T.all()", "T.all()", "T.all({from: 3, to: 9})", "T.byKind(1)", "T.byKind(0, {from: 2})",
         f"T.byX({value})", "T.byX(1)", "T.byTag(1)", "T.sorted()", "docs().toSet()"]
    )  # fmt: skip
    stages = [
        ".reverse()", f".where(.{field} != {value})", f".where(.{field} == .{other} || .n > 1)",
        ".where(.n + 1 > 1)", ".take(3)", ".drop(1)", f".order(desc(.{field}), .{other})",
        ".concat(T.byKind(2))", ".flatMap(d => T.byKind(d.kind).take(2))", ".map(pass)",
    ]  # fmt: skip
    return source + "".join(rng.sample(stages, rng.randrange(3)))


def random_query(rng: random.Random, times: list[str]) -> str:
    found, past = random_set(rng), rng.choice(times)
    a, b, c = rng.sample(FIELDS[:3] * 2 + FIELDS, 3)
    text = rng.choice(
        [
            found,
            f"{found}.count()",
            f"{found}.first()?.{a}",
            f"{found}.first()! {{ {a}, {b} }}",
            f"{found} {{ {a}, {b}, {c}, ref: .x?.n }}",
            f"{found}.map(d => [d.{a}, d.{b}, d.{c}, d.kind, d.x, d.moved]).toArray()",
            f"{found}.fold([], (all, d) => all.append(d.{a}))",
            f"{found}.map(readN).toArray()",
            f"{found}.map(d => [d.{a}, at ({past}) {{ d?.{a} }}, d.{a}]).toArray()",
            f"let all = {found}.toArray()\n{random_write(rng)}all.map(d => d?.{a})",
            f"let all = at ({past}) {{ {found}.toArray() }}\nall.map(d => d?.{a})",
            f"let p = {found}.map(.{a}).paginate(2)\n[p.data, Set.paginate(p.after!).data]",
            f"each(d => d?.{a})",
            "total()",
        ]
    )
    prefix = random_write(rng) if rng.random() < 0.2 else ""
    return f"{prefix}at ({past}) {{\n{text}\n}}" if rng.random() < 0.25 else prefix + text


def assert_same_as_plain(store: EngineStore, text: str, who: str) -> int:
    """Compare the evaluations of a query, and return its HTTP status."""
    batched, batched_effects = evaluate(store, text, who)
    with plain_evaluator(), pytest.MonkeyPatch.context() as patch:
        fast, effects = evaluate(store, text, who)
        patch.setattr(sets, "is_unrestricted", lambda *_: False)
        plain, expected = evaluate(store, text, who)
    note = f"{who}: {text}"
    for found, done in ((fast, effects), (batched, batched_effects)):
        assert (plain.http_status, plain.data, plain.summary) == (
            found.http_status, found.data, found.summary,
        ), note  # fmt: skip
        assert (expected.writes, expected.deferred) == (done.writes, done.deferred), note
    assert expected.valid_before == effects.valid_before, note
    assert merged(expected.reads.ranges) == merged(effects.reads.ranges), note
    assert expected.reads.points >= effects.reads.points, note
    stats, expected_stats = json.loads(fast.stats), json.loads(plain.stats)
    if not who.startswith("@role") and re.search(r"T\.(by[KXT]|sorted)|docs|each|total", text):
        # A covered read does not fetch the document, so it reads fewer bytes.
        assert stats.pop("storage_bytes_read", 0) <= expected_stats.pop("storage_bytes_read", 0)
    if not who.startswith("@role"):  # The steps for the bytes read are rounded at other points.
        steps, expected_steps = stats.pop("compute_ops", 0), expected_stats.pop("compute_ops", 0)
        if re.search(r"T\.(by[KXT]|sorted).*\.count\(\)|total", text):  # It costs fewer steps.
            expected_steps = min(steps, expected_steps)
        if fast.http_status != 200 and ".order(" in text:  # It has sorted the earlier blocks.
            steps = min(steps, expected_steps)
        assert steps == pytest.approx(expected_steps, abs=1, rel=0.15), note
    assert expected_stats == stats, note
    return fast.http_status


@seeds_and_caches(seeds(1, 4, 10))
def test_scans_match_plain_evaluation(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = random.Random(seed)
    monkeypatch.setattr(scans, "WHOLE_DOCUMENTS_MAX", rng.choice([0, 0, 2]))
    monkeypatch.setattr(scans, "SELECTED_FIELDS_MAX", rng.choice([2, 8]))
    monkeypatch.setattr(blocks, "BLOCK_PAIRS_MAX", 3)
    monkeypatch.setattr(row_blocks, "DECODER_FROM_ROWS", rng.choice([0, 0, 2]))
    begin_batches_at(monkeypatch, 3 if seed % 4 else 1)
    store, times = random_store(rng)

    statuses = Counter(
        assert_same_as_plain(store, random_query(rng, times), rng.choice(CALLERS))
        for _ in range(150)
    )

    assert statuses[200] > 50


def test_scanned_document_is_read_again_when_privileges_time_or_data_change(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(scans, "WHOLE_DOCUMENTS_MAX", 0)
    store = empty_store()
    store.data("T.create({id: 1, kind: 1, n: 1})")
    past = f'Time("{format_time(Time.from_micros(store.now_us))}")'
    store.data("T.byId(1)!.update({n: 2})")
    store.data(MIGRATION)

    for who, text in [
        ("@role/some", "T.all().count()"),
        ("@role/current", f"at ({past}) {{ total() }}"),
        ("@role/none", "docs().map(d => d?.n)"),
        ("server", "let all = docs()\nT.byId(1)!.update({n: 3})\nall.map(.n)"),
        ("server", "let d = T.byKind(1).first()!\nT.byId(1)!.update({n: 3})\nd.n"),
        ("server", f"let d = T.all().first()!\nat ({past}) {{ d.n }}"),
        ("server", "T.all().map(.moved).toArray()"),
        ("server", "T.all().map(d => [d.moved].first()).toArray()"),
    ]:
        assert 200 == assert_same_as_plain(store, text, who), text
    for number, source in enumerate(["T.all()", "T.byKind(1)"], 3):
        assert number == store.data(
            f"let d = {source}.first()!\nT(1)!.update({{n: {number}}})\nd.n"
        )


@pytest.mark.parametrize("seed", seeds(1, 3))
def test_covered_read_conflicts_with_every_write_that_changes_its_result(seed: int) -> None:
    rng = random.Random(seed)
    store, _ = random_store(rng)
    store.now_us += 10 * SECOND_US  # No document expires during the test.
    x = "if (d.x isa Doc || d.x isa Array) 0 else d.x"  # Returning a reference would read it.
    text, changes = f"T.byKind(1).map(d => [d.id, d.kind, d.n, {x}]).take(3).toArray()", 0
    for _ in range(60):
        before, effects = evaluate(store, text)
        known = set(store.world.kv.pairs)
        store.data(
            random_write(rng).replace(".add(2,", ".add(900,").replace(".add(5,", ".add(900,")
        )
        written = [key[: -keys.SUFFIX_BYTES] for key in store.world.kv.pairs if key not in known]

        assert not any(point.startswith(keys.DOCUMENTS) for point in effects.reads.points)
        if evaluate(store, text)[0].data != before.data:
            changes += 1
            assert conflicts(effects.reads, written)

    assert changes


# ---------------------------------------------------------------- work


@pytest.fixture(scope="module")
def large() -> EngineStore:
    store = EngineStore()
    store.data(SCHEMA.replace("sorted: {", "sorted: {terms: [{field: 'unset'}], "))
    store.data("Set.sequence(0, 1100).forEach(n => T.create({n: n, kind: 1, x: 2, other: n % 7}))")
    return store


@pytest.fixture
def decoded(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The IDs of the user documents that are decoded in full."""
    ids: list[int] = []
    for module in (field_decoder, documents):

        def decode(*args: Any, inner: Any = module.decode_version, **options: Any) -> Any:
            document = inner(*args, **options)
            ids.extend([document.id] if document.coll >= 1024 else [])
            return document

        monkeypatch.setattr(module, "decode_version", decode)

    def decode_all(
        block: Any, kind: type, *args: Any, inner: Any = field_decoder.plain_payloads
    ) -> Any:
        payloads = inner(block, kind, *args)
        ids.extend(field_decoder.document_ids(block.keys) if payloads and kind is dict else [])
        return payloads

    monkeypatch.setattr(field_decoder, "plain_payloads", decode_all)
    return ids


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("T.all().count()", 0),
        ("T.all().map(.id).toArray()", 0),
        ("T.where(.n > 5 && .other == 1).count()", scans.WHOLE_DOCUMENTS_MAX),
        ("T.all().fold(0, (sum, doc) => sum + doc.n)", scans.WHOLE_DOCUMENTS_MAX),
        ("T.all().order(desc(.other)).take(3)", scans.WHOLE_DOCUMENTS_MAX + 3),
        ("T.byKind(1).count()", 0),
        ("T.byKind(1).where(.x == 2).pageSize(64) { id, kind, n }", 0),
        ("T.byKind(1).first()!.n", 0),
        ("T.byKind(1).pageSize(64) { n, other }", 64),
    ],
)
def test_documents_are_decoded_only_if_needed(
    large: EngineStore, decoded: list[int], text: str, count: int
) -> None:
    assert 200 == evaluate(large, text, "server")[0].http_status
    assert len(decoded) <= count


@pytest.mark.parametrize("source", ["T.all()", "T.byKind(1)", "T.byKind(1) { other }"])
def test_large_page_leaves_event_loop_before_decoding(
    large: EngineStore, decoded: list[int], source: str
) -> None:
    text = f"({source}).paginate(1000)"

    with pytest.raises(OverBudget):
        evaluate(large, text, budget=Budget())

    assert not decoded
    assert 200 == evaluate(large, text)[0].http_status
    assert 1000 == len(decoded)


@pytest.mark.parametrize(
    "text", ["T.all().count()", "T.byKind(1).where(.n > 9).count()", "T.where(.n > 9).count()"]
)
def test_scan_of_a_million_documents_fits_the_step_budget(large: EngineStore, text: str) -> None:
    budget = Budget(10**8)

    evaluate(large, text, budget=budget)

    assert 20 <= budget.spent / 1100 <= 30


# ---------------------------------------------------------------- sorting


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(4))
def test_head_of_sorted_set_matches_full_sort(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng, store = random.Random(seed), EngineStore()
    monkeypatch.setattr(operators.Rows, "SIZE_MAX", rng.choice([1, 3, 8]))
    for _ in range(15):
        items = [[rng.randrange(4), rng.randrange(4), n] for n in range(rng.randrange(60))]
        orderings = [(column, rng.random() < 0.5) for column in range(rng.randrange(1, 3))]
        expected = sorted(items, key=lambda x: [-x[c] if desc else x[c] for c, desc in orderings])
        arguments = ", ".join(f"{'desc' if desc else 'asc'}(x => x[{c}])" for c, desc in orderings)
        skip, count = rng.randrange(5), rng.randrange(1, 12)

        found = store.data(
            f"""let sorted = items.toSet().order({arguments}).map(x => x)
            let page = sorted.drop({skip}).take({count + 9}).paginate({count})
            let next = if (page.after == null) [] else Set.paginate(page.after!).data
            [sorted.first(), sorted.drop({skip}).take({count}).toArray(), page.data, next]""",
            items=items,
        )

        rest = expected[skip:][: count + 9]
        assert [
            next(iter(expected), None),
            rest[:count],
            rest[:count],
            rest[count : 2 * count],
        ] == found


@pytest.mark.parametrize(
    "tail", [".take(5).toArray()", ".first()", ".last()", " { n }", ".drop(3).paginate(4)"]
)
def test_head_of_sorted_set_holds_few_documents(
    large: EngineStore, tail: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    held = Counter[str]()

    class Tracked:
        def __del__(self) -> None:
            held["now"] -= 1

    def elements(*_: Any) -> Iterator[tuple[Any, int]]:
        for n in range(2000):
            held["now"] += 1
            held["peak"] = max(held["peak"], held["now"])
            yield {"n": n, "other": -n, "doc": Tracked()}, n  # No index has `other`.

    monkeypatch.setattr(sets.AllSet, "elements", elements)
    monkeypatch.setattr(sets.AllSet, "operator", lambda *_: None)
    monkeypatch.setattr(sets, "ELEMENTS_MAX", 1000)

    response, _ = evaluate(large, f"T.all().order(.other).map(x => {{n: x.n}}){tail}")

    assert 200 == response.http_status
    assert operators.Rows.SIZE_MAX <= held["peak"] <= 3 * operators.Rows.SIZE_MAX


def test_query_that_writes_can_page_through_head_of_large_sorted_set(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    store = EngineStore()
    store.data(SCHEMA)
    monkeypatch.setattr(sets, "ELEMENTS_MAX", 10)

    page = store.data("T.create({})\nSet.sequence(0, 50).order(desc(x => x)).take(4).paginate(3)")

    assert [49, 48, 47] == page["data"]
    assert {"data": [46]} == store.data("Set.paginate(after)", after=page["after"])
