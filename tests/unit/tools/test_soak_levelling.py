"""Tests of the soak test's check that a resource has stopped growing."""

import math
import random
from collections.abc import Callable
from pathlib import Path

import pytest

from soak.levelling import SAMPLES_MIN, trend
from soak.samples import Samples, Series

COUNT = 150  # about the samples of two hours
SLACK = 4
Shape = Callable[[float], float]  # from the elapsed part of the run to a value

LEVEL: dict[str, Shape] = {
    "constant": lambda _: 100,
    "warm-up": lambda t: 100 * (1 - math.exp(-12 * t)),
    "early step": lambda t: 50 if t < 0.3 else 200,
    "sawtooth": lambda t: 100 + 200 * (t * 7.3 % 1),
    "slow sawtooth": lambda t: 100 + 200 * (t * 2.5 % 1),
    "late peak": lambda t: 900 if t > 0.92 else 100,
    "falling": lambda t: 300 - 200 * t,
}
GROWING: dict[str, Shape] = {
    "linear": lambda t: 100 + 60 * t,
    "from nothing": lambda t: 30 * t,
    "late leak": lambda t: 100 + 200 * max(0, t - 0.6),
    "late step": lambda t: 100 if t < 0.7 else 150,
    "leak below a sawtooth": lambda t: 100 + 150 * t + 40 * (t * 9 % 1),
    "square root": lambda t: 200 * math.sqrt(t),
}


@pytest.mark.parametrize("name", [*LEVEL, *GROWING])
def test_verdict_holds_despite_noise(name: str) -> None:
    shape = (LEVEL | GROWING)[name]
    for seed in range(20):
        rng = random.Random(seed)
        values = [shape(at / COUNT) + rng.uniform(-3, 3) for at in range(COUNT)]

        assert (name in GROWING) == trend(values, SLACK).is_growing, seed


def test_too_few_samples_do_not_pass() -> None:
    with pytest.raises(ValueError, match="no trend"):
        trend([1] * (SAMPLES_MIN - 1), SLACK)


def test_objects_that_appear_late_are_judged(tmp_path: Path) -> None:
    samples, pods, jobs = (
        Samples(tmp_path / "samples.csv"),
        Series("objects", "pod"),
        Series("objects", "job"),
    )
    for at in range(30):
        samples.add("step", {pods: 9, jobs: at - 15} if at > 15 else {pods: 9})

    assert {pods: False, jobs: True} == {key: t.is_growing for key, t in samples.trends().items()}
