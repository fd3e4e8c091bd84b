"""Generated sequences of deletions: a stored backup goes only through retention or on request.

The shipped reconcilers run only when the shipped event handler wakes them or they ask for it. Users
delete any objects in any order, apply their manifests again, and change `keep` and the cluster's
protection. The operator crashes and restarts. The Job that expires backups runs the shipped code.
A ledger that knows only the users' actions and the store's contents judges every backup that
disappears.
"""

import asyncio
from contextlib import suppress

import msgspec
from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.errors import OperatorError
from fauna_operator.manager.event_handler import ARCHIVE, EventHandler
from fauna_operator.model import names
from fauna_operator.model.api.units import epoch
from fauna_operator.model.objects import Manifest
from fauna_operator.runtime.change_tracker import ChangeTracker
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.workqueue import WorkQueue
from faunadb.backup.manifest import Retention
from faunadb.backup.retention import expire, set_kept
from faunadb.backup.verify import discard
from support.backup.history import History, minute
from support.effort import examples
from support.k8s.api_faults import Crash
from support.k8s.copies import deep_copy
from support.k8s.fake_archiver import no_report
from support.k8s.fake_jobs import (
    CLUSTER,
    CLUSTER_ID,
    LABELS,
    NAMESPACE,
    PARTS,
    BackupEnvironment,
    backup,
    new_environment,
)
from support.recoverability.fakes import MemoryObjectStore

EXAMPLES = examples(15)
BACKUP, SCHEDULE = "FaunaBackup", "FaunaScheduledBackup"
KINDS = (BACKUP, SCHEDULE, names.KIND, "Job", "Pod", "Secret")
KEEP_LAST, DAY_S = 2, 86_400
POSITION = st.integers(0, 11)


class Environment(BackupEnvironment):
    """Mirrors the complete backups in a real object store, for `faunadb backup expire`."""

    def __init__(self) -> None:
        super().__init__(**vars(new_environment()))
        self.mirror, self.mirrored = MemoryObjectStore(), set[str]()

    def expire_backups(self, spared: set[str]) -> None:
        for gone in self.mirrored - self.complete():
            discard(self.mirror, CLUSTER_ID, gone)
        for new in self.complete() - self.mirrored:
            at = (epoch(self.created[new]) * 1e6 - minute(0)) / 60e6
            policy = msgspec.json.decode(self.policies[new] or "null", type=Retention | None)
            History(self.mirror, cluster_id=CLUSTER_ID).write(0).backup(new, at, retention=policy)
        self.mirrored = self.complete()
        for each in self.mirrored:
            set_kept(self.mirror, CLUSTER_ID, each, kept=each in self.kept)
        for deleted in expire(self.mirror, CLUSTER_ID, spared, self.now)[1]:
            del self.store[deleted]

    def complete(self) -> set[str]:
        return {backup_id for backup_id, parts in self.store.items() if parts > PARTS}


class Queue(WorkQueue):
    """Collects the objects that are due for a reconcile."""

    def __init__(self) -> None:
        super().__init__({})
        self.due: set[tuple[str, str]] = set()

    def wake(self, kind: str, namespace: str, name: str) -> None:
        self.due.add((kind, name))


class Machine(RuleBasedStateMachine):
    """A cluster with a manual backup, a base backup and a daily schedule."""

    @initialize(policy=st.sampled_from([{}, {"deletionPolicy": "Delete"}]), protected=st.booleans())
    def begin(self, policy: Manifest, protected: bool) -> None:
        self.runner, self.env = asyncio.Runner(), Environment()
        self.manifests = deep_copy(self.env.objects)
        base = backup("base")
        base["metadata"]["labels"] = {**LABELS, names.COMPONENT: names.BASE_BACKUP}
        spec = {
            "schedule": "@daily",
            "startingDeadline": "24h",
            "retention": {"keepLast": KEEP_LAST},
            "template": {"spec": backup(**policy)["spec"]},
        }
        self.manifests |= {
            (BACKUP, "manual"): backup("manual", **policy),
            (BACKUP, "base"): base,
            (SCHEDULE, "daily"): {"kind": SCHEDULE, "metadata": {"name": "daily"}, "spec": spec},
        }
        self.seen: list[str] = []  # the IDs of all complete backups so far, oldest first
        self.stored: set[str] = set()
        self.requested: set[str] = set()
        self.kept: set[str] = set()
        self.restart_operator()
        self.protect(protected)
        self.apply_manifests()
        self.work(25)
        self.pass_days(KEEP_LAST)

    @rule()
    def restart_operator(self) -> None:
        self.queue, self.locks = Queue(), ClusterLocks()
        self.handler = EventHandler(self.queue, ChangeTracker())

    @rule(writes=st.integers(0, 5))
    def crash_soon(self, writes: int) -> None:
        self.env.faults.crash_after = writes

    @rule()
    def lose_response(self) -> None:
        self.env.faults.lose_response = True

    @rule(rounds=st.integers(1, 12))
    def work(self, rounds: int) -> None:
        for _ in range(rounds):
            before = self.env.last_id, len(self.env.log)
            self.runner.run(self._reconcile_due())
            self.env.step()
            self._check_store()
            is_running = any(pod["status"]["phase"] == "Running" for pod in self._objects("Pod"))
            is_idle = before == (self.env.last_id, len(self.env.log)) and not is_running
            if is_idle:
                return

    @rule(days=st.integers(1, 2))
    def pass_days(self, days: int) -> None:
        for _ in range(days):
            self.env.now += DAY_S
            self.env.remove("Job", f"{CLUSTER}-expire-backups")  # its time to live has passed
            self.work(20)

    @rule(position=POSITION, kind=st.sampled_from([BACKUP, *KINDS]))
    def delete_object(self, kind: str, position: int) -> None:
        if found := self._objects(kind):
            self._delete(found[position % len(found)])

    @rule(kinds=st.permutations(KINDS), rounds=st.integers(0, 3))
    def delete_everything(self, kinds: list[str], rounds: int) -> None:
        for kind in kinds:
            for item in self._objects(kind):
                self._delete(item)
            self.work(rounds)

    @rule()
    def apply_manifests(self) -> None:
        for key, manifest in self.manifests.items():
            if key not in self.env.objects:
                self.env.put(manifest)

    @rule(protected=st.booleans())
    def protect(self, protected: bool) -> None:
        """Change the protection. It holds in every order once the operator has noticed it."""
        for cluster in self._objects(names.KIND):
            self.manifests[names.KIND, CLUSTER]["spec"]["deletionProtection"] = protected
            self._edit(cluster, deletionProtection=protected)
            self.is_protected = protected
            self.work(5 * protected)

    @rule(position=POSITION, keep=st.booleans())
    def set_keep(self, position: int, keep: bool) -> None:
        found = [each for each in self._objects(BACKUP) if self._is_complete(each)]
        if found:
            item = found[position % len(found)]
            self._edit(item, keep=keep)
            self.kept.discard(item["status"]["backupID"])
            if keep:
                self.work(10)
            if keep and item["status"].get("keepMarker") == "Stored":
                self.kept.add(item["status"]["backupID"])

    def teardown(self) -> None:
        """Check that every deletion ends, and that retention reaches backups without objects."""
        if not hasattr(self, "env"):
            return
        with self.runner:
            self._check_end()

    def _check_end(self) -> None:
        self.env.faults = type(self.env.faults)()
        self.apply_manifests()
        self.work(40)
        runs = {each for each in self.stored if each.startswith("daily-")}
        self.pass_days(KEEP_LAST + 2)
        backups = self._objects(BACKUP)
        assert [] == [each for each in backups if "deletionTimestamp" in each["metadata"]]
        assert set() == (runs & self.stored) - self.env.kept

    async def _reconcile_due(self) -> None:
        for kind in KINDS:
            self.handler.record_list(kind, "", self._objects(kind))
        for kind, name in sorted(self.queue.due):
            if kind not in (BACKUP, SCHEDULE, ARCHIVE):
                continue
            try:
                with suppress(OperatorError):
                    if await self._reconciler(kind, name).reconcile() is None:
                        self.queue.due.discard((kind, name))
            except Crash:
                self.restart_operator()
                return

    def _reconciler(self, kind: str, name: str) -> Reconciler:
        if kind == BACKUP:
            return BackupReconciler(self.env, self.locks, (NAMESPACE, name), lambda: self.env.now)
        if kind == ARCHIVE:
            key = NAMESPACE, name
            return ArchiveReconciler(self.env, key, lambda: self.env.now, read_report=no_report)
        return ScheduleReconciler(self.env, (NAMESPACE, name), lambda: self.env.now)

    def _check_store(self) -> None:
        stored = self.env.complete()
        self.seen += sorted(stored - self.stored)
        for gone in self.stored - stored:
            assert gone not in self.kept, f"{gone} was kept"
            assert gone in self.requested or self._has_expired(gone), f"{gone} was lost"
        self.stored = stored

    def _has_expired(self, backup_id: str) -> bool:
        """Return whether the schedule covers a backup, and enough later ones have been taken."""
        later = self.seen[self.seen.index(backup_id) + 1 :]
        counted = "daily-" if backup_id.startswith("daily-") else ("daily-", "base-")
        displacing = [each for each in later if each.startswith(counted)]
        return not backup_id.startswith("manual-") and len(displacing) >= KEEP_LAST

    def _delete(self, item: Manifest) -> None:
        is_request = item["kind"] == BACKUP and item["spec"].get("deletionPolicy") == "Delete"
        if is_request and self._is_complete(item) and not self.is_protected:
            self.requested.add(item["status"]["backupID"])
        self.env.remove(item["kind"], item["metadata"]["name"])

    def _edit(self, item: Manifest, **spec: bool) -> None:
        item["spec"] |= spec
        item["metadata"]["generation"] += 1
        item["metadata"]["resourceVersion"] += "-edited"

    def _objects(self, kind: str) -> list[Manifest]:
        return [item for key, item in sorted(self.env.objects.items()) if key[0] == kind]

    def _is_complete(self, item: Manifest) -> bool:
        is_deleted = "deletionTimestamp" in item["metadata"]
        return item.get("status", {}).get("phase") == "Completed" and not is_deleted


Machine.TestCase.settings = settings(
    max_examples=EXAMPLES,
    stateful_step_count=20,
    deadline=None,
    phases=[Phase.generate],  # shrinking takes minutes
)
TestMachine = Machine.TestCase
