"""Damage a live state, in child processes, and print the outcomes as JSON lines."""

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

from faunadb.disk.lmdb_engine import LmdbEngine
from faunadb.disk.ports import DATA_NAME
from fuzz.bit_flips.faults import Fault, choose_faults
from fuzz.bit_flips.layout import Target
from fuzz.bit_flips.workload import Model, Workload, WrongAnswer, populate

STATE = "state-1"
MAP_BYTES = 1 << 30
HANG_CPU_S = 5  # a fault needs milliseconds
HANG_S = 120  # for a child that blocks
FAULTS_PER_STATE = 1000
FAULTS_PER_CHILD = 100  # a fork costs more than a fault
WRONG_SO_FAR = b"!"  # precedes the outcome, in case the child does not survive the scrub


class Outcome(IntEnum):
    """The result of one fault."""

    HARMLESS = 0  # every answer was right
    DETECTED = 1  # an error would have caused a rebuild, and every answer was right
    CRASHED = 2  # a signal ended the child, and every answer before it was right
    WRONG_UNTIL_SCRUB = 3  # an answer was wrong, and a scrub finds the damage
    WRONG = 4  # an answer was wrong, and a scrub finds nothing
    OTHER_ERROR = 5  # an exception after which a member would not rebuild its state
    HUNG = 6


class Fuzzer:
    """One generated state in the directory `root`, which is restored before each fault."""

    def __init__(self, root: Path, seed: int, *, is_verbose: bool) -> None:
        self._root, self._is_verbose = root, is_verbose
        self._path = root / STATE / DATA_NAME
        self._path.parent.mkdir()
        engine = LmdbEngine(root, STATE, map_bytes=MAP_BYTES)
        self._history: list[bytes] = []
        self._model: Model = populate(
            engine, Random(seed), lambda: self._history.append(self._path.read_bytes())
        )
        assert engine._env.stat()["depth"] >= 3
        engine.close()
        self._intact = self._path.read_bytes()

    def run(self, target: Target, count: int, rng: Random) -> Counter[Outcome]:
        faults = choose_faults(self._history, target, count, rng)
        outcomes: list[Outcome] = []
        while rest := faults[len(outcomes) :]:
            outcomes += self._run_child(rest[:FAULTS_PER_CHILD])
        return Counter(outcomes)

    def _run_child(self, faults: list[Fault]) -> list[Outcome]:
        """Return the outcomes of `faults`, up to the one that ends the child."""
        source, sink = os.pipe()
        if (child := os.fork()) == 0:
            try:
                resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
                for fault in faults:
                    os.write(sink, bytes([self._try(fault, sink)]))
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
            print(f"{last.name}: {faults[len(outcomes)]}", file=sys.stderr)
        return [*outcomes, last]

    def _try(self, fault: Fault, sink: int) -> Outcome:
        """Restore and open the state, damage it, and use it."""
        span, damaged, seed = fault
        signal.setitimer(signal.ITIMER_PROF, HANG_CPU_S)
        signal.alarm(HANG_S)
        with self._path.open("r+b", buffering=0) as file:
            file.write(self._intact)
            file.truncate()
            engine = LmdbEngine(self._root, STATE, map_bytes=MAP_BYTES)
            os.pwrite(file.fileno(), damaged, span.offset)
        workload = Workload(engine, self._model, span.key, Random(seed))
        try:
            workload.run(damaged if span.target is Target.KEYS else span.key or b"d")
        except WrongAnswer as wrong:
            os.write(sink, WRONG_SO_FAR)
            if self._is_verbose:
                print(f"{fault}: {wrong}", file=sys.stderr)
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
        for done in range(0, options.flips, FAULTS_PER_STATE):
            seed, faults = options.seed + done, min(FAULTS_PER_STATE, options.flips - done)
            with tempfile.TemporaryDirectory(dir="/dev/shm") as root:
                fuzzer = Fuzzer(Path(root), seed, is_verbose=options.verbose)
                outcomes += fuzzer.run(target, faults, Random(seed))
        counts = {outcome.name.lower(): outcomes[outcome] for outcome in Outcome}
        print(json.dumps({"target": target, **counts}), flush=True)


if __name__ == "__main__":
    main()
