"""The Prometheus metrics of the archiver, which `docs/reference/metrics.md` lists."""

from collections.abc import Iterator

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from faunadb.backup.archive.archiver import ArchiveStatus
from faunadb.backup.monitor.recovery import Recovery

_PREFIX = "faunadb_archiver_"


class _Collector:
    def __init__(self, status: ArchiveStatus | None, recovery: Recovery, retries: int) -> None:
        self._status = status
        self._recovery = recovery
        self._retries = retries

    def collect(self) -> Iterator[Metric]:
        yield from _recovery_metrics(self._recovery)
        yield CounterMetricFamily(
            f"{_PREFIX}store_retries",
            "Requests to the object store that were repeated because they stalled or failed.",
            float(self._retries),
        )
        if self._status is not None:
            yield from _archiving_metrics(self._status)


def render_archiver_metrics(
    status: ArchiveStatus | None, recovery: Recovery, store_retries: int
) -> bytes:
    """Return the metrics in the text format. `status` is None if the process does not archive."""
    registry = CollectorRegistry()
    registry.register(_Collector(status, recovery, store_retries))
    ProcessCollector(registry=registry)
    return generate_latest(registry)


def _recovery_metrics(recovery: Recovery) -> Iterator[Metric]:
    recoverable = GaugeMetricFamily(
        f"{_PREFIX}recoverable",
        "1 if the promised recovery point can be restored. Otherwise 0, with the reason.",
        labels=["reason"],
    )
    recoverable.add_metric([recovery.reason], float(not recovery.reason))
    yield recoverable
    yield _gauge(
        "checked_timestamp_seconds",
        "When the last complete check of the object store began, or 0 before the first.",
        recovery.checked_us / 1e6,
    )
    yield _gauge(
        "stored_bytes", "Size of the cluster's backups and archive.", recovery.stored_bytes
    )
    yield _gauge(
        "refused_objects",
        "Objects of the cluster that failed authentication in the last check.",
        recovery.refused_objects,
    )
    if recovery.windows:
        yield _gauge(
            "first_recoverable_timestamp_seconds",
            "Earliest time that can be restored. Absent if there is none.",
            recovery.windows[0][0] / 1e6,
        )
        yield _gauge(
            "last_recoverable_timestamp_seconds",
            "Latest time that can be restored. Absent if there is none.",
            recovery.windows[-1][1] / 1e6,
        )


def _archiving_metrics(status: ArchiveStatus) -> Iterator[Metric]:
    yield _gauge(
        "lag_seconds",
        "Age of the oldest commit that is not archived, or the time since the leader responded.",
        status.lag_s,
    )
    yield _gauge("gaps", "Recorded gaps in the current incarnation's archive.", len(status.gaps))
    yield CounterMetricFamily(
        f"{_PREFIX}failures",
        "Attempts to archive that failed because of a member or the object store.",
        float(status.failures),
    )
    yield CounterMetricFamily(
        f"{_PREFIX}uploaded_bytes",
        "Compressed size of the segments that were uploaded.",
        float(status.archived_bytes),
    )


def _gauge(name: str, description: str, value: float) -> Metric:
    return GaugeMetricFamily(_PREFIX + name, description, float(value))
