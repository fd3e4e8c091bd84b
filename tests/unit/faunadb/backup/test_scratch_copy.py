"""Differential tests of a backup's scratch copy, against a state that receives the same blocks."""

from itertools import chain
from random import Random

import pytest

from faunadb.backup import scratch_copy
from faunadb.backup.scratch_copy import ScratchCopy, ScratchReader, data_pairs
from faunadb.disk.stream.blocks import Position
from faunadb.disk.stream.outgoing import Purpose
from faunadb.disk.stream.receiver import Receiver
from faunadb.disk.stream.sender import SenderLimits
from faunadb.store.keyspace import keys
from support.backup import state_pairs
from support.disk.history import History, in_memory
from support.disk.streams import next_block, pairs_of


@pytest.mark.sampled(1)
@pytest.mark.parametrize("pack_bytes", [1, 500, 100_000])
def test_copy_equals_a_state_under_writes_and_removals(
    pack_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scratch_copy, "PACK_BYTES", pack_bytes)
    removed_count = 0
    for seed in range(10):
        rng = Random(seed)
        history = History(in_memory(), rng)
        outgoing = history.outgoing(SenderLimits(pairs_bytes=3000))
        transfer = outgoing.open(Purpose.BACKUP, Position(), history.index + rng.choice((0, 30)))
        plain = Receiver(state := in_memory())
        packed = Receiver(ScratchCopy(store := in_memory()))
        while packed.record is None:
            block = next_block(transfer)
            plain.add(block)
            packed.add(block)
            history.commit(rng.randint(1, 2))
            bounds = [*pairs_of(state), b"", b"e", b"\xff"]
            with store.read_in_bulk() as stored, state.read() as expected:
                assert state_pairs(state) == list(chain.from_iterable(data_pairs(stored)))
                reader = ScratchReader(stored)
                for _ in range(5):
                    start, end = sorted(rng.sample(bounds, 2))
                    assert list(expected.scan(start, end)) == list(reader.scan(start, end))
                    assert expected.get(end) == reader.get(end)
        removed_count += list(pairs_of(store).values()).count(scratch_copy._REMOVED)

    assert removed_count > 0


def test_small_pairs_share_few_stored_values() -> None:
    with ScratchCopy(store := in_memory()).write() as writer:
        writer.put_sorted([(keys.DOCUMENTS + n.to_bytes(31), bytes(32)) for n in range(4000)])

    assert 4 == len(pairs_of(store))
