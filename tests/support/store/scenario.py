"""A deterministic workload that exercises most features of the store."""

import random

from faunadb.errors import QueryError
from faunadb.model.codec import EnableWrites, LeaseWorker
from faunadb.model.values import TRANSACTION_TIME, Fields, Time
from faunadb.store.history.mvcc_gc import RemovalPlanner
from support.store.harness import StoreHarness, put_document

_DEFINITION: Fields = {
    "name": "Thing",
    "indexes": {
        "by_tag": {"terms": [{"field": "tags", "mva": True}], "values": [{"field": "made"}]},
        "by_word": {"values": [{"field": "word", "order": "desc"}, {"field": "more"}]},
    },
    "constraints": [{"unique": ["word", "number"]}],
}


def run_mixed_workload(transactions: int = 400) -> StoreHarness:
    """Run writes, version removals and control entries, and return the fully applied harness."""
    rng, harness = random.Random(7), StoreHarness()
    harness.append(EnableWrites())
    harness.append(LeaseWorker(1, b"process"))
    coll = harness.define(1024, _DEFINITION)
    planner = RemovalPlanner(harness.schemas.at)
    for _ in range(transactions):
        data: Fields = {
            "tags": [rng.choice("abc") for _ in range(3)],
            "word": rng.choice(["é", "e", "E", "x" * 600, ""]),
            "number": rng.randrange(40),
            "made": TRANSACTION_TIME,
            "more": {"b": 1, "a": [None, {"z": 0.5, "y": False}]},
        }
        ttl = Time.from_micros(harness.now_us + 10**9) if rng.random() < 0.1 else None
        try:
            harness.run(put_document(coll, rng.randrange(30), data, ttl))
        except QueryError:
            harness.now_us += 60_000_000
        with harness.kv.read() as reader:
            removal = planner.next(reader, harness.now_us)
        if removal is not None:
            harness.append(removal)
    harness.apply()
    return harness
