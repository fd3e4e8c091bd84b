"""Comparison with etcd, MongoDB and PostgreSQL on the queries that applications send.

    make bench ARGS="[--baseline DIRECTORY] [--minutes 20] [PART ...]"

    mongodb       small operations and indexed queries, beside MongoDB's two read concerns
    large         CPU time of a bulk load, a page and an index build
    catch-up      a new member's rate, and a backup, a restore and a replica beside PostgreSQL
    replicas      the leader's CPU time for each read that a read replica serves
    write-costs   the CPU time that an index and a declared aggregate add to a create
    orders        order entry with low and high contention, beside MongoDB and PostgreSQL
    pages         pages of 20 rows with joins, beside MongoDB and PostgreSQL
    applications  YCSB A, B, C and E, and a shop checkout
    basic         create and read by ID with 1, 64 and 512 clients, and latency at a fixed rate

`catch-up` and the last four parts also measure the baseline, which is another checkout.

The result file is saved after each session, in which one system is measured. A session that fails
is recorded, and the next one starts. A run of all parts replaces the file, and a run of named parts
replaces only those. `bench.tables` writes the figures into the manual.
`bench/README.md` describes the method.
"""

import argparse
import os
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from bench import calibrate
from bench.compare import publication, ratios, results
from bench.compare.measure import WARM_UP_S
from bench.compare.other_load import recording_other_load
from bench.compare.parts import BASELINE, PARTS, Session, Settings
from bench.compare.programs import ETCD, LOADGEN, MONGODB, POSTGRES, install
from bench.compare.systems import driver_requests, verify_checkout

RUN_OVERHEAD_S = WARM_UP_S + 0.3  # connecting, and waiting for the last responses
RUN_S_MAX = 6.0  # so that a run of a few parts does not take the time of all
OTHER_SYSTEMS = (ETCD, MONGODB, POSTGRES)
SHOWN = (
    *("workload", "mode", "clients", "multiplexed", "rate", "per_second", "p99_ms", "cpu_us"),
    *("leader_cpu_us", "client_cpu_us"),
    *("mb_per_s", "disk_mb_per_s", "other_cores", "errors", "first_error"),
)


def parse_options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="bench.compare",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("parts", nargs="*", metavar="PART", help="parts to run, in this order (default: all)")
    add("--baseline", type=Path, metavar="DIRECTORY", help="another checkout to measure as well")
    add("--minutes", type=float, default=20, help="time limit; sets the length of each run")
    add(
        "--seconds", type=float, help="length of each run, instead of --minutes; sets no time limit"
    )
    add("--rounds", type=int, default=Settings.rounds, help="of `basic` and `write-costs`")
    add("--documents", type=int, default=Settings.documents, help="size of each collection")
    add("--large-documents", type=int, default=Settings.large_documents, help="at least 6400")
    add("--catch-up-mib", type=int, default=Settings.catch_up_mib, help="data for a new member")
    add("--output", type=Path, default=results.RESULTS, help="the result file")
    add("--install", action="store_true", help="only install, and check the checkouts and load")
    options = parser.parse_args(arguments)
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"unknown parts: {', '.join(unknown)}; choose from {', '.join(PARTS)}")
    if options.baseline and not (options.baseline / "database" / "faunadb").is_dir():
        parser.error(f"{options.baseline} is not a checkout of this repository")
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the comparison. Return 1 if a session failed or a response was invalid."""
    options = parse_options(arguments)
    checkouts = {"faunadb": results.ROOT}
    if options.baseline:
        checkouts[BASELINE] = options.baseline.resolve()
    for recipe in (LOADGEN, *OTHER_SYSTEMS):
        if recipe is not ETCD or {"applications", "basic"} & set(options.parts or PARTS):
            install(recipe)
    for protocol in ("http1", "http2"):
        driver_requests(protocol)
    for checkout in checkouts.values():
        verify_checkout(checkout)
    show_conditions()
    if options.install:
        return 0
    if not options.parts:
        options.output.unlink(missing_ok=True)
    settings = Settings(
        checkouts, options.rounds, options.documents, options.large_documents, options.catch_up_mib
    )
    plan = {name: PARTS[name](settings) for name in options.parts or PARTS}
    progress, problems = Progress(options.output, is_timed=not options.seconds), 0
    for name in list(plan):
        remaining_s = options.minutes * 60 - progress.elapsed_s
        settings.seconds = options.seconds or run_seconds(plan, remaining_s)
        problems += progress.run_part(name, plan.pop(name), settings)
    measured = results.read(options.output)
    print(ratios.describe(measured))
    progress.show(f"saved {options.output.name}; {problems} failed sessions or invalid runs")
    objections = publication.objections(measured)
    print(publication.explain(objections) if objections else "The results can be published.")
    return 1 if problems else 0


def show_conditions() -> None:
    """Print the commit and the load, which decide whether the results can be published."""
    load: dict[str, float] = {}
    with recording_other_load(load):
        time.sleep(2)
    print(
        f"Commit {results.commit_of(results.ROOT)}. Other programs use {load['other_cores']} "
        f"cores. Publishing needs an unmodified commit and at most {publication.OTHER_CORES_MAX}.",
        flush=True,
    )


def run_seconds(plan: Mapping[str, Sequence[Session]], available_s: float) -> float:
    """Return the length of a run with which the remaining parts take the available time."""
    sessions = [session for part in plan.values() for session in part]
    runs = max(1, sum(session.runs for session in sessions))
    for_runs_s = available_s - sum(session.fixed_s for session in sessions)
    return round(min(RUN_S_MAX, max(publication.RUN_S_MIN, for_runs_s / runs - RUN_OVERHEAD_S)), 1)


class Progress:
    """Runs sessions, and prints and saves their measurements.

    With `is_timed`, a session that takes much longer than expected is ended.
    """

    def __init__(self, output: Path, *, is_timed: bool) -> None:
        self._output, self._is_timed, self._start_s = output, is_timed, time.monotonic()

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self._start_s

    def show(self, text: str) -> None:
        print("{:2}:{:02}".format(*divmod(int(self.elapsed_s), 60)), text, flush=True)

    def run_part(self, name: str, sessions: Sequence[Session], settings: Settings) -> int:
        """Run a part and return the number of failed sessions and runs with errors."""
        versions = {system: results.commit_of(path) for system, path in settings.checkouts.items()}
        part: results.Part = {
            **results.origin(),
            "versions": versions | {recipe.name: recipe.version for recipe in OTHER_SYSTEMS},
            "machine": calibrate.measure(Path(tempfile.gettempdir())),
            "seconds": settings.seconds,
            "documents": settings.documents,
            "large_documents": settings.large_documents,
            "runs": [],
            "failures": [],
        }
        for number, session in enumerate(sessions, 1):
            self.show(f"== {name} {number}/{len(sessions)}: {session.system}, {settings.seconds} s")
            os.sync()  # the previous system's writes must not slow this one
            expected_s = session.fixed_s + session.runs * (settings.seconds + RUN_OVERHEAD_S)
            try:
                with time_limit(60 + 2 * expected_s if self._is_timed else 0):
                    for row in session.measure():
                        if "first_error" in row:
                            row["first_error"] = results.without_paths(row["first_error"])
                        part["runs"].append({"system": session.system, **row})
                        self.show("  ".join(f"{key} {row[key]}" for key in SHOWN if row.get(key)))
            except Exception as error:  # noqa: BLE001 - the other sessions are still useful
                traceback.print_exc()
                message = results.without_paths(f"{type(error).__name__}: {error}")[:300]
                part["failures"].append({"system": session.system, "error": message})
            if results.commit_of(results.ROOT) != versions["faunadb"]:
                commit = versions["faunadb"].removesuffix(results.MODIFIED)
                part["versions"]["faunadb"] = commit + results.MODIFIED
            results.save(self._output, name, part | {"is_finished": number == len(sessions)})
        return len(part["failures"]) + sum(bool(row["errors"]) for row in part["runs"])


@contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    """Raise RuntimeError in the block after this time. 0 is no limit."""

    def expire(*_: object) -> None:
        # Not TimeoutError: polling loops treat an OSError as a member that is not ready yet.
        raise RuntimeError(f"the session took more than {seconds:.0f} s")

    previous = signal.signal(signal.SIGALRM, expire)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


if __name__ == "__main__":
    sys.exit(main())
