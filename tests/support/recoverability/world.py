"""The shipped archiver, backup commands and archive controller, connected to `fakes.py`.

The archive controller runs against a fake API server. `World` stands in for the other controllers
and the kubelet: it starts the archiver that the Deployment describes, and runs a command for each
FaunaBackup, restore and new cluster.
"""

import asyncio
import tempfile
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any, NamedTuple
from unittest import mock

import click
import msgspec

from fauna_operator.errors import Unreachable
from fauna_operator.model import names
from fauna_operator.model.api.units import iso
from fauna_operator.model.backups import KIND, ArchiverReport
from fauna_operator.model.objects import Manifest
from faunadb.backup.archive.archive_retention import trim_periodically
from faunadb.backup.archive.archiver import ArchiveLimits, Archiver
from faunadb.backup.archive_format import Incarnation, TargetUnreachable
from faunadb.backup.create import BackupContext, BackupOptions, make_backup
from faunadb.backup.encrypted_store import EncryptedStore
from faunadb.backup.monitor.checker import StoreChecker
from faunadb.backup.progress import Progress
from faunadb.backup.stores.object_store import ObjectStore, StoreFailed
from faunadb.backup.verify import discard
from faunadb.cli.backup import commands, find_cluster, restore, run, runner, selection, settings
from faunadb.errors import Corrupt
from faunadb.raft.entries import Entry
from support.k8s.fake_archiver import ArchivedCluster
from support.k8s.fake_jobs import CLUSTER, CLUSTER_ID, NAMESPACE, STORAGE, backup
from support.k8s.stores import store_ref, store_spec
from support.recoverability.fakes import Members, MemoryObjectStore, State, VirtualLoop

NAME = f"{NAMESPACE}/{CLUSTER}"
FAILURES = (Corrupt, StoreFailed, TargetUnreachable)  # how a command can fail
LIMITS = ArchiveLimits(poll_s=2.5)


def _ignore(*_args: object, **_fields: object) -> None:
    pass


class Start(NamedTuple):
    """The beginning of an incarnation. Cluster time can be ahead of the clock."""

    clock_us: int
    cluster_us: int
    state: State


class ArchiverPod:
    """The tasks of `faunadb backup archive`. It is also their connection to the current members."""

    def __init__(self, world: World, template: Manifest) -> None:
        self.template, self._world = template, world
        objects, cluster_id = world.encrypted(world.store), world.cluster_id
        archives = "--check-only" not in template["spec"]["containers"][0]["args"]
        source: Any = self
        self.archiver = archiver = Archiver(
            cluster_id, objects, source, LIMITS, _ignore, cluster=NAME
        )
        self.checker = StoreChecker(objects, archiver.status, archives=archives)

        async def retention() -> None:
            await archiver.has_connected.wait()
            await trim_periodically(objects, cluster_id, _ignore)

        work = archiver.run() if archives else archiver.follow_incarnation()
        self.tasks = [*map(world.loop.create_task, (work, self.checker.run(), retention()))]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._world.members, name)


class World(ArchivedCluster):
    """A FaunaCluster, and the model of its data.

    `model` has the states of the current cluster ID, each with the time at which it began.
    `starts` has the beginning of each of its incarnations, by number.
    """

    members: Members

    def __init__(self, loop: VirtualLoop, folder: Path, seed: int, *, has_key: bool) -> None:
        self.loop, self._folder, self._random = loop, folder, Random(seed)
        self._key_dir = folder / "keys" if has_key else None
        if self._key_dir:
            self._key_dir.mkdir()
            (self._key_dir / "current").write_text("11" * 32)
        self.failing: set[str] = set()
        self._stores: dict[str, MemoryObjectStore] = defaultdict(
            lambda: MemoryObjectStore(failing=self.failing)
        )
        self.pod: ArchiverPod | None = None
        self.cluster_id = CLUSTER_ID
        self.model: list[tuple[int, State]] = []
        self.starts: dict[int, Start] = {}
        self._backed_up_logs: dict[str, list[Entry]] = {}  # by backup ID
        self._backups: dict[str, Manifest] = {}  # the status of each FaunaBackup that has data
        super().__init__(archive={"enabled": True})
        self._start(1, None)

    @property
    def store(self) -> MemoryObjectStore:
        return self._store_of(store_spec(self.spec["backup"]["storeRef"]))

    def _store_of(self, storage: Manifest) -> MemoryObjectStore:
        return self._stores[storage["s3"].get("prefix", "")]

    def encrypted(self, objects: ObjectStore) -> ObjectStore:
        return EncryptedStore(objects, self._key_dir)

    def backups(self) -> list[Manifest]:
        return [item for (kind, _), item in self.env.objects.items() if kind == KIND]

    def write(self) -> None:
        self.members.write()
        self.model.append((self.members.state.last_ts, self.members.state))

    def set_prefix(self, prefix: str) -> None:
        self.spec["backup"]["storeRef"] = store_ref({"s3": {**STORAGE["s3"], "prefix": prefix}})

    def advance(self, seconds: float) -> None:
        """Let Kubernetes act, let time pass, and reconcile."""
        deployment = self.env.objects.get(("Deployment", f"{CLUSTER}-archive"))
        template = deployment["spec"]["template"] if deployment else None
        if self.pod and self.pod.template != template:
            self.stop_archiver(flushes=True)
        if template and self.pod is None and self._is_current(template):
            self.roll_out()
            self.pod = ArchiverPod(self, template)
        self._run_backup_jobs()
        self.loop.run_until_complete(asyncio.sleep(seconds))
        for task in self.pod.tasks if self.pod else ():
            assert not task.done(), f"the archiver has crashed: {task.exception()!r}"
        self.reconcile()

    def reconcile(self) -> None:
        self.env.now = self.loop.now_us() / 1e6
        self.loop.run_until_complete(self._reconciler.reconcile())

    def _is_current(self, template: Manifest) -> bool:
        return f"--cluster-id={self.cluster_id}" in template["spec"]["containers"][0]["args"]

    def stop_archiver(self, *, flushes: bool) -> None:
        pod, self.pod = self.pod, None
        if pod is None:
            return
        for task in pod.tasks:
            task.cancel()
        self.loop.run_until_complete(asyncio.wait(pod.tasks))
        if flushes:
            with suppress(StoreFailed):
                self.loop.run_until_complete(pod.archiver.finish())

    async def _report(self, _ip: str) -> ArchiverReport:
        if self.pod is None:
            raise Unreachable("connection refused")
        status, recovery = msgspec.to_builtins(
            (self.pod.archiver.status(), self.pod.checker.recovery())
        )
        return msgspec.convert({**status, "recovery": recovery}, ArchiverReport)

    # ------------------------------------------------------------ commands

    def command(self, command: click.Command, store: ObjectStore, *args: str) -> Manifest:
        """Run a command on `store` and return its result. Raises one of `FAILURES`."""
        result: Manifest = {}

        def run_work(_name: str, _options: object, work: Callable[..., object]) -> None:
            result.update(msgspec.to_builtins(work(self._context(store))))

        def fail(_code: int, reason: str, detail: str, **_fields: object) -> None:
            raise TargetUnreachable(reason, detail)

        with (
            mock.patch.multiple(run, run_command=run_work, fail=fail),
            mock.patch.multiple(restore, run_command=run_work),
            mock.patch.multiple(find_cluster, run_command=run_work),
            mock.patch.multiple(selection, fail=fail),
            mock.patch.multiple(settings, fail=fail),
            mock.patch.multiple(runner, fail=fail, open_store=lambda *_: store),
        ):
            command.main(["--store=s3://backups", *args], standalone_mode=False)
        return result

    def restore(self, store: ObjectStore, *args: str) -> Manifest:
        """Run `faunadb backup restore` into a temporary directory. Raises one of `FAILURES`."""
        member = f"--cluster-id={self.cluster_id}", "--incarnation=99", "--member-id=9", "--name=a"
        with tempfile.TemporaryDirectory(dir=self._folder) as folder:
            return self.command(commands.restore, store, f"--data-dir={folder}", *member, *args)

    def _context(self, store: ObjectStore) -> BackupContext:
        return BackupContext(self.encrypted(store), Progress(_ignore), self._random.randbytes)

    def _run_backup_jobs(self) -> None:
        """Take the pending backups, and delete the data of the deleted ones."""
        live = {item["metadata"]["uid"]: item for item in self.backups()}
        for uid, status in [*self._backups.items()]:
            if uid not in live:
                with suppress(StoreFailed):
                    store = self._store_of(status["storage"])
                    discard(store, status["clusterID"], status["backupID"])
                    del self._backups[uid]
        for uid, item in live.items():
            if "status" not in item:
                item["status"] = self._backups[uid] = self._back_up(f"b-{uid}")

    def _back_up(self, backup_id: str) -> Manifest:
        """Take a backup, and return the status of its FaunaBackup."""
        now = iso(self.loop.now_us() / 1e6)
        self._backed_up_logs[backup_id] = self.members.log
        status = {
            "backupID": backup_id,
            "clusterID": self.cluster_id,
            "incarnation": self.members.incarnation.number,
            "storage": store_spec(self.spec["backup"]["storeRef"]),
            "startedAt": now,
            "completedAt": now,
        }
        options = BackupOptions(
            self.cluster_id, backup_id, "checksum", self._folder, self.members, cluster=NAME
        )
        try:
            taken = make_backup(options, self._context(self.store))
        except StoreFailed as error:
            return status | {"error": str(error)}
        snapshot = {"snapshotIndex": taken.index, "snapshotTime": iso(taken.last_ts / 1e6)}
        return status | snapshot | {"verifiedAt": now}

    # ------------------------------------------------------------ new incarnations

    def restore_in_place(self, *args: str) -> None:
        """Replace the data by a restored point, unless the restore fails."""
        args += f"--from-cluster-id={self.cluster_id}", f"--min-timestamp={self.members.issued_us}"
        with suppress(*FAILURES):
            restored = self.restore(self.store, *args)
            self._start(self.members.incarnation.number + 1, restored)

    def recreate(self, source: Manifest | None) -> None:
        """Replace the FaunaCluster by one that starts from the result of a search, or empty."""
        self.stop_archiver(flushes=False)
        resource = self.env.objects[names.KIND, CLUSTER]
        self.env.remove(names.KIND, CLUSTER)
        self.cluster_id, self.model = self._random.randbytes(16).hex(), []
        available = [{"type": "Available", "status": "True"}]
        status = {"members": resource["status"]["members"], "conditions": available}
        self.env.put({**resource, "status": {**status, "clusterID": self.cluster_id}})
        restored = None
        if source:
            ids = f"--from-cluster-id={source['clusterID']}", f"--backup-id={source['backupID']}"
            restored = self.restore(self.store, *ids, f"--target-index={source['index']}")
        self._start(1, restored)

    def _start(self, number: int, restored: Manifest | None) -> None:
        """Start an incarnation. A restored one is backed up before it accepts writes."""
        began_us = max(self.loop.now_us(), self.members.issued_us + 1) if self.model else 0
        log: list[Entry] = []
        ceiling = 0
        if restored:
            source = self._backed_up_logs[restored["backup_id"]]
            log, ceiling = source[: restored["index"]], restored["ts_ceiling"]
        incarnation = Incarnation(number, self._random.randbytes(16).hex())
        self.members = Members(incarnation, self.loop.now_us, log, ceiling)
        self.status["incarnation"] = number
        self.model.append((began_us, self.members.state))
        self.starts[number] = Start(self.loop.now_us(), began_us, self.members.state)
        if restored:
            assert self.members.state == (restored["txn_ts"], restored["state_hash"])
            self.env.put(backup(f"restored-{incarnation.salt[:8]}"))
            self._run_backup_jobs()
        self.members.open()
