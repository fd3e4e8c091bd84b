"""Startup and shutdown of the operator process.

`run` serves the health endpoints, waits for the leader election Lease, and only then starts the
watches and the controllers. All of them run in one task group. Losing the Lease stops them all,
and the process continues as a standby. A restart would cost the most CPU time just when a starved
operator has the least. A stalled watch ends the process.
"""

import asyncio
import logging
import signal
from functools import partial

from fauna_operator.clients.admin_api import AdminClient, AdminSession
from fauna_operator.clients.archiver_api import read_report
from fauna_operator.clients.database_api import DatabaseClient
from fauna_operator.clients.kube import Kube, connect
from fauna_operator.clients.lookups import scan_clusters, scan_namespaces
from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cluster.fleet import Fleet
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.controllers.database.reconciler import DatabaseReconciler
from fauna_operator.controllers.job.reconciler import JobReconciler
from fauna_operator.controllers.restore.destination import read_destination
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.controllers.role_change.reconciler import RoleChangeReconciler
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.controllers.store.reconciler import StoreReconciler
from fauna_operator.controllers.tenants.reconciler import TenantsReconciler
from fauna_operator.manager.event_handler import ARCHIVE, TENANTS, EventHandler
from fauna_operator.manager.finalizers import remove_finalizers_in_terminating_namespaces
from fauna_operator.manager.health import run_watchdog, serve_health
from fauna_operator.manager.leader_election import Lease, LeaseLost
from fauna_operator.manager.resync import run_resync
from fauna_operator.manager.watch import ShutdownRequested, WatchMonitor, run_watches
from fauna_operator.manager.watchdog import Watchdog, WatchStalled
from fauna_operator.policy import OperatorPolicy
from fauna_operator.runtime.change_tracker import ChangeTracker
from fauna_operator.runtime.clock import SteadyClock
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.runtime.node_cache import NodeCache
from fauna_operator.runtime.read_cache import ReadCache
from fauna_operator.runtime.tenant_gate import TenantGate
from fauna_operator.runtime.workqueue import WorkQueue
from fauna_operator.settings import Settings

log = logging.getLogger(__name__)


async def run(settings: Settings) -> None:
    """Run the operator until it receives a termination signal.

    Raises `WatchStalled`, inside an exception group, if it has to stop earlier.
    """
    watchdog = Watchdog()
    metrics = Metrics()
    async with (
        await connect(settings.kubeconfig) as client,
        serve_health(settings.health_port, watchdog, metrics),
    ):
        # A separate `Kube`, so that Lease renewals do not queue behind the reconcilers' calls.
        lease = Lease(
            Kube(client),
            settings.lease_namespace,
            settings.lease_name,
            settings.identity,
            watched=settings.namespaces,
        )
        kube = Kube(client, fence=lease.require_held)
        # The same for the resync. While it is late, every reconcile reads from the API, so an
        # overloaded operator would never recover.
        lister = Kube(client)
        try:
            while True:
                await _run_term(settings, kube, lease, watchdog, metrics, lister=lister)
        except* ShutdownRequested:
            if lease.is_held:
                await remove_finalizers_in_terminating_namespaces(
                    kube, settings.policy, settings.namespaces or ("",)
                )
                await lease.release()  # lets a standby take over without waiting for the expiry


async def _run_term(
    settings: Settings,
    kube: Kube,
    lease: Lease,
    watchdog: Watchdog,
    metrics: Metrics,
    *,
    lister: Kube,
) -> None:
    """Wait for the Lease and lead until it is lost. No state carries over to the next term."""
    changes = ChangeTracker()
    nodes = NodeCache(lister)
    namespaces = settings.namespaces or ("",)
    try:
        async with (
            AdminSession(fence=lease.require_held) as admin_session,
            asyncio.TaskGroup() as group,
        ):
            group.create_task(_await_signal())
            await lease.acquire()
            log.info("leading as %s", settings.identity)
            metrics.is_leader = True
            queue = _work_queue(
                kube,
                admin_session,
                metrics,
                changes,
                settings.policy,
                namespaces=namespaces,
                nodes=nodes,
            )
            monitor = WatchMonitor(watchdog, metrics, namespaces)
            handler = EventHandler(queue, changes, settings.policy.release)
            queue.is_held = handler.is_foreign
            group.create_task(lease.hold())
            group.create_task(queue.run())
            group.create_task(
                run_resync(lister, handler, namespaces, watchdog, metrics, nodes=nodes)
            )
            group.create_task(run_watches(handler, settings, monitor))
            group.create_task(run_watchdog(watchdog))
    except* LeaseLost as lost:
        log.warning("%s; waiting for the Lease again", lost.exceptions[0])
    except* WatchStalled:
        if lease.is_held:  # otherwise the whole process was stalled, not only a watch
            raise
    watchdog.reset()
    metrics.resign()


async def _await_signal() -> None:
    """Raise `ShutdownRequested` on a termination signal. kopf takes the signals while it runs."""
    received = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, received.set)
    await received.wait()
    raise ShutdownRequested


def _work_queue(
    kube: Kube,
    admin_session: AdminSession,
    metrics: Metrics,
    changes: ChangeTracker,
    policy: OperatorPolicy,
    *,
    namespaces: tuple[str, ...] = ("",),
    nodes: NodeCache | None = None,
) -> WorkQueue:
    """Return a work queue with all controllers registered."""
    locks, clock = ClusterLocks(), SteadyClock()
    fleet = Fleet(kube, namespaces, policy)
    gate = TenantGate(kube, policy)
    cache = ReadCache(kube, changes)
    scan_databases = partial(scan_namespaces, kube, "FaunaDatabase", namespaces)
    queue: WorkQueue = WorkQueue(
        {
            "FaunaCluster": lambda key: ClusterReconciler(
                kube,
                AdminClient(admin_session, key[0]),
                key,
                metrics,
                wall_clock=clock,
                changes=changes,
                fleet=fleet,
                nodes=nodes,
                read_report=partial(read_report, admin_session, key[0]),
                scan_databases=scan_databases,
                policy=policy,
            ),
            "FaunaBackup": lambda key: BackupReconciler(kube, locks, key, clock, policy=policy),
            "FaunaObjectStore": lambda key: StoreReconciler(kube, key, policy=policy),
            "FaunaRestore": lambda key: RestoreReconciler(
                kube,
                key,
                queue.wake,
                read_destination=partial(
                    read_destination, DatabaseClient(admin_session, key[0]), gate
                ),
                scan_clusters=partial(scan_clusters, kube, namespaces),
                scan_databases=scan_databases,
                policy=policy,
            ),
            "FaunaRoleChange": lambda key: RoleChangeReconciler(kube, key, clock, policy=policy),
            "FaunaScheduledBackup": lambda key: ScheduleReconciler(kube, key, clock, policy=policy),
            "Job": lambda key: JobReconciler(kube, key, policy=policy),
            "FaunaDatabase": lambda key: DatabaseReconciler(
                kube,
                DatabaseClient(admin_session, key[0]),
                key,
                gate=gate,
                tombstones=changes.tombstones,
                cache=cache,
                policy=policy,
            ),
            TENANTS: lambda key: TenantsReconciler(
                kube, DatabaseClient(admin_session, key[0]), gate, key, policy=policy
            ),
            ARCHIVE: lambda key: ArchiveReconciler(
                kube,
                key,
                changes=changes,
                read_report=partial(read_report, admin_session, key[0]),
                metrics=metrics,
                nodes=nodes,
                policy=policy,
            ),
        },
    )
    return queue
