"""A replay of recorded file system calls that generates the states possible after a power loss.

    recorder = Recorder(compile_recorder(tmp), root, log)
    disk = DiskModel(root)
    ...  # run a program with recorder.environment
    for event in read_events(log):
        disk.apply(event)
        disk.after_power_loss(rng).write_to(folder)

Written data is durable once an fsync of the file that started after the write has returned. A
directory entry is durable once its directory has been synced. Any subset of the other changes may
survive. Data survives sector by sector. Directory changes survive either independently or, as with
a journal, in order up to some point.

Note: inode numbers are reused after a file is deleted, so every creation makes a new node.
"""

import struct
import subprocess
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from random import Random
from typing import NamedTuple

import msgspec

SOURCE = Path(__file__).with_name("recorder.c")
SECTOR_BYTES = 512
PAGE_BYTES = 4096
ZERO_SECTOR = bytes(SECTOR_BYTES)
TEAR_PROBABILITY = 0.05  # that a surviving sector is only partly written
MARKER_PREFIX = b"PROOF-"
_HEADER = struct.Struct("<cBHHHQQQQQ")


def compile_recorder(folder: Path) -> Path:
    """Compile `recorder.c` into `folder` and return the library's path."""
    library = folder / "recorder.so"
    command = ["gcc", "-shared", "-fPIC", "-O2", "-Wall", "-Wextra", "-Werror", "-o", str(library)]
    subprocess.run([*command, str(SOURCE), "-ldl", "-lpthread"], check=True, timeout=60)
    return library


class Recorder(NamedTuple):
    """The preloaded library, the directory it records and the log it writes."""

    library: Path
    root: Path
    log: Path

    @property
    def environment(self) -> dict[str, str]:
        return {
            "LD_PRELOAD": str(self.library),
            "RECORD_ROOT": str(self.root),
            "RECORD_LOG": str(self.log),
        }


class Event(NamedTuple):
    """One recorded call. `recorder.c` lists the kinds.

    If the call wrote only zeros, `zeros` is their number and `data` is empty.
    """

    kind: str
    at_ns: int
    inode: int
    offset: int
    token: int
    path: str
    other: str
    data: bytes
    zeros: int

    @property
    def marker(self) -> int:
        """The number of the marker that was sent, for an event of kind O."""
        return int(self.data.removeprefix(MARKER_PREFIX))


def read_events(log: Path) -> Iterator[Event]:
    """Yield the recorded events in order."""
    with log.open("rb") as file:
        while header := file.read(_HEADER.size):
            kind, zeros, path, other, _, at_ns, inode, offset, length, token = _HEADER.unpack(
                header
            )
            names = file.read(path).decode(), file.read(other).decode()
            data = b"" if zeros else file.read(length)
            yield Event(
                kind.decode(), at_ns, inode, offset, token, *names, data, length if zeros else 0
            )


# ---------------------------------------------------------------- files


class _Piece(msgspec.Struct, frozen=True):
    """Bytes within one sector."""

    number: int
    sector: int
    start: int
    data: bytes


class _Zeros(msgspec.Struct, frozen=True):
    number: int
    offset: int
    length: int


class _Resize(msgspec.Struct, frozen=True):
    number: int
    length: int


_Change = _Piece | _Zeros | _Resize


class Content(msgspec.Struct):
    """A file's contents. Missing sectors contain zeros."""

    sectors: dict[int, bytes]
    size: int = 0

    def apply(self, change: _Change) -> None:
        match change:
            case _Piece(_, sector, start, data):
                old = self.sectors.get(sector, ZERO_SECTOR)
                self._put(sector, old[:start] + data + old[start + len(data) :])
                self.size = max(self.size, sector * SECTOR_BYTES + start + len(data))
            case _Zeros(_, offset, length):
                self._clear(offset, offset + length)
                self.size = max(self.size, offset + length)
            case _Resize(_, length):
                self._clear(length, self.size)
                self.size = length

    def copy(self) -> Content:
        return Content(dict(self.sectors), self.size)

    def write_to(self, path: Path) -> None:
        with path.open("wb") as file:
            file.truncate(self.size)
            for sector in sorted(self.sectors):
                at = sector * SECTOR_BYTES
                file.seek(at)
                file.write(self.sectors[sector][: max(0, self.size - at)])

    def _put(self, sector: int, data: bytes) -> None:
        if data == ZERO_SECTOR:
            self.sectors.pop(sector, None)
        else:
            self.sectors[sector] = data

    def _clear(self, start: int, end: int) -> None:
        if end <= start:
            return
        first, last = start // SECTOR_BYTES, (end - 1) // SECTOR_BYTES
        for sector in [s for s in self.sectors if first <= s <= last]:
            at, old = sector * SECTOR_BYTES, self.sectors[sector]
            a, b = max(0, start - at), min(SECTOR_BYTES, end - at)
            self._put(sector, old[:a] + bytes(b - a) + old[b:])


class FileNode:
    """A file's durable contents and its unsynced changes, in order."""

    def __init__(self) -> None:
        self.durable = Content({})
        self.changes: list[_Change] = []

    def sync(self, before: int) -> None:
        """Make the changes numbered below `before` durable."""
        for change in self.changes:
            if change.number < before:
                self.durable.apply(change)
        self.changes = [change for change in self.changes if change.number >= before]

    def after_power_loss(self, rng: Random, survival_probability: float, unit: int) -> Content:
        """Return random surviving contents. A write survives in blocks of `unit` bytes."""
        content = self.durable.copy()
        decisions: dict[tuple[int, int], bool] = {}
        written_size = 0
        for change in self.changes:
            block = change.sector * SECTOR_BYTES // unit if isinstance(change, _Piece) else -1
            survives = decisions.setdefault(
                (change.number, block), rng.random() < survival_probability
            )
            if isinstance(change, _Piece):
                written_size = max(
                    written_size, change.sector * SECTOR_BYTES + change.start + len(change.data)
                )
            if not survives:
                continue
            content.apply(_torn(change, rng))
        if written_size > content.size and rng.random() < survival_probability:
            content.size = written_size  # the new size reached the disk, but the data did not
        return content


def _torn(change: _Change, rng: Random) -> _Change:
    """Return the change, occasionally truncated as by a torn write."""
    if not isinstance(change, _Piece) or rng.random() >= TEAR_PROBABILITY:
        return change
    kept = rng.randrange(len(change.data) + 1)
    return msgspec.structs.replace(change, data=change.data[:kept])


# ---------------------------------------------------------------- names


class _NameChange(msgspec.Struct, frozen=True):
    """Removes the entry `old` and links `node` as `new`. Either part may be None.

    An exchange then links the node `replaced` as `old`.
    """

    number: int
    old: str | None
    new: str | None
    node: FileNode | DirectoryNode | None
    replaced: FileNode | DirectoryNode | None = None

    def apply(self, names: dict[str, Node]) -> None:
        if self.old is not None and names.pop(self.old, None) is None:
            return  # the entry to rename or remove did not survive
        if self.new is not None and self.node is not None:
            names[self.new] = self.node
        if self.old is not None and self.replaced is not None:
            names[self.old] = self.replaced


class DirectoryNode:
    """A directory's current entries, durable entries and unsynced changes."""

    def __init__(self) -> None:
        self.names: dict[str, Node] = {}
        self.durable: dict[str, Node] = {}
        self.changes: list[_NameChange] = []

    def change(self, change: _NameChange) -> None:
        change.apply(self.names)
        self.changes.append(change)

    def sync(self, before: int) -> None:
        for change in self.changes:
            if change.number < before:
                change.apply(self.durable)
        self.changes = [change for change in self.changes if change.number >= before]


Node = FileNode | DirectoryNode


class Tree(msgspec.Struct, frozen=True):
    """The contents of a directory, which can be written to a real file system."""

    entries: dict[str, Content | Tree]

    def write_to(self, folder: Path) -> None:
        folder.mkdir()
        for name, entry in self.entries.items():
            entry.write_to(folder / name)


# ---------------------------------------------------------------- the folder


class DiskModel:
    """The durable and unsynced state of a recorded directory.

    Create it before the recorded program starts. The initial contents count as durable.
    """

    def __init__(self, root: Path) -> None:
        self._nodes: dict[int, Node] = {}
        self.root = self._load(root)
        self._last_number = 0  # An `itertools.count` could not be copied.
        self._syncs: dict[int, tuple[Node, int]] = {}
        self.counts: dict[str, int] = {}

    def apply(self, event: Event) -> None:
        """Update the model with the next recorded event."""
        self.counts[event.kind] = self.counts.get(event.kind, 0) + 1
        handlers: Mapping[str, Callable[[Event], None]] = {
            "C": self._create,
            "M": self._create,
            "U": self._remove,
            "D": self._remove,
            "R": self._rename,
            "X": self._rename,
            "W": self._write,
            "T": self._resize,
            "B": self._begin_sync,
            "E": self._end_sync,
            "O": lambda _: None,
        }
        handlers[event.kind](event)

    def is_file(self, inode: int) -> bool:
        """Return whether `inode` currently belongs to a regular file."""
        return isinstance(self._nodes.get(inode), FileNode)

    def after_power_loss(self, rng: Random) -> Tree:
        """Return a random state that a power loss at this point could leave."""
        survival_probability = rng.choice((0.0, 0.1, 0.5, 0.5, 0.9, 1.0))
        unit = rng.choice((SECTOR_BYTES, PAGE_BYTES))
        reached = self._next_number()
        journal = rng.randrange(reached + 1) if rng.random() < 0.5 else None

        def survives(number: int) -> bool:
            return rng.random() < survival_probability if journal is None else number < journal

        return _build_tree(
            self.root, survives, lambda file: file.after_power_loss(rng, survival_probability, unit)
        )

    def after_process_crash(self) -> Tree:
        """Return the state after a process crash, in which every change survives."""
        return _build_tree(self.root, lambda _: True, _current_content)

    def _load(self, folder: Path) -> DirectoryNode:
        node = DirectoryNode()
        self._nodes[folder.stat().st_ino] = node
        for path in folder.iterdir():
            if path.is_dir():
                node.durable[path.name] = self._load(path)
                continue
            file = FileNode()
            file.durable.apply(_Resize(0, path.stat().st_size))
            for piece in _pieces(0, 0, path.read_bytes()):
                file.durable.apply(piece)
            node.durable[path.name] = self._nodes[path.stat().st_ino] = file
        node.names = dict(node.durable)
        return node

    def _next_number(self) -> int:
        self._last_number += 1
        return self._last_number

    def _resolve(self, path: str) -> tuple[DirectoryNode, str]:
        folder: Node = self.root
        *parents, name = path.split("/")
        for part in parents:
            assert isinstance(folder, DirectoryNode)
            folder = folder.names[part]
        assert isinstance(folder, DirectoryNode)
        return folder, name

    def _create(self, event: Event) -> None:
        node: Node = FileNode() if event.kind == "C" else DirectoryNode()
        self._nodes[event.inode] = node
        folder, name = self._resolve(event.path)
        folder.change(_NameChange(self._next_number(), None, name, node))

    def _remove(self, event: Event) -> None:
        folder, name = self._resolve(event.path)
        folder.change(_NameChange(self._next_number(), name, None, None))

    def _rename(self, event: Event) -> None:
        folder, name = self._resolve(event.path)
        target, new_name = self._resolve(event.other)
        assert folder is target, "renames across directories are not supported"
        node, replaced = folder.names[name], folder.names[new_name] if event.kind == "X" else None
        folder.change(_NameChange(self._next_number(), name, new_name, node, replaced))

    def _write(self, event: Event) -> None:
        file = self._nodes[event.inode]
        assert isinstance(file, FileNode)
        number = self._next_number()
        if event.zeros:
            file.changes.append(_Zeros(number, event.offset, event.zeros))
            return
        file.changes.extend(_pieces(number, event.offset, event.data))

    def _resize(self, event: Event) -> None:
        file = self._nodes[event.inode]
        assert isinstance(file, FileNode)
        file.changes.append(_Resize(self._next_number(), event.offset))

    def _begin_sync(self, event: Event) -> None:
        self._syncs[event.token] = (self._nodes[event.inode], self._next_number())

    def _end_sync(self, event: Event) -> None:
        node, before = self._syncs.pop(event.token)
        node.sync(before)


def _pieces(number: int, at: int, data: bytes) -> Iterator[_Piece]:
    """Split a write at sector boundaries."""
    remaining = memoryview(data)
    while remaining:
        sector, start = divmod(at, SECTOR_BYTES)
        part = remaining[: SECTOR_BYTES - start]
        yield _Piece(number, sector, start, bytes(part))
        at, remaining = at + len(part), remaining[len(part) :]


def _build_tree(
    folder: DirectoryNode,
    survives: Callable[[int], bool],
    file_content: Callable[[FileNode], Content],
) -> Tree:
    names = dict(folder.durable)
    for change in folder.changes:
        if survives(change.number):
            change.apply(names)
    return Tree(
        {
            name: file_content(node)
            if isinstance(node, FileNode)
            else _build_tree(node, survives, file_content)
            for name, node in names.items()
        }
    )


def _current_content(file: FileNode) -> Content:
    content = file.durable.copy()
    for change in file.changes:
        content.apply(change)
    return content
