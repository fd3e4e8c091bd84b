"""A long write conflicts with every write that changes what its planned reads have returned."""

from itertools import product

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.writes.effects import conflicts
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate

pytestmark = pytest.mark.usefixtures("small_batches")

SCHEMA = """collection T {
  index byKind { terms [.kind] }
  index byStatus { terms [.status]; values [desc(.n)] }
  index byN { values [.n] }
  index byTag { terms [mva(.tags)] }
  index byCity { terms [.address.city] }
}"""
DATA = """Set.sequence(1, 200).forEach(n => T.create({ id: n * 2, n: n, plain: n % 5,
  kind: "k#{n % 2}", status: "s#{n % 2}", tags: ["t#{n % 2}"], address: { city: "c#{n % 2}" } }))"""
SETS = [
    "T.byKind('k0')",
    "T.where(.kind == 'k0')",
    "T.where(.status == 's0' && .plain != 1)",
    "T.where(.status == 's0').order(.n)",
    "T.where(.n > 90 && .n < 110)",
    "T.where(.tags.includes('t0'))",
    "T.where(.address.city == 'c0')",
    "T.where(.plain == 0)",
]
READS = ["count()", "sum(.plain)", "map(.id).take(60).toArray()", "map(.n).distinct().count()"]
WRITES = [
    "T(200)!.delete()",
    "T(200)!.update({ plain: 1 })",
    "T(200)!.update({ n: 1000, kind: 'x', status: 'x', tags: [], address: { city: 'x' } })",
    "T(198)!.update({ kind: 'k0', status: 's0', tags: ['t0'], address: { city: 'c0' }, plain: 0 })",
    "T.create({ id: 1, n: 95.5, kind: 'k0', status: 's0', plain: 0, tags: ['t0'], address: {} })",
    "T.create({ tags: 'at0', address: T.create({ city: 'c0', tags: [], address: {} }) })",
]


def test_write_that_changes_the_result_conflicts() -> None:
    store = EngineStore()
    store.schema(SchemaRequest("update", (("main.fsl", SCHEMA),)))
    store.data(DATA)
    changed = spared = 0

    for text in [f"{source}.{read}" for source, read in product(SETS, READS)]:
        response, effects = evaluate(store, text)
        assert 200 == response.http_status, text
        for write in WRITES:
            after, written = evaluate(store, f"{write}\n{text}")
            is_conflict = conflicts(effects.reads, [prefix for prefix, _ in written.writes])
            assert is_conflict or response.data == after.data, (text, write)
            changed += response.data != after.data
            spared += not is_conflict

    assert changed > 50
    assert spared > 10  # A scan would conflict with all of them.
