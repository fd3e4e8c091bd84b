"""Corruption of a stopped member's files, and a probe that reports how recovery reacts.

`FILE_KINDS` lists every kind of file in a data directory. `damage` corrupts one file. `Probe` opens
a directory as a starting member does. It uses a subprocess because a corrupt LMDB tree can crash
the reader.

Note: after SIGKILL, a damaged last WAL frame without an intact confirming frame is
indistinguishable from a frame that was never synced. Only then may recovery drop data.
"""

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from faunadb.disk.checkpoint import read_description
from faunadb.disk.directory import open_data_directory
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.lmdb_engine import LmdbEngines
from faunadb.errors import Corrupt, FaunaError

FILE_KINDS = {
    "identity": "IDENTITY",
    "newest segment": "wal/0*.wal",
    "older segment": "wal/0*.wal",
    "spare segment": "wal/spare.wal",
    "state": "state-*/data.mdb",
    "lock of the state": "state-*/lock.mdb",
    "checkpoint": "CHECKPOINT",
}
DAMAGE_TYPES = ("flip", "tear", "zero", "misplace", "append")
SECTOR_BYTES, PAGE_BYTES = 512, 4096
MARKER = re.compile(rb"PROOF-([0-9]{8})")


class ProbeResult(msgspec.Struct, frozen=True):
    """The markers that were recovered, or the error that recovery raised, or how it crashed."""

    markers: frozenset[int] = frozenset()
    refused: str = ""
    died: str = ""


def pick_file(folder: Path, kind: str, rng: Random) -> Path | None:
    """Return a random file of the given kind, or None if there is none."""
    paths = sorted(folder.glob(FILE_KINDS[kind]))
    if kind == "newest segment":
        paths = paths[-1:]
    elif kind == "older segment":
        paths = paths[:-1]
    return rng.choice(paths) if paths else None


def damage(path: Path, rng: Random) -> str:
    """Corrupt the file in a random way and return a description of the damage."""
    with path.open("r+b") as file:
        size = file.seek(0, os.SEEK_END)
        offset = _offset(file, size, rng)
        damage_type = rng.choice(DAMAGE_TYPES)
        unit = rng.choice((SECTOR_BYTES, PAGE_BYTES))
        start = offset - offset % unit
        file.seek(offset)
        if damage_type == "flip" and size:
            byte = file.read(1)[0] ^ (1 << rng.randrange(8))
            file.seek(offset)
            file.write(bytes([byte]))
        elif damage_type == "tear":
            file.truncate(offset)
        elif damage_type == "append":
            file.seek(size)
            file.write(rng.randbytes(unit))
        elif size:
            file.seek(rng.randrange(size) // unit * unit)
            block = file.read(min(unit, size - start)) if damage_type == "misplace" else b""
            file.seek(start)
            file.write(block.ljust(min(unit, size - start), b"\0"))
    return f"{damage_type} of {path.name} at {offset} of {size}"


def _offset(file: Any, size: int, rng: Random) -> int:
    """Return a random offset, preferably that of a non-zero byte."""
    offset = 0
    for _ in range(20):
        offset = rng.randrange(size) if size else 0
        if rng.random() < 0.2:
            offset = min(offset, rng.randrange(2 * PAGE_BYTES))  # file headers
        file.seek(offset)
        if file.read(1) not in {b"", b"\0"}:
            break
    return offset


class Probe:
    """A client of the probe process, which forks once for each directory."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def open(self, folder: Path) -> ProbeResult:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        job = {"folder": str(folder)}
        self._process.stdin.write(json.dumps(job) + "\n")
        self._process.stdin.flush()
        return msgspec.json.decode(self._process.stdout.readline(), type=ProbeResult)


@contextlib.contextmanager
def probe() -> Iterator[Probe]:
    """Run a probe process for the duration of the context."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    command = [sys.executable, "-m", "support.process.damage"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment
    ) as process:
        yield Probe(process)
        assert process.stdin is not None
        process.stdin.close()


def main() -> None:
    for line in sys.stdin:
        job = json.loads(line)
        source, sink = os.pipe()
        child = os.fork()
        if child == 0:
            os.write(sink, msgspec.json.encode(open_and_scan(Path(job["folder"]))))
            os._exit(0)
        os.close(sink)
        with open(source, "rb") as pipe:  # noqa: PTH123 - a descriptor
            block = pipe.read()
        _, status = os.waitpid(child, 0)
        if os.WIFSIGNALED(status) or not block:
            name = signal.Signals(os.WTERMSIG(status)).name if os.WIFSIGNALED(status) else "exit"
            block = msgspec.json.encode(ProbeResult(died=name))
        sys.stdout.write(block.decode() + "\n")
        sys.stdout.flush()


def open_and_scan(folder: Path) -> ProbeResult:
    """Recover the directory as a starting member does, then read every value."""
    signal.alarm(60)
    files = DirectoryFiles(folder)
    try:
        directory = open_data_directory(
            files,
            LmdbEngines(folder),
            None,
            describe=read_description,
            random_bytes=os.urandom,
        )
        if directory is None:
            return ProbeResult(refused="empty")
        if not directory.has_state:  # the log has been compacted, so only a peer can replace it
            return ProbeResult(refused=f"state: {directory.notes[-1]}")
        markers = {int(m) for e in directory.recovered.entries for m in MARKER.findall(e.raw)}
        with directory.engine.read() as reader:
            for _, value in reader.scan(b"", None):
                markers.update(map(int, MARKER.findall(value)))
        directory.close()
    except Corrupt as error:
        return ProbeResult(refused=f"{error.reason}: {error.detail}")
    except (FaunaError, OSError) as error:
        return ProbeResult(refused=f"{type(error).__name__}: {error}")
    except Exception as error:  # noqa: BLE001 - reported in the result
        return ProbeResult(died=f"{type(error).__name__}: {error}")
    return ProbeResult(markers=frozenset(markers))


if __name__ == "__main__":
    main()
