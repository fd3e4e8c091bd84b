"""Tests of the sender and the receiver of streamed snapshots, with generated histories."""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from faunadb.disk.live_state import LiveState
from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import Engine
from faunadb.disk.stream.blocks import Block, Position, decode, encode
from faunadb.disk.stream.receiver import Received, Receiver
from faunadb.disk.stream.sender import BlockRead, Sender, SenderLimits, StreamAborted, pair_bytes
from faunadb.errors import Corrupt, Malformed
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import stored_bytes
from faunadb.store.replicated.metadata import decode_metadata, metadata_pair
from faunadb_sim.disk import SimDisk, SimEngines
from support.disk.streams import History, pairs_of, snapshot_blocks, write_metadata

LIMITS = SenderLimits(pairs_bytes=400, block_bytes=1200, backlog_bytes=4000)


def in_memory() -> Engine:
    return SimEngines(SimDisk(Random(0))).open("state")


def start(history: History, limits: SenderLimits = LIMITS) -> Sender:
    sender = Sender(history.state, b"transfer", limits)
    history.state.senders.append(sender)
    return sender


def next_block(sender: Sender, index_min: int = 0) -> Block:
    read = sender.begin_block(index_min)
    block = read.run()
    sender.end_block(read)
    return block


class Transfer:
    """A transfer whose events the test orders. Blocks of a broken connection may arrive late."""

    def __init__(self, rng: Random, source: Engine, target: Engine) -> None:
        self.rng, self.target, self.history = rng, target, History(source, rng)
        self.index_min = rng.choice((0, 20))
        self.sender, self.receiver = start(self.history), Receiver(target, index_min=self.index_min)
        self.read: BlockRead | None = None
        self.in_flight, self.late = deque[bytes](), list[bytes]()
        self.durable: tuple[Received, dict[bytes, bytes]] = (Received(), {})
        self.has_ended = False

    def write(self) -> None:
        if not self.sender.is_behind or self.history.index < self.index_min:
            self.history.commit(self.rng.choice((1, 1, 1, 2, 3, 40)))

    def send(self) -> None:
        if self.read is not None:
            block = self.read.run()
            with suppress(StreamAborted):
                self.sender.end_block(self.read)
                self.in_flight.append(encode(block))
                self.has_ended = bool(block.metadata)
            self.read = None
        elif not self.has_ended:
            self.read = self.sender.begin_block(self.index_min)

    def deliver(self) -> None:
        if self.in_flight:
            try:
                self.receiver.add(decode(self.in_flight.popleft(), Block))
            except Malformed:
                assert self.late, "only a late block can take the place of the next one"
                self.reconnect()

    def deliver_late(self) -> None:
        with suppress(Malformed, IndexError):
            self.receiver.add(decode(self.rng.choice(self.late[-4:]), Block))

    def take_checkpoint(self) -> None:
        self.durable = (self.receiver.received, pairs_of(self.target))
        if self.rng.random() < 0.7:
            self.sender.acknowledge(self.receiver.received.position)

    def reconnect(self) -> None:
        self.late += self.in_flight
        self.in_flight.clear()
        self.has_ended = False
        position = self.receiver.received.position
        self.sender.resume(position)
        if self.read is not None:
            self.send()
        self.send()
        self.send()
        if decode(self.in_flight[0], Block).after != position:
            assert self.late, "the sender must know every block that it has not replaced"
            self.durable = (Received(), {})
            self.return_to_checkpoint()

    def return_to_checkpoint(self) -> None:
        with self.target.write() as writer:
            writer.delete_many([key for key, _ in writer.scan(b"", None)])
            writer.put_many(self.durable[1].items())
        self.receiver = Receiver(self.target, self.durable[0], index_min=self.index_min)

    def restart_receiver(self) -> None:
        self.return_to_checkpoint()
        self.reconnect()

    def run(self) -> None:
        weights: dict[Callable[[], None], float] = {
            self.write: self.rng.choice((2, 10, 30)),
            self.send: 30,
            self.deliver: 15,
            self.take_checkpoint: 3,
            self.reconnect: 0.6,
            self.restart_receiver: 0.4,
            self.deliver_late: self.rng.choice((0, 0, 0.5)),
        }
        for event in self.rng.choices(list(weights), list(weights.values()), k=20_000):
            event()
            if (record := self.receiver.record) is not None:
                assert record.applied_index >= self.index_min
                assert self.history.pairs[record.applied_index] == pairs_of(self.target)
                return
        raise AssertionError("the transfer did not end")


@pytest.mark.parametrize("seeds", [40, pytest.param(1000, marks=pytest.mark.extended)])
def test_receiver_ends_with_the_senders_state(seeds: int) -> None:
    for seed in range(seeds):
        Transfer(Random(seed), in_memory(), in_memory()).run()


@pytest.mark.parametrize("seed", range(3))
def test_transfer_between_lmdb_files(seed: int, tmp_path: Path) -> None:
    Transfer(Random(seed), LmdbEngine(tmp_path, "source"), LmdbEngine(tmp_path, "target")).run()


@pytest.mark.parametrize("value_bytes", [300, 700, 900, 1100, 1400, 1900, 2100])
def test_received_file_has_the_size_that_the_sender_predicts(
    value_bytes: int, tmp_path: Path
) -> None:
    """A member deletes its old state, or starts a compaction, because of this prediction."""
    pairs = [(b"d%032d" % number, bytes(value_bytes)) for number in range(1000)]
    source, target = LiveState(in_memory(), 1), LmdbEngine(tmp_path, "target")
    with source.write() as writer:
        writer.put_many(pairs)
        write_metadata(writer, (1, 1))
    receiver = Receiver(target)

    for block in snapshot_blocks(source, SenderLimits().pairs_bytes):
        receiver.add(block)

    assert target.usage().used_bytes <= stored_bytes(pairs) * 1.1
    target.close()


def test_transfer_ends_under_writes_that_wait_only_when_it_is_behind() -> None:
    history = History(in_memory(), Random(1), key_count=200)
    sender, blocks = start(history), 0
    while not next_block(sender).metadata:
        blocks += 1
        assert blocks < 300
        while not sender.is_behind and sender.backlog_bytes < 2 * LIMITS.backlog_bytes:
            backlog_bytes = sender.backlog_bytes
            history.commit(20)
            if backlog_bytes == sender.backlog_bytes:
                break


def test_block_exceeds_its_limit_by_one_pair_at_most() -> None:
    history = History(in_memory(), Random(1))
    sender = start(history)
    for _ in range(30):
        history.commit(40)
        block = next_block(sender)
        sizes = [pair_bytes(*pair) for pair in (*block.pairs, *block.changes.items())]
        assert sum(sizes[:-1]) < LIMITS.block_bytes


@pytest.mark.parametrize("is_acknowledged", [False, True])
def test_sender_forgets_old_blocks_instead_of_exceeding_its_memory(is_acknowledged: bool) -> None:
    history = History(in_memory(), Random(1))
    sender, first = start(history, replace(LIMITS, memory_bytes=3000)), Position()
    for _ in range(100):
        history.commit(1)
        assert sender.memory_bytes <= 3000
        block = next_block(sender)
        first = first if first.number else block.position
        if is_acknowledged:
            sender.acknowledge(block.position)

    sender.resume(first)

    assert Position() == next_block(sender).after


@pytest.mark.parametrize("stalled_count", [1, 2, 3])
def test_stalled_senders_share_one_memory_limit_and_spare_the_others(stalled_count: int) -> None:
    history = History(in_memory(), Random(1), key_count=200)
    limits = replace(LIMITS, memory_bytes=8000)
    active, *stalled = senders = [start(history, limits) for _ in range(1 + stalled_count)]
    for sender in senders:
        while not sender.has_sent_all_pairs:
            next_block(sender)
    for _ in range(300):
        history.commit(1)
        next_block(active)
        assert sum(each.memory_bytes for each in senders) <= limits.memory_bytes * 11 // 10

    assert not active.error
    assert all(each.error and not each.is_behind for each in stalled)


def alterations(block: Block, rng: Random) -> Iterator[bytes]:
    """Yield damaged encodings of `block`, and well-formed blocks with other contents."""
    data = encode(block)
    for at in {*rng.choices(range(len(data)), k=4), *range(len(data))[-60::3]}:
        yield data[:at] + bytes([data[at] ^ 1 << rng.randrange(8)]) + data[at + 1 :]
    yield data[: rng.randrange(len(data))]
    for pairs in (block.pairs[1:], block.pairs * 2, block.pairs[::-1], [(b"mother", b"")]):
        yield encode(replace(block, pairs=pairs))
    for changes in ({}, {b"": b""}, {b"d" * 512: b""}, {b"mstate": None}, dict(block.pairs)):
        yield encode(replace(block, changes=changes))


def test_altered_block_never_yields_another_state() -> None:
    rng = Random(1)
    history = History(in_memory(), rng, key_count=12)
    sender, blocks = start(history), list[Block]()
    while not (blocks and blocks[-1].metadata):
        history.commit(2)
        blocks.append(next_block(sender))
    for number, block in enumerate(blocks):
        for data in alterations(block, rng):
            receiver = Receiver(target := in_memory())
            with suppress(Malformed, Corrupt):
                for each in (*blocks[:number], decode(data, Block), *blocks[number + 1 :]):
                    receiver.add(each)

            if receiver.record is None:
                assert b"mstate" not in pairs_of(target)
            else:
                assert history.pairs[-1] == pairs_of(target)


@pytest.mark.parametrize(
    "fields",
    [
        {"stored_bytes": 1},
        {"key_bytes": 1},
        {"request_bytes": 1},
        {"state_hash": b""},
        {"feature_level": 1000},
        {"applied": (1, 0)},
    ],
    ids=lambda fields: next(iter(fields)),
)
def test_receiver_refuses_a_wrong_record_with_a_valid_digest(fields: dict[str, object]) -> None:
    block = next_block(start(History(in_memory(), Random(1)), SenderLimits()))
    _, raw = metadata_pair(replace(decode_metadata(block.metadata), **fields))
    receiver = Receiver(target := in_memory(), index_min=1)

    with pytest.raises((Malformed, Corrupt)):
        receiver.add(replace(block, metadata=raw, metadata_digest=keys.digest(raw)))

    assert {} == pairs_of(target)
