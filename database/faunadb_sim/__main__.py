"""`python -m faunadb_sim --seeds N | --events N | --seed X [--trace]`: break the database.

Exit code 1 when a promise was broken; each failing seed is named with the command that replays
it. Every 20th seed runs a second time under another hash seed of Python, and must be the same run;
its events count once.
"""

import argparse
import gc
import itertools
import os
import subprocess
import sys
import time
import traceback
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor

import msgspec

from faunadb_sim.options import draw_options
from faunadb_sim.run import Simulation
from faunadb_sim.summary import Ran, Totals
from faunadb_sim.transcript import Story

TWICE_EVERY = 20
PROGRESS_EVERY_S = 10
AHEAD_PER_JOB = 8  # seeds that wait for a process: one that is slow must not idle the others


def main() -> int:
    """Run the seeds that the command line asks for."""
    parser = argparse.ArgumentParser(prog="faunadb_sim", description=__doc__)
    how_long = parser.add_mutually_exclusive_group()
    how_long.add_argument("--seeds", type=int, default=40, help="how many, from --first on")
    how_long.add_argument("--events", type=float, help="as many seeds as it takes; 1e8 is fine")
    how_long.add_argument("--seed", type=int, help="only this one")
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument(
        "--trace", nargs="?", const="1", choices="12", help="of --seed: 1 its story, 2 every event"
    )
    parser.add_argument("--fail-fast", action="store_true", help="end with the first that fails")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    asked = parser.parse_args()
    if asked.seed is not None:
        story = Story(_say, every_event=asked.trace == "2") if asked.trace else None
        return _one(asked.seed, story)
    seeds = itertools.islice(itertools.count(asked.first), None if asked.events else asked.seeds)
    jobs = 1 if asked.fail_fast else asked.jobs
    totals = _many(seeds, jobs, asked.events, fail_fast=asked.fail_fast)
    return _report(totals)  # what ended processes have used is known now


def _one(seed: int, story: Story | None) -> int:
    totals = Totals()
    _say(f"seed {seed}: {draw_options(seed)}")
    try:
        ran = _timed(seed, story)
    except Exception:  # noqa: BLE001 - shown whole: this is what the run was for
        traceback.print_exc()
        _say(f"seed {seed} FAILED")
        return 1
    _say(f"digest {ran.result.digest}")
    _take(ran, totals)
    return _report(totals)


def _many(seeds: Iterable[int], jobs: int, events: float | None, *, fail_fast: bool) -> Totals:
    """Take seeds in their order, so that the totals do not depend on `jobs`."""
    totals, shown_s = Totals(), 0.0
    for ran in map(_run, seeds) if jobs == 1 else _run_side_by_side(seeds, jobs):
        _take(ran, totals)
        if (events and totals.events >= events) or (fail_fast and totals.failed):
            break
        if totals.wall_s >= shown_s + PROGRESS_EVERY_S:
            shown_s = totals.wall_s
            sys.stderr.write(f"{totals.progress(events)}\n")
    return totals


def _run_side_by_side(seeds: Iterable[int], jobs: int) -> Iterator[Ran]:
    pool, waiting = ProcessPoolExecutor(jobs), deque[Future[Ran]]()
    try:
        for seed in seeds:
            waiting.append(pool.submit(_run, seed))
            if len(waiting) >= jobs * AHEAD_PER_JOB:
                yield waiting.popleft().result()
        yield from (future.result() for future in waiting)
    finally:
        pool.shutdown(cancel_futures=True)


def _run(seed: int) -> Ran:
    ran = _timed(seed, None)
    if seed % TWICE_EVERY or ran.result.violation:
        return ran
    return msgspec.structs.replace(ran, same_again=ran.result.digest in _run_apart(seed))


def _timed(seed: int, story: Story | None) -> Ran:
    """Run a seed; what it leaves in cycles is small and goes at the end, at once."""
    if gc.isenabled():
        gc.disable()
        gc.freeze()  # the modules need not be looked through after every seed
    began_s = time.process_time()
    result = Simulation(seed, story).run()
    gc.collect()
    return Ran(result, time.process_time() - began_s)


def _run_apart(seed: int) -> str:
    """Run a seed in a process with another hash seed; return what it says."""
    words = [sys.executable, "-m", "faunadb_sim", "--seed", str(seed)]
    other = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
    environment = {**os.environ, "PYTHONHASHSEED": other}
    done = subprocess.run(  # noqa: S603 - ourselves
        words, env=environment, capture_output=True, text=True, check=False
    )
    return done.stdout


def _take(ran: Ran, totals: Totals) -> None:
    totals.add(ran)
    if ran.failure:
        seed = ran.result.seed
        _say(f"seed {seed} FAILED: {ran.failure}")
        _say(f"  options: {draw_options(seed)}")
        _say(f"  again:   make sim SEED={seed} TRACE=1")


def _report(totals: Totals) -> int:
    _say(f"command: python -m faunadb_sim {' '.join(sys.argv[1:])}")
    for line in totals.report():
        _say(line)
    return 1 if totals.failed else 0


def _say(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
