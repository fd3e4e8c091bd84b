"""Tests of change tracking and event dispatch.

A reconciler reads from the API server only after a change, and never writes on the basis of a
cached observation.
"""

import asyncio
from dataclasses import dataclass
from typing import Any

import pytest

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.cluster.reconciler import IDLE_S, LEADER_POLL_S, ClusterReconciler
from fauna_operator.manager.event_handler import EventHandler
from fauna_operator.model import MemberResponse, names
from fauna_operator.runtime.change_tracker import CACHE_TTL_S, LIST_AGE_S_MAX, ChangeTracker
from fauna_operator.runtime.workqueue import WorkQueue
from support.k8s.fake_archiver import no_report
from support.k8s.fake_cluster import (
    NAME,
    NAMESPACE,
    ClusterEnvironment,
    conditions,
    converge,
    new_environment,
    resource,
)

KEY = (NAMESPACE, NAME)
POD = ("Pod", NAMESPACE, "orders-1")


@dataclass
class ReadCountingEnvironment(ClusterEnvironment):
    """An environment that counts reads from its API server."""

    read_count: int = 0
    status_count: int = 0
    cut_off: int = 0  # a running member that the leader cannot reach

    def alive(self) -> set[int]:
        return super().alive() - {self.cut_off}

    async def get_status(self, address: Address) -> MemberResponse:
        self.status_count += 1
        return await super().get_status(address)

    def _begin_read(self) -> None:
        self.read_count += 1
        super()._begin_read()


class Clock:
    """A clock that advances only when the test sets `now_s`."""

    now_s = 0.0

    def __call__(self) -> float:
        return self.now_s


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def changes(clock: Clock) -> ChangeTracker:
    created = ChangeTracker(clock)
    created.expect([("Pod", "")])
    created.record_list("Pod", "", ())
    return created


@pytest.fixture
def env() -> ReadCountingEnvironment:
    created = ReadCountingEnvironment()
    created.put(resource())
    asyncio.run(converge(created, ClusterReconciler(created, created, KEY)))
    return created


def idle_reconciler(
    env: ClusterEnvironment, changes: ChangeTracker, clock: Clock
) -> ClusterReconciler:
    """Return a reconciler that has run once and found nothing to do."""
    cluster = ClusterReconciler(env, env, KEY, changes=changes, clock=clock)
    assert (LEADER_POLL_S if env.leader() else IDLE_S) == asyncio.run(cluster.reconcile())
    return cluster


def read_count(env: ReadCountingEnvironment, cluster: ClusterReconciler) -> int:
    """Reconcile once, and return the number of API server reads."""
    before = env.read_count
    asyncio.run(cluster.reconcile())
    return env.read_count - before


def test_idle_cluster_reads_api_server_only_after_a_change(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    cluster = idle_reconciler(env, changes, clock)

    idle = read_count(env, cluster)
    changes.record(POD, "2", KEY)

    assert (0, True, 0) == (idle, read_count(env, cluster) > 5, read_count(env, cluster))


@pytest.mark.parametrize("owner", [("default", "other"), KEY])
def test_change_invalidates_only_affected_clusters(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock, owner: tuple[str, str]
) -> None:
    cluster = idle_reconciler(env, changes, clock)

    changes.record(POD, "1", owner)

    assert (owner == KEY) == (read_count(env, cluster) > 0)


def test_quorum_loss_is_detected_without_kubernetes_event(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    cluster = idle_reconciler(env, changes, clock)
    for member_id in (1, 2):
        pvc = env.objects["PersistentVolumeClaim", f"data-{NAME}-{member_id}"]
        env.directories.pop(pvc["metadata"]["uid"])

    assert read_count(env, cluster) > 0
    clock.now_s += 16  # longer than an election
    asyncio.run(cluster.reconcile())
    assert "True" != conditions(env)["Available"][0]


def test_only_the_leader_is_polled_between_idle_reconciles(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    cluster, counts = idle_reconciler(env, changes, clock), []

    for _ in range(10):
        clock.now_s += LEADER_POLL_S
        env.status_count = 0
        assert 0 == read_count(env, cluster)
        counts.append(env.status_count)

    assert [1, 1, 1, 1, 3] * 2 == counts


@pytest.mark.sampled(1)
@pytest.mark.parametrize("member_id", [1, 2], ids=["leader", "follower"])
def test_isolated_member_leaves_and_rejoins_the_services_at_the_next_poll(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock, member_id: int
) -> None:
    def selected(kind: str, name: str) -> list[int]:
        selector = env.objects[kind, name]["spec"]["selector"]
        wanted = selector.get("matchLabels", selector).items()
        pods = {number: env.objects["Pod", f"{NAME}-{number}"] for number in (1, 2, 3)}
        return [n for n, pod in pods.items() if wanted <= pod["metadata"]["labels"].items()]

    cluster, others = idle_reconciler(env, changes, clock), sorted({1, 2, 3} - {member_id})
    env.cut_off = member_id
    clock.now_s += LEADER_POLL_S
    asyncio.run(cluster.reconcile())

    assert others == selected("Service", NAME)
    assert others == selected("Service", f"{NAME}-read")
    assert others == selected("PodDisruptionBudget", NAME)
    assert [1, 2, 3] == selected("Service", f"{NAME}-members")

    asyncio.run(converge(env, cluster))
    status = env.objects[names.KIND, NAME]["status"]
    assert "Isolated" == status["members"][member_id - 1]["state"]
    assert ("False", "MembersNotReady") == conditions(env)["Ready"]

    env.cut_off = 0
    clock.now_s += LEADER_POLL_S
    asyncio.run(cluster.reconcile())
    assert [1, 2, 3] == selected("Service", NAME)


def test_reconciler_rereads_before_acting(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    """After a lost event, it must not act on its cached observation."""
    cluster = idle_reconciler(env, changes, clock)
    resource = env.objects[names.KIND, NAME]
    resource["spec"]["paused"] = True  # no event is delivered for this change
    env._bump_version(resource)
    written = len(env.log)
    env.voters.pop(3)
    clock.now_s += IDLE_S

    asyncio.run(cluster.reconcile())

    assert {"status"} >= set(env.log[written:])


def test_cached_observation_expires(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    """This eventually picks up changes that no watch reports."""
    cluster = idle_reconciler(env, changes, clock)

    clock.now_s += CACHE_TTL_S
    changes.record_list("Pod", "", ())

    assert read_count(env, cluster) > 0


def test_blocked_cluster_rereads_until_unblocked(changes: ChangeTracker, clock: Clock) -> None:
    """A user's Secret has no operator label, so no watch reports its creation."""
    env = new_environment(auth={"rootSecret": {"name": "mine"}})
    asyncio.run(converge(env, ClusterReconciler(env, env, KEY)))
    cluster = idle_reconciler(env, changes, clock)
    assert ("False", "RootSecretMissing") == conditions(env)["Ready"]

    env.put(
        {
            "kind": "Secret",
            "metadata": {"name": "mine"},
            "data": {"secret": "YS1yb290LXNlY3JldC00a1A5elE3bQ=="},
        }
    )
    asyncio.run(converge(env, cluster))

    assert ("True", "AllMembersReady") == conditions(env)["Ready"]


def test_own_watermark_update_does_not_invalidate_cache(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    env.idle_entries = env.ts_ceiling = 5
    idle_reconciler(env, changes, clock)  # a member's first watermark is written immediately
    resource, object_key = env.objects[names.KIND, NAME], (names.KIND, NAMESPACE, NAME)
    changes.record(object_key, resource["metadata"]["resourceVersion"], KEY)
    for entry in resource["status"]["internal"]["memberWatermarks"]:
        entry["observedAt"] = "2026-01-01T00:00:00Z"
    written, env.idle_entries, env.ts_ceiling = len(env.log), 9, 9

    cluster = idle_reconciler(env, changes, clock)
    changed = changes.record(object_key, resource["metadata"]["resourceVersion"], KEY)

    assert (["status"], False) == (env.log[written:], changed)
    assert 0 == read_count(env, cluster)


def test_unschedulable_replacement_rereads_only_on_an_event(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    env.nodes = 3
    del env.objects["PersistentVolumeClaim", f"data-{NAME}-2"]
    cluster = ClusterReconciler(env, env, KEY, changes=changes, clock=clock)
    asyncio.run(converge(env, cluster))
    assert "Unschedulable" == conditions(env)["Ready"][1]

    idle = read_count(env, cluster)
    changes.record(POD, "2", KEY)
    after_event = read_count(env, cluster)
    clock.now_s += IDLE_S

    assert (0, True, 0) == (idle, after_event > 0, read_count(env, cluster))


def test_unschedulable_new_member_requeues_at_idle_interval(env: ReadCountingEnvironment) -> None:
    env.nodes = 3
    env.objects[names.KIND, NAME]["spec"]["replicas"] = 5
    cluster = ClusterReconciler(env, env, KEY)
    asyncio.run(converge(env, cluster))

    assert IDLE_S == asyncio.run(cluster.reconcile())


def test_cache_is_bypassed_when_relist_is_overdue(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    cluster = idle_reconciler(env, changes, clock)

    clock.now_s += LIST_AGE_S_MAX + 1

    assert [True, True] == [read_count(env, cluster) > 0 for _ in range(2)]


def test_archive_reconciler_reads_only_after_a_change(
    env: ReadCountingEnvironment, changes: ChangeTracker, clock: Clock
) -> None:
    reconciler, found = ArchiveReconciler(env, KEY, clock, changes, read_report=no_report), []
    for record in (False, False, True, False):
        if record:
            changes.record(("Secret", NAMESPACE, "orders-ca"), "2", KEY)
        before = env.read_count
        asyncio.run(reconciler.reconcile())
        found.append(env.read_count > before)

    assert [True, False, True, False] == found


def test_object_missing_from_list_counts_as_change(changes: ChangeTracker) -> None:
    """This catches deletions while a watch was down. Other namespaces are not affected."""
    changes.record(POD, "1", KEY)
    changes.record(("Pod", "elsewhere", "orders-1"), "1", ("elsewhere", NAME))
    before = changes.count(KEY)

    affected = changes.record_list("Pod", NAMESPACE, set())

    assert ({KEY}, 1) == (affected, (changes.count(KEY) or 0) - (before or 0))
    assert 1 == changes.count(("elsewhere", NAME))


def test_any_different_resource_version_counts_as_change(changes: ChangeTracker) -> None:
    """A watch may repeat a version, and a restored etcd may return to an earlier one."""
    changed = [changes.record(POD, version, KEY) for version in ("7", "7", "3", "", "", "3")]
    assert [True, False, True, True, False, True] == changed


class RecordingQueue(WorkQueue):
    """A work queue that only records the calls of `wake`."""

    def __init__(self) -> None:
        super().__init__({})
        self.names: list[str] = []

    def wake(self, kind: str, namespace: str, name: str) -> None:
        self.names.append(f"{kind} {namespace}/{name}")


def item(name: str, spec: dict[str, Any] | None = None, **labels: str) -> dict[str, Any]:
    metadata = {"namespace": "default", "name": name, "resourceVersion": "1"}
    labelled = {f"fauna.dev/{key}": value for key, value in labels.items()}
    return {"metadata": {**metadata, "labels": labelled}, "spec": spec or {}}


@pytest.mark.parametrize(
    ("kind", "manifest", "expected"),
    [
        (
            "FaunaCluster",
            item("a"),
            ["FaunaCluster default/a", "ClusterArchive default/a", "ClusterTenants default/a"],
        ),
        ("Pod", item("a-1", cluster="a"), ["FaunaCluster default/a"]),
        ("Service", item("a", cluster="a"), ["FaunaCluster default/a"]),
        ("Secret", item("a", cluster="a"), ["FaunaCluster default/a", "ClusterArchive default/a"]),
        (
            "Job",
            item("b-backup", cluster="a", backup="b"),
            ["FaunaCluster default/a", "FaunaBackup default/b"],
        ),
        (
            "FaunaBackup",
            item("b", {"clusterRef": {"name": "a"}}, schedule="s"),
            ["FaunaBackup default/b", "FaunaScheduledBackup default/s", "ClusterArchive default/a"],
        ),
        (
            "FaunaRestore",
            item("r", {"target": {"inPlace": {"clusterRef": {"name": "a"}}}}),
            ["FaunaRestore default/r"],
        ),
        (
            "FaunaScheduledBackup",
            item("s", {"template": {"spec": {"clusterRef": {"name": "a"}}}}),
            ["FaunaScheduledBackup default/s"],
        ),
    ],
    ids=lambda given: given if isinstance(given, str) else "",
)
def test_event_wakes_related_reconcilers_once_per_version(
    kind: str, manifest: dict[str, Any], expected: list[str]
) -> None:
    queue = RecordingQueue()
    handler = EventHandler(queue, ChangeTracker())

    for _ in range(2):
        handler.enqueue(kind, manifest)

    assert expected == queue.names


def test_accepted_restore_wakes_its_cluster() -> None:
    """Without this, an idle cluster starts the restore only at its next periodic reconcile."""
    queue = RecordingQueue()
    restore = item("r", {"target": {"inPlace": {"clusterRef": {"name": "a"}}}})

    EventHandler(queue, ChangeTracker()).enqueue(
        "FaunaRestore", {**restore, "status": {"phase": "Accepted"}}
    )

    assert ["FaunaRestore default/r", "FaunaCluster default/a"] == queue.names


@pytest.mark.parametrize("is_own_write", [False, True])
@pytest.mark.parametrize(
    ("kind", "spec"),
    [
        ("FaunaCluster", {}),
        ("FaunaRestore", {"target": {"inPlace": {"clusterRef": {"name": "a"}}}}),
        ("FaunaRestore", {"target": {"database": {"clusterRef": {"name": "a"}}}}),
    ],
)
def test_new_phase_of_a_cluster_or_its_restore_wakes_its_databases(
    kind: str, spec: dict[str, Any], is_own_write: bool
) -> None:
    """Without this, the Secrets keep their invalid keys until the next periodic reconcile."""
    queue = RecordingQueue()
    handler = EventHandler(queue, ChangeTracker())
    for namespace, name, cluster in (
        ("default", "local", "a"),
        ("default", "neighbour", "b"),
        ("web", "tenant", "default/a"),
        ("web", "namesake", "a"),
        ("default", "deleted", "a"),
    ):
        database = item(name, {"clusterRef": {"name": cluster}})
        database["metadata"]["namespace"] = namespace
        handler.enqueue("FaunaDatabase", database)
    handler.enqueue("FaunaDatabase", database, deleted=True)
    woken = []
    for version, phase in enumerate(("Restoring", "Restoring", "Completed"), 1):
        changed = {**item("a", spec), "status": {"phase": phase}}
        changed["metadata"]["resourceVersion"] = str(version)
        if is_own_write:
            handler.changes.record_own_write((kind, "default", "a"), str(version - 1), str(version))
        queue.names.clear()
        handler.enqueue(kind, changed)
        woken.append([name for name in queue.names if name.startswith("FaunaDatabase")])

    own = ["FaunaDatabase default/local", "FaunaDatabase web/tenant"]
    assert [own, [], own] == woken


@pytest.mark.parametrize("change", ["watched", "missing from a list"])
def test_changed_store_invalidates_and_wakes_the_clusters_of_its_namespace(
    changes: ChangeTracker, change: str
) -> None:
    queue, store = RecordingQueue(), item("backups")
    handler, elsewhere = EventHandler(queue, changes), item("b")
    elsewhere["metadata"]["namespace"] = "other"
    for kind, each in (
        ("FaunaObjectStore", store),
        ("FaunaCluster", item("a")),
        ("FaunaCluster", elsewhere),
    ):
        handler.enqueue(kind, each)
    before = changes.count(("default", "a"))
    queue.names.clear()

    if change == "watched":
        handler.enqueue("FaunaObjectStore", store, deleted=True)
    else:
        handler.record_list("FaunaObjectStore", "", [])

    assert before != changes.count(("default", "a"))
    woken = set(queue.names) - {"FaunaObjectStore default/backups"}
    assert {"FaunaCluster default/a", "ClusterArchive default/a"} == woken


def test_pod_missing_from_list_wakes_its_cluster() -> None:
    queue = RecordingQueue()
    handler = EventHandler(queue, ChangeTracker())
    handler.record_list("Pod", "", [item("a-1", cluster="a")])
    queue.names.clear()

    handler.record_list("Pod", "", [])

    assert ["FaunaCluster default/a"] == queue.names


def test_empty_cluster_label_affects_no_other_namespace(changes: ChangeTracker) -> None:
    before = changes.count(KEY)
    labels = {names.CLUSTER: ""}
    metadata = {"name": "a", "namespace": "guest", "resourceVersion": "1", "labels": labels}

    EventHandler(RecordingQueue(), changes).enqueue("Secret", {"metadata": metadata})

    assert before == changes.count(KEY)
