"""Run a primary and a standby on Kubernetes under load, with random faults and operations.

The exit status is 1 if a step fails, a history is not linearizable, an operation of the Python
client fails unexpectedly, an invariant of the mixed workload is broken, or a resource grows.
"""

import argparse
import random
import secrets
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from devcluster.deploy import Database
from devcluster.paths import run_folder
from devcluster.progress import say
from kind_test_helpers.fixture import shared_cluster
from soak.mix import Mix, faunadb
from soak.outages import Outages
from soak.samples import Samples, measure
from soak.steps import MEGABYTES, MEMBERS, Steps
from support.e2e import sites as guide
from support.e2e.documents import assert_documents_intact, fill
from support.e2e.sites import Sites, access, await_status, two_sites
from support.e2e.workload import Workload

WRITES_PER_STEP = 100
MIX_PER_S = 10
SPEC = {
    # Removed members' volumes and the log must reach their limits during the warm-up.
    "storage": {"size": "2Gi", "quarantinePeriod": "1m"},
    "server": {"logRetentionSize": "32Mi"},
    "selfHealing": {"maxReplacementsPerHour": 10},  # a volume is lost in every round
    # With a zone for each node, scaling down removes the newest members, and never member 1.
    "scheduling": {"zoneKey": "kubernetes.io/hostname"},
}


def steps_of_round(
    steps: Steps, seed: int, only: Sequence[str]
) -> list[Callable[[Workload], None]]:
    """Return the steps that `only` names, or else every step once in random order."""
    rng = random.Random(seed)
    every = {step.__name__: step for step in (*steps.all(), *Outages(steps, rng).all())}
    return [every[name] for name in only or rng.sample(list(every), len(every))]


def run_round(steps: Steps, samples: Samples, seed: int, only: Sequence[str]) -> None:
    """Run every step once under new workloads, which replace the data of the previous round."""
    endpoints, secret, ca_file = access(steps.primary)
    workload = Workload(endpoints, secret, ca_file=ca_file, clients=4, seed=seed, is_paced=True)
    try:
        with workload, steps.mix:
            steps.mix.start(steps.primary)
            workload.run_until(writes=WRITES_PER_STEP)  # The first step may end the mix.
            for step in steps_of_round(steps, seed, only):
                say(f"soak: {step.__name__}")
                step(workload)
                steps.await_healthy()
                workload.run_until(writes=WRITES_PER_STEP)
                samples.add(step.__name__, measure((steps.primary, steps.standby)))
            steps.finish_mix()
        workload.assert_linearizable()
        assert [] == workload.client_failures(), workload.report()
    except BaseException:
        workload.save(run_folder() / "failures" / "soak.history.jsonl")
        raise
    print(workload.report(), flush=True)
    assert_documents_intact(steps.primary, MEGABYTES)
    faunadb(steps.primary, "workload", "delete")  # The orders would keep the volumes growing.


def soak(sites: Sites, options: argparse.Namespace) -> int:
    """Start the standby, run the rounds that the options select, and return the exit status."""
    await_status(sites.east, "a backup", lambda s: "lastSuccessfulName" in s.get("backup", {}))
    sites.run(guide.CREATE)
    fill(sites.east, MEGABYTES)
    rng = random.Random(options.seed)
    samples = Samples(run_folder() / "logs" / "kubernetes-soak.csv")
    steps = Steps(sites, rng, Mix(run_folder() / "logs" / "soak-workload", f"--rate={MIX_PER_S}"))
    steps.await_healthy()
    spared = steps.spared_containers()

    def next_round() -> None:
        run_round(steps, samples, rng.randrange(10**6), options.steps)
        assert spared == (now := steps.spared_containers()), f"restarts: {spared} became {now}"

    if options.steps:
        next_round()
        return 0  # One round shows no trend.
    end_s = time.monotonic() + 60 * options.minutes
    while time.monotonic() < end_s:
        next_round()
    return report(samples)


def report(samples: Samples) -> int:
    """Print the trend of each series, and return the exit status."""
    trends = samples.trends()
    for (resource, subject), each in trends.items():
        verdict = "GROWS" if each.is_growing else "level"
        print(f"{resource:12} {subject:24} {each.earlier:8.1f} {each.later:8.1f}  {verdict}")
    growing = sum(each.is_growing for each in trends.values())
    print(
        f"{growing} of {len(trends)} series grew between the second and the last third of the run"
    )
    return 1 if growing else 0


def main() -> int:
    """Run the soak test and return the exit status."""
    parser = argparse.ArgumentParser(prog="make soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=120, help="the last round ends later")
    parser.add_argument("--seed", type=int, default=secrets.randbelow(10**6))
    parser.add_argument("--steps", nargs="+", default=(), help="run one round of only these steps")
    options = parser.parse_args()
    if unknown := [n for n in options.steps if not hasattr(Steps, n) and not hasattr(Outages, n)]:
        parser.error(f"no step is named {unknown[0]}; see steps.py and outages.py in tests/soak")
    if options.minutes <= 0:
        parser.error(f"--minutes must be more than 0, not {options.minutes:g}")
    say(f"soak: the seed is {options.seed}")
    with shared_cluster() as cluster, tempfile.TemporaryDirectory() as folder:
        east = Database(cluster, f"soak-{secrets.token_hex(3)}")
        cluster.make_namespace(east.namespace)
        try:
            with two_sites(
                east, Path(folder), replicas=MEMBERS, standby_replicas=MEMBERS, install=None, **SPEC
            ) as sites:
                try:
                    return soak(sites, options)
                except Exception:
                    cluster.collect(failure := run_folder() / "failures" / "soak")
                    say(f"objects, events and logs of the failure: {failure}")
                    raise
        finally:
            cluster.kubectl("delete", "namespace", east.namespace, "--wait=false")


if __name__ == "__main__":
    sys.exit(main())
