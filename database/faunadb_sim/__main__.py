"""Command line of the simulator: runs a range of seeds, or replays one.

The exit code is 1 if any seed fails. Each failing seed is printed with the command that replays it.
To check determinism, every 20th seed runs again under another Python hash seed and must produce the
same digest. The events of a rerun are not counted.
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
from multiprocessing import get_context

import msgspec

from faunadb_sim.options import generate_options
from faunadb_sim.run import Simulation
from faunadb_sim.summary import SeedRun, Summary
from faunadb_sim.transcript import Transcript

RERUN_EVERY = 20
PROGRESS_EVERY_S = 10
QUEUED_PER_JOB = 8  # queue enough seeds that a slow one does not idle the other processes


def main() -> int:
    """Run the seeds selected on the command line and return the exit code."""
    parser = argparse.ArgumentParser(prog="faunadb_sim", description=__doc__)
    selection = parser.add_mutually_exclusive_group()
    selection.add_argument("--seeds", type=int, default=40, help="number of seeds to run")
    selection.add_argument(
        "--events", type=float, help="run seeds until this many events, e.g. 1e8"
    )
    selection.add_argument("--seed", type=int, help="run only this seed")
    parser.add_argument("--first", type=int, default=1, help="first seed to run")
    parser.add_argument(
        "--trace",
        nargs="?",
        const="1",
        choices="12",
        help="with --seed: 1 prints a transcript, 2 prints every event",
    )
    parser.add_argument("--fail-fast", action="store_true", help="stop at the first failing seed")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="parallel processes")
    args = parser.parse_args()
    if args.seed is not None:
        transcript = Transcript(_print, every_event=args.trace == "2") if args.trace else None
        return _run_one(args.seed, transcript)
    seeds = itertools.islice(itertools.count(args.first), None if args.events else args.seeds)
    jobs = 1 if args.fail_fast else args.jobs
    summary = _run_many(seeds, jobs, args.events, fail_fast=args.fail_fast)
    return _report(summary)  # the CPU time of the workers is known only after they exit


def _run_one(seed: int, transcript: Transcript | None) -> int:
    summary = Summary()
    _print(f"seed {seed}: {generate_options(seed)}")
    try:
        seed_run = _run_timed(seed, transcript)
    except Exception:  # noqa: BLE001 - a replay should show the full traceback
        traceback.print_exc()
        _print(f"seed {seed} FAILED")
        return 1
    _print(f"digest {seed_run.result.digest}")
    _add_result(seed_run, summary)
    return _report(summary)


def _run_many(seeds: Iterable[int], jobs: int, events: float | None, *, fail_fast: bool) -> Summary:
    """Collect results in seed order, so that the summary does not depend on `jobs`."""
    summary, shown_s = Summary(), 0.0
    for seed_run in map(_run_and_verify, seeds) if jobs == 1 else _run_parallel(seeds, jobs):
        _add_result(seed_run, summary)
        if (events and summary.events >= events) or (fail_fast and summary.failed):
            break
        if summary.wall_s >= shown_s + PROGRESS_EVERY_S:
            shown_s = summary.wall_s
            sys.stderr.write(f"{summary.progress(events)}\n")
    return summary


def _run_parallel(seeds: Iterable[int], jobs: int) -> Iterator[SeedRun]:
    # With another start method, the workers would not find the functions of `__main__`.
    pool, futures = ProcessPoolExecutor(jobs, get_context("fork")), deque[Future[SeedRun]]()
    try:
        for seed in seeds:
            futures.append(pool.submit(_run_and_verify, seed))
            if len(futures) >= jobs * QUEUED_PER_JOB:
                yield futures.popleft().result()
        yield from (future.result() for future in futures)
    finally:
        pool.shutdown(cancel_futures=True)


def _run_and_verify(seed: int) -> SeedRun:
    seed_run = _run_timed(seed, None)
    if seed % RERUN_EVERY or seed_run.result.violation:
        return seed_run
    return msgspec.structs.replace(
        seed_run, is_reproducible=seed_run.result.digest in _run_in_subprocess(seed)
    )


def _run_timed(seed: int, transcript: Transcript | None) -> SeedRun:
    """Run a seed with the cycle collector disabled, and collect its garbage at the end."""
    if gc.isenabled():
        gc.disable()
        gc.freeze()  # avoid scanning the imported modules after every seed
    started_s = time.process_time()
    result = Simulation(seed, transcript).run()
    gc.collect()
    return SeedRun(result, time.process_time() - started_s)


def _run_in_subprocess(seed: int) -> str:
    """Run a seed in a process with another Python hash seed, and return its output."""
    command = [sys.executable, "-m", "faunadb_sim", "--seed", str(seed)]
    hash_seed = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
    process = subprocess.run(  # noqa: S603 - runs this module
        command, env=environment, capture_output=True, text=True, check=False
    )
    return process.stdout


def _add_result(seed_run: SeedRun, summary: Summary) -> None:
    summary.add(seed_run)
    if seed_run.failure:
        seed = seed_run.result.seed
        _print(f"seed {seed} FAILED: {seed_run.failure}")
        _print(f"  options: {generate_options(seed)}")
        _print(f"  replay:  make sim SEED={seed} TRACE=1")


def _report(summary: Summary) -> int:
    _print(f"command: python -m faunadb_sim {' '.join(sys.argv[1:])}")
    for line in summary.report():
        _print(line)
    return 1 if summary.failed else 0


def _print(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


if __name__ == "__main__":
    sys.exit(main())
