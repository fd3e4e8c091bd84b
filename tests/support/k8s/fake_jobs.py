"""An in-memory model of Kubernetes Jobs and an object store for testing the backup controllers.

The model implements the operator's Kubernetes client. It tracks the data in the store and the pods
that are writing to it, and raises `InvariantViolation` on an unsafe write.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec

from fauna_operator.errors import Refused, Stale
from fauna_operator.model import names
from fauna_operator.model.api.common import has_foreign_status
from fauna_operator.model.api.units import epoch, iso
from fauna_operator.model.backups import FINALIZER
from fauna_operator.model.objects import Manifest, termination
from support.job_results import example
from support.k8s.api_faults import FaultyApiServer
from support.k8s.copies import deep_copy
from support.k8s.stores import store_ref

NAMESPACE, CLUSTER = "default", "orders"
CLUSTER_ID = "6f1c2b0e9a7d4f53b8e1d2c3a4f5e607"
STORAGE = {"s3": {"bucket": "backups", "credentials": {"secretName": "s3"}}}
LABELS = {names.CLUSTER: CLUSTER, names.MANAGED_BY: names.OPERATOR}
MUTABLE_STATUS = ("phase", "conditions", "observedGeneration", "expired", "keepMarker")
PARTS = 3  # a backup pod writes this many parts, then the manifest


@dataclass
class BackupEnvironment(FaultyApiServer):
    """A fake Kubernetes namespace with a Job controller and an object store."""

    # Backup ID -> parts written. PARTS + 1 means that the manifest is written too.
    store: dict[str, int] = field(default_factory=dict)
    created: dict[str, str] = field(default_factory=dict)  # backup ID -> its manifest's time
    policies: dict[str, str] = field(default_factory=dict)  # backup ID -> its `--retention`
    kept: set[str] = field(default_factory=set)  # the IDs of the backups with a keep marker
    now: float = 1_800_000_000.0
    terminating: bool = False  # whether the namespace is being deleted
    # (exit code, termination message) with which the next running pods exit immediately.
    forced_exits: list[tuple[int, str]] = field(default_factory=list)

    # -- Kubernetes API ------------------------------------------------------------------------

    async def create(self, manifest: Manifest) -> Manifest:
        key = (manifest["kind"], manifest["metadata"]["name"])
        self._begin_write(f"create {key[0]} {key[1]}")
        if key in self.objects:
            raise Stale(f"{key} exists")
        if self.terminating:
            raise Refused("the namespace is being terminated", code="403")
        if key[0] == "Job" and names.BACKUP in manifest["metadata"]["labels"]:
            self._check_job(manifest)
        stored = self.put(manifest)
        self._check_and_propose()
        return stored

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Manifest:
        key = (manifest["kind"], manifest["metadata"]["name"])
        self._begin_write(f"patch {key[0]} {key[1]}")
        live = self.objects.get(key)
        if live is None and apply:
            stored = self.put(manifest)
            self._check_and_propose()
            return stored
        if live is None:
            raise Stale(f"{key} is gone")
        self._check_preconditions(live, manifest["metadata"])
        live |= {part: manifest[part] for part in ("data", "spec") if part in manifest}
        if annotations := manifest["metadata"].get("annotations"):
            live["metadata"].setdefault("annotations", {}).update(annotations)
        if "finalizers" in manifest["metadata"]:
            live["metadata"]["finalizers"] = list(manifest["metadata"]["finalizers"])
        self._bump_version(live)
        stored = deep_copy(live)
        self._collect_garbage()
        self._check_and_propose()
        return stored

    async def replace_status(self, resource: Manifest) -> Manifest:
        self._begin_write(f"status {resource['metadata']['name']}")
        key = (resource["kind"], resource["metadata"]["name"])
        live = self.objects.get(key)
        if live is None:
            raise Stale(f"{key} is gone")
        self._check_preconditions(live, resource["metadata"])
        old, new = live.get("status", {}), resource["status"]
        if old.get("completedAt") and not has_foreign_status(live):
            frozen_fields = {k: v for k, v in old.items() if k not in MUTABLE_STATUS}
            self._check_invariant(
                frozen_fields.items() <= new.items(), "the status of a finished backup was changed"
            )
        live["status"] = deep_copy(new)
        self._bump_version(live)
        self._check_and_propose()
        return deep_copy(live)

    async def delete(
        self,
        kind: str,
        namespace: str,
        name: str,
        preconditions: Manifest,
        grace_s: int | None = None,
    ) -> None:
        self._begin_write(f"delete {kind} {name}")
        live = self.objects.get((kind, name))
        if live is None:
            raise Stale(f"{name} is gone")
        self._check_preconditions(live, preconditions)
        self.remove(kind, name)
        self._check_and_propose()

    # -- Actions of users and Kubernetes controllers -------------------------------------------

    def put(self, manifest: Manifest) -> Manifest:
        """Store an object as the API server would."""
        stored = deep_copy(manifest)
        stored["metadata"].setdefault("namespace", NAMESPACE)
        stored["metadata"]["uid"] = f"{self._next_id():08x}-uid"
        stored["metadata"]["generation"] = 1
        stored["metadata"]["creationTimestamp"] = iso(self.now)
        self._bump_version(stored)
        self.objects[manifest["kind"], manifest["metadata"]["name"]] = stored
        return deep_copy(stored)

    def remove(self, kind: str, name: str) -> None:
        """Delete an object as a user would. Finalizers delay the deletion."""
        live = self.objects.get((kind, name))
        if live is None:
            return
        if live["metadata"].get("finalizers"):
            live["metadata"].setdefault("deletionTimestamp", iso(self.now))
            self._bump_version(live)
        else:
            del self.objects[kind, name]
        self._collect_garbage()

    def end_namespace(self) -> None:
        """Start deleting the namespace: reject new objects and delete the existing ones."""
        self.terminating = True
        self.objects["Namespace", NAMESPACE] = {
            "kind": "Namespace",
            "metadata": {"name": NAMESPACE, "deletionTimestamp": iso(self.now)},
        }
        for kind, name in list(self.objects):
            if kind != "Namespace":
                self.remove(kind, name)

    def step(self) -> None:
        """Advance every Job and every pod by one step."""
        for (kind, name), item in list(self.objects.items()):
            if kind == "Job" and (kind, name) in self.objects:
                self._sync_job(name, item)
        for (kind, name), item in list(self.objects.items()):
            if kind == "Pod" and (kind, name) in self.objects:
                self._step_pod(item)
        self._collect_garbage()

    def kill_pod(self) -> bool:
        """Kill one running pod, and return whether there was one."""
        for (kind, _), pod in self.objects.items():
            if kind == "Pod" and pod["status"]["phase"] == "Running":
                _terminate(pod, 137, "")
                return True
        return False

    def expire_backups(self, spared: set[str]) -> None:
        """Stand for `faunadb backup expire`. Nothing expires unless a subclass implements it."""

    def status(self, name: str) -> Manifest:
        found: Manifest = self.objects["FaunaBackup", name].get("status", {})
        return found

    # -- Internals -----------------------------------------------------------------------------

    def _check_job(self, manifest: Manifest) -> None:
        """Check that the Job's backup is recorded in the status and that no other one is
        running.
        """
        backup = manifest["metadata"]["labels"][names.BACKUP]
        status = self.objects.get(("FaunaBackup", backup), {}).get("status", {})
        args = _job_args(manifest)
        self._check_invariant(
            args["--backup-id"] == status.get("backupID"),
            "Job created before its backup ID was recorded",
        )
        self._check_invariant(
            not status.get("completedAt") or args["verb"] in ("delete", "keep"),
            "finished backup was run again",
        )
        if args["verb"] == "create":
            busy = {labels[names.BACKUP] for labels in self._active_backups()} - {backup}
            self._check_invariant(not busy, f"{backup} and {busy} run together")

    def _active_backups(self) -> Iterator[Mapping[str, str]]:
        """Yield the labels of running backup pods and unfinished backup Jobs."""
        yield from self._writers()
        for (kind, _), item in self.objects.items():
            labels = item["metadata"].get("labels", {})
            active = kind == "Job" and not item.get("status", {}).get("conditions")
            if active and labels.get(names.COMPONENT) == "backup" and not _verifies(item):
                yield labels

    def _writers(self) -> Iterator[Mapping[str, str]]:
        for (kind, _), item in self.objects.items():
            labels = item["metadata"].get("labels", {})
            running = kind == "Pod" and item["status"]["phase"] == "Running"
            if running and labels.get(names.COMPONENT) == "backup" and not _verifies(item):
                yield labels

    def _sync_job(self, name: str, job: Manifest) -> None:
        status = job.setdefault("status", {})
        if any(each["type"] in ("Complete", "Failed") for each in status.get("conditions", ())):
            return
        pods = [
            pod
            for (kind, _), pod in self.objects.items()
            if kind == "Pod" and job["metadata"]["uid"] in _owner_uids(pod)
        ]
        phases = [pod["status"]["phase"] for pod in pods]
        status["failed"] = phases.count("Failed")
        age_s = self.now - epoch(job["metadata"]["creationTimestamp"])
        if age_s > job["spec"]["activeDeadlineSeconds"]:
            for pod in pods:
                if pod["status"]["phase"] == "Running":
                    _terminate(pod, 143, "")
            _finish_job(status, "Failed", "DeadlineExceeded")
        elif "Succeeded" in phases:
            _finish_job(status, "Complete", "")
        elif any(_fails_job(job, pod) for pod in pods):
            _finish_job(status, "Failed", "PodFailurePolicy")
        elif status["failed"] > job["spec"]["backoffLimit"]:
            _finish_job(status, "Failed", "BackoffLimitExceeded")
        elif "Running" not in phases:
            template = job["spec"]["template"]
            owner = {"kind": "Job", "uid": job["metadata"]["uid"], "controller": True}
            self.put(
                {
                    "kind": "Pod",
                    "metadata": {
                        "name": f"{name}-{self._next_id()}",
                        "labels": template["metadata"]["labels"],
                        "ownerReferences": [owner],
                    },
                    "spec": template["spec"],
                    "status": {"phase": "Running"},
                }
            )
        self._bump_version(job)

    def _step_pod(self, pod: Manifest) -> None:
        """Simulate one step of the pod's `faunadb` command."""
        if pod["status"]["phase"] != "Running":
            return
        if self.forced_exits:
            _terminate(pod, *self.forced_exits.pop(0))
            return
        args = _job_args({"spec": {"template": {"spec": pod["spec"]}}})
        backup = args.get("--backup-id", "")
        if args["verb"] == "expire":
            flags = (flag.partition("=") for flag in pod["spec"]["containers"][0]["args"])
            self.expire_backups({value for name, _, value in flags if name == "--spare"})
            _terminate(pod, 0, msgspec.json.encode(example("expire")).decode())
        elif args["verb"] == "keep":
            kept = "--release" not in args
            (self.kept.add if kept else self.kept.discard)(backup)
            _terminate(pod, 0, msgspec.json.encode(example("keep", kept=kept)).decode())
        elif args["verb"] == "delete":
            self._delete_backup(pod, args)
        elif args["verb"] == "verify":
            level = "restore" if "--restore" in args else "checksum"
            found = msgspec.json.encode(
                result(backup, level, created=self.created.get(backup, ""))
            ).decode()
            exists = self.store.get(backup, 0) > PARTS and args["--cluster-id"] == CLUSTER_ID
            _terminate(pod, *((0, found) if exists else (78, '{"reason": "no_manifest"}')))
        elif not pod.get("begun"):
            pod["begun"] = True
            self.created.setdefault(backup, iso(self.now))
            if self.store.get(backup, 0) <= PARTS:
                self.store[backup], self.policies[backup] = 0, args.get("--retention", "")
                self.kept |= {backup} if "--keep" in args else set()
        elif self.store.get(backup, 0) <= PARTS:
            self.store[backup] = self.store.get(backup, 0) + 1
        else:
            _terminate(pod, 0, msgspec.json.encode(result(backup, args["--verify"])).decode())

    def _delete_backup(self, pod: Manifest, args: Mapping[str, str]) -> None:
        backup = args["--backup-id"]
        self._check_invariant(
            not any(each[names.BACKUP] == args["name"] for each in self._writers()),
            "backup data deleted while a pod is writing it",
        )
        if self.store.get(backup, 0) <= PARTS:
            self.store.pop(backup, None)
        elif "--only-incomplete" not in args:
            if backup in self.kept and "--ignore-keep" not in args:
                _terminate(pod, 1, '{"reason": "kept"}')
                return
            del self.store[backup]
        _terminate(pod, 0, msgspec.json.encode(example("delete")).decode())

    def _collect_garbage(self) -> None:
        """Remove orphaned objects, and deleted objects that have no finalizers left."""
        changed = True
        while changed:
            changed = False
            uids = {item["metadata"].get("uid") for item in self.objects.values()}
            for key, item in list(self.objects.items()):
                metadata = item["metadata"]
                orphan = _owner_uids(item) and not _owner_uids(item) & uids
                done = "deletionTimestamp" in metadata and not metadata.get("finalizers")
                if key[0] != "Namespace" and (orphan or done):
                    del self.objects[key]
                    changed = True


def result(backup_id: str, verified: str, **more: Any) -> Manifest:
    """Return the result that `faunadb backup create` prints as its last line."""
    values = {
        "backup_id": backup_id,
        "cluster_id": CLUSTER_ID,
        "member": "orders-2.orders-members.default.svc",
        "created": "",  # the operator then takes the backup for a new one
        "term": 3,
        "index": 812,
        "txn_ts": 1_800_000_000_000_000,
        "size_bytes": 1_300_000_000,
        "stored_bytes": 400_000_000,
        "parts": PARTS,
        "documents": 3376,
        "state_hash": "ab" * 16,
        "manifest_sha256": "cd" * 32,
        "verified": verified,
    }
    return example("backup with archive check" if "archive" in more else "backup", **values | more)


def backup(name: str = "one", **spec: Any) -> Manifest:
    """Return a minimal FaunaBackup manifest with the given spec fields."""
    return {
        "apiVersion": names.API_VERSION,
        "kind": "FaunaBackup",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"clusterRef": {"name": CLUSTER}, **spec},
    }


def new_environment() -> BackupEnvironment:
    """Return an environment with an available cluster and the Secrets that a backup needs."""
    env = BackupEnvironment()
    env.put(
        {
            "apiVersion": names.API_VERSION,
            "kind": "FaunaCluster",
            "metadata": {"name": CLUSTER},
            "spec": {"storage": {"size": "1Gi"}, "backup": {"storeRef": store_ref(STORAGE)}},
            "status": {
                "clusterID": CLUSTER_ID,
                "incarnation": 1,
                "members": [{"name": f"orders-{n}", "memberID": str(n)} for n in (1, 2, 3)],
                "conditions": [{"type": "Available", "status": "True"}],
            },
        }
    )
    env.put({"kind": "Secret", "metadata": {"name": "s3"}})
    env.put({"kind": "Secret", "metadata": {"name": f"{CLUSTER}-backup-tls", "labels": LABELS}})
    return env


def has_finalizer(env: BackupEnvironment, name: str = "one") -> bool:
    """Return whether the FaunaBackup exists and has the operator's finalizer."""
    found = env.objects.get(("FaunaBackup", name), {"metadata": {}})
    return FINALIZER in found["metadata"].get("finalizers", ())


def _job_args(manifest: Manifest) -> dict[str, str]:
    (container,) = manifest["spec"]["template"]["spec"]["containers"]
    _, verb, *flags = container["args"]
    found = dict(flag.partition("=")[::2] for flag in flags)
    return {**found, "verb": verb, "name": found.get("--backup-id", "").rpartition("-")[0]}


def _verifies(item: Manifest) -> bool:
    """Return whether a Job or a pod only reads an existing backup."""
    pod = item["spec"].get("template", item)
    return _job_args({"spec": {"template": pod}})["verb"] == "verify"


def _owner_uids(item: Manifest) -> set[str]:
    return {owner["uid"] for owner in item["metadata"].get("ownerReferences") or ()}


def _terminate(pod: Manifest, code: int, message: str) -> None:
    terminated = {
        "exitCode": code,
        "message": message,
        "reason": "Completed" if code == 0 else "Error",
    }
    pod["status"] = {
        "phase": "Failed" if code else "Succeeded",
        "containerStatuses": [{"name": "faunadb", "state": {"terminated": terminated}}],
    }


def _fails_job(job: Manifest, pod: Manifest) -> bool:
    """Return whether a pod has exited with a code for which the Job's policy allows no retry."""
    rules = job["spec"].get("podFailurePolicy", {}).get("rules", ())
    fatal = (rule["onExitCodes"]["values"] for rule in rules if rule["action"] == "FailJob")
    return any(termination(pod).get("exitCode") in codes for codes in fatal)


def _finish_job(status: Manifest, kind: str, reason: str) -> None:
    status.setdefault("conditions", []).append({"type": kind, "status": "True", "reason": reason})
