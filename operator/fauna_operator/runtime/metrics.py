"""The operator's Prometheus metrics: its own activity, and the status of the custom resources.

Names, labels and units are documented in docs/reference/metrics.md, and a test compares that page
with a scrape.

Invariants: a resource's series are removed with the resource. Label values are names and fixed
reasons, never messages.

Note: a standby does not observe any resources, so it exports no series for them.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from prometheus_client import CollectorRegistry, Histogram, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from fauna_operator.model import names
from fauna_operator.model.api.backup import BackupStatus
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.common import stored_status
from fauna_operator.model.api.restore import RestoreStatus
from fauna_operator.model.api.units import epoch, whole_seconds
from fauna_operator.model.conditions import ready_condition, stored_conditions
from fauna_operator.model.enums import BackupPhase, ConditionType, Reason, RestorePhase
from fauna_operator.model.limits import VERBATIM_FIELDS, truncated
from fauna_operator.model.objects import Key, Object
from fauna_operator.render.restores import is_automatic

BUCKETS_S = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0)
LABEL_BYTES_MAX = 63  # the longest name of a namespace or a resource
CONDITION_STATUSES = ("True", "False", "Unknown")
RESOURCE_LABELS = ("namespace", "name")
CLUSTER_GAUGES: dict[str, tuple[str, Callable[[Object], int | None]]] = {
    "replicas_desired": (
        "Desired number of members (spec.replicas).",
        lambda item: (item.get("spec") or {}).get("replicas", 0),
    ),
    "replicas_ready": (
        "Number of members whose pod is ready and in service.",
        lambda item: cluster_status(item).get("readyReplicas", 0),
    ),
    "voters": (
        "Number of voters in the committed configuration.",
        lambda item: cluster_status(item).get("voters", 0),
    ),
    "voters_healthy": (
        "Number of voters that respond to the leader.",
        lambda item: cluster_status(item).get("healthyVoters", 0),
    ),
    "members_quarantined": (
        "Number of members that cannot start, because their data is damaged or not their own.",
        lambda item: sum(
            each.get("state") == "Quarantined" for each in cluster_status(item).get("members") or ()
        ),
    ),
    "fault_tolerance": (
        "Number of further voters that can fail without an outage. Absent without a leader.",
        lambda item: cluster_status(item).get("faultTolerance"),
    ),
    "log_archiving": (
        "1 while log archiving is enabled, otherwise 0.",
        lambda item: cluster_status(item).get("backup", {}).get("logArchiving", False),
    ),
    "incarnation": (
        "The incarnation, which an in-place restore raises.",
        lambda item: cluster_status(item).get("incarnation", 0),
    ),
}


@dataclass
class ReconcileStats:
    """Reconcile totals for one FaunaCluster. `rule` and `blocked` describe the latest plan."""

    count: int = 0
    seconds: float = 0.0
    errors: Counter[str] = field(default_factory=Counter)
    rule: str = ""
    blocked: frozenset[str] = frozenset()


class Metrics:
    """The metrics of one operator process."""

    def __init__(self) -> None:
        self.is_leader = False
        self.stream_times: dict[tuple[str, str], float] = {}  # (namespace, plural) -> Unix time
        self.relist_time = 0.0  # Unix time
        self._stats: dict[Key, ReconcileStats] = {}
        self._resources: dict[str, dict[Key, Object]] = {}
        self._registry = CollectorRegistry(auto_describe=False)
        self._durations = Histogram(
            "fauna_operator_reconcile_duration_seconds",
            "Duration of a FaunaCluster reconcile.",
            buckets=BUCKETS_S,
            registry=self._registry,
        )
        self._registry.register(self)
        ProcessCollector(registry=self._registry)

    def record_duration(self, key: Key, seconds: float, error: str = "") -> None:
        """Count a FaunaCluster reconcile. `error` is the type of its error, or "" on success."""
        self._durations.observe(seconds)
        stats = self._stats.setdefault(key, ReconcileStats())
        stats.count += 1
        stats.seconds += seconds
        if error:
            stats.errors[error] += 1

    def record_plan(self, key: Key, rule: str, blocked: Iterable[str]) -> None:
        """Record the rule that produced the latest plan ("" if idle) and its blocking reasons."""
        stats = self._stats.setdefault(key, ReconcileStats())
        stats.rule, stats.blocked = rule, frozenset(blocked)

    def resign(self) -> None:
        """Remove all series that only the leader exports."""
        self.is_leader = False
        for series in (self.stream_times, self._stats, self._resources):
            series.clear()

    def forget(self, key: Key) -> None:
        """Remove the series of a deleted FaunaCluster."""
        self._stats.pop(key, None)
        self._resources.get("FaunaCluster", {}).pop(key, None)

    def record_resource(self, resource: Object) -> None:
        """Store the latest version of a resource, from which its series are derived."""
        self._resources.setdefault(resource["kind"], {})[_key(resource)] = summary(resource)

    def record_list(self, kind: str, namespace: str, resources: Iterable[Object]) -> None:
        """Replace the stored resources of a kind in a namespace ("" for all namespaces).

        They are kept until the next list, so pass the `summary` of each.
        """
        other_namespaces = {
            key: item
            for key, item in self._resources.get(kind, {}).items()
            if namespace and key[0] != namespace
        }
        self._resources[kind] = {**other_namespaces, **{_key(item): item for item in resources}}

    def text(self) -> bytes:
        """Return all metrics in the Prometheus text format."""
        return generate_latest(self._registry)

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics that are built on demand. prometheus_client calls this per scrape."""
        for family in self._families():
            for labels in (sample.labels for sample in family.samples):
                labels |= {key: truncated(value, LABEL_BYTES_MAX) for key, value in labels.items()}
            yield family

    def _families(self) -> Iterator[Metric]:
        yield _gauge(
            "operator_leader", "1 if this replica holds the leader election Lease.", self.is_leader
        )
        yield from self._watches()
        yield from self._reconciles()
        yield from self._clusters()
        yield from self._certificates()
        yield from self._recoverable_times()
        yield from self._recovery_times()
        yield from self._backups()
        yield from self._auto_restores()
        yield self._schedules()
        yield from self._databases()
        yield self._tenants()

    def _watches(self) -> Iterator[Metric]:
        relist = "Unix time of the last successful list in the periodic resync."
        yield _gauge("operator_relist_timestamp_seconds", relist, self.relist_time)
        watches = _family(
            "operator_watch_timestamp_seconds",
            "Unix time at which the API server last accepted a request for this watch.",
            ("namespace", "resource"),
        )
        for key, seconds in self.stream_times.items():
            watches.add_metric(key, seconds)
        yield watches

    def _reconciles(self) -> Iterator[Metric]:
        count = _counter("operator_reconciles", "Number of reconciles.", RESOURCE_LABELS)
        seconds = _counter(
            "operator_reconcile_seconds",
            "Total time spent reconciling, in seconds.",
            RESOURCE_LABELS,
        )
        errors = _counter(
            "operator_reconcile_errors",
            "Number of failed reconciles, by error type.",
            (*RESOURCE_LABELS, "error"),
        )
        rule = _family(
            "operator_plan_rule",
            "1 for the planning rule that produced the latest plan.",
            (*RESOURCE_LABELS, "rule"),
        )
        blocked = _family(
            "operator_blocked",
            "1 while a required action is blocked for this reason.",
            (*RESOURCE_LABELS, "reason"),
        )
        for key, stats in self._stats.items():
            count.add_metric(key, stats.count)
            seconds.add_metric(key, stats.seconds)
            for error, times in stats.errors.items():
                errors.add_metric((*key, error), times)
            if stats.rule:
                rule.add_metric((*key, stats.rule), 1)
            for reason in sorted(stats.blocked):
                blocked.add_metric((*key, reason), 1)
        yield from (count, seconds, errors, rule, blocked)

    def _clusters(self) -> Iterator[Metric]:
        clusters = self._resources.get("FaunaCluster", {})
        for name, (text, read) in CLUSTER_GAUGES.items():
            family = _family(f"cluster_{name}", text, RESOURCE_LABELS)
            for key, item in clusters.items():
                if (value := read(item)) is not None:
                    family.add_metric(key, value)
            yield family
        conditions = _family(
            "cluster_condition",
            "1 for the current status of each condition, otherwise 0.",
            (*RESOURCE_LABELS, "condition", "status"),
        )
        reasons = _family(
            "cluster_condition_reason",
            "1 for the current reason of each condition.",
            (*RESOURCE_LABELS, "condition", "reason"),
        )
        for key, item in clusters.items():
            for entry in stored_conditions(item.get("status") or {}):
                reasons.add_metric((*key, entry["type"], entry.get("reason", "")), 1)
                for state in CONDITION_STATUSES:
                    is_current = entry["status"] == state
                    conditions.add_metric((*key, entry["type"], state), float(is_current))
        yield from (conditions, reasons)

    def _certificates(self) -> Iterator[Metric]:
        expiry = _family(
            "cluster_ca_expiry_timestamp_seconds",
            "Unix time at which the CA that signs the cluster's certificates expires.",
            RESOURCE_LABELS,
        )
        switch = _family(
            "cluster_ca_switch_timestamp_seconds",
            "Unix time from which members may use the published new CA.",
            RESOURCE_LABELS,
        )
        waiting = _family(
            "cluster_ca_rotation_waiting",
            "Number of objects that the current phase of a CA rotation waits for.",
            (*RESOURCE_LABELS, "phase"),
        )
        for key, item in self._resources.get("FaunaCluster", {}).items():
            tls = cluster_status(item).get("tls", {})
            rotation = tls.get("rotation", {})
            if "caExpiresAt" in tls:
                expiry.add_metric(key, epoch(tls["caExpiresAt"]))
            if "switchAt" in rotation:
                switch.add_metric(key, epoch(rotation["switchAt"]))
            if rotation:
                waiting.add_metric((*key, rotation["phase"]), len(rotation.get("waitingFor", ())))
        yield from (expiry, switch, waiting)

    def _recoverable_times(self) -> Iterator[Metric]:
        """Yield each cluster's recoverable range. A cluster without one has no series."""
        for end, word in (("first", "Earliest"), ("last", "Latest")):
            family = _family(
                f"cluster_{end}_recoverable_timestamp_seconds",
                f"{word} Unix time to which the cluster can be restored from its store.",
                RESOURCE_LABELS,
            )
            for key, item in self._resources.get("FaunaCluster", {}).items():
                backup = cluster_status(item).get("backup", {})
                first = backup.get("firstRecoverableTime")
                last = backup.get("lastRecoverableTime")
                if time := first if end == "first" else last:
                    family.add_metric(key, epoch(time))
            yield family

    def _recovery_times(self) -> Iterator[Metric]:
        """Yield each cluster's estimate and target. An unknown value has no series."""
        estimate = _family(
            "cluster_recovery_time_seconds",
            "Estimated time from a restore request to the first write.",
            RESOURCE_LABELS,
        )
        target = _family(
            "cluster_recovery_time_target_seconds",
            "The recovery time target, unless the cluster is a standby or hibernated.",
            RESOURCE_LABELS,
        )
        measured = _family(
            "cluster_recovery_time_measured_timestamp_seconds",
            "Unix time of the measurement on which the estimated recovery time is based.",
            RESOURCE_LABELS,
        )
        for key, item in self._resources.get("FaunaCluster", {}).items():
            time = cluster_status(item).get("backup", {}).get("recoveryTime", {})
            if "estimate" in time:
                estimate.add_metric(key, whole_seconds(time["estimate"]))
            if "target" in time:
                target.add_metric(key, whole_seconds(time["target"]))
            if "measuredTime" in time:
                measured.add_metric(key, epoch(time["measuredTime"]))
        yield from (estimate, target, measured)

    def _backups(self) -> Iterator[Metric]:
        """Yield each cluster's latest backup timestamps. A cluster without any has no series."""
        completed = [
            ((namespace, item["spec"]["clusterRef"]["name"]), status)
            for (namespace, _), item in self._resources.get("FaunaBackup", {}).items()
            if (status := stored_status(item, BackupStatus)).reported_phase == BackupPhase.COMPLETED
        ]
        completions = [(key, status.completed_at) for key, status in completed]
        verifications = [(key, status.verified_at) for key, status in completed]
        for name, text, entries in (
            ("backup_last_completed_timestamp_seconds", "completed", completions),
            ("backup_last_verified_timestamp_seconds", "verified", verifications),
        ):
            newest: dict[Key, float] = {}
            for key, time in entries:
                if time:
                    newest[key] = max(epoch(time), newest.get(key, 0.0))
            family = _family(name, f"Unix time at which a backup was last {text}.", RESOURCE_LABELS)
            for key, timestamp in newest.items():
                family.add_metric(key, timestamp)
            yield family

    def _auto_restores(self) -> Iterator[Metric]:
        """Yield the state and the data loss of each cluster's latest automatic restore."""
        started = _family(
            "auto_restore_start_timestamp_seconds",
            "Unix time at which the latest automatic restore was created, with its current phase.",
            (*RESOURCE_LABELS, "phase"),
        )
        point = _family(
            "auto_restore_point_timestamp_seconds",
            "Unix time of the last transaction that the latest automatic restore recovered.",
            RESOURCE_LABELS,
        )
        lost = _family(
            "auto_restore_possible_loss_seconds",
            "Length of the time range in which the latest automatic restore may have lost writes.",
            RESOURCE_LABELS,
        )
        restores = filter(is_automatic, map(dict, self._resources.get("FaunaRestore", {}).values()))
        latest = {
            (item["metadata"]["namespace"], item["metadata"]["labels"][names.CLUSTER]): item
            for item in sorted(restores, key=lambda item: item["metadata"]["creationTimestamp"])
            if names.CLUSTER in item["metadata"]["labels"]
        }
        for key, item in latest.items():
            status = stored_status(item, RestoreStatus)
            started.add_metric((*key, status.phase), epoch(item["metadata"]["creationTimestamp"]))
            if status.phase == RestorePhase.COMPLETED and status.restored_time:
                point.add_metric(key, epoch(status.restored_time))
            if status.phase == RestorePhase.COMPLETED and (loss := status.possible_data_loss):
                lost.add_metric(key, epoch(loss.until) - epoch(loss.after))
        yield from (started, point, lost)

    def _schedules(self) -> Metric:
        blocked = _family(
            "schedule_blocked",
            "1 while a FaunaScheduledBackup cannot create backups.",
            (*RESOURCE_LABELS, "reason"),
        )
        for key, item in self._resources.get("FaunaScheduledBackup", {}).items():
            for entry in stored_conditions(item.get("status") or {}):
                if entry["type"] == ConditionType.READY and entry["reason"] != Reason.SCHEDULED:
                    blocked.add_metric((*key, entry["reason"]), 1)
        return blocked

    def _databases(self) -> Iterator[Metric]:
        unmanaged = _family(
            "database_unmanaged_admin_keys",
            "Number of admin keys in a FaunaDatabase that the operator did not issue, up to 20.",
            RESOURCE_LABELS,
        )
        ready = _family(
            "database_ready",
            "1 while a FaunaDatabase matches its spec, otherwise 0.",
            (*RESOURCE_LABELS, "reason"),
        )
        for key, item in self._resources.get("FaunaDatabase", {}).items():
            if entry := ready_condition(item.get("status") or {}):
                ready.add_metric((*key, entry["reason"]), float(entry["status"] == "True"))
                unmanaged.add_metric(key, len(item["status"].get("unmanagedAdminKeys", ())))
        yield from (ready, unmanaged)

    def _tenants(self) -> Metric:
        tenants = _family(
            "cluster_tenants",
            "Number of namespaces that have databases in a shared cluster, by state.",
            (*RESOURCE_LABELS, "state"),
        )
        for key, item in self._resources.get("FaunaCluster", {}).items():
            states = Counter(each.get("state", "") for each in item["status"].get("tenants", ()))
            for state, count in states.items():
                tenants.add_metric((*key, state), count)
        return tenants


def summary(resource: Object) -> Object:
    """Return the part of a resource that the metrics need, which has nothing free-form."""
    metadata = resource["metadata"]
    spec = resource.get("spec") or {}
    labels = _only(metadata.get("labels") or {}, names.CLUSTER, names.COMPONENT, names.MANAGED_BY)
    return {
        "metadata": {**_only(metadata, "name", "namespace", "creationTimestamp"), "labels": labels},
        "spec": _only(spec, "replicas", "clusterRef"),
        "status": _without_templates(resource.get("status") or {}),
    }


def _only(fields: Object, *keys: str) -> Object:
    return {key: fields[key] for key in keys if key in fields}


def _without_templates(fields: Object) -> Object:
    return {
        key: _without_templates(value) if isinstance(value, dict) else value
        for key, value in fields.items()
        if key not in VERBATIM_FIELDS
    }


def _key(resource: Object) -> Key:
    return resource["metadata"]["namespace"], resource["metadata"]["name"]


def _gauge(name: str, text: str, value: float) -> GaugeMetricFamily:
    return GaugeMetricFamily(f"fauna_{name}", text, value=float(value))


def _family(name: str, text: str, labels: Iterable[str]) -> GaugeMetricFamily:
    return GaugeMetricFamily(f"fauna_{name}", text, labels=tuple(labels))


def _counter(name: str, text: str, labels: Iterable[str]) -> CounterMetricFamily:
    return CounterMetricFamily(f"fauna_{name}", text, labels=tuple(labels))
