"""The zoned fake cluster with feature levels, an archiver and backups, and all their controllers.

The pods of Jobs and Deployments start only if their image exists and a node has their selector.
"""

import asyncio
import contextlib
from dataclasses import dataclass, field
from typing import Any

import msgspec

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.archive.reconciler import ArchiveReconciler
from fauna_operator.controllers.backup.reconciler import BackupReconciler, ClusterLocks
from fauna_operator.errors import OperatorError
from fauna_operator.model import MemberResponse, names
from fauna_operator.model.objects import ANY_LABELS, CONTAINER, Labels, Manifest, container_spec
from fauna_operator.policy import OperatorPolicy
from support.k8s import fake_jobs
from support.k8s.api_faults import Crash, FaultyApiServer, InvariantViolation
from support.k8s.copies import deep_copy
from support.k8s.fake_archiver import no_report
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.finished_jobs import arguments, flags
from support.k8s.stores import store_ref
from support.k8s.zoned_cluster import IDLE_STEP_S, POLICY, ZonedEnvironment, started

BACKUP, WORKLOAD_POD = "FaunaBackup", "WorkloadPod"
ARCHIVER = f"{NAME}-archive"


@dataclass
class WorkloadEnvironment(ZonedEnvironment):
    """An environment that also records every image that a pod was given."""

    level: int = 1  # the cluster's feature level
    policy: OperatorPolicy = POLICY
    given: set[tuple[str, str]] = field(default_factory=set)  # the component and the image
    process: Any = None  # the reconcilers; None starts a new operator
    archives: bool = True  # False keeps the archive controller from running

    def now(self) -> float:
        return self.started_at + self.seconds

    def images(self) -> list[str]:
        """Return the tags of the members' images, by member ID."""
        return [_tag(self.objects["Pod", name]) for name in self.pods()]

    def archiver(self) -> tuple[str, str]:
        """Return the UID of the archiver's pod, and the tag of its image."""
        pod = self.objects[WORKLOAD_POD, ARCHIVER]
        return pod["metadata"]["uid"], _tag(pod)

    def backups(self) -> list[str]:
        return [each.get("status", {}).get("phase", "") for each in self.of_kind(BACKUP)]

    def back_up(self, **spec: Any) -> None:
        self.put(fake_jobs.backup(f"backup-{len(self.backups())}", **spec))

    # -- The operator --------------------------------------------------------------------------

    def step(self, count: int = 1) -> None:
        """Run each reconciler once, and then Kubernetes. A crash starts a new operator."""
        for _ in range(count):
            asyncio.run(self._step())

    def run(self, quiet_s: float = 15.0) -> None:
        """Step until nothing has been written for `quiet_s` of virtual time."""
        written_at_s = self.seconds
        for _ in range(600):
            writes = len(self.log)
            self.step()
            if len(self.log) > writes:
                written_at_s = self.seconds
            elif self.seconds - written_at_s >= quiet_s:
                return
            else:
                self.seconds += IDLE_STEP_S
        raise InvariantViolation("the operator did not converge:\n" + "\n".join(self.log[-30:]))

    async def _step(self) -> None:
        key, policy = (NAMESPACE, NAME), self.policy
        archive = ArchiveReconciler(self, key, self.now, read_report=no_report, policy=policy)
        self.process = self.process or self.operator(self.policy)
        backups = [
            BackupReconciler(self, ClusterLocks(), (NAMESPACE, name), self.now, policy=policy)
            for kind, name in self.objects
            if kind == BACKUP
        ]
        try:  # The cluster comes last, so that the others see a spec that it has not yet judged.
            for each in (*[archive] * self.archives, *backups, self.process):
                with contextlib.suppress(OperatorError):
                    await each.reconcile()
        except Crash:
            self.process = None
        self.run_kubelets()

    # -- Kubernetes and the members ------------------------------------------------------------

    async def find(self, kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Manifest]:
        found = await super().find(kind, namespace, labels)
        if kind == "Pod":
            found += await FaultyApiServer.find(self, WORKLOAD_POD, namespace, labels)
        return found

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Manifest:
        stored = await super().patch(manifest, apply=apply, status=status)
        live = self.objects[manifest["kind"], manifest["metadata"]["name"]]
        if "finalizers" in manifest["metadata"]:
            live["metadata"]["finalizers"] = manifest["metadata"]["finalizers"]
        return deep_copy(live) if manifest["kind"] == BACKUP else stored

    async def get_status(self, address: Address) -> MemberResponse:
        response = await super().get_status(address)
        supported = self.supported_level(self.objects["Pod", f"{NAME}-{address.member_id}"])
        return msgspec.structs.replace(
            response, feature_level=supported, cluster_feature_level=self.level
        )

    def run_kubelets(self) -> None:
        super().run_kubelets()
        for pod in self.of_kind(WORKLOAD_POD):
            owner = self.objects.get(tuple(pod["owner"]))
            if owner is None or pod["version"] != _version(owner):
                del self.objects[WORKLOAD_POD, pod["metadata"]["name"]]
        for owner in (*self.of_kind("Deployment"), *self.of_kind("Job")):
            self._run_workload(owner)
        pods = (*self.of_kind("Pod"), *self.of_kind(WORKLOAD_POD))
        self.given |= {(pod["metadata"]["labels"][names.COMPONENT], _tag(pod)) for pod in pods}
        members = {*self.voters, *self.learners}
        if members and members <= self.alive():
            pods = tuple(self.objects["Pod", f"{NAME}-{each}"] for each in members)
            self.level = max(self.level, min(map(self.supported_level, pods)))

    def _run_workload(self, owner: Manifest) -> None:
        name, template = owner["metadata"]["name"], owner["spec"]["template"]
        if (WORKLOAD_POD, name) not in self.objects:
            reference = {"kind": owner["kind"], "name": name, "uid": owner["metadata"]["uid"]}
            metadata = {
                "name": name,
                "namespace": NAMESPACE,
                "ownerReferences": [reference],
            }
            origin = {"owner": [owner["kind"], name], "version": _version(owner)}
            metadata |= template["metadata"]
            self.put(
                origin | {"kind": WORKLOAD_POD, "metadata": metadata, "spec": template["spec"]}
            )
        pod = self.objects[WORKLOAD_POD, name]
        selector = pod["spec"].get("nodeSelector", {}).items()
        state: Manifest = {"running": {}}
        if not any(selector <= node["metadata"]["labels"].items() for node in self.of_kind("Node")):
            condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
            pod["status"] = {"phase": "Pending", "conditions": [condition]}
            return
        if not all(map(self.can_pull, pod["spec"]["containers"])):
            state = {"waiting": {"reason": "ImagePullBackOff"}}
        elif owner["kind"] == "Job" and pod.get("status", {}).get("phase") in (
            "Running",
            "Succeeded",
        ):
            given = flags(arguments(owner))
            result = fake_jobs.result(given["--backup-id"], given["--verify"])
            message = msgspec.json.encode(result | {"cluster_id": given["--cluster-id"]}).decode()
            state = {"terminated": {"exitCode": 0, "message": message}}
        phase = {"running": "Running", "waiting": "Pending", "terminated": "Succeeded"}
        statuses = [{"name": CONTAINER, "state": state}]
        pod["status"] = {"phase": phase[next(iter(state))], "containerStatuses": statuses}

    def copy(self) -> WorkloadEnvironment:
        self.process = None
        env = super().copy()
        assert isinstance(env, WorkloadEnvironment)
        env.given = set()
        return env


def _tag(pod: Manifest) -> str:
    return str(container_spec(pod)["image"].rpartition(":")[2])


def _version(workload: Manifest) -> list[str]:
    return [workload["metadata"]["uid"], workload["metadata"]["annotations"][names.TEMPLATE_HASH]]


_running: dict[str, WorkloadEnvironment] = {}


def running(**spec: Any) -> WorkloadEnvironment:
    """Return a running cluster with a store and an archiver, on six nodes in three zones."""
    if (key := repr(spec)) not in _running:
        env = _running[key] = WorkloadEnvironment(**vars(started(storage="network", **spec)))
        env.put({"kind": "Secret", "metadata": {"name": "s3"}})
        env.edit(backup={"storeRef": store_ref(fake_jobs.STORAGE)})
        env.run()
    return _running[key].copy()
