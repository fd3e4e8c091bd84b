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
from faunadb.disk.stream.blocks import END, Block, Position, decode, encode
from faunadb.disk.stream.outgoing import Purpose, Transfer
from faunadb.disk.stream.receiver import Received, Receiver
from faunadb.disk.stream.sender import BlockRead, SenderLimits
from faunadb.errors import Corrupt, Malformed
from faunadb.raft.entries import MemberId
from faunadb.raft.records import decode_records
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import stored_bytes
from faunadb.store.replicated.metadata import decode_metadata, metadata_pair
from support.disk.history import History, Source, in_memory
from support.disk.streams import next_block, pairs_of, snapshot_blocks, write_metadata
from support.effort import seeds

LIMITS = SenderLimits(pairs_bytes=1000, entries_bytes=6000, burst_bytes=10_000, floor_bytes_s=0)
RECEIVER = MemberId(2)


def start(source: Source, limits: SenderLimits = LIMITS) -> Transfer:
    return source.outgoing(limits).open(Purpose.MEMBER, Position())


class Copy:
    """A snapshot whose events the test orders. Blocks of a broken connection may arrive late.

    It continues at the leader or at a follower that lags.
    """

    def __init__(self, rng: Random, source: Engine, target: Engine) -> None:
        self.rng, self.target, self.history = rng, target, History(source, rng)
        self.follower = Source(in_memory())
        self.follow()
        self.index_min = rng.choice((0, 20))
        self.receiver = Receiver(target, index_min=self.index_min)
        self.in_flight, self.late = deque[bytes](), list[bytes]()
        self.durable: tuple[Received, dict[bytes, bytes]] = (Received(), {})
        self.start_index = 0
        self.brakes = self.history.outgoing(LIMITS).brakes
        self.reconnect()

    def write(self) -> None:
        if not self.brakes.are_engaged or self.history.index < self.index_min:
            self.history.commit(self.rng.choice((1, 1, 1, 2, 5)))
            if self.source.index < self.history.index - 5:
                self.follow()

    def follow(self) -> None:
        self.follower.apply(self.history.log.entries[self.follower.index :])

    def evict(self) -> None:
        self.source.evict()

    def send(self) -> None:
        if self.transfer.end_index is None:
            self.end_block(self.transfer.begin_block())

    def send_during_a_write(self) -> None:
        if self.transfer.end_index is None:
            read: BlockRead = self.transfer.begin_block()
            self.write()
            self.end_block(read)

    def end_block(self, read: BlockRead) -> None:
        self.in_flight.append(encode(read.run()))
        self.transfer.end_block(read)
        self.brakes.count(RECEIVER, read.work_bytes)

    def deliver(self) -> None:
        if self.in_flight:
            try:
                self.add(self.in_flight.popleft())
            except Malformed:
                assert self.late, "only a late block can take the place of the next one"
                self.reconnect()

    def deliver_late(self) -> None:
        with suppress(Malformed, IndexError):
            self.add(self.rng.choice(self.late[-4:]))

    def add(self, data: bytes) -> None:
        """Write a block, and check the invariant of a partial state."""
        position = (block := decode(data, Block)).position
        if position.cursor != block.after.cursor:
            assert block.source_index == position.applied, "pairs follow all their entries"
        self.receiver.add(block)
        assert 0 == position.restarts
        assert block.after.done_bytes <= position.done_bytes <= position.total_bytes
        if not block.after.is_started:
            self.start_index = position.applied
        initial, current = (self.history.pairs[i] for i in (self.start_index, position.applied))
        initial = initial | {
            key: value
            for key, value in current.items()
            if value == b"loaded" and keys.key_ts(key) <= position.start_ts
        }
        assert set(block.pairs) <= set(initial.items()), "a new pair is sent only in its entry"
        parked = {
            key[:1].upper() + key[1:]: value
            for key, value in current.items()
            if key >= position.cursor and initial.get(key) != value and key[:1] not in b"cm"
        }
        passed = {k: v for k, v in current.items() if k < position.cursor and k[:1] not in b"cm"}
        stored = {k: v for k, v in pairs_of(self.target).items() if k[:1] not in b"cm"}
        assert not sorted(key for key, _ in (passed | parked).items() ^ stored.items())
        assert stored_bytes(parked.items()) == self.receiver.received.parked_bytes

    def take_checkpoint(self) -> None:
        self.durable = (self.receiver.received, pairs_of(self.target))

    def reconnect(self) -> None:
        self.late += self.in_flight
        self.in_flight.clear()
        self.brakes.release(RECEIVER)
        self.source = self.rng.choice((self.history, self.follower))
        position = self.receiver.received.position
        self.transfer = self.source.outgoing(LIMITS).open(Purpose.MEMBER, position, self.index_min)

    def restart_receiver(self) -> None:
        with self.target.write() as writer:
            writer.delete_many([key for key, _ in writer.scan(b"", None)])
            writer.put_many(self.durable[1].items())
        self.receiver = Receiver(self.target, self.durable[0], index_min=self.index_min)
        self.reconnect()

    def run(self) -> None:
        weights: dict[Callable[[], None], float] = {
            self.write: self.rng.choice((2, 10, 30)),
            self.follow: 3,
            self.evict: self.rng.choice((0, 3)),
            self.send: 20,
            self.send_during_a_write: 5,
            self.deliver: 25,
            self.take_checkpoint: 5,
            self.reconnect: 0.6,
            self.restart_receiver: 0.4,
            self.deliver_late: self.rng.choice((0, 0, 0.5)),
        }
        for event in self.rng.choices(list(weights), list(weights.values()), k=20_000):
            event()
            if (record := self.receiver.record) is None:
                continue
            assert record.applied_index >= self.index_min
            assert self.history.pairs[record.applied_index] == pairs_of(self.target)
            if self.rng.random() < 0.7:
                return
            self.take_checkpoint()  # The receiver restarts before it has installed the state.
            self.history.commit(3)
            self.restart_receiver()
        raise AssertionError("the transfer did not end")


@pytest.mark.generated
def test_receiver_ends_with_the_senders_state() -> None:
    for seed in seeds(3, 20, 200):
        Copy(Random(seed), in_memory(), in_memory()).run()


@pytest.mark.generated
def test_snapshot_during_a_load_has_every_pair_once() -> None:
    for seed in seeds(3, 20, 200):
        copy = Copy(Random(seed), in_memory(), in_memory())
        copy.history.is_loading = True
        copy.run()


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_transfer_between_lmdb_files(seed: int, tmp_path: Path) -> None:
    Copy(Random(seed), LmdbEngine(tmp_path, "source"), LmdbEngine(tmp_path, "target")).run()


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


def test_inserts_ahead_of_the_cursor_leave_the_received_file_packed(tmp_path: Path) -> None:
    """Otherwise a snapshot would not fit a nearly full volume."""
    rng, target = Random(1), LmdbEngine(tmp_path, "target")
    history = History(in_memory(), rng)

    def insert(count: int) -> None:
        for _ in range(count):
            history.insert(keys.index_prefix(9, 2000) + rng.randbytes(8), 300)

    insert(150)
    transfer = start(history, replace(LIMITS, pairs_bytes=8000, entries_bytes=1 << 20))
    receiver = Receiver(target)
    receiver.add(next_block(transfer))
    insert(350)
    while receiver.record is None:
        receiver.add(next_block(transfer))

    assert target.usage().leaf_bytes <= receiver.record.stored_bytes * 1.15
    target.close()


WORKLOADS: dict[str, Callable[[History, Random], None]] = {
    "mixed": lambda history, _: history.commit(),
    "inserts at the end": lambda history, _: history.insert(
        keys.schema_prefix(9) + history.index.to_bytes(8), 900
    ),
    "inserts anywhere": lambda history, rng: history.insert(
        keys.index_prefix(0, 1001) + rng.randbytes(8), 900
    ),
    "updates behind the cursor": lambda history, _: history.insert(
        keys.document_prefix(0, 1, 1), 900
    ),
}


@pytest.mark.parametrize("workload", WORKLOADS)
def test_work_is_bounded_under_the_fastest_writes_that_are_admitted(workload: str) -> None:
    history = History(in_memory(), rng := Random(1), key_count=300)
    initial = sum(len(key) + len(value) for key, value in history.pairs[-1].items())
    first_index, first_written = history.index, history.state.written_bytes()
    transfer, receiver = start(history), Receiver(target := in_memory())
    pairs_bytes, indexes, brakes = 0, list[int](), history.outgoing(LIMITS).brakes
    while receiver.record is None:
        receiver.add(block := next_block(transfer))
        pairs_bytes += sum(len(key) + len(value) for key, value in block.pairs)
        indexes += [entry.index for entry in decode_records(block.entries)]
        transfer.acknowledge(block.position)
        brakes.pace({RECEIVER: transfer.take_work()})
        while not brakes.are_engaged:
            WORKLOADS[workload](history, rng)
        assert history.state.written_bytes() - first_written <= initial + 4 * LIMITS.burst_bytes

    assert history.pairs[receiver.record.applied_index] == pairs_of(target)
    assert pairs_bytes <= initial
    assert list(range(first_index + 1, receiver.record.applied_index + 1)) == indexes
    assert history.state.written_bytes() - first_written >= initial // 3, "writes are not starved"


def test_block_has_only_entries_while_many_are_unsent() -> None:
    history = History(in_memory(), Random(1))
    transfer = start(history)
    first = next_block(transfer)
    history.commit(60)

    block = next_block(transfer)

    assert (first.position.cursor, []) == (block.position.cursor, block.pairs)
    assert first.position.applied < block.position.applied < history.index


@pytest.mark.parametrize("keeps_wal", [True, False])
def test_snapshot_starts_again_only_if_its_log_is_gone(keeps_wal: bool) -> None:
    history = History(in_memory(), Random(1))
    transfer = start(history)
    first = next_block(transfer)
    history.commit(5)
    history.evict(keeps_wal=keeps_wal)

    block = next_block(transfer)

    expected = (first.position, 0) if keeps_wal else (Position(), 1)
    assert expected == (block.after, block.position.restarts)


def alterations(block: Block, rng: Random) -> Iterator[bytes]:
    """Yield damaged encodings of `block`, and well-formed blocks with other contents."""
    data = encode(block)
    for at in {*rng.choices(range(len(data)), k=4), *range(len(data))[-60::3]}:
        yield data[:at] + bytes([data[at] ^ 1 << rng.randrange(8)]) + data[at + 1 :]
    yield data[: rng.randrange(len(data))]
    for pairs in (block.pairs[1:], block.pairs * 2, block.pairs[::-1], [(b"mother", b"")]):
        yield encode(replace(block, pairs=pairs))
    for counters in ([], block.counters * 2, [(b"mstate", b"")], block.pairs):
        yield encode(replace(block, counters=counters))
    yield encode(replace(block, entries=b""))
    for cursor in (b"", b"d", END):
        yield encode(replace(block, position=replace(block.position, cursor=cursor)))


def test_altered_block_never_yields_another_state() -> None:
    rng = Random(1)
    history = History(in_memory(), rng, key_count=12)
    transfer, blocks = start(history, replace(LIMITS, pairs_bytes=4000)), list[Block]()
    while transfer.end_index is None:
        history.commit()
        blocks.append(next_block(transfer))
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
