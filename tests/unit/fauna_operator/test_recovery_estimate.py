"""Tests of the model that turns measurements into a recovery time."""

import json
from pathlib import Path

import msgspec
import pytest

from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.measurements import Measurement, Measurements, Work
from fauna_operator.model.recovery_time import estimate

BACKUP = Work(pairs=10**7, bytes=10**10)
LOG = Work(segments=1000, entries=10**6, pairs=10**7, bytes=10**9)
STEPS = Measurements.__struct_fields__
RECORDED = Path(__file__).parents[3] / "bench" / "results" / "recovery-time.json"


def total_s(log: Work = LOG, replicas: int = 3, /, **steps: Measurement) -> float:
    fields = {"replicas": replicas, "storage": {"size": "1Gi"}}
    return estimate(BACKUP, log, Measurements(**steps), msgspec.convert(fields, Spec)).total_s


def measured(step: str, duration: str) -> dict[str, Measurement]:
    work = LOG if step in ("fetch", "replay") else BACKUP
    return {step: Measurement(**msgspec.structs.asdict(work), duration=duration)}


@pytest.mark.parametrize("step", STEPS)
def test_estimate_includes_the_whole_time_of_a_slow_step(step: str) -> None:
    added_s = total_s(**measured(step, "2h")) - total_s(**measured(step, "1h"))

    assert added_s >= 0.99 * 3600


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("duration", ["0ms", "2s"])
def test_tiny_measurement_is_not_extrapolated(step: str, duration: str) -> None:
    tiny = {step: Measurement(segments=1, entries=3, pairs=10, bytes=1000, duration=duration)}

    assert total_s() == pytest.approx(total_s(**tiny), rel=0.1)


@pytest.mark.parametrize("unit", Work.__struct_fields__)
def test_replay_depends_on_every_unit_of_the_log(unit: str) -> None:
    longer = msgspec.structs.replace(LOG, **{unit: 10 * getattr(LOG, unit)})
    steps = measured("replay", "1m")

    assert total_s(longer, **steps) > 1.1 * total_s(LOG, **steps)


def test_latency_of_the_store_is_not_applied_to_the_entries() -> None:
    idle_day = Measurement(segments=2000, entries=3000, bytes=10**5, duration="100s")
    burst = Work(segments=60, entries=10**6, pairs=10**7, bytes=10**9)

    assert total_s(burst, fetch=idle_day) < 1.25 * total_s(burst)


def test_each_voter_adds_time() -> None:
    assert total_s(LOG, 1) < total_s(LOG, 3) < total_s(LOG, 5)


def test_estimate_is_a_close_upper_bound_of_the_recorded_restores() -> None:
    backup = {"storeRef": {"name": "s3"}, "archive": {"enabled": True}}
    spec = msgspec.convert({"storage": {"size": "4Gi"}, "backup": backup}, Spec)
    totals, outages = [], []
    for run in json.loads(RECORDED.read_text())["runs"]:
        work = msgspec.convert((run["backup"], run["log"]), tuple[Work, Work])
        estimated = estimate(*work, msgspec.convert(run["measurements"], Measurements), spec)
        totals.append(estimated.total_s / run["actual_s"])
        outages.append(estimated.restore_s / (run["actual_s"] - run["phases_s"]["Fencing"]))

    assert 1.2 <= min(totals) <= 1.4
    assert 1.2 <= min(outages) <= 1.4


def test_estimate_ignores_the_shutdown_delay_because_a_restore_cuts_it_short() -> None:
    def restore_s(delay: str) -> float:
        fields = {"storage": {"size": "1Gi"}, "server": {"shutdownDelay": delay}}
        return estimate(BACKUP, LOG, Measurements(), msgspec.convert(fields, Spec)).restore_s

    assert restore_s("5s") == restore_s("1m")
