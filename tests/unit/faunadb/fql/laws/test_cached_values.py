"""The laws of values also hold for fields that a report reads from the column cache."""

import random
import runpy
from pathlib import Path

import pytest

from faunadb.store.columns import reading, segments
from support.effort import by_effort
from support.fql.column_cache import MODES, cache_small_collections
from support.fql.engine_store import EngineStore
from support.fql.value_laws import BATCH_ROWS, SUBJECTS, Long, alike_parts, assert_results, tagged

LAWS = [
    law
    for subject in SUBJECTS
    for law in runpy.run_path(str(Path(__file__).with_name(f"test_{subject}.py")))["LAWS"]
]
SEGMENTS_MAX = by_effort(12, 40, 300)
ERRORS_MAX = by_effort(3, 8, 100)


def is_storable(value):
    """A document keeps neither the type of a small Long nor a field that is null."""
    if type(value) is Long:
        return False
    if isinstance(value, dict):
        return None not in value.values() and is_storable([*value.values()])
    return not isinstance(value, list | tuple) or all(map(is_storable, value))


def chosen(rng, cases, varying, count):
    """Return some groups of alike cases, each of which is repeated to fill a segment."""
    parts = alike_parts([one for one in cases if is_storable(one[0])], varying)
    return [(part * BATCH_ROWS)[:BATCH_ROWS] for part in rng.sample(parts, min(count, len(parts)))]


def store_with(parts, varying):
    """Return a store with a document for each case, and the arguments that read each part."""
    store = EngineStore()
    cases = [case for part in parts for case, _ in part]
    rows = [
        {"id": number, **dict(zip("abcd", case[:varying], strict=False))}
        for number, case in enumerate(cases, start=1)
    ]
    store.data('Collection.create({ name: "T" }).name')
    text = "T.create({ id: 0 })\nrows.forEach(T.create)"
    assert 200 == store.query(text, form="tagged", rows=tagged(rows))["status"]
    store.data("T.all({ to: 0 }).count()")  # From now on, the segments begin at the ID 1.
    ranges = [{"from": n + 1, "to": n + BATCH_ROWS} for n in range(0, len(cases), BATCH_ROWS)]
    return store, [[ids, part[0][0][varying:]] for ids, part in zip(ranges, parts, strict=True)]


def evaluated(store, law, varying, batches):
    names = "abcd"[: len(law.samples)]
    row = "".join(f"let {name} = row.{name}\n" for name in names[:varying])
    fixed = "".join(f"let {name} = batch[1][{n}]\n" for n, name in enumerate(names[varying:]))
    mapped = f"T.all(batch[0]).map(row => {{ {row}({law.code}) }}).where(_ => true).toArray()"
    text = f"batches.fold([], (all, batch) => {{ {fixed}all.concat({mapped}) }})"
    return store.query(text, form="tagged", hints=False, batches=tagged(batches))


@pytest.mark.generated
@pytest.mark.sampled(2)
@pytest.mark.parametrize("law", LAWS, ids=str)
def test_law_holds_for_cached_fields(law, monkeypatch):
    rng = random.Random(str(law))
    cache_small_collections(monkeypatch, rng, "warm")
    monkeypatch.setattr(segments, "ROWS_MAX", BATCH_ROWS)
    monkeypatch.setattr(reading, "LARGE_ROWS", 1)
    expected, failing = law.outcomes()

    for varying in sorted({1, len(law.samples)}):
        monkeypatch.setattr(EngineStore, "cache_mode", "warm")
        parts = chosen(rng, expected, varying, SEGMENTS_MAX)
        errors = chosen(rng, failing, varying, ERRORS_MAX)
        errors = [part[:1] * BATCH_ROWS for part in errors]
        store, batches = store_with(parts + errors, varying)
        assert_results(law, parts, evaluated(store, law, varying, batches[: len(parts)]))
        assert len(parts) * BATCH_ROWS <= store.world.columns.served_total
        for ((case, code), *_), batch in zip(errors, batches[len(parts) :], strict=True):
            response = evaluated(store, law, varying, [batch])
            assert response["status"] != 200, f"{law.code} of {case}"
            assert code == response["data"]["code"], f"{law.code} of {case}"
        with pytest.MonkeyPatch.context() as patch:
            cache_small_collections(patch, rng, rng.choice(MODES))
            assert_results(law, parts, evaluated(store, law, varying, batches[: len(parts)]))
