"""Run the mixed workload on Kubernetes at half of its capacity, with routine maintenance.

A failure does not end the load. The criteria are listed at the end, and the exit status is 1 unless
all are met. docs/internals/testing.md describes them.
"""

import argparse
import json
import secrets
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from pathlib import Path
from statistics import mean

from devcluster.commands import wait_for
from devcluster.deploy import Database
from devcluster.paths import run_folder
from devcluster.progress import say
from kind_test_helpers.faults import Faults
from kind_test_helpers.fixture import shared_cluster
from soak import pace
from soak.acceptance import Sample, Usage, Verdict, judge_pods, judge_report, judge_samples
from soak.counters import describe_increase, metric_totals, read_counters
from soak.mix import Mix, faunadb
from soak.samples import MIB
from soak.workers import start_workers
from support.e2e.backups import TIMEOUT_S, BackupEnv, backup_env, take_retained_backup
from support.e2e.services import member_metrics
from support.process.cluster import PROGRAM

INTERVALS_MIN = 12  # A short run has intervals of less than a minute.
CHILD = "--database=workload"


def back_up(env: BackupEnv) -> None:
    take_retained_backup(env, "endurance")


def migrate(env: BackupEnv) -> None:
    field = 'channel: String = "web"\n  migrations { add .channel; backfill .channel = "mail" }'
    change_order_lines(env.database, field, 'line.channel == "mail"')


def build_index(env: BackupEnv) -> None:
    index = "index byStock { terms [.stock] }"
    change_order_lines(env.database, index, "OrderLine.byStock(line.stock).first() == line")


def change_order_lines(site: Database, addition: str, condition: str) -> None:
    """Add to the largest collection's schema, and check `condition` for its oldest `line`."""
    with tempfile.TemporaryDirectory() as folder:
        faunadb(site, "schema", "pull", CHILD, folder)
        path, anchor = Path(folder, "orders.fsl"), "index byOrder "
        path.write_text(path.read_text().replace(anchor, f"{addition}\n  {anchor}"))
        faunadb(site, "schema", "push", CHILD, folder)
    query = f"let line = OrderLine.all().first()!; if (!({condition})) abort(line)"
    faunadb(site, "shell", CHILD, query)


# By the elapsed share of the run. None starts in the two periods whose CPU time is compared.
MAINTENANCE = {0.25: back_up, 0.4: migrate, 0.45: build_index, 0.6: back_up, 0.75: back_up}


def attempt(step: Callable[[BackupEnv], None], env: BackupEnv) -> Verdict:
    """Run a step, and turn its failure into a verdict."""
    began_s = time.monotonic()
    try:
        step(env)
        verdict = True, f"{step.__name__} took {time.monotonic() - began_s:.0f} s"
    except Exception as error:  # noqa: BLE001 - it fails the run at the end
        verdict = False, f"{step.__name__} failed: {type(error).__name__}: {error}"
    say(verdict[1])
    return verdict


def check_archive(env: BackupEnv) -> None:
    env.await_condition("Recoverable", "Archiving")


def read_usage(site: Database) -> Usage:
    faults, members = Faults.of(site.cluster), site.pods()
    time_s, cpu_s = time.monotonic(), sum(map(faults.cpu_time_s, members))
    idle_s = float(Path("/proc/uptime").read_text().split()[1])
    pages = [member_metrics(site, pod["metadata"]["name"]) for pod in members]
    metrics = [metric_totals(page) for page in pages]
    return Usage(
        time_s=time_s,
        idle_s=idle_s,
        containers={
            pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["containerID"]
            for pod in site.cluster.api.items(f"/api/v1/namespaces/{site.namespace}/pods")
            if "job-name" not in pod["metadata"]["labels"]
        },
        cpu_s=cpu_s,
        memory_mib=[round(faults.process_usage(pod)[0] / MIB, 1) for pod in members],
        failures=[each.get("faunadb_contained_failures") for each in metrics],
        term=int(max(each["faunadb_term"] for each in metrics)),
        counters=read_counters(pages),
    )


def await_usage(site: Database) -> Usage:
    """Read the usage, and retry while a member restarts or the API server is busy."""

    def read() -> Usage | None:
        try:
            return read_usage(site)
        except Exception as error:  # noqa: BLE001 - a lasting one ends in a timeout
            say(f"cannot read the usage, and will retry: {error!r}")
            return None

    return wait_for("the pods' usage", read, seconds_max=TIMEOUT_S, every=5)


def sample_interval(site: Database, mix: Mix, previous: Sample) -> Sample:
    """Time the calibration loop until the next interval ends, and print that interval."""
    calibration = pace.calibrate_until(lambda: len(mix.intervals()) > previous.number)
    intervals = mix.intervals()
    rates, failed = zip(*intervals[previous.number :], strict=True)
    usage = await_usage(site)
    sample = Sample(len(intervals), usage, mean(rates), calibration)
    say(
        f"{sample.number:3}  {sample.per_s:6.1f}/s  {sum(failed)} failed or skipped"
        f"  CPU {sample.cpu_ms(previous):.2f} ms each  calibration {sample.calibration_ms:.2f} ms"
        f"  idle cores {sample.idle_cores(previous):.2f}"
        f"  memory {usage.memory_mib} MiB  elections {usage.term - previous.usage.term}"
        f"  {describe_increase(previous.usage.counters, usage.counters)}"
    )
    for line in mix.reasons(previous.number, sample.number):
        say(line)
    return sample


def measure_capacity(site: Database, folder: Path) -> tuple[float, float]:
    """Return the transactions per second after a warm-up, and the calibration loop's time.

    The child database stays, because removing it would add to the CPU time of the main run.
    """
    options = ("--name=capacity", "--clients=16", "--duration=30s", "--interval=10s")
    command = ("workload", "run", "--no-discover", "--output=json", *options)
    with ThreadPoolExecutor(1) as pool:
        load = pool.submit(faunadb, site, *command)
        calibration = pace.calibrate_until(load.done)
    (folder / "capacity.json").write_text(load.result())
    intervals = json.loads(load.result())["intervals"]
    capacity = float(mean(each["completed_per_s"] for each in intervals[1:]))
    say(f"capacity: {capacity:.0f} transactions per second  calibration {calibration:.2f} ms")
    return capacity, calibration


def endure(env: BackupEnv, folder: Path, minutes: int, rate: int | None) -> Iterator[Verdict]:
    """Run the load and the maintenance, and yield each verdict as soon as it is known."""
    site, count = env.database, max(minutes, INTERVALS_MIN)
    env.archive(enabled=True)
    first = await_usage(site)
    start_workers(site)
    program: tuple[str, ...] = PROGRAM
    if not rate:
        capacity, calibration = measure_capacity(site, folder)
        rate, program = max(1, round(capacity / 2)), pace.program(calibration)
    options = f"--rate={rate}", f"--interval={60 * minutes // count}s"
    say(f"endurance: {rate} transactions per second for {minutes} minutes, saved in {folder}")
    with (
        ThreadPoolExecutor(1) as maintenance,
        Mix(folder / "workload", *options, program=program) as mix,
    ):
        mix.start(site)
        samples, pending, steps = [Sample(0, await_usage(site))], dict(MAINTENANCE), []
        try:
            while samples[-1].number < count:
                samples.append(sample_interval(site, mix, samples[-1]))
                (folder / "samples.json").write_text(json.dumps(list(map(asdict, samples))))
                while pending and min(pending) * count <= samples[-1].number:
                    steps.append(maintenance.submit(attempt, pending.pop(min(pending)), env))
            late = sum(not step.done() for step in steps)
            yield not late, f"maintenance steps that outlasted the load: {late}"
            yield from judge_samples(samples)
        finally:
            report = mix.finish()
        yield from judge_report(report)
        yield from (step.result() for step in steps)
    yield from judge_pods(first, await_usage(site))
    yield attempt(check_archive, env)


def main() -> int:
    """Run the endurance test and return the exit status."""
    parser = argparse.ArgumentParser(prog="make endurance", description=__doc__)
    parser.add_argument("--minutes", type=int, default=45)
    parser.add_argument("--rate", type=int, help="per second, instead of half of the capacity")
    options = parser.parse_args()
    if options.minutes <= 0:
        parser.error(f"--minutes must be more than 0, not {options.minutes}")
    namespace, has_passed = f"endurance-{secrets.token_hex(3)}", True
    (folder := run_folder() / "logs" / namespace).mkdir(parents=True)
    spec = {"resources": None, "storage": {"size": "10Gi"}}  # None selects the default.
    with shared_cluster() as cluster, tempfile.TemporaryDirectory() as store:
        cluster.make_namespace(namespace)
        try:
            with backup_env(cluster, namespace, Path(store), **spec) as env:
                for is_met, text in endure(env, folder, options.minutes, options.rate):
                    say(f"{'PASS' if is_met else 'FAIL'}  {text}")
                    has_passed &= is_met
        finally:
            cluster.collect(folder / "kubernetes")
            cluster.kubectl("delete", "namespace", namespace, "--wait=false")
    return 0 if has_passed else 1


if __name__ == "__main__":
    sys.exit(main())
