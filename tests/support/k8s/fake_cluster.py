"""An in-memory model of Kubernetes, kubelets and members for testing the cluster controller.

The model implements both of the operator's clients: the Kubernetes API and the members' admin API.
It tracks the data directory on each volume and the committed Raft configuration, and raises
`InvariantViolation` on an unsafe write. Tests inject faults as described in `api_faults`.
"""

import random
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

import msgspec

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.errors import OperatorError, Refused, Stale, Unreachable
from fauna_operator.model import (
    Configuration,
    ConfigurationId,
    MemberResponse,
    Peer,
    Progress,
    names,
)
from fauna_operator.model.objects import ANY_LABELS, Labels, Manifest, Object
from fauna_operator.model.observed import CopyProgress, Disk
from fauna_operator.model.root_secrets import LoadedRootSecrets, stored_root_secrets
from fauna_operator.pki import KeyPair
from fauna_operator.render.ownership import is_image_check
from support.k8s.api_faults import FaultyApiServer, InvariantViolation
from support.k8s.copies import deep_copy

NAMESPACE, NAME = "default", "orders"
CHECK = "ImageCheck"  # the kind under which the pod of an image check is stored
MISSING_CLASS = "missing"  # a StorageClass whose PVCs never get a volume


@dataclass
class Directory:
    """The data directory on a volume."""

    nonce: str
    member: bool = False  # True once it has accepted an append or bootstrapped the cluster


@dataclass
class ClusterEnvironment(FaultyApiServer):
    """A fake Kubernetes cluster together with the members of one FaunaCluster."""

    directories: dict[str, Directory] = field(default_factory=dict)  # by PVC UID
    voters: dict[int, str] = field(default_factory=dict)  # member ID -> nonce
    learners: dict[int, str] = field(default_factory=dict)
    highest_member_id: int = 0
    index: int = 0
    bootstrap_count: int = 0
    open: bool = False
    read_replicas_max: int = 0  # learners allowed in addition to one that awaits promotion
    shuffle: random.Random | None = None  # if set, randomizes the order of listings and members
    bad_tag: str = "broken"  # an image tag that cannot be pulled
    crashing_tag: str = "crashing"  # an image tag that passes its check, but fails as a member
    check_refusal: str = ""  # the message with which the pod of an image check is rejected
    idle_entries: int = 0  # entries that an idle leader appended by itself
    ts_ceiling: int = 0  # in µs; advances when clients write
    refuse_resize: bool = False  # whether the storage class refuses to grow a volume
    disk_reports: dict[int, Disk] = field(default_factory=dict)  # by member ID
    copies: dict[int, tuple[CopyProgress, ...]] = field(default_factory=dict)  # by member ID
    nodes: int = 100  # each node fits one pod; the oldest pending pod is scheduled first
    preferred_leader: int = 0  # the target of the last leadership transfer
    events: list[tuple[str, str]] = field(default_factory=list)  # (reason, note) of each Event
    root_generations: dict[str, int] = field(default_factory=dict)  # loaded, by pod UID

    # -- Kubernetes API ------------------------------------------------------------------------

    async def find(self, kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Manifest]:
        found = await super().find(kind, namespace, labels)
        if kind == "Pod":
            found += (p | {"kind": kind} for p in await super().find(CHECK, namespace, labels))
        if self.shuffle is not None:
            self.shuffle.shuffle(found)
        return found

    async def create(self, manifest: Manifest) -> Manifest:
        key = (manifest["kind"], manifest["metadata"]["name"])
        if key[0] == "Event":  # Events are best effort and do not count as writes
            self.events.append((manifest["reason"], manifest["note"]))
            return manifest
        self._begin_write(f"create {(CHECK, key[1]) if is_image_check(manifest) else key}")
        if is_image_check(manifest):
            return self._create_check(manifest)
        if key in self.objects:
            raise Stale(f"{key} exists")
        if key[0] == "PersistentVolumeClaim":
            member_id = int(manifest["metadata"]["labels"][names.MEMBER_ID])
            self._check_invariant(member_id not in self.voters, f"new volume for voter {member_id}")
        stored = self.put(manifest)
        self._check_and_propose()
        return stored

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Manifest:
        key = (manifest["kind"], manifest["metadata"]["name"])
        self._begin_write(f"patch {key}")
        live = self.objects.get(key)
        if live is None:
            if not apply or "resourceVersion" in manifest["metadata"]:
                raise Stale(f"{key} is gone")
            stored = self.put(manifest)
        else:
            self._check_preconditions(live, manifest["metadata"])
            if self.refuse_resize and key[0] == "PersistentVolumeClaim" and "spec" in manifest:
                raise Refused("the storageclass must support resize", code="403")
            labels = manifest["metadata"].get("labels", {})
            if labels.get(names.QUARANTINED):
                member_id = int(live["metadata"]["name"].rpartition("-")[2])
                configured = member_id in self.voters or member_id in self.learners
                self._check_invariant(
                    not configured, f"volume of configured member {member_id} quarantined"
                )
            stored = self._bump_version(_merged(live, manifest))
        self._check_and_propose()
        return deep_copy(stored)

    async def replace_status(self, resource: Manifest) -> Manifest:
        live = self.objects[resource["kind"], resource["metadata"]["name"]]
        if live.get("status") == resource["status"]:  # a real API server skips a no-op update
            self._check_preconditions(live, resource["metadata"])
            return deep_copy(live)
        self._begin_write("status")
        self._check_preconditions(live, resource["metadata"])
        live["status"] = deep_copy(resource["status"])
        stored = deep_copy(self._bump_version(live))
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
        kind = CHECK if (CHECK, name) in self.objects else kind
        self._begin_write(f"delete {kind} {name}")
        live = self.objects.get((kind, name))
        if live is None:
            raise Stale(f"{name} is gone")
        self._check_preconditions(live, preconditions)
        member_id = int(live["metadata"]["labels"].get(names.MEMBER_ID, "0"))
        hibernated = self.objects[names.KIND, NAME]["spec"].get("hibernated")
        if kind == "PersistentVolumeClaim":
            self._check_invariant(
                member_id not in self.voters, f"volume of voter {member_id} deleted"
            )
        elif member_id in self.alive() and not hibernated:
            remaining = [s for s in self.voters if s in self.alive() and s != member_id]
            single = len(self.voters) == 1
            enough = member_id not in self.voters or 2 * len(remaining) > len(self.voters) or single
            self._check_invariant(enough, f"majority lost by deleting pod {member_id}")
        del self.objects[kind, name]
        self._check_and_propose()

    # -- Admin API -----------------------------------------------------------------------------

    async def get_status(self, address: Address) -> MemberResponse:
        directory = self._running_directory(address.member_id)
        response = self._member_status(address.member_id, directory)
        return msgspec.structs.replace(response, root_secrets=self.root_secrets(address.member_id))

    def root_secrets(self, member_id: int, sent: int = 0) -> LoadedRootSecrets:
        """Return what a member has loaded, after it has received the generation `sent`.

        The kubelet of this model mounts the Secret once and never updates it.
        """
        uid = self.objects["Pod", f"{NAME}-{member_id}"]["metadata"]["uid"]
        if uid not in self.root_generations:
            stored = stored_root_secrets(self.objects.get(("Secret", f"{NAME}-member-auth")))
            self.root_generations[uid] = stored.generation if stored else 1
        generation = self.root_generations[uid] = max(self.root_generations[uid], sent)
        return LoadedRootSecrets(generation, generation)

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        self._begin_write(f"{path} {msgspec.json.encode(body).decode()}")
        directory = self._running_directory(address.member_id)
        if path == "/cluster/init":
            if not directory.member:
                self.bootstrap_count += 1
                self._check_invariant(
                    self.bootstrap_count == 1, "the cluster was bootstrapped twice"
                )
                directory.member = True
                self.voters = {address.member_id: directory.nonce}
                self.highest_member_id, self.index = address.member_id, 1
        elif path == "/root-secrets":
            self.root_secrets(address.member_id, body["generation"])
        elif address.member_id != self.leader():
            raise Stale("not the leader")
        elif path == "/cluster/open":
            if len(self.voters) < body["voters"]:
                raise Refused("voters are missing", code="voters_missing")
            self.open = True
        elif path == "/cluster/transfer":
            self.preferred_leader = body["to"]
        elif path == "/cluster/membership":
            self._change_membership(body)
        self._check_and_propose()

    def trust(self, authority: KeyPair, cluster_id: str, now: float, bundle: bytes = b"") -> None:
        pass

    # -- Model state ---------------------------------------------------------------------------

    def alive(self) -> set[int]:
        """Return the members that are running on the data directory recorded for them."""
        found = set()
        for member_id, nonce in {**self.learners, **self.voters}.items():
            try:
                if self._running_directory(member_id).nonce == nonce:
                    found.add(member_id)
            except Unreachable:
                continue
        return found

    def leader(self) -> int | None:
        """Return the preferred or else the lowest live voter, or None without a live majority."""
        live_voters = sorted(
            self.alive() & set(self.voters), key=lambda s: (s != self.preferred_leader, s)
        )
        return live_voters[0] if 2 * len(live_voters) > len(self.voters) else None

    def put(self, manifest: Manifest) -> Manifest:
        """Store an object as the API server would."""
        stored = deep_copy(manifest)
        stored["metadata"]["uid"] = f"uid-{self._next_id()}"
        stored["metadata"]["generation"] = 1
        stored["metadata"]["creationTimestamp"] = datetime.fromtimestamp(
            time.time(), UTC
        ).isoformat()
        self.objects[manifest["kind"], manifest["metadata"]["name"]] = stored
        return deep_copy(self._bump_version(stored))

    def run_kubelets(self) -> None:
        """Bind PVCs, start pods, update readiness and finish pending deletions."""
        for (kind, name), item in list(self.objects.items()):
            if kind == "PersistentVolumeClaim" and _has_missing_class(item):
                item["status"] = {"phase": "Pending"}
            elif kind == "PersistentVolumeClaim":
                requested = item["spec"]["resources"]["requests"]
                item.setdefault("status", {}).update(
                    {"phase": "Bound", "capacity": dict(requested)}
                )
                member_id = item["metadata"]["labels"][names.MEMBER_ID]
                used = ("Pod", f"{NAME}-{member_id}") in self.objects
                if "deletionTimestamp" in item["metadata"] and not used:
                    del self.objects[kind, name]
            if kind == "Pod" and item.get("status", {}).get("phase") != "Failed":
                if "deletionTimestamp" in item["metadata"]:
                    del self.objects[kind, name]
                    continue
                member_id = int(item["metadata"]["labels"][names.MEMBER_ID])
                pvc = self.objects.get(("PersistentVolumeClaim", f"data-{name}"))
                is_pulled = self.can_pull(container := item["spec"]["containers"][0])
                if not is_pulled or container["image"].endswith(f":{self.crashing_tag}"):
                    reason = "CrashLoopBackOff" if is_pulled else "ImagePullBackOff"
                    waiting = {"waiting": {"reason": reason}}
                    item["status"] = {
                        "phase": "Pending",
                        "containerStatuses": [{"name": "faunadb", "state": waiting}],
                    }
                elif "podIP" not in item.get("status", {}) and (
                    self._scheduled_pod_count() >= self.nodes or _has_missing_class(pvc)
                ):
                    item["status"] = _unschedulable_status()
                elif pvc is not None:
                    uid = pvc["metadata"]["uid"]
                    nonce = f"{self._next_id():032x}"
                    self.directories.setdefault(uid, Directory(nonce))
                    configured = member_id in self.voters or member_id in self.learners
                    ready = {"type": "Ready", "status": "True" if configured else "False"}
                    item["status"] = {
                        "phase": "Running",
                        "podIP": f"10.0.0.{member_id}",
                        "conditions": [ready],
                    }
        self._catch_up()

    def collect_garbage(self, owner: str) -> None:
        """Delete the objects owned by the UID `owner`, as the garbage collector would."""
        for key, item in list(self.objects.items()):
            if owner in {each["uid"] for each in item["metadata"].get("ownerReferences") or ()}:
                del self.objects[key]

    def copy(self) -> ClusterEnvironment:
        """Return an independent copy of this environment."""
        return deep_copy(self)

    def pods(self) -> list[str]:
        return [name for kind, name in sorted(self.objects) if kind == "Pod"]

    # -- Internals -----------------------------------------------------------------------------

    def _create_check(self, manifest: Manifest) -> Manifest:
        """Store the pod of an image check with its outcome, and apart from the members' pods."""
        if (CHECK, manifest["metadata"]["name"]) in self.objects:
            raise Stale("the pod exists")
        if self.check_refusal:
            raise Refused(self.check_refusal, code="403")
        stored = self.put(manifest | {"kind": CHECK, "status": self.check_status(manifest)})
        self._check_and_propose()
        return stored

    def check_status(self, pod: Object) -> Manifest:
        """Return the status that the pod of an image check reaches."""
        level = self.supported_level(pod)
        started = {"terminated": {"exitCode": 0, "message": f'{{"feature_level": {level}}}'}}
        missing = {"waiting": {"reason": "ImagePullBackOff"}}
        containers = [
            {"name": each["name"], "state": started if self.can_pull(each) else missing}
            for each in pod["spec"]["containers"]
        ]
        return {"containerStatuses": containers}

    def can_pull(self, container: Manifest) -> bool:
        return not container["image"].endswith(f":{self.bad_tag}")

    def supported_level(self, pod: Object) -> int:
        """Return the feature level of a pod's image. It is N for the tag "levelN", and else 1."""
        _, _, level = pod["spec"]["containers"][0]["image"].partition(":level")
        return int(level or 1)

    def _catch_up(self) -> None:
        """Replicate the log to running learners, which makes their nonces known to the leader."""
        for member_id in self.learners:
            try:
                directory = self._running_directory(member_id)
            except Unreachable:
                continue
            if self.learners[member_id] in ("", directory.nonce):
                self.learners[member_id] = directory.nonce
                directory.member = True

    @contextmanager
    def _unscheduled(self, pods: list[Manifest]) -> Iterator[None]:
        """Hide `pods` from the kubelets during the block, and then report that no node fits."""
        for pod in pods:
            del self.objects["Pod", pod["metadata"]["name"]]
        yield
        for pod in pods:
            pod["status"] = _unschedulable_status()
            self.objects["Pod", pod["metadata"]["name"]] = pod

    def _scheduled_pod_count(self) -> int:
        pods = [item for (kind, _), item in self.objects.items() if kind == "Pod"]
        return sum("podIP" in pod.get("status", {}) for pod in pods)

    def _change_membership(self, body: Mapping[str, Any]) -> None:
        if body["if"]["index"] != self.index:
            raise Stale(f"the committed configuration is {self.index}")
        member_id, op = body["member"]["id"], body["op"]
        if op == "add_learner":
            if member_id <= self.highest_member_id:
                raise Refused(f"id {member_id} was used", code="change_refused")
            spec = self.objects[names.KIND, NAME]["spec"]
            voters_max = min(spec.get("replicas", 3), spec.get("maxVoters", 5))
            read_replicas = spec.get("replicas", 3) - (
                voters_max if voters_max % 2 else voters_max - 1
            )
            self.read_replicas_max = max(self.read_replicas_max, read_replicas)
            is_missing = len(self.voters) + len(self.learners) < spec.get("replicas", 3)
            self._check_invariant(
                is_missing or len(self.learners) <= self.read_replicas_max,
                "too many learners at once",
            )
            self.learners[member_id], self.highest_member_id = "", member_id
        elif op == "remove":
            remaining = [s for s in self.voters if s != member_id and s in self.alive()]
            after = len([s for s in self.voters if s != member_id])
            self._check_invariant(
                member_id in self.learners or 2 * len(remaining) > after, "majority removed"
            )
            self.voters.pop(member_id, None)
            self.learners.pop(member_id, None)
        else:
            if member_id not in self.alive() or self.learners[member_id] != body["member"]["nonce"]:
                raise Refused("not caught up", code="change_refused")
            self.voters[member_id] = self.learners.pop(member_id)
            if op == "swap":
                self.voters.pop(body["outgoing"])
        self.index += 1

    def _member_status(self, member_id: int, directory: Directory) -> MemberResponse:
        identity = self.objects["Pod", f"{NAME}-{member_id}"]["spec"]["containers"][0]["args"]
        flags = dict(arg.partition("=")[::2] for arg in identity[1:])
        common = {
            "cluster_id": flags["--cluster-id"],
            "incarnation": int(flags["--incarnation"]),
            "member_id": member_id,
            "copies": self.copies.get(member_id, ()),
        }
        if not directory.member:
            return MemberResponse(state="waiting", **common)
        configured_nonce = {**self.voters, **self.learners}.get(member_id)
        response = MemberResponse(
            state="removed"
            if configured_nonce is None and member_id <= self.highest_member_id
            else "member",
            nonce=directory.nonce,
            role="follower",
            term=1,
            open=self.open,
            last=self.idle_entries,
            ts_ceiling=self.ts_ceiling,
            disk=self.disk_reports.get(member_id, Disk()),
            **common,
        )
        if self.leader() != member_id:
            return response
        peers = [*self.voters, *self.learners]
        if self.shuffle is not None:
            self.shuffle.shuffle(peers)
        return msgspec.structs.replace(
            response,
            role="leader",
            writes=sorted(self.disk_reports.get(s, Disk()).writes for s in self.voters)[
                len(self.voters) // 2
            ],
            configuration=Configuration(
                id=ConfigurationId(1, 1, self.index),
                voters=tuple(Peer(s, "", n) for s, n in self.voters.items()),
                learners=tuple(Peer(s, "", n or None) for s, n in self.learners.items()),
                highest_member_id=self.highest_member_id,
            ),
            members=tuple(
                Progress(
                    s,
                    nonce={**self.voters, **self.learners}[s] or None,
                    match=self.index if {**self.voters, **self.learners}[s] else 0,
                    last_contact_ms=1 if s in self.alive() else None,
                    caught_up=s in self.alive(),
                )
                for s in peers
            ),
        )

    def _running_directory(self, member_id: int) -> Directory:
        pod = self.objects.get(("Pod", f"{NAME}-{member_id}"), {})
        pvc = self.objects.get(("PersistentVolumeClaim", f"data-{NAME}-{member_id}"))
        uid = pvc["metadata"]["uid"] if pvc else ""
        if pod.get("status", {}).get("phase") != "Running" or uid not in self.directories:
            raise Unreachable("connection refused")
        return self.directories[uid]


def _unschedulable_status() -> Manifest:
    condition = {"type": "PodScheduled", "status": "False", "message": "no node fits"}
    return {"phase": "Pending", "conditions": [condition]}


def _has_missing_class(pvc: Manifest | None) -> bool:
    return pvc is not None and pvc["spec"].get("storageClassName") == MISSING_CLASS


def _merged(live: Manifest, manifest: Manifest) -> Manifest:
    for key, value in manifest.items():
        if key == "metadata":
            for part in ("labels", "annotations"):
                merged = {**live["metadata"].get(part, {}), **value.get(part, {})}
                live["metadata"][part] = {k: v for k, v in merged.items() if v is not None}
            if "ownerReferences" in value:
                live["metadata"]["ownerReferences"] = deep_copy(value["ownerReferences"])
        elif isinstance(value, dict):
            live.setdefault(key, {}).update(deep_copy(value))
        else:
            live[key] = value
    if manifest["kind"] == "Secret" and "data" in live:  # null removes a key in a merge patch
        live["data"] = {key: value for key, value in live["data"].items() if value is not None}
    if manifest["kind"] == "ConfigMap" and "data" in manifest:  # an apply removes omitted keys
        live["data"] = deep_copy(manifest["data"])
    return live


def resource(**spec: Any) -> Manifest:
    """Return a minimal FaunaCluster manifest with the given spec fields."""
    return {
        "apiVersion": names.API_VERSION,
        "kind": names.KIND,
        "metadata": {"name": NAME, "namespace": NAMESPACE},
        "spec": {
            "storage": {"size": "1Gi"},
            "updateStrategy": {"minReadyDuration": "0s"},
            **spec,
        },
    }


async def converge(
    env: ClusterEnvironment, cluster: ClusterReconciler, *, reconciles_max: int = 200
) -> int:
    """Reconcile and run the kubelets until two consecutive rounds write nothing.

    Returns the index of the last round. Raises `InvariantViolation` after `reconciles_max` rounds.
    """
    idle_count = 0
    for count in range(reconciles_max):
        before = len(env.log)
        try:
            await cluster.reconcile()
        except OperatorError:
            continue
        env.run_kubelets()
        idle_count = idle_count + 1 if len(env.log) == before else 0
        if idle_count == 2:
            return count
    raise InvariantViolation(
        "the operator did not converge; last writes:\n" + "\n".join(env.log[-30:])
    )


def new_environment(**spec: Any) -> ClusterEnvironment:
    """Return an environment that contains one newly created FaunaCluster."""
    env = ClusterEnvironment()
    env.put(resource(**spec))
    return env


def conditions(env: ClusterEnvironment) -> dict[str, tuple[str, str]]:
    """Return the FaunaCluster's conditions as type -> (status, reason)."""
    found = env.objects[names.KIND, NAME]["status"]["conditions"]
    return {entry["type"]: (entry["status"], entry["reason"]) for entry in found}
