"""The selected fields of documents equal those of the whole documents, after any migrations."""

import random

import pytest

from faunadb.model import field_migrations
from faunadb.model.field_types import ANY, Scalar
from faunadb.model.migration_steps import (
    Add,
    Drop,
    Move,
    MoveConflicts,
    MoveWildcard,
    Split,
    StoredMigration,
)
from faunadb.model.schema import CollectionDefinition
from faunadb.model.value_codec import encode_value
from faunadb.model.values import Time, TransactionTime
from faunadb.store import field_decoder
from faunadb.store.field_decoder import FieldDecoder, decode_row
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.blocks import Block, tagged_block
from faunadb.store.meter import UNMETERED
from support.effort import seeds

NAMES = ["a", "b", "c", "d", "_a", "rest"]
VALUES = [1, 2.5, "x", False, {"a": 1}, {"b": "y", "a": {}}, [1], Time(5), "long" * 300]


def random_step(rng):
    def path():
        return tuple(rng.choices([*NAMES, "not a name"], k=rng.choice([1, 1, 1, 2])))

    kind = rng.choice([ANY, Scalar("String"), Scalar("Number")])
    value = rng.choice([None, *VALUES])
    return rng.choice([
        Add(path(), kind, value), Drop(path()), Move(path(), path()), Move(path(), path()),
        Split(path(), path(), kind, value, rng.choice([None, 7])), MoveConflicts(("rest",)),
        MoveWildcard(("rest",), tuple(rng.sample(NAMES, 4))),
    ])  # fmt: skip


def block_of(rows):
    """Return a block with a version for each pair of a time and fields."""
    found = Block([], [])
    for number, (ts, fields) in enumerate(rows):
        found.keys.append(keys.document_prefix(0, 1024, number) + keys.suffix(ts))
        raw = mvcc.encode_version(fields, None if number % 3 else Time(10**20))
        found.raws.append(mvcc.compressed(raw) if len(raw) > 1024 else raw)
    return tagged_block(found)


@pytest.mark.parametrize("seed", seeds(1, 4, 10))
def test_selected_fields_are_those_of_whole_documents(seed):
    rng = random.Random(seed)
    for _ in range(1500):
        migrations = tuple(
            StoredMigration(before_us, tuple(random_step(rng) for _ in range(rng.randrange(1, 4))))
            for before_us in sorted(rng.sample(range(2, 9), rng.randrange(4)))
        )
        coll = CollectionDefinition(1024, "T", migrations=migrations)
        stored = rng.sample(NAMES, rng.randrange(1, 6))
        values = VALUES + [TransactionTime()] * (rng.random() < 0.1)
        block = block_of(
            (
                rng.randrange(1, 10),
                {one: rng.choice(values) for one in stored if rng.random() < 0.7},
            )
            for _ in range(rng.randrange(1, 5))
        )
        names = rng.sample(NAMES, rng.randrange(1, 3))
        documents = [decode_row(row, coll, UNMETERED) for row in block]
        expected = [[encode_value(one.data.get(name)) for one in documents] for name in names]
        decoder = FieldDecoder(coll, UNMETERED, names)

        by_row = zip(*map(decoder.row, block), strict=True)
        for found in (decoder.all_columns(block), by_row):
            assert expected == [list(map(encode_value, column)) for column in found], migrations
        assert expected == [list(map(bytes, column)) for column in decoder.encoded_columns(block)]
        assert documents == decoder.documents(block)


@pytest.mark.parametrize("name", ["units", "price", "note"])
def test_common_migrations_need_no_work_for_each_document(name, monkeypatch):
    steps = Add(("note",), ANY, "none"), Move(("cost",), ("price",)), Drop(("old",))
    coll = CollectionDefinition(1024, "T", migrations=(StoredMigration(9, steps),))
    block = block_of((1, {"units": number, "cost": number, "old": 0}) for number in range(3))
    monkeypatch.delattr(field_migrations, "apply_steps")
    monkeypatch.delattr(field_decoder, "decode_version")

    (found,) = FieldDecoder(coll, UNMETERED, [name]).all_columns(block)

    assert (["none"] * 3 if name == "note" else [0, 1, 2]) == found
