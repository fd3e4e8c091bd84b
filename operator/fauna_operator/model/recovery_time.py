"""The estimate of the time from a restore request to the first write.

Each step of a restore has a reference cost for a segment, an entry, a pair and a byte. A
measurement does not replace those four numbers. It scales them together, by the ratio of its
duration to its own reference cost, so it also applies to a log with other kinds of writes.

A short measurement mostly consists of fixed costs, such as a connection and a sync. Its weight
therefore falls towards zero below `SIGNIFICANT_S`.

`bench/recovery_time.py` compares the result with real restores, and docs/reference/backups.md
describes it under "Recovery time".
"""

import math
from typing import NamedTuple

from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.measurements import Measurement, Measurements, Work
from fauna_operator.model.api.units import format_duration, seconds

SIGNIFICANT_S = 0.5  # a measurement with this reference cost has half of its weight
# No verification measures the start of a pod, so these two allowances suit a slow machine.
VALIDATION_START_S = 5.0  # the allowance for the pod that validates the backup
RESTORE_START_S = 30.0  # that for stopping the members, and for the other pods
BASE_BACKUP_HOLD_S_MAX = 60.0  # the longest that a restored cluster's writes wait for its backup
# The steps that no verification carries out, as multiples of restoring the same data.
INSPECTION_SHARE = 0.2  # the validation looks for expired documents in the backup
HASH_SHARE = 0.6  # the replayed data is synced and hashed
FILL_SHARE = 3.0  # one more voter receives the state
BASE_BACKUP_SHARE = 5.0  # the state is copied, uploaded and read back
DECODING_SHARE = 0.7  # of the replay: both Jobs look for expired documents in the log


class Cost(NamedTuple):
    """The seconds that a step takes for each unit of `Work`."""

    segment_s: float = 0.0
    entry_s: float = 0.0
    pair_s: float = 0.0
    byte_s: float = 0.0

    def of(self, work: Work) -> float:
        """Return the seconds for `work`."""
        counts = work.segments, work.entries, work.pairs, work.bytes
        return sum(cost * count for cost, count in zip(self, counts, strict=True))

    def slowdown(self, measured: Measurement | None, assumed: float) -> float:
        """Return how many times as long the step really takes. It is `assumed` without evidence."""
        if measured is None:
            return assumed
        expected_s = self.of(measured)
        evidence = seconds(measured.duration) * expected_s + assumed * SIGNIFICANT_S**2
        return evidence / (expected_s**2 + SIGNIFICANT_S**2)


READ = Cost(byte_s=2e-9)
LOAD = Cost(pair_s=0.5e-6, byte_s=3e-9)
RESTORE = Cost(pair_s=1.3e-6, byte_s=7e-9)
FETCH = Cost(segment_s=0.01, entry_s=3e-6, pair_s=0.1e-6, byte_s=2.5e-9)
REPLAY = Cost(entry_s=8e-6, pair_s=3e-6, byte_s=3e-9)


class Estimate(NamedTuple):
    """The seconds before and after the point at which a restore waits for consent."""

    validation_s: float
    restore_s: float

    @property
    def total_s(self) -> float:
        return self.validation_s + self.restore_s


def estimate(backup: Work, log: Work, measured: Measurements, spec: Spec) -> Estimate:
    """Return the time to restore `backup` and `log` into a cluster with `spec`."""
    slowdown = RESTORE.slowdown(measured.restore, LOAD.slowdown(measured.load, 1.0))
    read_s = READ.of(backup) * READ.slowdown(measured.read, slowdown)
    backup_s = RESTORE.of(backup) * slowdown
    download_s = 0.0 if measured.has_restore else read_s  # otherwise, it is part of `backup_s`
    fetch_s = FETCH.of(log) * FETCH.slowdown(measured.fetch, slowdown)
    replay_s = REPLAY.of(log) * REPLAY.slowdown(measured.replay, slowdown)
    growth_s = RESTORE.of(log) * slowdown  # An update also adds a version to the state.
    pass_s = fetch_s + replay_s * DECODING_SHARE / 2  # to download and decode the log
    validation_s = read_s + backup_s * INSPECTION_SHARE + fetch_s + pass_s
    job_s = download_s + backup_s + pass_s + replay_s + growth_s * HASH_SHARE
    members_s = _members_s(backup_s + growth_s, spec)
    return Estimate(VALIDATION_START_S + validation_s, RESTORE_START_S + job_s + members_s)


def _members_s(state_s: float, spec: Spec) -> float:
    """Return the time to fill the voters and take the base backup, if a restore takes `state_s`."""
    fill_s = state_s * FILL_SHARE * (spec.voters - 1)
    hold_s = min(state_s * BASE_BACKUP_SHARE, BASE_BACKUP_HOLD_S_MAX)
    return fill_s + hold_s if spec.backup.archive.enabled else fill_s


def rounded_up(duration_s: float) -> str:
    """Format an estimate as a duration in whole seconds.

    >>> rounded_up(60.2)
    '1m1s'
    """
    return format_duration(math.ceil(duration_s))
