"""The segments of each collection, the writes that they lack, and the limit on their memory.

Note: a query can pause between any two calls of this module, so it must expect that a slot or a
table has been replaced. No method here pauses.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from operator import attrgetter
from typing import NamedTuple

import numpy as np

from faunadb.model.arrays.scalars import Array
from faunadb.model.codec import Transaction
from faunadb.model.values import LONG_MAX
from faunadb.store.columns.segments import Segment
from faunadb.store.keyspace import keys
from faunadb.store.keyspace.pairs import SortedPairs

TABLES_MAX = 1024
IDLE_S = 60.0  # A table or a field that has not been used for this long gives way to any other.
EXPIRY_S = 3600.0  # Such a table is dropped even if there is room.
WRITES_MIN = 4096  # The log of a table holds this many writes, and more as the table grows.
PATCHED_ROWS_MIN = 1024
_ROWS_PER_WRITE = 4
_WRITE_BYTES = 16
_ID = slice(keys.HEAD_BYTES, keys.HEAD_BYTES + keys.ID_BYTES)
_low_of, _used_s_of = attrgetter("low"), attrgetter("used_s")
Tenant = tuple[int, ...]  # The numbers of a database and of its ancestors, from the top down.


class Slot(NamedTuple):
    """The `segment` of the IDs from `low` to `high` inclusive, with all writes up to `ts`.

    The exceptions are the documents `stale`, whose writes the log no longer has.
    """

    low: int
    high: int
    ts: int
    segment: Segment
    stale: Array = np.empty(0, np.int64)

    @property
    def size_bytes(self) -> int:
        """The memory of the segment, and its part of the room for the log."""
        log_bytes = len(self.segment.ids) * _WRITE_BYTES // _ROWS_PER_WRITE
        return self.segment.size_bytes + self.stale.nbytes + log_bytes

    @property
    def patched_rows_max(self) -> int:
        """The number of written documents beyond which it is quicker to build it again."""
        return max(PATCHED_ROWS_MIN, len(self.segment.ids) // 4)


class Table:
    """The slots of one collection, and a log of its writes.

    `version` is the time of its last migration, or 0. The slots are sorted and do not overlap.
    The log has every write after the time `floor`.
    """

    def __init__(self, head: bytes, version: int, tenant: Tenant, floor: int, now_s: float) -> None:
        self.head = head
        self.version = version
        self.tenant = tenant
        self.floor = floor
        self.used_s = now_s
        self.fields_used_s: dict[str, float] = {}
        self.slots: list[Slot] = []
        self.size_bytes = 0  # including the room for its log
        self.slot_bytes = 0  # of the last slot that was built, as an estimate
        self.credit = 0  # a weight; see `reading.Collection.earn`
        self.writes_max = WRITES_MIN
        self.times = array("q")
        self.ids = array("q")
        self.fills_count = 0  # the queries that are reading a segment for it
        self._fills_total = 0  # that have ended in any way

    @contextmanager
    def filling(self) -> Iterator[None]:
        self.fills_count += 1
        try:
            yield
        finally:
            self.fills_count -= 1
            self._fills_total += 1

    def next_fill_end(self) -> Callable[[], bool]:
        """Return a function that becomes true when a fill completes, fails or is cancelled."""
        total = self._fills_total
        return lambda: self._fills_total > total

    def slot_of(self, doc_id: int) -> Slot | None:
        place = bisect_right(self.slots, doc_id, key=_low_of)
        return self.slots[place - 1] if place and self.slots[place - 1].high >= doc_id else None

    def gap(self, doc_id: int) -> tuple[int, int]:
        """Return the first and the last ID of the gap between two slots that contains `doc_id`."""
        place = bisect_right(self.slots, doc_id, key=_low_of)
        low = self.slots[place - 1].high + 1 if place else 0
        return low, self.slots[place].low - 1 if place < len(self.slots) else LONG_MAX

    def written(self, slot: Slot, ts: int) -> Array:
        """Return the IDs in `slot` that must be read again for the time `ts`."""
        earlier, later = sorted((slot.ts, ts))
        assert earlier >= self.floor
        run = slice(bisect_right(self.times, earlier), bisect_right(self.times, later))
        ids = np.frombuffer(self.ids[run], np.int64)
        ids = np.concatenate([slot.stale, ids])
        return ids[(ids >= slot.low) & (ids <= slot.high)] if len(ids) else ids


class ColumnCache:
    """The tables of one member. It must be told of each transaction before a read can show it.

    `last_ts` returns the time of the last such transaction. `bytes_max` returns the current limit,
    and `now_s` is a monotonic clock.
    """

    def __init__(
        self, last_ts: Callable[[], int], bytes_max: Callable[[], int], now_s: Callable[[], float]
    ) -> None:
        self.last_ts = last_ts
        self.bytes_max = bytes_max
        self.now_s = now_s
        self.tables: dict[bytes, Table] = {}  # by the prefix of the keys of their documents
        # The latest writes to any keys, as a time and the head and ID of each. They begin the log
        # of a new table, which can therefore serve the queries that were already waiting.
        self._recent = deque[tuple[int, bytes]](maxlen=WRITES_MIN)
        self.size_bytes = 0
        self.served_total = 0  # documents that queries have read from the cache
        self.decoded_total = 0  # documents that the cache has read from the store
        self.refused_total = 0  # segments for which there was no room

    # ------------------------------------------------------------ writes

    def applied(self, transactions: Iterable[Transaction]) -> None:
        """Log the documents that transactions have written."""
        tables = self.tables
        for transaction in transactions:
            writes = transaction.writes
            if isinstance(writes, SortedPairs):
                runs = [writes.between(head, keys.successor(head)) for head in tables]
                writes = tuple(chain.from_iterable(runs))
            for key, _ in writes:
                self._recent.append((transaction.ts, key[: _ID.stop]))
                if table := tables.get(key[: keys.HEAD_BYTES]):
                    table.times.append(transaction.ts)
                    table.ids.append(int.from_bytes(key[_ID]))
                    if len(table.ids) > table.writes_max:
                        self._shorten_log(table, transaction.ts)
            loaded = transaction.loaded if tables else ()
            for key, _ in loaded:  # These versions have earlier times.
                if table := tables.get(key[: keys.HEAD_BYTES]):
                    self.drop(table)
            if transaction.loaded or writes is not transaction.writes:
                self._recent.clear()

    def _shorten_log(self, table: Table, ts: int) -> None:
        """Move the older half of the writes into the slots. Those at `ts` may be incomplete."""
        count = len(table.ids) // 2 + 1
        floor = table.times[count - 1]
        slots = []
        for slot in table.slots:
            if slot.ts >= floor:
                slots.append(slot)
            elif floor < ts:
                stale = distinct_ids(table.written(slot, floor))
                if len(stale) <= slot.patched_rows_max:
                    slots.append(slot._replace(ts=floor, stale=stale))
        table.floor, table.slots = floor, slots
        del table.times[:count], table.ids[:count]
        if table.slots:
            self._measure(table)
        else:
            self.drop(table)

    # ------------------------------------------------------------ tables and slots

    def find(self, head: bytes, version: int) -> Table | None:
        table = self.tables.get(head)
        return table if table is not None and table.version == version else None

    def create(self, head: bytes, version: int, tenant: Tenant) -> None:
        """Begin to log the writes to a collection, unless it has a table that is as new."""
        if (known := self.tables.get(head)) is not None:
            if known.version >= version:
                return
            self.drop(known)
        recent = list(self._recent)[-WRITES_MIN:]
        table = Table(
            head, version, tenant, recent[0][0] if recent else self.last_ts(), self.now_s()
        )
        for ts, key in recent:
            if key.startswith(head) and ts > table.floor:
                table.times.append(ts)
                table.ids.append(int.from_bytes(key[_ID]))
        if len(self.tables) >= TABLES_MAX:
            largest = _of_largest_tenant([*self.tables.values(), table], lambda _: 1)
            self.drop(
                min((one for one in largest if one is not table), key=_used_s_of, default=table)
            )
        if len(self.tables) < TABLES_MAX and self.make_room(table, WRITES_MIN * _WRITE_BYTES):
            self.tables[head] = table
            self._measure(table)

    def store(self, table: Table, slot: Slot) -> None:
        """Keep `slot` if there is room, and unless another query has stored a better one."""
        known = table.slot_of(slot.low)
        is_same = known is not None and known.segment is slot.segment
        added_bytes = slot.size_bytes - (known.size_bytes if known else 0)
        if slot.ts < table.floor or not _improves(table, slot, known):
            return
        if added_bytes > 0 and not self.make_room(table, added_bytes):
            self.remove(table, slot)  # Otherwise each query would repeat the work.
            return
        if table.slot_of(slot.low) is not known:
            return  # It has lost idle fields to make room, and `slot` would bring them back.
        place = bisect_left(table.slots, slot.low, key=_low_of)
        table.slots[place : place + (table.slot_of(slot.low) is not None)] = [slot]
        if place and not len(slot.segment.ids) + len(table.slots[place - 1].segment.ids):
            del table.slots[place - 1 : place + 1]  # They become one when the gap is filled.
        elif is_same:
            return
        self._measure(table)

    def remove(self, table: Table, slot: Slot) -> None:
        table.slots = [one for one in table.slots if one.low != slot.low]
        self._measure(table)

    def drop(self, table: Table) -> None:
        """Remove a table. A query that still holds it finds no slot, and can store none."""
        if self.tables.get(table.head) is table:
            del self.tables[table.head]
        self.size_bytes -= table.size_bytes
        table.size_bytes = 0
        table.slots = []
        table.floor = LONG_MAX

    def clear(self) -> None:
        self._recent.clear()
        for table in list(self.tables.values()):
            self.drop(table)

    # ------------------------------------------------------------ memory

    def trim(self) -> None:
        """Drop what has expired, or exceeds a limit that has become lower."""
        expired_s = self.now_s() - EXPIRY_S
        for table in [one for one in self.tables.values() if one.used_s < expired_s]:
            self.drop(table)
        while self.tables and self.size_bytes > self.bytes_max():
            if not self._free_idle():
                largest = _of_largest_tenant(self.tables.values(), attrgetter("size_bytes"))
                self._shrink(min(largest, key=_used_s_of))

    def make_room(self, table: Table, size_bytes: int) -> bool:
        """Free memory for `table` to grow by `size_bytes`, and return whether there is enough.

        It takes what is idle, and then from the tenant that would have the most. Tables that are in
        use do not displace others of their own database, so that each keeps what it has.
        """

        def size_of(one: Table) -> int:
            return one.size_bytes + size_bytes * (one is table)

        while self.size_bytes + size_bytes > self.bytes_max():
            if not self._free_idle():
                largest = _of_largest_tenant(dict.fromkeys([table, *self.tables.values()]), size_of)
                if table in largest:
                    self.refused_total += 1
                    return False
                self._shrink(min(largest, key=_used_s_of))
        return table.floor != LONG_MAX

    def _free_idle(self) -> bool:
        """Drop one idle table or the idle fields of one table, and return whether there was any."""
        idle_s = self.now_s() - IDLE_S
        for table in sorted(self.tables.values(), key=_used_s_of):
            if table.used_s < idle_s:
                self.drop(table)
                return True
            if idle := {name for name, used_s in table.fields_used_s.items() if used_s < idle_s}:
                table.slots = [_without(slot, idle) for slot in table.slots]
                for name in idle:
                    del table.fields_used_s[name]
                self._measure(table)
                return True
        return False

    def _shrink(self, table: Table) -> None:
        if table.slots:
            self.remove(table, table.slots[-1])
        else:
            self.drop(table)

    def _measure(self, table: Table) -> None:
        if self.tables.get(table.head) is table:
            rows = sum(len(slot.segment.ids) for slot in table.slots)
            table.writes_max = WRITES_MIN + rows // _ROWS_PER_WRITE
            size_bytes = sum(slot.size_bytes for slot in table.slots) + WRITES_MIN * _WRITE_BYTES
            self.size_bytes += size_bytes - table.size_bytes
            table.size_bytes = size_bytes


def distinct_ids(ids: Array) -> Array:
    """Return each of `ids` once, in ascending order."""
    ids = np.sort(ids)
    return ids[np.diff(ids, prepend=-1) > 0]


def _improves(table: Table, slot: Slot, known: Slot | None) -> bool:
    """Return whether `slot` fits into a gap, or is newer or has more fields than `known`."""
    if known is None:
        return slot.high <= table.gap(slot.low)[1]
    has_more_fields = slot.segment.fields.keys() > known.segment.fields.keys()
    fits = slot.low == known.low and slot.high <= known.high
    return fits and (slot.ts >= known.ts or has_more_fields)


def _without(slot: Slot, names: set[str]) -> Slot:
    kept = {name: field for name, field in slot.segment.fields.items() if name not in names}
    return slot._replace(segment=slot.segment.with_fields(kept))


def _of_largest_tenant(tables: Iterable[Table], size_of: Callable[[Table], int]) -> Sequence[Table]:
    """Return the tables of one database, by descending into the largest child at each level.

    A tenant therefore gains nothing by dividing its data among child databases.
    """
    found = list(tables)
    depth = 0
    while any(len(table.tenant) > depth for table in found):
        children = defaultdict[Tenant, list[Table]](list)
        for table in found:
            children[table.tenant[depth : depth + 1]].append(table)
        found = max(children.values(), key=lambda group: sum(map(size_of, group)))
        depth += 1
    return found
