"""States with a correct metadata record, for the tests of streamed snapshots."""

from collections.abc import Iterator
from random import Random

import msgspec

from faunadb.disk.live_state import LiveState
from faunadb.disk.ports import Engine
from faunadb.disk.stream.blocks import Block
from faunadb.disk.stream.sender import Sender, SenderLimits
from faunadb.state_machine import StateHash
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.ports import KeyValue, Writer
from faunadb.store.replicated.metadata import metadata_pair, read_metadata


def write_metadata(writer: Writer, applied: tuple[int, int]) -> None:
    """Store a metadata record that is computed from all pairs of the state."""
    pairs = [pair for pair in writer.scan(b"", None) if pair[0][:1] != keys.META]
    state_hash = StateHash()
    state_hash.add(pairs)
    record = msgspec.structs.replace(
        read_metadata(writer),
        applied=applied,
        state_hash=state_hash.digest(),
        stored_bytes=0,
        key_bytes=0,
        request_bytes=0,
    )
    writer.put_many([metadata_pair(record.with_sizes(pairs))])


def pairs_of(state: KeyValue) -> dict[bytes, bytes]:
    with state.read() as reader:
        return dict(reader.scan(b"", None))


def snapshot_blocks(state: LiveState, pairs_bytes: int = 4000) -> Iterator[Block]:
    """Yield a snapshot of a state that does not change meanwhile."""
    sender = Sender(state, b"transfer", SenderLimits(pairs_bytes=pairs_bytes))
    while True:
        read = sender.begin_block(0)
        yield read.run()
        sender.end_block(read)
        if read.index is not None:
            return


class History:
    """Commits random transactions to `state`. `pairs[index]` is the state after each of them."""

    def __init__(self, engine: Engine, rng: Random, key_count: int = 60) -> None:
        self.state, self._rng = LiveState(engine, 1), rng
        self._keys = [bytes([rng.choice(b"dirs")]) + rng.randbytes(2) for _ in range(key_count)]
        self._keys += [key + b"\0" for key in self._keys[:10]]  # the next possible keys
        self.pairs: list[dict[bytes, bytes]] = [{}]
        self.commit(key_count)

    @property
    def index(self) -> int:
        return len(self.pairs) - 1

    def commit(self, count: int) -> None:
        """Write or delete `count` keys in one transaction."""
        rng = self._rng
        with self.state.write() as writer:
            for key in rng.choices(self._keys, k=count):
                if rng.random() < 0.3:
                    writer.delete_many([key])
                else:
                    writer.put_many([(key, rng.randbytes(rng.choice((0, 5, 5, 50, 1500))))])
            write_metadata(writer, (1, self.index + 1))
        self.pairs.append(pairs_of(self.state))
