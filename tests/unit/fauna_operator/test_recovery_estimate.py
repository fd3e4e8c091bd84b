"""Tests of the model that turns measurements into a recovery time."""

import msgspec
import pytest

from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.measurements import Measurement, Measurements, Work
from fauna_operator.model.recovery_time import estimate

BACKUP = Work(pairs=10**7, bytes=10**10)
LOG = Work(segments=1000, entries=10**6, pairs=10**7, bytes=10**9)
STEPS = Measurements.__struct_fields__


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
