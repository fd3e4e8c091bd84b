"""A write that skips unchanged indexes has the same outcome as one that computes all of them."""

from collections import Counter
from random import Random
from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store import document_writer
from faunadb.store.catalog import definitions, index_backfill
from faunadb.store.indexes import entries
from support.effort import by_effort
from support.fql import scan_data
from support.fql.engine_store import SECOND_US, EngineStore

PATHS = (".a", ".b", ".a.x", ".b[0]", "mva(.a)", "mva(.b.x)", ".data.a", ".ts", ".ttl", ".either")
VALUES = (
    *("1", "1.0", "true", "0.0", "-0.0", "null", "'a b'", "C(1)", "TransactionTime()"),
    *("[1]", "[1.0, 2]", "[[1]]", "{ x: 1 }", "{ x: 1.0 }", "{ x: [1, 2] }", "{ y: 1 }"),
    *("[1, 2, 3, 4]", "{ x: [1, 2, 3, 4] }"),
)
ENTRIES_MAX = 3  # An index on the elements of an array cannot hold the last two values.
MIGRATION = """m: Any; rest: { *: Any }?; *: Any
  migrations { add .m; add .rest; move_conflicts .rest; backfill .m = 1 }"""


def push(store: EngineStore, members: list[str], *, staged: bool = False) -> None:
    text = "\n".join(["collection C {", "compute either = (.a ?? .n)", *members, "}"])
    response = store.schema(SchemaRequest("update", (("main.fsl", text),), staged=staged))
    assert 200 == response["status"], response


def random_indexes(rng: Random) -> list[str]:
    paths = rng.sample(PATHS, 3)
    return [
        f"index plain {{ terms [{rng.choice(PATHS[:7])}]; values [{paths[0]}, .id] }}",
        f"index sorted {{ values [{paths[1]}, {rng.choice([paths[2], '.m'])}] }}",
        f"index summed {{ terms [{rng.choice(PATHS[:6])}]; aggregates [sum(.n), sum(.m)] }}",
        f"index words {{ text [{rng.choice(PATHS[:3])}] }}",
        "index shared { terms [.u] }",
    ]


def random_write(rng: Random, expiry_s: int) -> str:
    doc_id = rng.randint(1, 4)
    ttl = f"ttl: Time.epoch({expiry_s}, 'seconds')"
    unique = f"u: {rng.choice(['1', '2', 'null'])}"
    fields = [f"{name}: {rng.choice(VALUES)}" for name in "abnmz"]
    data = ", ".join([*fields, unique, *rng.choice([[], [ttl]])])
    updates = [f"update({{ {field} }})" for field in (*fields, unique, ttl, "ttl: null")]
    change = rng.choice([*updates, "delete()", f"replace({{ {data} }})"])
    return (
        f"if (C({doc_id}).exists()) C({doc_id})!.{change} else C.create({{ id: {doc_id}, {data} }})"
    )


def outcome(store: EngineStore, text: str, counts: Counter[str], side: str) -> tuple[Any, ...]:
    """Evaluate a query without committing it, and count the computations of index entries."""
    now_us = store.now_us

    def compute_entries(*arguments: Any) -> Any:
        counts[side] += 1
        return entries.compute_entries(*arguments)

    with patch.object(document_writer, "compute_entries", compute_entries):
        response, effects = scan_data.evaluate(store, text)
    store.now_us = now_us
    return response, effects.reads, sorted(effects.writes), effects.deferred


def compare_writes(store: EngineStore, rng: Random, expiry_s: int, counts: Counter[str]) -> None:
    for _ in range(10):
        text = "\n".join(random_write(rng, expiry_s) for _ in range(rng.choice([1, 1, 4])))
        with patch.object(document_writer, "unchanged_indexes", lambda *_: ()):
            expected = outcome(store, text, counts, "all")

        assert expected == outcome(store, text, counts, "affected"), text

        counts[str(store.query(text)["status"])] += 1


def test_skipping_unchanged_indexes_changes_no_error_read_or_write(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", -1)
    monkeypatch.setattr(index_backfill, "STEP_VISITED_MAX", 8)
    monkeypatch.setattr(entries, "ENTRIES_PER_VERSION_MAX", ENTRIES_MAX)
    counts = Counter[str]()
    for seed in range(by_effort(4, 20)):
        rng = Random(seed)
        store = EngineStore(typechecked=False)
        expiry_s = store.now_us // SECOND_US + rng.randrange(10, 80)
        with patch.object(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 1):  # for the constraint
            push(store, ["unique [.u]"] * (seed % 4 != 0))
        compare_writes(store, rng, expiry_s, counts)
        for migration, is_staged in (("", False), (MIGRATION, seed % 2 == 0)):
            unique = ["unique [.u]"] * (is_staged or seed % 4 != 0)  # A new one must be staged.
            push(store, [migration, *random_indexes(rng), *unique], staged=is_staged)
            if rng.random() < 0.3:
                store.build_step()
            compare_writes(store, rng, expiry_s, counts)
            while store.build_step():
                pass
            compare_writes(store, rng, expiry_s, counts)

    assert counts["affected"] < 0.95 * counts["all"], counts
    assert counts["200"] > counts["400"] > 0, counts


def test_update_of_another_field_computes_no_entry() -> None:
    store = EngineStore()
    push(store, ["unique [.u]", "index i { terms [mva(.a.x)]; values [.id, .ttl] }"])
    store.data("C.create({ id: 1, u: 1, a: { x: [1, 2] } })")
    counts = Counter[str]()

    response, *_ = outcome(store, "C(1)!.update({ z: 1 })", counts, "affected")

    assert 200 == response.http_status
    assert not counts
