"""The sequence of steps that loads a database and publishes it, without any I/O.

The caller sends each step until it gets a response, which is safe because every step can be
repeated. An attempt that continues a load reads the pairs from the beginning, so that the checksum
also proves that the earlier attempts stored the same data.
"""

from collections.abc import Callable, Generator, Iterable, Iterator

from faunadb.model.loads import (
    PART_BYTES,
    PART_PAIRS_MAX,
    Begin,
    Load,
    LoadRefused,
    Part,
    Plan,
    Publish,
    Step,
    add_to_checksum,
)
from faunadb.model.times import format_micros
from faunadb.store.keyspace.mvcc import Pair
from faunadb.store.keyspace.pairs import before, pairs_bytes
from faunadb.store.keyspace.ports import stored_bytes

PairsFor = Callable[[int], Iterable[list[Pair]]]  # like `SourceTree.pairs`


def load_steps(
    plan: Plan,
    pairs_for: PairsFor,
    advance: Callable[[int], None],
    pairs_max: int = PART_PAIRS_MAX,
    *,
    is_resumed: bool = False,
) -> Generator[Step, Load]:
    """Yield each step, and receive the record after it. Raises `LoadRefused`.

    `advance` is called with the stored size of each part. `is_resumed` is as in `Begin`.
    """
    load = yield Begin(plan, is_resumed=is_resumed)
    while load.operation != plan.target.operation:  # That load has been superseded.
        load = yield Begin(plan)
    if (load.database, load.origin) != (plan.target.database, plan.origin):
        raise conflict(load)
    first = load.first
    while not load.is_published:
        cursor = b""
        checksum = 0
        for pairs in _parts(pairs_for(first), pairs_max):
            if load.is_published or load.cursor < cursor:
                break  # Another attempt has finished, or the target has lost parts in a restore.
            cursor = pairs[-1][0]
            checksum = add_to_checksum(checksum, pairs)
            if rest := pairs[len(before(pairs, load.cursor + b"\0")) :]:
                load = yield Part(load.operation, first, load.cursor, tuple(rest))
            advance(stored_bytes(pairs))
        else:
            if load.cursor >= cursor:
                load = yield Publish(plan, first, cursor, checksum)


def conflict(load: Load) -> LoadRefused:
    """Return the error for a request whose operation ID belongs to `load`."""
    origin = load.origin
    return LoadRefused(
        "operation_conflict",
        f"operation {load.operation} restores {origin.database} of cluster "
        f"{origin.cluster or origin.cluster_id} at log index {origin.index} "
        f"({format_micros(origin.txn_ts)}) as {load.database}; use another operation ID",
    )


def _parts(blocks: Iterable[list[Pair]], pairs_max: int) -> Iterator[list[Pair]]:
    """Divide sorted blocks into parts. Only a single pair can exceed `PART_BYTES`."""
    part: list[Pair] = []
    part_bytes = 0
    for block in blocks:
        size_bytes = pairs_bytes(block)
        if len(part) + len(block) <= pairs_max and part_bytes + size_bytes <= PART_BYTES:
            part += block
            part_bytes += size_bytes
            continue
        for pair in block:
            size_bytes = len(pair[0]) + len(pair[1])
            if part and (len(part) == pairs_max or part_bytes + size_bytes > PART_BYTES):
                yield part
                part = []
                part_bytes = 0
            part.append(pair)
            part_bytes += size_bytes
    if part:
        yield part
