"""Tests that no answer of the LMDB engine depends on a damaged key.

This is safety rule 18 in docs/internals/safety.md. The first tests replace each key of a small
state with every other key. The last ones run the bit-flip fuzzer.
"""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import chain, product
from pathlib import Path

import pytest

from faunadb.disk.lmdb_engine import LmdbEngine, LmdbReader
from faunadb.errors import Corrupt
from faunadb.store.keyspace.ports import PAGE_BYTES
from fuzz.bit_flips.layout import NODE_HEADER_BYTES, Span, Target, live_spans
from support.effort import by_effort, sample

KEYS = [b"%02d" % number for number in range(25)]
STORED = dict.fromkeys(KEYS[1::2], bytes(900))  # four to a leaf, with a gap around each
END = b"~"
READS: dict[str, Callable[[LmdbReader, bytes], object]] = {
    "get": lambda reader, key: reader.get(key),
    "first": lambda reader, key: reader.first(key, END),
    "newest": lambda reader, key: reader.first(key, END * 3),  # like the versions of one prefix
    "exists": lambda reader, key: reader.first(key, key + END),
    "from": lambda reader, key: next(reader.scan(key, None), None),
    "until": lambda reader, key: list(reader.scan(b"", key)),
    "blocks-from": lambda reader, key: next(
        chain.from_iterable(reader.scan_blocks(key, None, 3)), None
    ),
    "blocks-until": lambda reader, key: list(chain(*reader.scan_blocks(b"", key, 1))),
    "back-from": lambda reader, key: next(reader.scan(b"", key, reverse=True), None),
    "back-until": lambda reader, key: list(reader.scan(key, None, reverse=True)),
}
FEWER_FAULTS = {
    Target.LOST_WRITES,
    Target.MISDIRECTED_WRITES,
    Target.STALE_LEAVES,
    Target.META_PAGE,
}
# The highest share of faults that may cause a wrong answer before a scrub finds them.
WRONG_SHARE_MAX = {
    Target.KEYS: 0.0,
    Target.VALUES: 0.0,
    Target.PAGE_HEADERS: 0.08,
    Target.NODE_HEADERS: 0.01,
    Target.BRANCH_PAGES: 0.01,
    Target.FREE_LIST: 0.03,
    Target.META_PAGE: 0.03,
    Target.LOST_WRITES: 0.7,
    Target.MISDIRECTED_WRITES: 0.85,
    Target.STALE_LEAVES: 1.0,
}


class State:
    """A state that holds `STORED`, and the ways to damage it."""

    def __init__(self, root: Path) -> None:
        self._root, self._path = root, root / "state-1" / "data.mdb"
        self._path.parent.mkdir()
        engine = LmdbEngine(root, "state-1")
        with engine.write() as writer:
            writer.put_many(STORED.items())
        engine.close()
        self.intact = self._path.read_bytes()
        self.spans = live_spans(self.intact)

    def open(self, offset: int = 0, damage: bytes = b"") -> LmdbEngine:
        with self._path.open("r+b") as file:
            file.write(self.intact[:offset] + damage + self.intact[offset + len(damage) :])
        return LmdbEngine(self._root, "state-1")

    def branch_nodes(self) -> list[Span]:
        nodes = (span for span in self.spans if span.target is Target.BRANCH_PAGES)
        return [span for span in nodes if span.size >= NODE_HEADER_BYTES]

    def key_damage(self) -> Iterator[tuple[int, bytes]]:
        """Yield the offset of each key in a leaf or branch page with each possible new content."""
        leaves = [span.offset for span in self.spans if span.target is Target.KEYS]
        branches = [span.offset + NODE_HEADER_BYTES for span in self.branch_nodes()[1:]]
        return product([*leaves, *branches], KEYS)

    def page_number_damage(self) -> Iterator[tuple[int, bytes]]:
        """Yield the offset of each page number in the root with the number of each leaf."""
        leaves = {span.offset // PAGE_BYTES for span in self.spans if span.target is Target.KEYS}
        numbers = [page.to_bytes(4, "little") for page in sorted(leaves)]
        return product([span.offset for span in self.branch_nodes()], numbers)


@pytest.fixture
def state(tmp_path: Path) -> State:
    return State(tmp_path)


def answers(engine: LmdbEngine, read: Callable[[LmdbReader, bytes], object]) -> dict[bytes, object]:
    """Return the answer for each key, except those that raise `Corrupt`, and close `engine`."""
    found = {}
    with engine.read() as reader:
        for key in KEYS:
            with suppress(Corrupt):
                found[key] = read(reader, key)
    engine.close()
    return found


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", READS)
def test_damaged_key_never_changes_an_answer(state: State, name: str) -> None:
    expected = answers(state.open(), READS[name])
    assert list(expected) == KEYS

    for damage in state.key_damage():
        found = answers(state.open(*damage), READS[name])

        assert {key: expected[key] for key in found} == found, damage


@pytest.mark.parametrize("name", ["get", "first", "exists", "from", "blocks-from", "back-from"])
def test_wrong_page_number_never_misleads_a_lookup(state: State, name: str) -> None:
    expected = answers(state.open(), READS[name])

    for damage in state.page_number_damage():
        found = answers(state.open(*damage), READS[name])

        assert {key: expected[key] for key in found} == found, damage


@pytest.mark.sampled(1)
@pytest.mark.parametrize("value", [b"new", None], ids=["put", "delete"])
def test_damaged_key_never_misplaces_a_write(state: State, value: bytes | None) -> None:
    """The writes that succeed are read back, and must leave the intact keys in order."""
    for damage in state.key_damage():
        engine, expected = state.open(*damage), dict[bytes, bytes | None](STORED)
        for key in (damage[1], *KEYS[::3], damage[1]):
            with suppress(Corrupt):
                with engine.write() as writer:
                    if value is None:
                        writer.delete_many([key])
                    else:
                        writer.put_many([(key, value + key)])
                expected[key] = value and value + key

        found = answers(engine, READS["get"])

        assert {key: expected.get(key) for key in found} == found, damage


@pytest.mark.slow
@pytest.mark.parametrize(
    ("target", "flips"),
    [
        *((target, by_effort(20, 100)) for target in sample(Target, 1)),
        *(
            pytest.param(
                target, 1000 if target in FEWER_FAULTS else 3000, marks=pytest.mark.extended
            )
            for target in Target
            if target is not Target.NODE_HEADERS  # see the limit in safety rule 18
        ),
    ],
)
def test_flipped_bits_are_detected(target: Target, flips: int) -> None:
    """A crash counts as detected, because the next start rebuilds the state."""
    run = subprocess.run(
        [sys.executable, "-P", "-m", "fuzz.bit_flips", target, "--flips", str(flips), "--verbose"],
        env={"PYTHONPATH": os.pathsep.join(sys.path)},
        stdout=subprocess.PIPE,
        check=True,
    )
    outcomes = json.loads(run.stdout)

    assert outcomes["detected"] > 0 or target is Target.STALE_LEAVES  # only a hash finds those
    assert outcomes["hung"] == 0
    assert outcomes["other_error"] == 0
    assert outcomes["wrong"] == 0
    assert outcomes["wrong_until_scrub"] <= WRONG_SHARE_MAX[target] * flips
