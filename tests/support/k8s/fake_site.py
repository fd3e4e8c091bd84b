"""An extension of `fake_standby` to one of two sites, with data, object stores and an operator.

Each site has an API server of its own and one FaunaCluster of one member (`site_members`). The
sites share only the stores and the bucket of the fencing record. The archiver, the replayer and the
Jobs use the stores that the operator has selected. Backups expire by the shipped code.
"""

import contextlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any
from unittest import mock

import msgspec

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.archive.expiry import BackupExpiry
from fauna_operator.controllers.archive.observe import observe as observe_archive
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.controllers.database.act import CREATE_DATABASE, DELETE_DATABASE
from fauna_operator.controllers.database.observe import SETTINGS_QUERY
from fauna_operator.controllers.database.reconciler import DatabaseReconciler
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.controllers.role_change.reconciler import RoleChangeReconciler
from fauna_operator.controllers.schedule.reconciler import ScheduleReconciler
from fauna_operator.errors import OperatorError, Refused, Stale, Unreachable
from fauna_operator.model import Desired, MemberResponse, names
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.api.units import iso
from fauna_operator.model.backups import ArchiverReport, SourceCluster, store_hash
from fauna_operator.model.objects import ANY_LABELS, Labels, Manifest
from fauna_operator.model.references import STORE_KIND, Referents
from fauna_operator.model.role_changes import KIND
from fauna_operator.policy import DEFAULT_POLICY
from fauna_operator.render.backups import archive_deployment, parse_cluster, tls_secret
from fauna_operator.render.identity import ROLE_ENTRY
from fauna_operator.runtime.node_cache import NodeCache
from fauna_operator.runtime.reconciler import Reconciler
from fauna_operator.runtime.writer import ResourceWriter
from faunadb.backup.manifest import MANIFEST, Retention
from faunadb.backup.retention import expire, set_kept
from faunadb.backup.verify import discard
from faunadb.model.role import Role, newest, seeded
from faunadb.node.admin.models import ReplayState
from faunadb.store.replicated.metadata import StateMetadata
from faunadb_sim.fencing.records import RecordBucket
from support.backup.history import History, minute
from support.job_results import example
from support.k8s import fake_jobs
from support.k8s.fake_cluster import NAME, ClusterEnvironment
from support.k8s.fake_restore import POD, RESTORE, RESTORED_LAST, RestoreEnvironment
from support.k8s.fake_standby import HEALTHY_ARCHIVE, StandbyEnvironment
from support.k8s.site_members import REQUESTS, Change, Data, Members, Point, position_at
from support.recoverability.fakes import MemoryObjectStore

BACKUP, DATABASE, SCHEDULE = "FaunaBackup", "FaunaDatabase", "FaunaScheduledBackup"
IDENTITY = "ConfigMap", f"{NAME}-identity"
RESTORE_CLOCK = f"{RestoreReconciler.__module__}.time"
REPLAYER_START_S = 24  # from the change that a new replayer needs to its first report
ARCHIVER_START_S = 24  # from a change of the store until the new one has all writes
EXPIRY_CHECK_S = 3_600

Flags = dict[str, str]


@dataclass
class Folder:
    """The archive of one cluster in a store. Each of the `points` can be restored."""

    cluster_id: str
    site: str
    role: Role = field(default_factory=Role)
    has_moved: bool = False
    until_s: float = 0.0  # the last recoverable Unix time
    points: list[Point] = field(default_factory=list)


@dataclass
class Store:
    """An object store, whose `folders` are keyed by cluster ID, oldest first."""

    is_up: bool = True
    folders: dict[str, Folder] = field(default_factory=dict)
    objects: MemoryObjectStore = field(default_factory=MemoryObjectStore)  # the backups

    def of(self, site: str) -> list[Folder]:
        return [folder for folder in self.folders.values() if folder.site == site]

    @property
    def backups(self) -> list[str]:
        """The complete backups as "cluster ID/backup ID", oldest first."""
        return [key.rpartition("/")[0] for key in self.objects.data if key.endswith(MANIFEST)]


@dataclass
class Site(StandbyEnvironment):
    """The Kubernetes cluster of a site. `name` is also its namespace."""

    name: str = ""
    stores: dict[str, Store] = field(default_factory=dict)  # by the name of the bucket
    records: RecordBucket = field(default_factory=RecordBucket)
    reaches_records: bool = True
    incarnations: dict[int, Members] = field(default_factory=dict)
    changes: list[Change] = field(default_factory=list)  # of all incarnations and cluster IDs
    cluster_id: str = ""  # of the cluster that `incarnations` and `groups` describe
    store: Store | None = None  # of the archiver, if there is one
    source: tuple[Store, str] | None = None  # of the replayer: the store and the other site
    buckets: dict[str, str] = field(default_factory=dict)  # by FaunaObjectStore, even a deleted one
    replays_from_s: float = 0.0
    archives_from_s: float = 0.0
    archived_index: int = 0
    job_expiries: dict[str, float] = field(default_factory=dict)  # by UID

    @property
    def cluster(self) -> Manifest | None:
        return self.objects.get((names.KIND, NAME))

    @property
    def status(self) -> Manifest:
        found: Manifest = (self.cluster or {}).get("status", {})
        return found

    @property
    def serving(self) -> Members | None:
        """The incarnation that is open and has a leader."""
        is_open = (number for number, group in self.groups.items() if group.open)
        return next((self._members(number) for number in is_open if self.leader_of(number)), None)

    @property
    def is_writable(self) -> bool:
        return (members := self.serving) is not None and members.is_writable

    def current_incarnation(self) -> int:
        return int(self.status.get("incarnation", max(self.groups, default=1)))

    def now_us(self) -> int:
        return round(self.now() * 1e6)

    def names_of(self, kind: str) -> list[str]:
        return [key[1] for key in self.objects if key[0] == kind]

    def parse(self, cluster: Manifest) -> tuple[Desired, SourceCluster]:
        """Return a FaunaCluster as the archive controller sees it."""
        specs = {name: self.objects[STORE_KIND, name]["spec"] for name in self.names_of(STORE_KIND)}
        referents = Referents(msgspec.convert(specs, dict[str, BackupStore]))
        source = parse_cluster(cluster, DEFAULT_POLICY.member_image, referents)
        assert source is not None
        return Desired.from_resource(cluster, DEFAULT_POLICY.member_image, referents), source

    # -- Kubernetes API ------------------------------------------------------------------------

    def put(self, manifest: Manifest) -> Manifest:
        stored = super().put(manifest)
        live = self.objects[manifest["kind"], manifest["metadata"]["name"]]
        for metadata in (stored["metadata"], live["metadata"]):
            metadata |= {"namespace": self.name, "creationTimestamp": iso(self.now())}
        return stored

    async def get(self, kind: str, namespace: str, name: str) -> Manifest | None:
        if kind == STORE_KIND and (kind, name) not in self.objects:  # even if the catalog has it
            return None
        return await super().get(kind, namespace, name)

    async def create(self, manifest: Manifest) -> Manifest:
        return await ClusterEnvironment.create(self, manifest)

    async def find(self, kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Manifest]:
        if kind == POD and names.BACKUP in labels:
            jobs = [each["metadata"]["name"] for each in await self.find("Job", namespace, labels)]
            found = [await self.find(POD, namespace, {names.JOB_NAME: job}) for job in jobs]
            return [pod for pods in found for pod in pods]
        if kind != POD or labels.get(names.COMPONENT) != "archive" or self.cluster is None:
            return await super().find(kind, namespace, labels)
        deployment = archive_deployment(*self.parse(self.cluster))
        metadata, spec = deployment["metadata"], deployment["spec"]["template"]["spec"]
        metadata["ownerReferences"] = [{"kind": "ReplicaSet", "name": f"{metadata['name']}-1"}]
        status = {"phase": "Running", "podIP": "10.0.1.1"}
        return [{"metadata": metadata, "spec": spec, "status": status}]

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Manifest:
        key = manifest["kind"], manifest["metadata"]["name"]
        if key[0] not in (KIND, BACKUP, DATABASE):
            return await super().patch(manifest, apply=apply, status=status)
        loses_response, self.faults.lose_response = self.faults.lose_response, False
        stored = await ClusterEnvironment.patch(self, manifest, apply=apply, status=status)
        if (finalizers := manifest["metadata"].get("finalizers")) is not None:
            stored["metadata"]["finalizers"] = list(finalizers)
            self.objects[key]["metadata"]["finalizers"] = list(finalizers)
            if "deletionTimestamp" in stored["metadata"]:
                self.remove(*key)
        self.faults.lose_response = loses_response
        self._check_and_propose()
        return stored

    async def delete(
        self,
        kind: str,
        namespace: str,
        name: str,
        preconditions: Manifest,
        grace_s: int | None = None,
    ) -> None:
        if kind != BACKUP:
            await super().delete(kind, namespace, name, preconditions, grace_s)
            return
        self._begin_write(f"delete {kind} {name}")
        if (kind, name) not in self.objects:
            raise Stale(f"{name} is gone")
        self._check_preconditions(self.objects[kind, name], preconditions)
        self.remove(kind, name)
        self._check_and_propose()

    def remove(self, kind: str, name: str) -> None:
        """Delete an object and those that it owns. One with a finalizer is only marked."""
        live = self.objects[kind, name]
        if not live["metadata"].get("finalizers"):
            self.collect_garbage(self.objects.pop((kind, name))["metadata"]["uid"])
        elif "deletionTimestamp" not in live["metadata"]:
            self._bump_version(live)["metadata"]["deletionTimestamp"] = iso(self.now())

    def collect_garbage(self, owner: str) -> None:
        for key, item in list(self.objects.items()):
            owners = {each["uid"] for each in item["metadata"].get("ownerReferences") or ()}
            if owner in owners and key in self.objects:
                self.remove(*key)

    # -- The members' APIs ---------------------------------------------------------------------

    async def get_status(self, address: Address) -> MemberResponse:
        response = await RestoreEnvironment.get_status(self, address)
        if response.role != "leader":
            return response
        return self._members(response.incarnation).respond(response)

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        loses_response, self.faults.lose_response = self.faults.lose_response, False
        await RestoreEnvironment.post(self, address, path, body)
        if path in REQUESTS:
            await self._members(self._disk(address.member_id).incarnation).administer(path, body)
        self.faults.lose_response = loses_response
        self._check_and_propose()

    async def query(self, _connection: object, _database: str, fql: str, **_: object) -> Manifest:
        """Stand for the client API, as the controller of FaunaDatabases uses it."""
        if (members := self.serving) is None:
            raise Unreachable("connection refused")
        if fql in (CREATE_DATABASE, DELETE_DATABASE):
            self._begin_write(fql)
            if not members.is_writable:
                raise Refused("the cluster is read-only", code="400")
            members.write("create" if fql == CREATE_DATABASE else "drop")
            self._check_and_propose()
        if fql == SETTINGS_QUERY:
            return {"data": {} if members.data.has_database else None}
        return {"data": {"roles": [], "keys": []}, "schema_version": 1}

    async def read_report(self, _ip: str) -> ArchiverReport:
        return ArchiverReport(self.cluster_id, self.current_incarnation(), self.archived_index)

    def _members(self, number: int) -> Members:
        """Return an incarnation that has a leader, with the process that its pod asks for."""
        members, group = self.incarnations[number], self.groups[number]
        pod = self.objects[POD, f"{NAME}-{self.leader_of(number)}"]
        if members.pod_uid != pod["metadata"]["uid"]:
            flags = _flags(pod["spec"])
            bucket = self.records if "--fencing-store" in flags else None
            site, since_us = flags.get("--fencing-site", ""), self.standby_since_us()
            members.start(pod["metadata"]["uid"], bucket, site, since_us)
        if members.link is not None:
            members.link.is_cut = not self.reaches_records
        if members.record.open_for_clients != group.open:
            members.record = msgspec.structs.replace(members.record, open_for_clients=group.open)
        members.last_index = group.last
        return members

    def standby_since_us(self) -> int:
        """Return what a member would find in the file of its role."""
        entry = self.objects.get(IDENTITY, {}).get("data", {}).get(ROLE_ENTRY, "{}")
        role = msgspec.json.decode(entry, type=Role)
        return 0 if role.is_primary else role.changed_us

    # -- Archiver and replayer -----------------------------------------------------------------

    def follow_operator(self) -> None:
        """Do the work of the archive controller with the spec that is in effect."""
        if self.cluster is None or "clusterID" not in self.status:
            self.store = self.source = None
            return
        spec, source = self.parse(self.cluster)[0].spec, None
        store = self._store_at(spec.backup.storage) if spec.backup.storage else None
        if self.store is not None and store is not self.store:
            self.archives_from_s = self.seconds + ARCHIVER_START_S
        self.store = store
        if spec.standby_source and self.status.get("role") == names.STANDBY:
            other = spec.standby_source.cluster_name.partition("/")[0]
            source = self._store_at(spec.standby_source.storage), other
        if source is None or self.source is None or source[0] is not self.source[0]:
            self.replays_from_s = self.seconds + REPLAYER_START_S
        self.source = source
        if self.status["clusterID"] != self.cluster_id:
            self.cluster_id, self.latest_writer = self.status["clusterID"], 0
            self.groups, self.archived_index = {}, 0
            empty = Members(self, self.cluster_id, 1, Data(self.cluster_id), StateMetadata())
            self.incarnations = {1: empty}
        if ("Secret", tls_secret(NAME)) not in self.objects:
            metadata = {"name": tls_secret(NAME), "labels": fake_jobs.LABELS}
            self.put({"kind": "Secret", "metadata": metadata})
        if store is not None:
            self._report_archive(self.cluster, store, spec.backup.storage)

    def _report_archive(self, cluster: Manifest, store: Store, storage: BackupStore | None) -> None:
        folder = store.folders.get(self.cluster_id)
        self.status["internal"]["store"] = {"hash": store_hash(self.cluster_id, storage)}
        self.status["backup"] = {"lastRecoverableTime": iso(folder.until_s)} if folder else {}
        broken = {"status": "False", "reason": "StoreUnavailable"}
        health = HEALTHY_ARCHIVE if store.is_up else HEALTHY_ARCHIVE | broken
        if (entries := self.status.get("conditions")) and health not in entries:
            entries[:] = [*(each for each in entries if each["type"] != health["type"]), health]
            self._bump_version(cluster)

    def _store_at(self, storage: BackupStore | None) -> Store:
        assert storage is not None
        return self.stores[storage.as_dict["s3"]["bucket"]]

    def commit_writes(self) -> None:
        super().commit_writes()
        for number in self.groups:
            if self.leader_of(number):
                self._members(number).step()
        if (members := self.serving) is None:
            return
        if members.is_writable:
            members.write()
        if self.store is not None and self.store.is_up and self.seconds >= self.archives_from_s:
            folders, cluster_id = self.store.folders, self.cluster_id
            folder = folders.setdefault(cluster_id, Folder(cluster_id, self.name))
            folder.role = newest(folder.role, members.role)
            folder.has_moved, folder.until_s = False, self.now()
            if folder.points[-1:] != [members.point]:
                folder.points.append(members.point)
            self.archived_index = members.last_index

    def stored_source(self) -> Folder | None:
        """Return the archive that the replayer would follow, even if it cannot read it."""
        folders = self.source[0].of(self.source[1]) if self.source else []
        return folders[-1] if folders else None

    def read_source(self) -> tuple[Point, Role] | ReplayState | None:
        if self.source is None or self.seconds < self.replays_from_s:
            return None
        if not self.source[0].is_up:
            return "store_unavailable"
        folder = self.stored_source()
        return (folder.points[-1], folder.role) if folder else "waiting_for_source"

    # -- Jobs ----------------------------------------------------------------------------------

    def run_kubelets(self) -> None:
        super().run_kubelets()
        for (kind, name), job in list(self.objects.items()):
            if kind == "Job" and job.get("status") and "ttlSecondsAfterFinished" in job["spec"]:
                expiry = self.seconds + job["spec"]["ttlSecondsAfterFinished"]
                if self.job_expiries.setdefault(job["metadata"]["uid"], expiry) < self.seconds:
                    self.remove(kind, name)

    def _run_backup(self, backup: Manifest) -> None:
        """Leave it to its controller."""

    def _run_job(self, job: Manifest) -> None:
        pod = job["spec"]["template"]["spec"]
        flags, verb = _flags(pod), pod["containers"][0]["args"][1]
        store = self.stores[flags["--store"].removeprefix("s3://")]
        if not store.is_up and verb in ("keep", "delete"):  # They would be repeated without end.
            return
        run = getattr(self, f"_job_{verb.replace('-', '_')}")
        result = run(job, store, flags) if store.is_up else None
        self.inspections[job["metadata"]["name"]] = result or {}
        outcome = "Failed" if result is None else "Complete"
        job["status"] = {"conditions": [{"type": outcome, "status": "True"}]}

    def _job_create(self, _job: Manifest, store: Store, flags: Flags) -> Manifest:
        cluster_id, backup_id = flags["--cluster-id"], flags["--backup-id"]
        policy = msgspec.json.decode(flags.get("--retention", "null"), type=Retention | None)
        history = History(store.objects, f"{self.name}/{NAME}", cluster_id).write(0)
        history.backup(backup_id, (self.now_us() - minute(0)) / 60e6, retention=policy)
        set_kept(store.objects, cluster_id, backup_id, kept="--keep" in flags)
        return fake_jobs.result(backup_id, flags["--verify"], cluster_id=cluster_id)

    def _job_keep(self, _job: Manifest, store: Store, flags: Flags) -> Manifest:
        kept = "--release" not in flags
        set_kept(store.objects, flags["--cluster-id"], flags["--backup-id"], kept=kept)
        return example("keep", kept=kept)

    def _job_delete(self, _job: Manifest, store: Store, flags: Flags) -> Manifest:
        if "--only-incomplete" not in flags:
            discard(store.objects, flags["--cluster-id"], flags["--backup-id"])
        return example("delete")

    def _job_expire(self, job: Manifest, store: Store, flags: Flags) -> Manifest:
        arguments = job["spec"]["template"]["spec"]["containers"][0]["args"]
        spared = {each.removeprefix("--spare=") for each in arguments}
        expire(store.objects, flags["--cluster-id"], spared, self.now())
        return example("expire")

    def _job_mark_moved(self, _job: Manifest, store: Store, flags: Flags) -> Manifest:
        if folder := store.folders.get(flags["--cluster-id"]):
            folder.has_moved = True
        return example("mark-moved")

    def _job_find_cluster(self, _job: Manifest, store: Store, flags: Flags) -> Manifest:
        if not (folders := store.of(self.name)):
            return example("find-cluster absent")
        role = msgspec.to_builtins(newest(*(folder.role for folder in folders)))
        if "--role-only" in flags:
            return example("find-cluster role", role=role, has_moved=folders[-1].has_moved)
        found = example("find-cluster restorable", role=role, has_moved=folders[-1].has_moved)
        latest = {"clusterID": folders[-1].cluster_id, "backupID": str(len(folders[-1].points) - 1)}
        return found | {"source": found["source"] | latest}

    def _job_restore(self, job: Manifest, store: Store, flags: Flags) -> Manifest | None:
        """Restore a point of an archive. The ID of a backup is its position among the points."""
        named = store.of(flags.get("--from-cluster", "").partition("/")[0])
        folder = store.folders.get(flags.get("--from-cluster-id", ""), named[-1] if named else None)
        if folder is None:
            return None
        position = min(int(flags.get("--backup-id", len(folder.points))), len(folder.points) - 1)
        point, number = folder.points[position], int(flags["--incarnation"])
        fields = {"index": RESTORED_LAST, "txn_ts": point.data.last_us, "backup_id": str(position)}
        fields["from_cluster_id"] = folder.cluster_id
        if "--dry-run" in flags:
            fields["from_incarnation"] = point.incarnation
            return example("dry run by ID", **fields, target_index=RESTORED_LAST, subfolder="")
        RestoreEnvironment._run_job(self, job)
        if "status" not in job:  # its volume is gone
            return None
        role = folder.role if folder.cluster_id == self.cluster_id else Role()
        if "--standby" in flags:
            seed = position_at(point, point.archive)
            record = StateMetadata(role=seeded(self.now_us()), standby=seed)
        else:
            own = point if role.was_demoted_at(point.demoted_us) else point._replace(demoted_us=0)
            standby = None if role.is_primary else position_at(own, "")
            record = StateMetadata(role=role, standby=standby)
        self.incarnations[number] = Members(self, self.cluster_id, number, point.data, record)
        return example("restore by ID", **fields, state_hash="ab")


class SiteOperator:
    """The operator process of a site, with the shipped reconcilers.

    An object other than the cluster is reconciled only after a change, or when it has asked for it.
    """

    def __init__(self, site: Site) -> None:
        self._site, locks = site, ClusterLocks()
        client: Any = site
        self._cluster = ClusterReconciler(
            site,
            site,
            (site.name, NAME),
            clock=lambda: site.seconds,
            wall_clock=site.now,
            read_report=site.read_report,
        )
        self._reconcilers: dict[str, Callable[[tuple[str, str]], Reconciler]] = {
            KIND: lambda key: RoleChangeReconciler(site, key, site.now),
            RESTORE: lambda key: RestoreReconciler(site, key, lambda *_: None),
            SCHEDULE: lambda key: ScheduleReconciler(site, key, site.now),
            BACKUP: lambda key: BackupReconciler(site, locks, key, site.now),
            DATABASE: lambda key: DatabaseReconciler(site, client, key, site.now),
        }
        self._asleep: dict[tuple[str, str], tuple[object, float]] = {}  # the state, and until when
        self._expiry_due_s = site.seconds + EXPIRY_CHECK_S

    async def reconcile(self) -> None:
        """Reconcile the objects that are due, and then the cluster."""
        site = self._site
        for kind in self._reconcilers:
            for name in site.names_of(kind):
                with contextlib.suppress(OperatorError):
                    await self._reconcile(kind, name)
        with contextlib.suppress(OperatorError):
            await self._cluster.reconcile()
            if site.seconds >= self._expiry_due_s and site.cluster is not None:
                await self._expire_backups(site.cluster)
        site.follow_operator()

    async def _reconcile(self, kind: str, name: str) -> None:
        site = self._site
        if (kind, name) not in site.objects:
            return
        watched = [(kind, name), *((BACKUP, n) for n in site.names_of(BACKUP) if kind == SCHEDULE)]
        state = [site.objects[key]["metadata"]["resourceVersion"] for key in watched]
        state += [site.status.get("role"), site.status.get("incarnation")]
        seen, until_s = self._asleep.pop((kind, name), (None, 0.0))
        if seen != state or until_s <= site.seconds:
            clock = mock.patch(RESTORE_CLOCK, time=site.now) if kind == RESTORE else None
            with clock or contextlib.nullcontext():
                delay_s = await self._reconcilers[kind]((site.name, name)).reconcile()
            until_s = site.seconds + (float("inf") if delay_s is None else delay_s)
        self._asleep[kind, name] = state, until_s

    async def _expire_backups(self, cluster: Manifest) -> None:
        site, (desired, source) = self._site, self._site.parse(cluster)
        jobs = len(site.names_of("Job"))
        observed = await observe_archive(
            site, site.read_report, desired, cluster, source, nodes=NodeCache(site)
        )
        writer = ResourceWriter(site, DEFAULT_POLICY, cluster)
        await BackupExpiry(site).reconcile(writer, observed, site.now())
        self._expiry_due_s = site.seconds + (
            EXPIRY_CHECK_S if len(site.names_of("Job")) > jobs else 15
        )


def _flags(pod: Manifest) -> Flags:
    return dict(each.partition("=")[::2] for each in pod["containers"][0]["args"])
