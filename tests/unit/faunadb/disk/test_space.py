"""Tests of disk-space accounting (safety rule 21 in docs/internals/safety.md)."""

from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import Usage
from faunadb.disk.space import (
    MIB,
    Space,
    admit,
    data_limit_bytes,
    last_reserve_bytes,
    segment_bytes,
)
from faunadb.ports import SpaceVerdict, WriteCost
from faunadb.store.keyspace.ports import stored_bytes

VOLUME = 1024 * MIB
LIMIT = data_limit_bytes(VOLUME)
SMALL_WRITE = WriteCost(100_000, 1)


def volume(
    data: int,
    *,
    capacity: int = VOLUME,
    file: int | None = None,
    used: int | None = None,
    log: int = 0,
    **others: Any,
) -> Space:
    """Return a volume with `data` bytes in large documents, and `log` that has been applied."""
    file = data if file is None else file
    segment = segment_bytes(capacity)
    fields: dict[str, Any] = {
        "capacity": capacity,
        "free": capacity - file - log - 2 * segment,
        "state": Usage(file, data if used is None else used, leaf_bytes=0, pairs=0),
        "packed": data,
        "segment": segment,
        "log_applied": log,
    }
    return Space(**(fields | others))


@pytest.mark.parametrize(
    ("space", "is_short", "writes", "deletes"),
    [
        (volume(100 * MIB, log=500 * MIB), False, True, True),
        (volume(500 * MIB, log=470 * MIB), True, True, True),
        (volume(LIMIT), False, False, True),
        (volume(LIMIT, free=last_reserve_bytes(VOLUME)), True, False, True),
        (volume(LIMIT, free=last_reserve_bytes(VOLUME) - 1), True, False, False),
    ],
)
def test_admission_tightens_as_free_space_shrinks(
    space: Space, is_short: bool, writes: bool, deletes: bool
) -> None:
    """The kept log is given up first, then ordinary writes are refused, then all writes."""
    admission = admit(space)

    assert (is_short, writes, deletes) == (
        admission.is_short,
        admission.available > 0,
        admission.deletes,
    )


@pytest.mark.parametrize("capacity_mib", [100, 128, 256, 1024, 2048, 20_000, 1_000_000])
@pytest.mark.parametrize("fill", [0.0, 0.5, 0.9, 0.999])
def test_log_never_causes_a_refusal(capacity_mib: int, fill: float) -> None:
    """However long the log is, a write fits or waits while the log is given up."""
    capacity = capacity_mib * MIB
    data = int(fill * data_limit_bytes(capacity))
    log_max = capacity - data - last_reserve_bytes(capacity) - 2 * segment_bytes(capacity)
    for step in range(21):
        admission = admit(volume(data, capacity=capacity, log=log_max * step // 20))
        verdict = admission.check(SMALL_WRITE, only_deletes=False)

        assert verdict is SpaceVerdict.FITS or (verdict is SpaceVerdict.WAIT and admission.is_short)
    assert SpaceVerdict.WAIT is verdict


def test_two_gibibytes_hold_1200_mebibytes_of_large_documents() -> None:
    """An ext4 file system with default options leaves 1,827 MiB of them."""
    documents = 1200 * MIB // 102_400

    assert documents * stored_bytes([(bytes(25), bytes(102_450))]) < data_limit_bytes(1827 * MIB)


def test_free_pages_count_as_free() -> None:
    admission = admit(volume(MIB, file=LIMIT))

    assert LIMIT - 2 * MIB < admission.available
    assert admission.compaction_due


@pytest.mark.parametrize(
    ("data_mib", "file_mib", "is_due"), [(101, 200, False), (99, 200, True), (1, 30, False)]
)
def test_compaction_is_due_when_the_file_is_mostly_empty(
    data_mib: int, file_mib: int, is_due: bool
) -> None:
    admission = admit(volume(data_mib * MIB, file=file_mib * MIB))

    assert (is_due, True) == (admission.compaction_due, admission.may_wait)


def test_space_for_tombstones_is_set_aside() -> None:
    many = volume(0, state=Usage(100 * MIB, 100 * MIB, 100 * MIB, 1_000_000), packed=100 * MIB)

    assert 100 * MIB + 64_000_000 == admit(many).data


def test_space_for_the_tombstones_of_long_keys_is_set_aside() -> None:
    state = Usage(100 * MIB, 100 * MIB, 100 * MIB, 100_000)
    long_keys = volume(0, state=state, packed=100 * MIB, key_bytes=50_000_000)

    assert 100 * MIB + 75_000_000 == admit(long_keys).data


def test_refused_writes_resume_only_with_a_margin() -> None:
    barely, clearly = volume(LIMIT - MIB), volume(LIMIT - 20 * MIB)

    assert MIB == admit(barely).available
    assert 0 == admit(barely, was_refusing=True).available
    assert 20 * MIB == admit(clearly, was_refusing=True).available


def test_largest_transaction_is_admitted_only_if_it_fits() -> None:
    largest = WriteCost(16 * MIB, 2)
    empty, half = (admit(volume(data * MIB, capacity=104 * MIB)) for data in (0, 60))

    assert SpaceVerdict.FITS is empty.check(largest, only_deletes=False)
    assert SpaceVerdict.TOO_LARGE is half.check(largest, only_deletes=False)
    assert SpaceVerdict.FITS is half.check(SMALL_WRITE, only_deletes=False)


@pytest.mark.parametrize("only_deletes", [False, True])
def test_page_splits_never_use_the_share_of_the_log(only_deletes: bool) -> None:
    """They would fit on the disk, but the state file might never shrink again."""
    state = Usage(800 * MIB, 300 * MIB, 300 * MIB, 0)
    admission = admit(volume(300 * MIB, file=800 * MIB, state=state))
    smaller, larger = WriteCost(MIB, 10_000), WriteCost(MIB, 16_000)

    assert SpaceVerdict.FITS is admission.check(smaller, only_deletes=only_deletes)
    assert SpaceVerdict.TOO_LARGE is admission.check(larger, only_deletes=only_deletes)


def test_large_write_waits_for_a_compaction_that_lets_it_fit() -> None:
    state, cost = Usage(780 * MIB, 150 * MIB, 150 * MIB, 0), WriteCost(MIB, 30_000)
    admission = admit(volume(150 * MIB, file=780 * MIB, state=state, wanted=MIB))

    assert SpaceVerdict.WAIT is admission.check(cost, only_deletes=False)
    assert (True, False) == (admission.compaction_due, admission.may_wait)


def test_free_pages_are_used_although_no_compaction_fits() -> None:
    admission = admit(volume(LIMIT // 2, file=VOLUME * 8 // 9))

    assert not admission.compaction_fits
    assert admission.available > LIMIT // 3
    assert SpaceVerdict.FITS is admission.check(SMALL_WRITE, only_deletes=False)


def test_delete_that_could_fill_the_disk_with_page_splits_is_too_large() -> None:
    full = admit(volume(LIMIT, state=Usage(LIMIT, LIMIT, LIMIT, 0)))

    assert SpaceVerdict.FITS is full.check(WriteCost(500_000, 10_000), only_deletes=True)
    assert SpaceVerdict.TOO_LARGE is full.check(WriteCost(5_000_000, 100_000), only_deletes=True)


def test_fragmented_file_stops_growing_before_the_last_reserve() -> None:
    admission = admit(volume(LIMIT // 2, file=VOLUME * 9 // 10 + 20 * MIB))

    assert SpaceVerdict.REFUSED is admission.check(SMALL_WRITE, only_deletes=False)
    assert SpaceVerdict.FITS is admission.check(SMALL_WRITE, only_deletes=True)


def test_running_compaction_keeps_the_space_for_its_copy() -> None:
    space = volume(300 * MIB, file=700 * MIB, uncopied=290 * MIB, is_busy=True)

    assert SpaceVerdict.WAIT is admit(space).check(SMALL_WRITE, only_deletes=False)


@pytest.mark.parametrize(
    ("requests", "verdict"), [(1, SpaceVerdict.FITS), (110, SpaceVerdict.THROTTLED)]
)
def test_idempotency_records_of_deletes_do_not_fill_the_volume(
    requests: int, verdict: SpaceVerdict
) -> None:
    admission = admit(volume(LIMIT + 110 * MIB, request_bytes=requests * MIB))

    assert verdict is admission.check(SMALL_WRITE, only_deletes=True)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("is_sorted", [False, True])
@pytest.mark.parametrize(
    ("key_bytes", "value_bytes"), [(30, 200), (300, 1), (30, 970), (30, 1990), (30, 9000)]
)
def test_every_key_of_a_full_volume_can_get_a_tombstone(
    tmp_path: Path, key_bytes: int, value_bytes: int, is_sorted: bool
) -> None:
    """A real tree is filled up to the limit. Its tombstones must leave the share of the log."""
    capacity, rng, keys, packed = 4 * MIB, Random(1), list[bytes](), 0
    with closing(LmdbEngine(tmp_path, "state")) as engine:
        while True:
            space = volume(
                packed,
                capacity=capacity,
                free=VOLUME,
                state=engine.usage(),
                key_bytes=key_bytes * len(keys),
            )
            if not admit(space).available:
                break
            numbers = range(len(keys), len(keys) + 1 + 20_000 // (key_bytes + value_bytes))
            new = [(n if is_sorted else rng.getrandbits(60)).to_bytes(key_bytes) for n in numbers]
            pairs = [(key + b"1", bytes(value_bytes)) for key in new]
            keys, packed = keys + new, packed + stored_bytes(pairs)
            with engine.write() as writer:
                writer.put_many(pairs)
        with engine.write() as writer:
            writer.put_many((key + b"0", b"") for key in keys)

        assert capacity // 8 < packed
        assert engine.usage().used_bytes < capacity * 9 // 10  # the last write overshoots
