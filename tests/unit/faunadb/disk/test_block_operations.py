"""Differential tests of the operations on blocks of pairs, against loops over single pairs."""

import hashlib
from collections import Counter
from contextlib import closing
from pathlib import Path
from random import Random

import pytest

from faunadb.backup.document_counts import DocumentCounts
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.model.schema import USER_COLLECTION_MIN
from faunadb.model.values import Time
from faunadb.state_machine import StateHash, StateMachine
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import take_pairs, with_prefix, without_prefixes
from faunadb.store.keyspace.ports import KEY_BYTES_MAX, stored_bytes
from faunadb.store.replicated.metadata import StateMetadata
from support.disk.history import History, in_memory
from support.disk.streams import pairs_of
from support.store import MemoryKeyValue

KINDS = (keys.USAGE, keys.DOCUMENTS, keys.INDEXES, keys.META, keys.REQUESTS, keys.SCHEMA)


@pytest.fixture(params=range(15))
def rng(request: pytest.FixtureRequest) -> Random:
    return Random(request.param)


@pytest.fixture
def pairs(rng: Random) -> list[Pair]:
    """Sorted pairs of a few kinds, with keys and values of all sizes."""
    kinds = rng.sample(KINDS, rng.randint(1, len(KINDS)))
    sizes = rng.choices((0, 1, 30, 255, KEY_BYTES_MAX - 1), k=rng.choice((0, 1, 80, 80, 80)))
    distinct = {rng.choice(kinds) + rng.randbytes(size) for size in sizes}
    return [(key, rng.randbytes(rng.choice((0, 1, 99, 2030, 5000)))) for key in sorted(distinct)]


def in_blocks(pairs: list[Pair], rng: Random) -> list[list[Pair]]:
    """Divide pairs at random places, so that some blocks are empty."""
    ends = [*sorted(rng.choices(range(len(pairs) + 1), k=20)), len(pairs)]
    return [pairs[start:end] for start, end in zip([0, *ends], ends, strict=False)]


def test_state_hash_follows_its_definition(pairs: list[Pair], rng: Random) -> None:
    inputs = [len(key).to_bytes(2) + key + value for key, value in pairs]
    total = sum(int.from_bytes(hashlib.blake2b(each, digest_size=16).digest()) for each in inputs)
    state_hash = StateHash()

    for block in in_blocks(pairs, rng):
        state_hash.add(block)

    assert (total % 2**128).to_bytes(16) == state_hash.digest()


def test_requests_are_counted_in_blocks_of_any_order(pairs: list[Pair], rng: Random) -> None:
    record = StateMetadata()

    for block in in_blocks(rng.sample(pairs, len(pairs)), rng):
        record = record.with_sizes(block)

    assert stored_bytes(p for p in pairs if p[0][:1] == keys.REQUESTS) == record.request_bytes


def test_selection_by_prefix_equals_a_filter(pairs: list[Pair]) -> None:
    for kind in KINDS:
        others = [pair for pair in pairs if pair[0][:1] not in (kind, keys.META)]
        assert [pair for pair in pairs if pair[0][:1] == kind] == with_prefix(pairs, kind)
        assert others == without_prefixes(pairs, keys.META, kind)


def test_taken_pairs_end_with_the_one_that_reaches_the_limit(
    pairs: list[Pair], rng: Random
) -> None:
    next_keys = [*dict(pairs), None]
    size_bytes = 0
    for count, (key, value) in enumerate(pairs, 1):
        lowest_limit = size_bytes + 1
        size_bytes += len(key) + len(value) + 15
        for bytes_max in (lowest_limit, size_bytes):
            taken = take_pairs(in_blocks(pairs, rng), bytes_max, 15)
            assert (pairs[:count], size_bytes, next_keys[count]) == taken


def test_sorted_blocks_are_stored_in_any_order(
    pairs: list[Pair], rng: Random, tmp_path: Path
) -> None:
    blocks = in_blocks(pairs, rng)
    rng.shuffle(blocks)
    with closing(LmdbEngine(tmp_path, "state")) as engine:
        with engine.write() as writer:
            for block in blocks:
                writer.put_sorted(block)

        assert dict(pairs) == pairs_of(engine)


@pytest.mark.sampled(5)
def test_offline_replay_ends_with_the_state_of_a_member(rng: Random, tmp_path: Path) -> None:
    history = History(in_memory(), rng)
    history.commit(30)
    entries = history.log.entries
    middle = rng.randrange(len(entries))
    with closing(LmdbEngine(tmp_path, "state")) as engine:
        machine = StateMachine(engine, is_offline=True)
        machine.apply(entries[:middle])
        machine.apply(entries[middle:])

        assert pairs_of(history.state) == pairs_of(engine)


def test_documents_are_counted_by_their_newest_version(rng: Random) -> None:
    now_us = 100
    ttls = None, Time(now_us * 1000), Time((now_us + 1) * 1000)
    raws = [mvcc.DELETED, *(mvcc.encode_version({}, ttl) for ttl in ttls)]
    versions = {keys.index_prefix(0, USER_COLLECTION_MIN) + bytes(16): raws[1]}
    newest = {}
    for ts in range(now_us):
        document = USER_COLLECTION_MIN + rng.randint(-1, 1), rng.randrange(12)
        newest[document] = rng.choice(raws)
        versions[keys.document_prefix(0, *document) + keys.suffix(ts)] = newest[document]
    live = [coll for (coll, _), raw in newest.items() if mvcc.is_live(raw, now_us)]
    with MemoryKeyValue().read() as reader:
        counts = DocumentCounts(reader, now_us)

    for block in in_blocks(sorted(versions.items()), rng):
        counts.add(block)

    assert Counter(str(coll) for coll in live if coll >= USER_COLLECTION_MIN) == counts.documents()
