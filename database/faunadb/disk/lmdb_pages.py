"""Direct access to LMDB's pages: scans that spare the page cache, read-ahead and a memory limit.

A scan through LMDB's mapping keeps every page that it reads in memory. If the state is larger than
memory, that evicts the pages that queries need and blocks the event loop on disk reads, for
long enough to cause one leader election after another. `PageScan` drops each page that it had
to read from the disk. It reads adjacent pages together, and does not release the GIL for each pair.
`DirectPageScan` bypasses the page cache, which can hide a write that the disk has lost.

The layout is that of LMDB 0.9 on a 64-bit little-endian machine (`MDB_page`, `MDB_node`, `MDB_meta`
and `MDB_txn` in its source), and of py-lmdb 3 (`TransObject`).

Invariants: a read transaction on the scanned version stays open, so no page of it is overwritten.
"""

import ctypes
import errno
import mmap
import os
import resource
import struct
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from functools import lru_cache
from itertools import groupby
from pathlib import Path
from typing import Any

from faunadb import syscalls
from faunadb.disk.files import DirectoryFile
from faunadb.disk.layouts import Layouts
from faunadb.errors import Corrupt
from faunadb.store.keyspace.ports import AFTER_ALL_KEYS

LMDB_MAJOR_VERSION = 0  # the binding also has LMDB 1.0, whose pages differ
BATCH_BYTES = 256 * 1024  # requested from the disk at once
BLOCK_BYTES = 32 * 1024  # a block ends with the leaf or the large value that reaches this
VALUE_BYTES_MAX = 64 * 1024 * 1024  # more than any transaction can write
DEPTH_MAX = 32
CRC_BYTES = 4  # at the beginning of each stored value
READ_AHEAD_PAGES_MIN, READ_AHEAD_PAGES_MAX = 256, 2048  # a block of a scan takes up to 128 leaves
DIRTY_PAGES_MAX = 4096  # 16 MiB
_BUILT_IN_DIRTY_PAGES_MAX = 131_071
_PAGE = struct.Struct("<QxxHHH")  # number, flags, end of the node offsets, start of the nodes
_NODE = struct.Struct("<IHH")  # value size or low page number, flags or high page number, key size
_META = struct.Struct("<128xQQQ")  # root page, last page, transaction
_META_DEPTH = struct.Struct("<94xH32xQ8xQ")  # the levels of the tree, root page, transaction
_BINDING = struct.Struct("<88xQ")  # the address of the transaction
_TRANSACTION = struct.Struct("<24xQ40xQ48xI")  # number, list of dirty pages, room for more of them
_LIST_LENGTH = struct.Struct("<Q")
_FLAGS_AT = 10  # the low byte of the flags of a page
_BRANCH, _LEAF, _OVERFLOW, _IN_OVERFLOW_PAGES, _NO_PAGE = 1, 2, 4, 1, 2**64 - 1

_Extent = tuple[int, int]  # offset and length
_Subtree = tuple[int, bytes, bytes]  # a page, and the bounds [low, high) of the keys below it
Fields = list[bytes]  # the key, the checksum and the value of each pair in turn


class PageScan:
    """The version of the file `fd` that `transaction` committed.

    Create it before the second commit after that one, which overwrites its meta page.
    """

    def __init__(self, fd: int, page_bytes: int, transaction: int) -> None:
        self._fd = fd
        self._page_bytes = page_bytes
        meta = os.pread(fd, _META.size, transaction % 2 * page_bytes)
        self._root, last_page, found = _META.unpack(meta.ljust(_META.size, b"\xff"))
        if found != transaction:
            raise Corrupt("state", f"the meta page is of transaction {found}, not {transaction}")
        self._end = (last_page + 1) * page_bytes

    def blocks(self, start: bytes) -> Iterator[Fields]:
        """Yield the stored pairs from `start` on. The caller must verify their checksums and order.

        Each leaf must lie within the keys of the branches above it, so that a search finds it too.
        No block is empty. Raises `Corrupt` or OSError.
        """
        roots = [] if self._root == _NO_PAGE else [(self._root, b"", AFTER_ALL_KEYS)]
        block: Fields = []
        block_bytes = 0
        try:
            for fields, size_bytes in self._walk(roots, start, DEPTH_MAX):
                block += fields
                block_bytes += size_bytes
                if block_bytes >= BLOCK_BYTES:
                    yield block
                    block = []
                    block_bytes = 0
        except (struct.error, IndexError, OverflowError) as error:
            raise Corrupt("state", f"a page of the LMDB database is corrupt: {error}") from error
        if block:
            yield block

    def _walk(
        self, subtrees: list[_Subtree], start: bytes, depth: int
    ) -> Iterator[tuple[Fields, int]]:
        extents = [(number * self._page_bytes, self._page_bytes) for number, _, _ in subtrees]
        pages = self._read(extents, self._page_bytes)
        for (number, low, high), page in zip(subtrees, pages, strict=True):
            if not depth or not _has_valid_header(page, number):
                raise Corrupt("state", f"page {number} of the LMDB database is corrupt")
            offsets = _offsets(page)
            if page[_FLAGS_AT] == _BRANCH:
                yield from self._walk(_children(page, offsets, start, low, high), start, depth - 1)
                continue
            fields, overflows = _leaf(page, offsets, self._page_bytes)
            if fields[0] < low or high <= fields[-3]:
                raise Corrupt("state", f"the keys of page {number} are not reachable from the root")
            if low < start:
                offsets = [offset for offset in offsets if _key(page, offset) >= start]
                fields, overflows = _leaf(page, offsets, self._page_bytes)
            if overflows:
                yield from self._leaf_parts(fields, overflows)
            elif fields:
                yield fields, self._page_bytes

    def _leaf_parts(
        self, fields: Fields, overflows: dict[int, _Extent]
    ) -> Iterator[tuple[Fields, int]]:
        """Yield the result of `_leaf` in parts, with their sizes. Each large value ends a part."""
        first = 0
        contents = self._read(list(overflows.values()), BATCH_BYTES)
        for end, pages in zip(overflows, contents, strict=True):
            yield fields[first : end - 2] + _large_value(pages), len(pages)
            first = end
        if first < len(fields):
            yield fields[first:], self._page_bytes

    def _read(self, extents: list[_Extent], batch_bytes: int) -> Iterator[bytes]:
        """Yield the contents of each extent, and read only one batch ahead.

        The batches grow from `batch_bytes`, because a short scan needs few pages of each branch.
        Adjacent pages take one request, so they extend a batch up to `BATCH_BYTES`.
        """
        first = size = 0
        for last, (offset, length) in enumerate(extents, 1):
            size += length
            is_in_run = last < len(extents) and extents[last][0] == offset + length
            if size >= (BATCH_BYTES if is_in_run else batch_bytes) or last == len(extents):
                yield from self._read_batch(extents[first:last])
                first = last
                size = 0
                batch_bytes = min(2 * batch_bytes, BATCH_BYTES)

    def _read_batch(self, extents: list[_Extent]) -> Iterator[bytes]:
        """Yield the contents of each extent, with one request for each run of adjacent pages."""
        runs: list[list[_Extent]] = []
        next_page = None
        for offset, length in extents:
            if offset + length > min(self._end, 2**62):
                raise Corrupt("state", f"the LMDB database has the impossible offset {offset}")
            if offset // self._page_bytes != next_page:
                runs.append([])
            runs[-1].append((offset, length))
            next_page = -(-(offset + length) // self._page_bytes)
        spans = [(run[0][0], sum(run[-1]) - run[0][0]) for run in runs]
        for run, (start, _), data in zip(runs, spans, self._read_spans(spans), strict=True):
            for offset, length in run:
                yield data[offset - start : offset - start + length]

    def _read_spans(self, extents: list[_Extent]) -> list[bytes]:
        contents = [syscalls.read_cached(self._fd, *extent) for extent in extents]
        missing = [extent for extent, data in zip(extents, contents, strict=True) if data is None]
        for offset, length in missing:
            syscalls.advise(self._fd, offset, length, "WILLNEED")
        read = [
            os.pread(self._fd, length, offset) if data is None else data
            for (offset, length), data in zip(extents, contents, strict=True)
        ]
        for offset, length in missing:  # the kernel drops whole pages, unless they are mapped
            before = offset % self._page_bytes
            length_in_pages = -(-(before + length) // self._page_bytes) * self._page_bytes
            syscalls.advise(self._fd, offset - before, length_in_pages, "DONTNEED")
        return read


class DirectPageScan(PageScan):
    """A scan that reads all but the meta page through `direct_fd`, a result of `open_direct`.

    Linux writes a dirty page out before such a read, so the result is always the disk's.
    """

    def __init__(self, fd: int, page_bytes: int, transaction: int, direct_fd: int) -> None:
        super().__init__(fd, page_bytes, transaction)
        self._direct_fd = direct_fd
        self._buffer = mmap.mmap(-1, BATCH_BYTES)  # direct reads need aligned memory

    def _read_spans(self, extents: list[_Extent]) -> list[bytes]:
        return [self._read_direct(*extent) for extent in extents]

    def _read_direct(self, offset: int, length: int) -> bytes:
        before = offset % self._page_bytes
        size = -(-(before + length) // self._page_bytes) * self._page_bytes
        if size > len(self._buffer):
            self._buffer = mmap.mmap(-1, size)
        try:
            count = os.preadv(self._direct_fd, [memoryview(self._buffer)[:size]], offset - before)
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            raise Corrupt("state", f"the disk cannot read the state at byte {offset}") from error
        return self._buffer[before : min(count, before + length)]


def open_direct(path: Path) -> DirectoryFile | None:
    """Open a file for `DirectPageScan`, or return None if its file system does not support that."""
    with ExitStack() as on_error:
        try:
            file = DirectoryFile(syscalls.open_uncached(path))
            on_error.callback(file.close)
            os.preadv(file.fd, [mmap.mmap(-1, mmap.PAGESIZE)], 0)
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            return None
        on_error.pop_all()
    return file


class ReadAhead:
    """Requests the pages that a scan of [start, end) through the mapping of `fd` will need.

    The kernel cannot do that, because the pages are not in key order in the file. Without it, a
    scan waits for the disk once for each page.

    Note: this only gives advice, so it uses the newest version of the tree and verifies nothing.
    """

    def __init__(self, fd: int, page_bytes: int, start: bytes, end: bytes) -> None:
        self._fd = fd
        self._page_bytes = page_bytes
        self._end = end
        self._window_pages = READ_AHEAD_PAGES_MIN
        self._has_large_values = False
        self._requests = self._request_from(start)
        # The requests that the scan has not passed: the key after each, and its number of pages.
        self._ahead: deque[tuple[bytes, int]] = deque()
        self._ahead_pages = 0

    def reached(self, key: bytes, value_bytes: int = 0) -> None:
        """Stay a growing number of pages ahead of a scan that has arrived at `key`.

        `value_bytes` is the size of its largest recent value. Once a value has had pages of its
        own, the leaves are searched for more such pages.
        """
        if not self._has_large_values and value_bytes > self._page_bytes // 2:
            self._has_large_values, self._requests = True, self._request_from(key)
            self._ahead = deque()
            self._ahead_pages = 0
        while self._ahead and self._ahead[0][0] <= key:
            self._ahead_pages -= self._ahead.popleft()[1]
        # The scan itself reports damage.
        with suppress(StopIteration, struct.error, IndexError, OverflowError, OSError):
            while self._ahead_pages < self._window_pages:
                self._ahead.append(next(self._requests))
                self._ahead_pages += self._ahead[-1][1]
        self._window_pages = min(2 * self._window_pages, READ_AHEAD_PAGES_MAX)

    def _request_from(self, start: bytes) -> Iterator[tuple[bytes, int]]:
        """Request a branch's leaves or a large value at a time, and yield an item of `_ahead`."""
        while start < self._end:
            leaves, following = self._leaves(start)
            for first, count in _runs(leaves):
                self._request(first, count)
            if self._has_large_values:
                for leaf in leaves:
                    yield from self._request_values(self._page(leaf), start)
            yield following, max(1, len(leaves))
            start = following if following > start else self._end

    def _leaves(self, start: bytes) -> tuple[list[int], bytes]:
        """Return the leaves of one branch page from `start` on, and the key after them."""
        metas = [_META_DEPTH.unpack_from(self._page(number)) for number in (0, 1)]
        depth, number, _ = max(metas, key=lambda meta: meta[2])
        following = self._end
        for level in range(min(depth, DEPTH_MAX), 1, -1):
            page = self._page(number)
            numbers, lowest_keys = _branch(page, _offsets(page))
            first = bisect_right(lowest_keys, start, lo=1) - 1
            wanted = numbers[first : bisect_left(lowest_keys, self._end, 1)]
            if level == 2:
                return wanted, following
            if first + 1 < len(numbers):
                following = lowest_keys[first + 1]
            for branch in wanted[1:3]:  # Later calls need these branches.
                self._request(branch, 1)
            number = numbers[first]
        return [number], following

    def _request_values(self, leaf: bytes, start: bytes) -> Iterator[tuple[bytes, int]]:
        for offset in _offsets(leaf):
            size, flags, key_bytes = _NODE.unpack_from(leaf, offset)
            if flags == _IN_OVERFLOW_PAGES and start <= (key := _key(leaf, offset)) < self._end:
                at = offset + _NODE.size + key_bytes
                count = min(-(-(_PAGE.size + size) // self._page_bytes), READ_AHEAD_PAGES_MAX)
                self._request(int.from_bytes(leaf[at : at + 8], "little"), count)
                yield key, count

    def _page(self, number: int) -> bytes:
        return os.pread(self._fd, self._page_bytes, number * self._page_bytes)

    def _request(self, first: int, count: int) -> None:
        size = self._page_bytes
        syscalls.advise(self._fd, first * size, count * size, "WILLNEED")


def _runs(numbers: list[int]) -> Iterator[tuple[int, int]]:
    """Yield the first number and the length of each run of consecutive page numbers."""
    for _, run in groupby(enumerate(sorted(numbers)), lambda pair: pair[1] - pair[0]):
        (_, first), *others = run
        yield first, 1 + len(others)


def major_faults() -> int:
    """Return how often this process has waited for the disk to access a mapped page."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_majflt


def _has_valid_header(page: bytes, number: int) -> bool:
    """Return whether LMDB accepts `page` as the branch or leaf `number`."""
    found, flags, end, nodes_start = _PAGE.unpack_from(page)
    nodes_min = 2 if flags == _BRANCH else 1
    is_in_bounds: bool = _PAGE.size + 2 * nodes_min <= end <= nodes_start <= len(page)
    return found == number and flags in {_BRANCH, _LEAF} and is_in_bounds


def _leaf(
    page: bytes, offsets: Sequence[int], page_bytes: int
) -> tuple[Fields, dict[int, _Extent]]:
    """Return the fields in a leaf, and the overflow pages of each large value.

    Such a value and its checksum are left empty. Its pages are listed by the position after it.
    """
    fields: Fields = []
    extents: dict[int, _Extent] = {}
    header_at = _header_slices(page_bytes)
    last_header = None
    for offset in offsets:
        if (header := page[header_at[offset]]) != last_header:  # Neighbours often have one size.
            split = _SPLITTERS[header]
            last_header = header
        if split:
            fields += split(page, offset)
        else:
            size, _, key_bytes = _NODE.unpack_from(page, offset)
            at = offset + _NODE.size + key_bytes
            number = int.from_bytes(page[at : at + 8], "little")
            fields += page[at - key_bytes : at], b"", b""
            extents[len(fields)] = number * page_bytes, _PAGE.size + min(size, VALUE_BYTES_MAX)
    return fields, extents


@lru_cache(1)
def _header_slices(page_bytes: int) -> list[slice]:
    """Return the place of a node's header for each offset, which is faster than computing it."""
    return [slice(offset, offset + _NODE.size) for offset in range(page_bytes)]


def _splitter(header: bytes) -> Callable[[bytes, int], tuple[bytes, ...]] | None:
    """Return the function that unpacks a node with this header, or None if its value is large.

    Both raise `struct.error` for impossible sizes, such as a value that extends beyond its page.
    """
    size, flags, key_bytes = _NODE.unpack(header)
    if flags == _IN_OVERFLOW_PAGES:
        return None
    if flags:
        raise Corrupt("state", f"a pair of the LMDB database has the unknown flags {flags}")
    return struct.Struct(f"{_NODE.size}x{key_bytes}s{CRC_BYTES}s{size - CRC_BYTES}s").unpack_from


_SPLITTERS = Layouts(_splitter)


def _large_value(pages: bytes) -> Fields:
    """Return the checksum and the value in a run of overflow pages."""
    value_at = _PAGE.size + CRC_BYTES
    if _PAGE.unpack_from(pages)[1] != _OVERFLOW or len(pages) < value_at:
        raise Corrupt("state", "an overflow page of the LMDB database is corrupt")
    return [pages[_PAGE.size : value_at], pages[value_at:]]


def _offsets(page: bytes) -> Sequence[int]:
    """Return the positions of the nodes in a page."""
    end = _PAGE.unpack_from(page)[2]
    return _offsets_layout(end).unpack_from(page, _PAGE.size)


@lru_cache(1024)
def _offsets_layout(end: int) -> struct.Struct:
    return struct.Struct(f"<{(end - _PAGE.size) // 2}H")


def _branch(page: bytes, offsets: Sequence[int]) -> tuple[list[int], list[bytes]]:
    """Return the pages below a branch, and their lowest keys. The first key is not stored."""
    numbers = []
    lowest_keys = []
    for offset in offsets:
        low, high, key_bytes = _NODE.unpack_from(page, offset)
        numbers.append(low | high << 32)
        lowest_keys.append(page[offset + _NODE.size : offset + _NODE.size + key_bytes])
    return numbers, lowest_keys


def _key(page: bytes, offset: int) -> bytes:
    at = offset + _NODE.size
    return page[at : at + _NODE.unpack_from(page, offset)[2]]


def _children(
    page: bytes, offsets: Sequence[int], start: bytes, low: bytes, high: bytes
) -> list[_Subtree]:
    """Return the subtrees of a branch for [low, high) that can hold keys from `start` on."""
    numbers, lowest_keys = _branch(page, offsets)
    first = bisect_right(lowest_keys, start, lo=1) - 1
    bounds = [low, *[min(max(key, low), high) for key in lowest_keys[1:]], high]
    return list(zip(numbers, bounds, bounds[1:], strict=False))[first:]


def limit_dirty_pages(txn: Any) -> None:
    """Let a write transaction keep at most `DIRTY_PAGES_MAX` more modified pages in memory.

    LMDB copies each page that it modifies to the heap, and never frees these copies. It writes them
    to free pages of the file before the commit only when they take 512 MiB. That threshold is a
    compile-time constant, but each transaction counts down from it in a field, which this lowers.

    Note: nothing is changed unless the transaction has the expected layout. `test_dirty_pages.py`
    fails if an upgrade has changed it.
    """
    try:
        # Unlike a pointer, this file reports a wrong address as an error.
        with Path("/proc/self/mem").open("rb", buffering=0) as memory:

            def read(layout: struct.Struct, address: int) -> tuple[int, ...]:
                return layout.unpack(os.pread(memory.fileno(), layout.size, address))

            (address,) = read(_BINDING, id(txn))
            number, dirty_list, room = read(_TRANSACTION, address)
            (dirty_count,) = read(_LIST_LENGTH, dirty_list)
    except OSError, OverflowError, struct.error:
        return
    if number == txn.id() and room + dirty_count == _BUILT_IN_DIRTY_PAGES_MAX:
        field = ctypes.c_uint32.from_address(address + _TRANSACTION.size - 4)
        field.value = min(room, DIRTY_PAGES_MAX)
