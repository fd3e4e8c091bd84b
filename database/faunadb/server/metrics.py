"""The Prometheus metrics of a member, which are read from its components at scrape time.

`docs/reference/metrics.md` lists the names and units, and a test compares that page with a real
scrape.

Note: a member that has not joined a cluster reports only connection, request and disk metrics.
"""

from collections.abc import Iterator

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    Metric,
)

from faunadb.api.live.session import LiveStatistics
from faunadb.api.transport.server_state import ServerState
from faunadb.cache import CACHES, MEMO
from faunadb.disk.stream.brake import COMPACTION
from faunadb.failures import FAILURES
from faunadb.fql.optimizer.prepared.plans import PLAN_LOOKUPS
from faunadb.net.tls import Credentials
from faunadb.node.admin.fencing import fencing_report
from faunadb.node.admin.models import DiskReport, StandbyReport
from faunadb.node.admin.standby import REPLAYER_SILENT_S
from faunadb.node.member import TICK_S
from faunadb.node.overload.pacer import BACKUP_SHARE_MIN
from faunadb.node.state.recent_mismatches import RecentMismatches
from faunadb.node.tenants.audit_budget import BURST_BYTES
from faunadb.raft.events import Role
from faunadb.server.monitoring.metric_families import (
    counter,
    counter_by,
    duration_histogram,
    gauge,
    gauge_by,
)
from faunadb.server.process import log_output
from faunadb.server.root_secrets import RootSecrets
from faunadb.server.runtime import RunningMember
from faunadb.text import shortened

LABEL_CHARACTERS_MAX = 256
# The name of each gauge, its attribute of `CopyReport`, and its help text.
COPY_GAUGES = (
    (
        "done_bytes",
        "done_bytes",
        "The part of a running copy's initial data that has been copied.",
    ),
    ("total_bytes", "total_bytes", "Size of the data at the start of a running copy."),
    ("lag_entries", "lag_entries", "Log entries that a running copy has yet to catch up on."),
    ("restarts", "restarts", "Times that a running copy has started again."),
    ("outrun", "is_outrun", "1 if the writes have outrun an attempt of an incoming snapshot."),
    (
        "remaining_seconds",
        "remaining_s",
        "Estimated time until a copy ends. Absent after a minute without progress.",
    ),
)


class _Collector:
    def __init__(
        self, running: RunningMember | None, http_state: ServerState, disk: DiskReport
    ) -> None:
        self._running = running
        self._http_state = http_state
        self._disk = disk

    def _audit_budgets(self) -> Metric:
        totals = self._http_state.routes.exports.audit_budget.exceeded_totals
        if self._running is not None:
            totals = totals + self._running.driver.member.leadership.audit_budget.exceeded_totals
        return counter_by(
            "audit_budget_exceeded",
            "Requests beyond an audit budget of their database. Only revocations are not refused.",
            "budget",
            {account: totals[account] for account in BURST_BYTES},
        )

    def collect(self) -> Iterator[Metric]:
        http_state = self._http_state
        disk = self._disk
        yield from _connection_metrics(http_state)
        yield counter_by(
            "authentication_failures",
            "Invalid secrets and wrong passwords in the requests that this member received.",
            "kind",
            http_state.failures.totals,
        )
        yield self._audit_budgets()
        yield _contained_failures()
        yield from _log_metrics()
        yield counter(
            "export_documents",
            "Documents and credentials that this member has sent for exports.",
            http_state.routes.exports.documents_total,
        )
        yield counter_by(
            "import_records",
            "Records in the import batches that this member answered.",
            "outcome",
            http_state.routes.imports.totals,
        )
        yield from _request_metrics(http_state)
        yield gauge("disk_free_bytes", "Free space on the data volume.", disk.free_bytes)
        yield gauge(
            "db_size_bytes", "Size of the state file, including free pages.", disk.state_bytes
        )
        yield gauge("wal_size_bytes", "Total size of the WAL segment files.", disk.log_bytes)
        yield gauge("disk_total_bytes", "Size of the data volume.", disk.total_bytes)
        yield gauge(
            "disk_available_bytes",
            "Space left before ordinary writes are refused, scaled to the volume's size.",
            disk.available_bytes,
        )
        if self._running is not None:
            yield from _member_metrics(self._running)
            yield from _readiness_metrics(self._running)
            yield from _fencing_metrics(self._running)
            yield from _latency_metrics(self._running)
            yield from _storage_metrics(self._running)
            yield _damage_metric(self._running)
            yield from _copy_metrics(self._running)
            yield from _queue_metrics(self._running)
            yield from _load_metrics(http_state)
            yield from _tenant_metrics(self._running)
            yield from _background_metrics(self._running)
            yield from _memory_metrics(self._running)


class _RootSecretCollector:
    def __init__(self, root_secrets: RootSecrets) -> None:
        self._secrets = root_secrets

    def collect(self) -> Iterator[Metric]:
        yield gauge(
            "root_secret_generation",
            "Generation of the loaded root secrets. 0 if the file has none.",
            self._secrets.generation,
        )
        yield gauge(
            "root_secrets_accepted",
            "Root secrets that this member accepts. More than 1 during an overlap.",
            self._secrets.accepted_count,
        )
        yield gauge(
            "root_secret_file_invalid",
            "1 while the root secret file is unusable and the previous secrets remain in force.",
            bool(self._secrets.file_error),
        )


def _connection_metrics(http_state: ServerState) -> Iterator[Metric]:
    yield gauge("connections", "Open client connections.", http_state.connections)
    yield gauge(
        "connections_limit",
        "Maximum number of client connections.",
        http_state.limits.connections_max,
    )
    yield counter(
        "connections_refused",
        "Client connections that were closed because the limit was reached.",
        http_state.connections_refused_total,
    )
    yield counter(
        "connections_moved",
        "Client connections that were chosen to reconnect, because another member had less load.",
        http_state.connections_moved_total,
    )
    yield gauge(
        "anonymous_buffered_bytes",
        "Memory held for client connections that have not presented a valid secret.",
        http_state.input.anonymous_bytes,
    )
    yield counter(
        "anonymous_connections_dropped",
        "Client connections without a valid secret that were closed to free memory.",
        http_state.input.dropped_total,
    )


def _log_metrics() -> Iterator[Metric]:
    output = log_output.current_output()
    kinds = log_output.BACKLOG_BYTES_MAX
    yield gauge_by(
        "log_output_backlog_bytes",
        "Log lines that wait for the reader of standard error: `audit` or `ordinary`.",
        "kind",
        {kind: output.backlog_bytes[kind] if output else 0 for kind in kinds},
    )
    yield counter_by(
        "log_lines_dropped",
        "Log lines that were dropped because standard error was not read: `audit` or `ordinary`.",
        "kind",
        {kind: output.dropped[kind] if output else 0 for kind in kinds},
    )


def _contained_failures() -> Metric:
    return counter_by(
        "contained_failures",
        "Unexpected errors that ended one piece of work, such as a query or a backup.",
        "boundary",
        {boundary.value: count for boundary, count in FAILURES.totals.items()},
    )


def _request_metrics(http_state: ServerState) -> Iterator[Metric]:
    yield gauge("streams", "Open event streams.", http_state.streams.count)
    yield counter(
        "subscriptions_refused",
        "Requests for streams or live queries that exceeded a share of the connections.",
        http_state.input.subscriptions_refused_total,
    )
    yield from _live_query_metrics(http_state.live.statistics)
    yield gauge(
        "requests_in_flight",
        "Requests accepted and not yet answered.",
        len(http_state.in_flight),
    )
    yield counter(
        "requests",
        "Client requests received, including rejected ones.",
        http_state.requests_total,
    )
    yield counter(
        "internal_errors",
        "Requests that failed with HTTP status 500.",
        http_state.internal_errors_total,
    )
    yield duration_histogram(
        "request_duration",
        "Time from receiving a complete request to starting its response.",
        http_state.durations,
    )
    yield counter(
        "slow_queries",
        "Queries that reached the slow-query threshold, including those that were not logged.",
        http_state.queries.slow_total,
    )
    yield counter("queries", "Queries that have ended.", sum(http_state.queries.durations.counts))
    yield counter_by(
        "query_failures",
        "Queries that ended with an error.",
        "status",
        http_state.queries.failures,
    )


def _live_query_metrics(live: LiveStatistics) -> Iterator[Metric]:
    yield gauge("live_sessions", "Open requests for live queries.", live.sessions)
    yield gauge("live_subscriptions", "Live queries in those requests.", live.subscriptions)
    yield gauge("live_memory_bytes", "Memory that live queries are charged for.", live.held_bytes)
    yield counter(
        "live_evaluations",
        "Evaluations of live queries, including those that found no change.",
        live.evaluations_total,
    )
    yield counter("live_results", "Results sent to live queries.", live.results_total)
    yield counter("live_failures", "Errors sent to live queries.", live.failures_total)


def _storage_metrics(running: RunningMember) -> Iterator[Metric]:
    policy = running.snapshots.policy
    yield gauge(
        "db_size_in_use_bytes",
        "Data that counts against the volume's limit: documents, indexes and their history.",
        policy.admission.data if policy.admission else 0,
    )
    yield gauge(
        "compaction_in_progress",
        "1 while this member is compacting its state file.",
        policy.compactor.is_running,
    )
    yield counter(
        "compactions", "Completed compactions of the state file.", policy.compactor.completed
    )
    yield gauge(
        "scrub_age_seconds",
        "Time within which the scrub has verified every part of the state on the disk.",
        running.snapshots.scrubber.age_s,
    )
    yield gauge(
        "scrub_direct_reads",
        "1 if the scrub bypasses the page cache. 0 if the file system has no direct I/O.",
        running.directory.engine.has_direct_reads,
    )


def _copy_metrics(running: RunningMember) -> Iterator[Metric]:
    yield gauge(
        "writes_slowed",
        "1 if this leader has delayed a write for a member or a compaction in the last 10 s.",
        running.snapshots.policy.is_slowing_writes,
    )
    limits = GaugeMetricFamily(
        "faunadb_write_limit_bytes_per_second",
        "Rate to which writes are slowed if they outrun a member's catch-up or a compaction.",
        labels=["receiver"],
    )
    for receiver, rate in running.snapshots.outgoing.brakes.permitted_bytes_s.items():
        limits.add_metric(["compaction" if receiver == COMPACTION else str(receiver)], round(rate))
    yield limits
    yield counter(
        "db_written_bytes",
        "Keys and values that this member has written to its state, which a write limit counts.",
        running.directory.state.written_bytes(),
    )
    yield counter(
        "copy_sent_bytes",
        "Bytes that this member has sent for snapshots and backups.",
        running.snapshots.block_reader.sent_bytes,
    )
    oldest = {copy.kind: copy for copy in reversed(running.snapshots.copies())}
    for name, field, help_text in COPY_GAUGES:
        family = GaugeMetricFamily(f"faunadb_copy_{name}", help_text, labels=["kind"])
        for kind, copy in oldest.items():
            if (value := getattr(copy, field)) is not None:
                family.add_metric([kind], float(value))
        yield family


def _memory_metrics(running: RunningMember) -> Iterator[Metric]:
    budget = running.driver.member.memory
    shares = GaugeMetricFamily(
        "faunadb_memory_share_bytes",
        "The parts into which the member divides its memory limit.",
        labels=["share"],
    )
    used = GaugeMetricFamily(
        "faunadb_memory_used_bytes",
        "Memory counted in the shares `clients` and `caches`. For `raft`, the unstored writes.",
        labels=["share"],
    )
    refusals = CounterMetricFamily(
        "faunadb_memory_refusals",
        "Requests, results, writes, unread responses and appends that did not fit in memory.",
        labels=["kind"],
    )
    in_use = {
        "clients": budget.client_bytes,
        "caches": CACHES.size_bytes,
        "raft": budget.backlog.used,
    }
    for family, values in (
        (shares, running.memory_plan.shares.items()),
        (used, in_use.items()),
        (refusals, budget.refusals.items()),
    ):
        for label, value in values:
            family.add_metric([str(label)], float(value))
        yield family


def _queue_metrics(running: RunningMember) -> Iterator[Metric]:
    run_queue = running.driver.member.state.run_queue
    workers = running.workers
    lengths = GaugeMetricFamily(
        "faunadb_queue_length",
        "Requests that wait for the event loop or a worker.",
        labels=["queue"],
    )
    refusals = CounterMetricFamily(
        "faunadb_queue_refusals",
        "Requests refused because they would have waited too long.",
        labels=["queue", "lane"],
    )
    for queue, backlog in (("event_loop", run_queue.backlog), ("worker", workers.backlog)):
        lengths.add_metric([queue], float(backlog.count))
        for lane, count in backlog.refusals.items():
            refusals.add_metric([queue, lane.name.lower()], float(count))
    yield from (lengths, refusals)
    yield duration_histogram(
        "event_loop_queue_wait",
        "Wait of each group of requests that could not run at once.",
        run_queue.backlog.waits,
    )
    yield duration_histogram(
        "worker_queue_wait", "Wait of each job for a worker.", workers.backlog.waits
    )
    yield gauge("workers_busy", "Worker processes that run a job.", workers.busy_count)
    yield gauge("workers_limit", "Maximum number of worker processes.", workers.workers_max)
    yield counter("worker_busy_seconds", "Time that workers spent on jobs.", workers.busy_s_total)
    evaluations = run_queue.evaluations
    yield gauge(
        "evaluations_paused",
        "Evaluations on the event loop that wait for their next turn.",
        len(evaluations.paused),
    )
    yield counter(
        "evaluation_pauses",
        "Evaluations on the event loop that have paused at least once.",
        evaluations.pauses_total,
    )
    yield counter(
        "evaluation_stalls",
        "Times that a query held the event loop for 0.1 s of CPU time, which moves its callers.",
        evaluations.stalls.total,
    )
    yield gauge(
        "caller_groups_moved",
        "Groups of callers and single keys that use only workers, because of a recent stall.",
        evaluations.stalls.moved_count,
    )
    yield from _password_metrics(running)


def _password_metrics(running: RunningMember) -> Iterator[Metric]:
    yield counter_by(
        "password_checks",
        "Password checks of all members that this member judged as leader: right, wrong, or refused"
        " after too many wrong passwords.",
        "result",
        running.driver.member.password_approvals.budgets.totals,
    )
    yield counter_by(
        "write_offloads",
        "Writes that this member evaluated for the leader, which accepted or ignored the result.",
        "result",
        running.driver.member.write_offload.totals,
    )
    yield counter_by(
        "password_offloads",
        "Passwords that this member hashed for the leader, which accepted or ignored the result.",
        "result",
        running.driver.member.password_offload.totals,
    )


def _load_metrics(http_state: ServerState) -> Iterator[Metric]:
    yield counter(
        "event_loop_busy_seconds",
        "Time in which the event loop ran or waited for a CPU. A rate near 1 means saturation.",
        http_state.loop_busy_s_total,
    )
    yield gauge(
        "leader_weight",
        "Share of its clients that this member wants to keep. Below 1 only on a busy leader.",
        http_state.leader_weight,
    )
    pacer = http_state.routes.pacer
    yield gauge_by(
        "background_share",
        "Share of the time that a backup may use, or the writes of an index build or bulk update.",
        "work",
        {"backup": pacer.share(BACKUP_SHARE_MIN), "write": pacer.write_share},
    )


def _tenant_metrics(running: RunningMember) -> Iterator[Metric]:
    admission = running.driver.member.admission
    workers = running.workers
    reservations = running.driver.member.leadership.reservation_counts
    for name, help_text, value in (
        (
            "requests_over_rate",
            "Requests refused by the request rate of a database.",
            admission.over_rate_total,
        ),
        (
            "requests_over_share",
            "Requests refused because their database or key had too many in flight.",
            admission.over_share_total,
        ),
        (
            "queries_preempted",
            "Long queries restarted to give their worker to another query.",
            workers.preemptions_total,
        ),
        (
            "queries_cancelled",
            "Long queries stopped by an administrator, or because their client disconnected.",
            workers.cancellations_total,
        ),
        (
            "query_shapes_evicted",
            "Query shapes whose totals were discarded to make room for others.",
            running.engine.totals.evictions_total,
        ),
        (
            "queries_over_memory",
            "Long queries that failed because they exceeded the memory limit of their worker.",
            workers.exhaustions_total,
        ),
        (
            "reservations",
            "Long writes that reserved their read set after a conflict. Only the leader counts.",
            reservations.granted,
        ),
        (
            "reservation_waits",
            "Short writes that waited for the reservation of a long write.",
            reservations.writes_delayed,
        ),
        (
            "reservation_refusals",
            "Writes that failed because they could not wait any longer for a reservation.",
            reservations.writes_refused,
        ),
    ):
        yield counter(name, help_text, value)
    storage = GaugeMetricFamily(
        "faunadb_database_storage_bytes",
        "Storage of a child database and its descendants. Reported for at most 500 databases. "
        "A path of more than 256 characters is cut off and ends with a hash.",
        labels=["database"],
    )
    for path, size_bytes in (
        running.driver.act(running.driver.member.reads.storage_by_database) or ()
    ):
        storage.add_metric([path], float(size_bytes))
    yield storage


def _background_metrics(running: RunningMember) -> Iterator[Metric]:
    leadership = running.driver.member.leadership
    yield gauge(
        "background_work_paused",
        "1 if this member was started with --pause-background-work.",
        leadership.is_background_paused,
    )
    yield counter(
        "index_build_steps",
        "Committed steps of index builds. Only the leader counts.",
        leadership.build_counts.steps,
    )
    yield counter(
        "index_build_failures",
        "Index builds that were marked as failed. Only the leader counts.",
        leadership.build_counts.failures,
    )
    survey = leadership.index_survey
    yield gauge(
        "failed_indexes",
        "Indexes and unique constraints that have failed and are not used. Only the leader counts.",
        survey.failed,
    )
    yield gauge(
        "indexes_waiting_for_space",
        "Builds and checks that wait, so that writes keep disk space. Only the leader counts.",
        leadership.indexes_waiting_for_space,
    )
    yield gauge(
        "unchecked_indexes",
        "Indexes of an earlier version that await their check. Only the leader counts.",
        survey.unchecked,
    )
    yield gauge(
        "collation_mismatch_indexes",
        "Indexes with another collation or text analysis. Only the leader counts.",
        survey.outdated,
    )


def _cache_metrics(running: RunningMember) -> Iterator[Metric]:
    programs = running.engine.programs
    callers = running.engine.callers
    yield gauge(
        "code_cache_bytes",
        "Estimated memory of the cached queries and stored code.",
        programs.size_bytes + MEMO.size_bytes,
    )
    yield gauge("caller_cache_bytes", "Estimated memory of the cached callers.", callers.size_bytes)
    lookups = CounterMetricFamily(
        "faunadb_cache_lookups",
        "Hits and misses in the `program`, `type_check`, `plan` and `caller` caches. "
        "Workers are excluded.",
        labels=["cache", "result"],
    )
    for cache, counts in (
        ("program", programs.program_lookups),
        ("type_check", programs.verdict_lookups),
        ("plan", PLAN_LOOKUPS),
        ("caller", callers.lookups),
    ):
        lookups.add_metric([cache, "hit"], float(counts.hits))
        lookups.add_metric([cache, "miss"], float(counts.misses))
    yield lookups
    columns = running.state.columns
    yield gauge("column_cache_bytes", "Memory of the column cache.", columns.size_bytes)
    yield gauge(
        "column_cache_limit_bytes",
        "The limit of the column cache, which falls as connections open.",
        columns.bytes_max(),
    )
    yield counter_by(
        "column_cache_documents",
        "Documents that the column cache has `served` to queries, or `decoded` from the store.",
        "action",
        {"served": columns.served_total, "decoded": columns.decoded_total},
    )
    yield counter(
        "column_cache_refusals",
        "Reads that found no room in the column cache. If it keeps rising, raise the memory limit.",
        columns.refused_total,
    )


def _damage_metric(running: RunningMember) -> Metric:
    latest = GaugeMetricFamily(
        "faunadb_damage_found_timestamp_seconds",
        "Unix time of the latest finding of damage to each part. It survives restarts.",
        labels=["part", "wrong_writes"],
    )
    for finding, found_s in running.findings.found_s.items():
        latest.add_metric([finding.part, "possible" if finding.may_have_written else "no"], found_s)
    return latest


def _mismatch_metrics(mismatches: RecentMismatches) -> Iterator[Metric]:
    yield counter(
        "transaction_mismatches",
        "Transactions that the leader evaluated on other data than this member has.",
        mismatches.total,
    )
    latest = GaugeMetricFamily(
        "faunadb_transaction_mismatch_timestamp_seconds",
        "Commit time of each of the latest 16 transactions that did not fit this member's data.",
        labels=["txn_ts", "documents"],
    )
    for txn_ts, each in {each.txn_ts: each for each in mismatches.latest}.items():
        names = ", ".join(document.name for document in each.documents) or "a repeated request"
        latest.add_metric([str(txn_ts), shortened(names, LABEL_CHARACTERS_MAX)], txn_ts / 1e6)
    yield latest


def _member_metrics(running: RunningMember) -> Iterator[Metric]:
    member = running.driver.member
    core = member.core
    running.driver.act(running.state.start_flush)  # Transactions are counted when they are stored.
    yield gauge("term", "Current Raft term.", core.term)
    yield gauge("is_leader", "1 if this member is the leader.", core.role is Role.LEADER)
    yield gauge("has_leader", "1 if this member knows the leader.", core.leader != 0)
    yield gauge("last_index", "Index of the last entry in the Raft log.", core.last.index)
    yield gauge("commit_index", "Index of the last committed log entry.", core.commit)
    yield counter(
        "transactions_applied",
        "Transactions applied. Several can share one log entry.",
        running.state.transactions_total,
    )
    yield counter(
        "loaded_pairs",
        "Key-value pairs that this member has stored for restores of single databases.",
        running.state.loaded_pairs_total,
    )
    yield gauge("applied_index", "Index of the last applied log entry.", member.state.applied)
    yield gauge(
        "uncommitted_bytes",
        "Size of the entries that this leader has proposed and not yet committed.",
        core.uncommitted_bytes,
    )
    yield gauge(
        "queries_pending", "Queries waiting for evaluation or commit.", member.router.pending_count
    )
    yield counter(
        "stale_reads",
        "Bounded-staleness reads that were served without contacting the leader.",
        member.router.read_points.stale.served_total,
    )
    yield from _cache_metrics(running)
    yield gauge(
        "members_diverged",
        "Members whose state hash differs from this member's.",
        len(member.coordinator.checks.differing),
    )
    yield from _mismatch_metrics(member.state.mismatches)
    yield gauge(
        "clock_skewed_members",
        "Voters whose clock is more than 1 s off. Reported by the leader.",
        len(member.coordinator.clock_skewed_voters),
    )
    time = member.cluster_clock.estimate()
    yield gauge(
        "cluster_time_offset_seconds",
        "Cluster time minus the median of the voters' wall clocks. Negative if it is behind them.",
        time.offset_us / 1e6 if time is not None else 0,
    )
    yield gauge(
        "accepting_writes",
        "1 if client writes are enabled, this is no standby, fencing allows them, and there is "
        "disk space for them.",
        member.state.is_open
        and member.state.record.standby is None
        and not member.fencing.permit.obstacle(member.state.record.role)
        and member.disk_admission.level().label == "all",
    )


def _readiness_metrics(running: RunningMember) -> Iterator[Metric]:
    core = running.driver.member.core
    readiness = running.driver.member.readiness
    yield gauge(
        "leader_commit_index",
        "The leader's commit index, as last reported to this member.",
        core.leader_commit,
    )
    yield gauge(
        "replication_lag_seconds",
        "Age of the oldest entry that the leader has committed and this member has not applied.",
        readiness.lag_s,
    )
    yield gauge(
        "behind",
        "1 while this member is not ready because it is catching up or its disk has stalled.",
        readiness.is_behind,
    )


def _latency_metrics(running: RunningMember) -> Iterator[Metric]:
    yield gauge(
        "election_timeout_seconds",
        "Current election timeout, which grows with slow disks, slow links and failed elections.",
        running.driver.member.core.election_timeout_ticks * TICK_S,
    )
    yield duration_histogram(
        "wal_fsync_duration", "Time to write and fsync one WAL batch.", running.wal.syncs
    )
    yield duration_histogram(
        "event_loop_delay", "Delay of Raft ticks past their scheduled time.", running.driver.delays
    )
    yield gauge(
        "event_loop_delay_max_seconds",
        "Longest delay of a Raft tick in the last 5 minutes.",
        running.driver.longest_delay.value,
    )
    yield gauge(
        "event_loop_cpu_max_seconds",
        "Most CPU time that the event loop used while a Raft tick waited, in the last 5 minutes.",
        running.driver.longest_cpu_time.value,
    )


class _CertificateCollector:
    def __init__(self, credentials: Credentials) -> None:
        self._credentials = credentials

    def collect(self) -> Iterator[Metric]:
        loaded = self._credentials
        expiry = GaugeMetricFamily(
            "faunadb_certificate_expiry_timestamp_seconds",
            "Unix time at which each loaded certificate expires. `use` is `member`, `client_port` "
            "or `ca`.",
            labels=("use", "fingerprint"),
        )
        uses = [("member", loaded.certificate), *(("ca", each) for each in set(loaded.trusted))]
        if loaded.api_certificate is not None:
            uses.append(("client_port", loaded.api_certificate))
        for use, certificate in uses:
            expiry.add_metric((use, certificate.fingerprint), certificate.not_after)
        yield expiry
        yield gauge(
            "certificate_files_invalid",
            "1 while the certificate files are unusable and the previous ones remain in use.",
            bool(loaded.error),
        )


def _fencing_metrics(running: RunningMember) -> Iterator[Metric]:
    member = running.driver.member
    report = fencing_report(member)
    role = member.state.record.role
    fencing = role.fencing if role.is_primary else None
    is_required = report is not None and report.is_required
    yield gauge(
        "fencing_record_usable",
        "1 if this member can use the fencing record. Absent unless the primary obeys one.",
        report.access in ("ok", "starting") if report and is_required else None,
    )
    yield gauge(
        "fencing_credentials_proved",
        "0 if this member's newest key or credentials do not work for the fencing record.",
        not report.warning if report else None,
    )
    yield gauge(
        "fencing_lease_remaining_seconds",
        "Rest of this member's lease. Absent unless this primary needs a lease to write.",
        report.lease_ms / 1000
        if report and fencing and fencing.lease_s and not fencing.is_overridden
        else None,
    )
    yield gauge(
        "fencing_overridden",
        "1 if this primary writes without having confirmed that it holds the fencing record.",
        fencing.is_overridden if fencing else None,
    )
    yield gauge(
        "fenced",
        "1 if the cluster stopped writing for another primary, and follows no source yet.",
        report.unreplicated is not None if report else None,
    )


class _StandbyCollector:
    def __init__(self, standby: StandbyReport | None) -> None:
        self._standby = standby

    def collect(self) -> Iterator[Metric]:
        standby = self._standby
        yield gauge("standby", "1 if the cluster is a standby.", standby is not None)
        replay = standby.replay if standby else None
        yield gauge(
            "standby_lag_seconds",
            "Age of the data that this member of a standby serves, including the configured delay.",
            standby.lag_ms / 1000 if standby else None,
        )
        yield gauge(
            "standby_delay_seconds",
            "The configured delay of a standby. Reported by the leader.",
            replay.delay_s if replay else None,
        )
        yield gauge(
            "standby_refused_objects",
            "Objects in the source's store that failed authentication. Reported by the leader.",
            replay.refused_objects if replay else None,
        )
        yield counter(
            "standby_store_retries",
            "Requests to the source's store that the replayer repeated. Reported by the leader.",
            replay.store_retries if replay else None,
        )
        yield gauge(
            "standby_replaying",
            "1 if the replayer is running and has no problem. Reported by the leader.",
            replay.state == "replaying" and replay.age_ms < REPLAYER_SILENT_S * 1000
            if replay
            else None,
        )


def render_metrics(
    running: RunningMember | None,
    http_state: ServerState,
    disk: DiskReport,
    credentials: Credentials,
    root_secrets: RootSecrets,
    *,
    standby: StandbyReport | None = None,
) -> bytes:
    """Return all metrics in the Prometheus text format."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(_Collector(running, http_state, disk))
    registry.register(_StandbyCollector(standby))
    registry.register(_CertificateCollector(credentials))
    registry.register(_RootSecretCollector(root_secrets))
    ProcessCollector(registry=registry)
    return generate_latest(_BoundedLabels(registry))


class _BoundedLabels:
    """The metrics of `registry`, with every label value shortened to `LABEL_CHARACTERS_MAX`."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._registry = registry

    def collect(self) -> Iterator[Metric]:
        for metric in self._registry.collect():
            for sample in metric.samples:
                for name, value in sample.labels.items():
                    sample.labels[name] = shortened(value, LABEL_CHARACTERS_MAX)
            yield metric
