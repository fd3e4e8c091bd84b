"""An in-memory model of a cluster with several incarnations, for testing restores.

It extends `fake_cluster`. Each incarnation has its own Raft configuration, each volume records its
incarnation, and restore Jobs populate volumes. A majority can be lost permanently, and members of
an earlier incarnation can return. Members can also keep serving while the operator or Kubernetes
cannot reach them. `commit_writes` checks the central invariant: no incarnation acknowledges a write
after a later one has.
"""

import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.controllers.restore.reconciler import RestoreReconciler
from fauna_operator.errors import OperatorError, Refused, Stale, Unreachable
from fauna_operator.model import (
    Configuration,
    ConfigurationId,
    MemberResponse,
    Peer,
    Progress,
    names,
)
from fauna_operator.model.api.consent import Loss
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.consent import history_of
from fauna_operator.model.identity import ClusterIdentity
from fauna_operator.model.objects import ANY_LABELS, Labels, Manifest
from fauna_operator.model.restores import CLUSTER_OWNED_PHASES, RestoreRequest
from support.job_results import example
from support.k8s.api_faults import InvariantViolation
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import CHECK, NAME, NAMESPACE, ClusterEnvironment, resource
from support.k8s.stores import store_ref

PVC, POD, RESTORE = "PersistentVolumeClaim", "Pod", "FaunaRestore"
RESTORED_LAST = 5
TICK_S = 3.0
IDLE_TICKS = 7  # longer than the operator waits for a missing leader
ALL_WRITES = Loss(after="1970-01-01T00:00:00Z")


def with_consent(
    request: RestoreRequest, identity: ClusterIdentity, loss: Loss = ALL_WRITES, role_id: str = ""
) -> RestoreRequest:
    """Return a restore that is confirmed for this cluster. A `role_id` of "" is unknown."""
    consent = request.subject(history_of(identity), role_id).offer(loss, "", 0)
    spec = msgspec.structs.replace(request.spec, confirm=consent.code)
    status = msgspec.structs.replace(request.status, consent=consent)
    return msgspec.structs.replace(request, spec=spec, status=status)


@dataclass
class Group:
    """The Raft group of one incarnation."""

    voters: dict[int, str] = field(default_factory=dict)
    learners: dict[int, str] = field(default_factory=dict)
    highest_member_id: int = 0
    index: int = 0
    term: int = 1
    last: int = 0
    last_led_s: float = 0.0  # when the group last had a leader
    open: bool = False


@dataclass
class Disk:
    """The data directory on a volume."""

    nonce: str
    incarnation: int = 0  # 0 if the volume is empty
    last: int = 0
    term: int = 0
    cluster_id: str = ""
    member_id: int = 0


@dataclass
class RestoreEnvironment(ClusterEnvironment):
    """A fake Kubernetes cluster together with members of several incarnations."""

    disks: dict[str, Disk] = field(default_factory=dict)  # by PVC UID
    groups: dict[int, Group] = field(default_factory=dict)
    unreachable: set[int] = field(default_factory=set)  # serving, but cut off from the operator
    kubelet_down: set[int] = field(default_factory=set)  # members whose pods cannot terminate
    latest_writer: int = 0  # the latest incarnation that acknowledged a write
    seconds: float = 0.0
    newest_backup: str = "b1"  # the backup that a Job selects
    newest_subfolder: str = ""  # the folder of the store in which it finds that backup
    dry_run_warnings: tuple[str, ...] = ()
    restore_warnings: tuple[str, ...] = ()
    job_fails: bool = False
    confirms_restores: bool = True  # the user sets `spec.confirm` as soon as a code is offered
    unreadable: bool = False  # the store's Secret is missing, so validation Jobs never start
    unschedulable: set[int] = field(default_factory=set)  # members whose node is tainted
    txn_ts: int = 0  # the time of the last transaction that the members report, in µs
    inspections: dict[str, Manifest] = field(default_factory=dict)  # the results, by Job name
    # The result of `backup find-cluster`, or None if it cannot read the store.
    namesake: Manifest | None = field(default_factory=lambda: example("find-cluster absent"))

    # -- Kubernetes API ------------------------------------------------------------------------

    async def find(self, kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Manifest]:
        if kind == POD and names.JOB_NAME in labels:
            job = self._visible_objects().get(("Job", labels[names.JOB_NAME]), {})
            if not find_condition(job.get("status", {}), "Complete", "True"):
                return []
            reported = self.inspections.get(labels[names.JOB_NAME])
            text = msgspec.json.encode(self._restore_result(job) if reported is None else reported)
            state = {"terminated": {"exitCode": 0, "message": text.decode(), "finishedAt": "z"}}
            status = {"containerStatuses": [{"name": "faunadb", "state": state}]}
            return [{"metadata": {"ownerReferences": [job["metadata"]]}, "status": status}]
        return await super().find(kind, namespace, labels)

    def _restore_result(self, job: Manifest) -> Manifest:
        pod = job["spec"]["template"]
        point = {
            "index": RESTORED_LAST,
            "txn_ts": 1,
            "from_cluster_id": "ab" * 16,
            "backup_id": self.newest_backup,
        }
        if "--dry-run" not in pod["spec"]["containers"][0]["args"]:
            result = example("restore by ID", **point, state_hash="ab")
            return result | ({"warnings": self.restore_warnings} if self.restore_warnings else {})
        is_latest = _arguments(pod).get("--target-time", "latest") == "latest"
        target = RESTORED_LAST if is_latest else None
        return example(
            "dry run by ID",
            **point,
            warnings=self.dry_run_warnings,
            target_index=target,
            subfolder=self.newest_subfolder,
        )

    async def replace_status(self, resource: Manifest) -> Manifest:
        try:
            return await super().replace_status(resource)
        finally:  # the write may have succeeded although its response is lost
            if resource["kind"] == RESTORE and self.confirms_restores:
                self.confirm_restore(resource["metadata"]["name"])

    async def create(self, manifest: Manifest) -> Manifest:
        stored = deep_copy(manifest)
        if stored["kind"] == "FaunaBackup":
            stored["status"] = {"phase": "Pending"}
        return await super().create(stored)

    async def delete(
        self,
        kind: str,
        namespace: str,
        name: str,
        preconditions: Manifest,
        grace_s: int | None = None,
    ) -> None:
        kind = CHECK if (CHECK, name) in self.objects else kind
        self._begin_write(f"delete {kind} {name}")
        live = self.objects.get((kind, name))
        if live is None:
            raise Stale(f"{name} is gone")
        self._check_preconditions(live, preconditions)
        self._check_invariant(kind != PVC, f"volume {name} deleted")
        member_id = int(live["metadata"]["labels"].get(names.MEMBER_ID, "0"))
        if kind == POD and member_id in self.kubelet_down and grace_s != 0:
            live["metadata"]["deletionTimestamp"] = "now"
            self._bump_version(live)
        else:
            self._check_invariant(
                member_id not in self.kubelet_down,
                f"pod {name} force-deleted while it may be running",
            )
            del self.objects[kind, name]
        self._check_and_propose()

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Manifest:
        if manifest["metadata"].get("labels", {}).get(names.QUARANTINED):
            live = self.objects[manifest["kind"], manifest["metadata"]["name"]]
            member_id = int(live["metadata"]["name"].rpartition("-")[2])
            group = self.groups.get(self.current_incarnation())
            cluster = self.objects[names.KIND, NAME]["metadata"]["uid"]
            owned = live["metadata"].get("annotations", {}).get(names.CLUSTER_UID) == cluster
            configured = (
                owned and group is not None and member_id in {**group.voters, **group.learners}
            )
            self._check_invariant(
                not configured, f"volume of configured member {member_id} quarantined"
            )
        stored = await super().patch(manifest, apply=apply, status=status)
        live = self.objects[manifest["kind"], manifest["metadata"]["name"]]["metadata"]
        for part in ("labels", "annotations"):  # null removes a key
            live[part] = {k: v for k, v in live.get(part, {}).items() if v is not None}
        return stored

    # -- Admin API -----------------------------------------------------------------------------

    async def get_status(self, address: Address) -> MemberResponse:
        if address.member_id in self.unreachable:
            raise Unreachable("no response within 2 s")
        response = self._status_in_group(address.member_id)
        secrets = self.root_secrets(address.member_id)
        return msgspec.structs.replace(response, root_secrets=secrets, txn_ts=self.txn_ts)

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        self._begin_write(f"{path} {msgspec.json.encode(body).decode()}")
        member_id, disk = address.member_id, self._disk(address.member_id)
        if member_id in self.unreachable:
            raise Unreachable("no response within 2 s")
        if path == "/root-secrets":
            self.root_secrets(member_id, body["generation"])
            self._check_and_propose()
            return
        if path == "/cluster/init":
            self._check_invariant(not self.groups, "the cluster was bootstrapped twice")
            self.groups[1] = Group(
                {member_id: disk.nonce}, highest_member_id=member_id, index=1, last=1
            )
            disk.incarnation, disk.last, disk.term = 1, 1, 1
            self._check_and_propose()
            return
        group = self.groups[disk.incarnation]
        if self.leader_of(disk.incarnation) != member_id:
            raise Stale("not the leader")
        if path == "/cluster/open":
            if len(group.voters) < body["voters"]:
                raise Refused("voters are missing", code="voters_missing")
            group.open = True
        elif path == "/cluster/membership":
            self._change_group(group, disk.incarnation, body)
        self._check_and_propose()

    # -- Model state ---------------------------------------------------------------------------

    def current_incarnation(self) -> int:
        """Return the incarnation recorded in the FaunaCluster's status."""
        status = self.objects[names.KIND, NAME].get("status") or {}
        return int(status.get("incarnation", 1))

    def running(self, member_id: int) -> Disk | None:
        """Return the data directory of a running member, or None if it is not running."""
        pod = self.objects.get((POD, f"{NAME}-{member_id}"))
        pvc = self.objects.get((PVC, f"data-{NAME}-{member_id}"))
        if pod is None or pod.get("status", {}).get("phase") != "Running" or pvc is None:
            return None
        disk = self.disks.get(pvc["metadata"]["uid"])
        if disk is None or disk.incarnation not in (0, self._flag(pod, "--incarnation")):
            return None
        return disk

    def alive(self, incarnation: int = 0) -> set[int]:
        """Return the running members of an incarnation (0 for the current one)."""
        incarnation = incarnation or self.current_incarnation()
        group, found = self.groups.get(incarnation), set()
        for member_id, nonce in {**group.learners, **group.voters}.items() if group else ():
            disk = self.running(member_id)
            if disk is not None and (disk.nonce, disk.incarnation) == (nonce, incarnation):
                found.add(member_id)
        return found

    def leader_of(self, incarnation: int) -> int | None:
        """Return the live voter with the most recent log, or None without a live majority."""
        group = self.groups[incarnation]
        live_voters = sorted(self.alive(incarnation) & set(group.voters))
        if 2 * len(live_voters) <= len(group.voters):
            return None
        return max(live_voters, key=lambda member_id: (self._log_position(member_id), -member_id))

    def commit_writes(self) -> None:
        """Commit one entry in each incarnation that has a leader, and check for split brain."""
        for incarnation in sorted(self.groups):
            leader = self.leader_of(incarnation)
            if leader is None:
                continue
            group = self.groups[incarnation]
            group.last, group.last_led_s = group.last + 1, self.seconds
            for member_id in self.alive(incarnation):
                disk = self.running(member_id)
                assert disk is not None
                disk.last, disk.term = group.last, group.term
            if group.open:
                self._check_invariant(
                    incarnation >= self.latest_writer,
                    f"incarnation {incarnation} acknowledges after {self.latest_writer} did",
                )
                self.latest_writer = incarnation

    def run_kubelets(self) -> None:
        """Bind PVCs, run pods and Jobs, and commit writes."""
        for (kind, name), item in list(self.objects.items()):
            if kind == PVC:
                item.setdefault("status", {})["phase"] = "Bound"
                self.disks.setdefault(item["metadata"]["uid"], Disk(f"{self._next_id():032x}"))
            elif kind == "Job" and not item.get("status"):
                self._run_job(item)
            elif kind == "FaunaBackup":
                self._run_backup(item)
            elif kind == POD:
                self._run_pod(name, item)
        self._catch_up()
        self.commit_writes()

    def _run_backup(self, backup: Manifest) -> None:
        backup["status"] = {**COMPLETED_BACKUP, "backupID": backup["metadata"]["name"]}

    def _run_pod(self, name: str, item: Manifest) -> None:
        member_id = int(item["metadata"]["labels"][names.MEMBER_ID])
        if member_id in self.kubelet_down:
            return
        if "deletionTimestamp" in item["metadata"]:
            del self.objects[POD, name]
            return
        if member_id in self.unschedulable:
            condition = {"type": "PodScheduled", "status": "False", "message": "untolerated taint"}
            item["status"] = {"phase": "Pending", "conditions": [condition]}
            return
        item["spec"]["nodeName"] = f"n{member_id}"
        pvc = self.objects.get((PVC, f"data-{name}"))
        if pvc is None:
            item["status"] = {"phase": "Pending"}
            return
        disk = self.disks[pvc["metadata"]["uid"]]
        disk.cluster_id = disk.cluster_id or _arguments(item)["--cluster-id"]
        disk.member_id = disk.member_id or member_id
        incarnation = self._flag(item, "--incarnation")
        if disk.incarnation and disk.incarnation != incarnation:
            if self._flag(item, "--from-incarnation") != disk.incarnation:
                terminated = {
                    "exitCode": 78,
                    "message": '{"reason": "identity", "detail": "other"}',
                }
                state: Manifest = {"state": {"waiting": {"reason": "CrashLoopBackOff"}}}
                state |= {"name": "faunadb", "lastState": {"terminated": terminated}}
                item["status"] = {"phase": "Running", "containerStatuses": [state]}
                item["status"]["podIP"] = f"10.0.0.{member_id}"
                return
            former = self.groups[disk.incarnation]
            disk.incarnation, disk.term = incarnation, disk.term + 1
            self.groups[incarnation] = Group(
                {member_id: disk.nonce},
                highest_member_id=max(former.highest_member_id, member_id),
                index=disk.last + 1,
                term=disk.term,
                last=disk.last + 1,
            )
        group = self.groups.get(incarnation)
        configured = group is not None and member_id in {**group.voters, **group.learners}
        ready = {"type": "Ready", "status": "True" if configured else "False"}
        item["status"] = {
            "phase": "Running",
            "podIP": f"10.0.0.{member_id}",
            "conditions": [ready],
        }

    def _run_job(self, job: Manifest) -> None:
        container = job["spec"]["template"]["spec"]
        if container["containers"][0]["args"][:2] == ["backup", "find-cluster"]:
            found = self.namesake or {}
            if "--role-only" in container["containers"][0]["args"] and "source" in found:
                found = example("find-cluster role")
            self.inspections[job["metadata"]["name"]] = found
            outcome = "Failed" if self.namesake is None else "Complete"
            job["status"] = {"conditions": [{"type": outcome, "status": "True"}]}
            return
        if container["containers"][0]["args"][:2] == ["backup", "mark-moved"]:
            job["status"] = {"conditions": [{"type": "Complete", "status": "True"}]}
            return
        if "--dry-run" in container["containers"][0]["args"]:
            if not self.unreadable:
                job["status"] = {"conditions": [{"type": "Complete", "status": "True"}]}
            return
        if self.job_fails:
            job["status"] = {"conditions": [{"type": "Failed", "status": "True"}]}
            return
        name = next(
            v["persistentVolumeClaim"]["claimName"]
            for v in container["volumes"]
            if v["name"] == "data"
        )
        pvc = self.objects.get((PVC, name))
        if pvc is None:
            return
        if container["containers"][0]["args"][:2] == ["volume", "inspect"]:
            self._inspect(job, self.disks[pvc["metadata"]["uid"]])
            return
        arguments = {"spec": container}
        member_id, incarnation = (
            self._flag(arguments, "--member-id"),
            self._flag(arguments, "--incarnation"),
        )
        disk = self.disks.setdefault(pvc["metadata"]["uid"], Disk(f"{self._next_id():032x}"))
        self._check_invariant(disk.incarnation in (0, incarnation), f"a Job overwrites {name}")
        self._check_invariant(
            (POD, f"{NAME}-{member_id}") not in self.objects, "a Job shares a volume with a pod"
        )
        disk.incarnation, disk.last, disk.term = incarnation, RESTORED_LAST, 1
        self.groups[incarnation] = Group(
            {member_id: disk.nonce},
            highest_member_id=member_id,
            index=RESTORED_LAST,
            last=RESTORED_LAST,
        )
        job["status"] = {"conditions": [{"type": "Complete", "status": "True"}]}

    def _inspect(self, job: Manifest, disk: Disk) -> None:
        self.inspections[job["metadata"]["name"]] = example(
            "inspect member",
            state="member" if disk.last else "empty",
            cluster_id=disk.cluster_id,
            member_id=disk.member_id,
            incarnation=disk.incarnation,
            last_term=disk.term,
            last_index=disk.last,
            highest_member_id=0,
        )
        job["status"] = {"conditions": [{"type": "Complete", "status": "True"}]}

    # -- Actions of users ----------------------------------------------------------------------

    def request_restore(self, source: Manifest, name: str, **in_place: Any) -> None:
        """Create an in-place FaunaRestore. See `confirms_restores`."""
        self.put(
            {
                "apiVersion": names.API_VERSION,
                "kind": RESTORE,
                "metadata": {"name": name, "namespace": NAMESPACE},
                "spec": {
                    "source": source,
                    "target": {"inPlace": {"clusterRef": {"name": NAME}, **in_place}},
                },
            }
        )

    def confirm_restore(self, name: str) -> None:
        """Set `spec.confirm` to the code that a FaunaRestore offers, if it offers one."""
        restore = self.objects.get((RESTORE, name), {})
        consent = restore.get("status", {}).get("consent")
        if consent and "confirm" not in restore["spec"]:
            restore["spec"]["confirm"] = consent["code"]
            self._bump_version(restore)

    def restores(self) -> dict[str, str]:
        """Return the phase of every FaunaRestore."""
        return {
            name: item.get("status", {}).get("phase", "Pending")
            for (kind, name), item in sorted(self.objects.items())
            if kind == RESTORE
        }

    def restore_in_progress(self) -> bool:
        return any(phase in CLUSTER_OWNED_PHASES for phase in self.restores().values())

    def destroy_volume(self, member_id: int) -> None:
        """Permanently lose a member's volume, and its pod unless the kubelet is down."""
        self.objects.pop((PVC, f"data-{NAME}-{member_id}"), None)
        if member_id not in self.kubelet_down:
            self.objects.pop((POD, f"{NAME}-{member_id}"), None)

    def copy(self) -> RestoreEnvironment:
        return deep_copy(self)

    # -- Internals -----------------------------------------------------------------------------

    def _flag(self, pod: Manifest, flag: str) -> int:
        for argument in pod["spec"]["containers"][0]["args"]:
            if argument.startswith(f"{flag}="):
                return int(argument.partition("=")[2])
        return 0

    def _log_position(self, member_id: int) -> tuple[int, int]:
        disk = self.running(member_id)
        return (disk.term, disk.last) if disk else (0, 0)

    def _disk(self, member_id: int) -> Disk:
        disk = self.running(member_id)
        if disk is None:
            raise Unreachable("connection refused")
        return disk

    def _catch_up(self) -> None:
        for incarnation, group in self.groups.items():
            if self.leader_of(incarnation) is None:
                continue
            for member_id, nonce in group.learners.items():
                disk = self.running(member_id)
                if disk is not None and nonce in ("", disk.nonce):
                    group.learners[member_id] = disk.nonce
                    disk.incarnation, disk.last, disk.term = incarnation, group.last, group.term

    def _change_group(self, group: Group, incarnation: int, body: Mapping[str, Any]) -> None:
        if body["if"]["index"] != group.index or body["if"]["incarnation"] != incarnation:
            raise Stale(f"the committed configuration is {group.index}")
        member_id, op = body["member"]["id"], body["op"]
        if op == "add_learner":
            if member_id <= group.highest_member_id:
                raise Refused(f"id {member_id} was used", code="change_refused")
            group.learners[member_id], group.highest_member_id = "", member_id
        elif op == "remove":
            group.voters.pop(member_id, None)
            group.learners.pop(member_id, None)
        else:
            if group.learners.get(member_id) != body["member"]["nonce"]:
                raise Refused("not caught up", code="change_refused")
            group.voters[member_id] = group.learners.pop(member_id)
            if op == "swap":
                group.voters.pop(body["outgoing"])
        group.index += 1

    def _status_in_group(self, member_id: int) -> MemberResponse:
        pod, disk = self.objects.get((POD, f"{NAME}-{member_id}")), self._disk(member_id)
        assert pod is not None
        arguments = _arguments(pod)
        response = MemberResponse(
            "waiting",
            arguments["--cluster-id"],
            int(arguments["--incarnation"]),
            member_id,
            last=disk.last,
        )
        group = self.groups.get(disk.incarnation)
        if group is None:
            return response
        members = {**group.voters, **group.learners}
        leader = self.leader_of(disk.incarnation)
        knows_leader = leader is not None and member_id in self.alive(disk.incarnation)
        response = msgspec.structs.replace(
            response,
            state="member"
            if member_id in members or member_id > group.highest_member_id
            else "removed",
            nonce=disk.nonce,
            role="leader" if leader == member_id else "follower",
            leader=Peer(leader, "") if knows_leader and leader is not None else None,
            leader_silent_ms=int(1000 * (self.seconds - group.last_led_s)),
            last_term=disk.term,
            ts_ceiling=disk.last,
            open=group.open,
        )
        if leader != member_id:
            return response
        return msgspec.structs.replace(
            response,
            configuration=Configuration(
                ConfigurationId(disk.incarnation, group.term, group.index),
                tuple(Peer(s, "", n) for s, n in sorted(group.voters.items())),
                learners=tuple(Peer(s, "", n or None) for s, n in sorted(group.learners.items())),
                highest_member_id=group.highest_member_id,
            ),
            members=tuple(
                Progress(
                    s,
                    nonce=members[s] or None,
                    match=disk.last if s in self.alive(disk.incarnation) else 0,
                    last_contact_ms=1 if s in self.alive(disk.incarnation) else None,
                    caught_up=s in self.alive(disk.incarnation),
                )
                for s in sorted(members)
            ),
        )


def _arguments(pod: Manifest) -> dict[str, str]:
    return dict(w.split("=", 1) for w in pod["spec"]["containers"][0]["args"] if "=" in w)


COMPLETED_BACKUP = {
    "clusterID": "ab" * 16,
    "storage": {"pvc": {"claimName": "nas"}},
    "startedAt": "2026-01-01T00:00:00Z",
    "completedAt": "2026-01-01T00:00:00Z",
}
EXTERNAL = {
    "storeRef": store_ref({"pvc": {"claimName": "nas"}}),
    "clusterID": "ab" * 16,
    "backupID": "b1",
}
AUTO = {"survivingMember": {"auto": True}}


def new_environment(**spec: Any) -> RestoreEnvironment:
    """Return an environment that contains one newly created FaunaCluster and 15 nodes."""
    env = RestoreEnvironment()
    env.put(resource(selfHealing={"maxReplacementsPerHour": 10}, **spec))
    for number in range(1, 16):
        env.put(
            {
                "apiVersion": "v1",
                "kind": "Node",
                "metadata": {"name": f"n{number}"},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]},
            }
        )
    return env


class Operator:
    """One operator process, which runs the cluster and restore reconcilers."""

    def __init__(self, env: RestoreEnvironment) -> None:
        self.env = env
        self.cluster = ClusterReconciler(env, env, (NAMESPACE, NAME), clock=lambda: env.seconds)

    async def tick(self) -> None:
        """Advance the clock, run every reconciler once, then run the kubelets."""
        self.env.seconds += TICK_S
        for name in self.env.restores():
            with contextlib.suppress(OperatorError):
                await RestoreReconciler(self.env, (NAMESPACE, name), lambda *_: None).reconcile()
        with contextlib.suppress(OperatorError):
            await self.cluster.reconcile()
        self.env.run_kubelets()


async def converge(env: RestoreEnvironment, operator: Operator, ticks: int = 400) -> int:
    """Tick until nothing has been written for `IDLE_TICKS` ticks, and return the last tick."""
    idle_count = 0
    for count in range(ticks):
        before = len(env.log)
        await operator.tick()
        idle_count = idle_count + 1 if len(env.log) == before else 0
        if idle_count == IDLE_TICKS:
            return count
    raise InvariantViolation(
        "the operator did not converge; last writes:\n" + "\n".join(env.log[-30:])
    )


def voters(env: RestoreEnvironment) -> list[int]:
    """Return the voters of the current incarnation."""
    group = env.groups.get(env.current_incarnation())
    return sorted(group.voters) if group else []


def restore_status(env: RestoreEnvironment, name: str) -> Manifest:
    """Return the status of a FaunaRestore."""
    found: Manifest = env.objects[RESTORE, name]["status"]
    return found
