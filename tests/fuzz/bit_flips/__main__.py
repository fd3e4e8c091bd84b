"""Flip bits of a live state, in child processes, and print the outcomes as JSON lines."""

import argparse
import json
import os
import resource
import signal
import sys
import tempfile
import traceback
from collections import Counter
from enum import IntEnum
from pathlib import Path
from random import Random
from typing import NamedTuple

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import DATA_NAME
from fuzz.bit_flips.layout import Span, Target, live_spans
from fuzz.bit_flips.workload import Model, Workload, WrongAnswer, populate

STATE = "state-1"
MAP_BYTES = 1 << 30
HANG_CPU_S = 5  # a flip needs milliseconds
HANG_S = 120  # for a child that blocks
FLIPS_PER_STATE = 1000
FLIPS_PER_CHILD = 100  # a fork costs more than a flip
WRONG_SO_FAR = b"!"  # precedes the outcome, in case the child does not survive the scrub


class Outcome(IntEnum):
    """The result of one flip."""

    HARMLESS = 0  # every answer was right
    DETECTED = 1  # an error would have caused a rebuild, and every answer was right
    CRASHED = 2  # a signal ended the child, and every answer before it was right
    WRONG_UNTIL_SCRUB = 3  # an answer was wrong, and a scrub finds the damage
    WRONG = 4  # an answer was wrong, and a scrub finds nothing
    OTHER_ERROR = 5  # an exception after which a member would not rebuild its state
    HUNG = 6


class Flip(NamedTuple):
    span: Span
    bit: int
    seed: int  # of the workload


class Fuzzer:
    """One generated state in the directory `root`, which is restored before each flip."""

    def __init__(self, root: Path, seed: int, *, is_verbose: bool) -> None:
        self._root, self._is_verbose = root, is_verbose
        self._path = root / STATE / DATA_NAME
        self._path.parent.mkdir()
        engine = LmdbEngine(root, STATE, map_bytes=MAP_BYTES)
        self._model: Model = populate(engine, Random(seed))
        assert engine._env.stat()["depth"] >= 3
        engine.close()
        self._intact = self._path.read_bytes()

    def run(self, target: Target, count: int, rng: Random) -> Counter[Outcome]:
        """Flip `count` bits, which are chosen uniformly from the bytes of `target`."""
        spans = [span for span in live_spans(self._intact) if span.target is target]
        chosen = rng.choices(spans, [span.size for span in spans], k=count)
        flips = [Flip(span, rng.randrange(span.size * 8), rng.getrandbits(32)) for span in chosen]
        outcomes: list[Outcome] = []
        while rest := flips[len(outcomes) :]:
            outcomes += self._run_child(rest[:FLIPS_PER_CHILD])
        return Counter(outcomes)

    def _run_child(self, flips: list[Flip]) -> list[Outcome]:
        """Return the outcomes of `flips`, up to the one that ends the child."""
        source, sink = os.pipe()
        if (child := os.fork()) == 0:
            try:
                resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
                for flip in flips:
                    os.write(sink, bytes([self._try(flip, sink)]))
                os._exit(0)
            except BaseException:  # noqa: BLE001 - the child must not return into the parent's code
                traceback.print_exc()
                os._exit(1)
        os.close(sink)
        with os.fdopen(source, "rb") as pipe:
            report = pipe.read()
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        outcomes = [Outcome(byte) for byte in report.replace(WRONG_SO_FAR, b"")]
        if code == 0:
            return outcomes
        if code in (-signal.SIGPROF, -signal.SIGALRM):
            last = Outcome.HUNG
        elif report.endswith(WRONG_SO_FAR):
            last = Outcome.WRONG_UNTIL_SCRUB
        else:
            last = Outcome.CRASHED if code < 0 else Outcome.OTHER_ERROR
        if last in (Outcome.HUNG, Outcome.OTHER_ERROR):
            print(f"{last.name}: {flips[len(outcomes)]}", file=sys.stderr)
        return [*outcomes, last]

    def _try(self, flip: Flip, sink: int) -> Outcome:
        """Restore and open the state, damage it, and use it."""
        span, bit, seed = flip
        signal.setitimer(signal.ITIMER_PROF, HANG_CPU_S)
        signal.alarm(HANG_S)
        damaged = bytearray(self._intact[span.offset : span.offset + span.size])
        damaged[bit // 8] ^= 1 << bit % 8
        with self._path.open("r+b", buffering=0) as file:
            file.write(self._intact)
            file.truncate()
            engine = LmdbEngine(self._root, STATE, map_bytes=MAP_BYTES)
            os.pwrite(file.fileno(), damaged, span.offset)
        workload = Workload(engine, self._model, span.key, Random(seed))
        try:
            workload.run(bytes(damaged) if span.target is Target.KEYS else span.key or b"d")
        except WrongAnswer as wrong:
            os.write(sink, WRONG_SO_FAR)
            if self._is_verbose:
                where = f"bit {bit} of {span.size} bytes at {span.offset}"
                print(f"{span.target}, {where}: {wrong}", file=sys.stderr)
            return Outcome.WRONG_UNTIL_SCRUB if workload.is_found_by_scrub() else Outcome.WRONG
        finally:
            engine.close()
        return Outcome.DETECTED if workload.is_detected else Outcome.HARMLESS


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="*", type=Target, default=list(Target))
    parser.add_argument("--flips", type=int, default=1000, help="for each target")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--verbose", action="store_true", help="describe each wrong answer")
    options = parser.parse_args()
    for target in options.targets:
        outcomes: Counter[Outcome] = Counter()
        for done in range(0, options.flips, FLIPS_PER_STATE):
            seed, flips = options.seed + done, min(FLIPS_PER_STATE, options.flips - done)
            with tempfile.TemporaryDirectory(dir="/dev/shm") as root:
                fuzzer = Fuzzer(Path(root), seed, is_verbose=options.verbose)
                outcomes += fuzzer.run(target, flips, Random(seed))
        counts = {outcome.name.lower(): outcomes[outcome] for outcome in Outcome}
        print(json.dumps({"target": target, **counts}), flush=True)


if __name__ == "__main__":
    main()
