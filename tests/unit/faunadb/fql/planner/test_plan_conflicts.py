"""A long write conflicts with every write that changes what its planned reads have returned."""

from itertools import product

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.writes.effects import conflicts
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate
from support.fql.skip_scans import counted_skip_scans

pytestmark = pytest.mark.usefixtures("small_batches")

SCHEMA = """collection T {
  index byKind { terms [.kind] }
  index byStatus { terms [.status]; values [desc(.n)] }
  index byN { values [.n] }
  index byTag { terms [mva(.tags)] }
  index byCity { terms [.address.city] }
  index byOrgRoom { terms [.org, .room]; values [.day] }
}"""
DATA = """Set.sequence(1, 200).forEach(n => T.create({ id: n * 2, n: n, plain: n % 5,
  org: ["a", "b", null][n % 3], room: n % 4, day: n,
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
    "T.where(.room == 0)",
    "T.where(.room == 0).order(.day)",
    "[0, 5, 6].map(room => T.where(.room == room).toArray()).flatten().toSet()",
]
READS = ["count()", "sum(.plain)", "map(.id).take(60).toArray()", "map(.n).distinct().count()"]
WRITES = [
    "T(200)!.delete()",
    "T(200)!.update({ plain: 1 })",
    "T(200)!.update({ n: 1000, kind: 'x', status: 'x', tags: [], address: { city: 'x' } })",
    "T(198)!.update({ kind: 'k0', status: 's0', tags: ['t0'], address: { city: 'c0' }, plain: 0 })",
    "T.create({ id: 1, n: 95.5, kind: 'k0', status: 's0', plain: 0, tags: ['t0'], address: {} })",
    "T.create({ tags: 'at0', address: T.create({ city: 'c0', tags: [], address: {} }) })",
    "T.create({ id: 1, org: 'a', room: 0, day: 0, n: -1, plain: 1 })",
    "T(198)!.update({ org: 'new', room: 0 })",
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


def test_skip_scan_conflicts_with_every_new_first_term_and_not_with_other_rooms() -> None:
    store = EngineStore()
    store.schema(SchemaRequest("update", (("main.fsl", SCHEMA),)))
    store.data(DATA)
    # Their keys lie before, between and after those of the existing terms.
    orgs = [*map(str, range(20)), "'007'", "{ a: 1 }", "T(2)"]
    new_terms = [written_keys(store, f"T.create({{ org: {org}, room: 1 }})") for org in orgs]
    other_room = written_keys(store, "T.create({ org: 'a', room: 2, day: 999 })")

    for text in ["T.where(.room == 1).count()", "[1, 5, 6].map(n => T.where(.room == n).count())"]:
        with counted_skip_scans() as counts:
            reads = evaluate(store, text)[1].reads

        assert counts["skip scans"]
        assert all(conflicts(reads, keys) for keys in new_terms)
        assert not conflicts(reads, other_room)


@pytest.mark.parametrize("end", ["first()?.id", "last()?.id", "isEmpty()", "map(.id).toArray()"])
def test_skip_scan_in_a_write_does_not_conflict_with_other_rooms(end: str) -> None:
    store = EngineStore()
    schema = "collection T { index byOrgRoom { terms [.org, .room] } }"
    store.schema(SchemaRequest("update", (("main.fsl", schema),)))
    store.data("Set.sequence(1, 200).forEach(n => T.create({ id: n, org: n % 8, room: n % 9 }))")
    others = ["T.create({ org: 1, room: 2 })", "T(1)!.update({ day: 1 })", "T(199)!.delete()"]

    with counted_skip_scans() as counts:
        reads = evaluate(store, f"T.where(.room == 5).{end}\nT.create({{ org: 1 }}).id")[1].reads

    assert counts["skip scans"]
    assert [] == [text for text in others if conflicts(reads, written_keys(store, text))]


def written_keys(store: EngineStore, text: str) -> list[bytes]:
    return [prefix for prefix, _ in evaluate(store, text)[1].writes]
