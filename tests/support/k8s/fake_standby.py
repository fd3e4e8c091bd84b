"""An extension of `fake_restore` with primaries, standbys and FaunaRoleChanges."""

import contextlib
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

import msgspec
from msgspec.structs import replace

from fauna_operator.clients.admin_api import Address
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.controllers.role_change.reconciler import RoleChangeReconciler
from fauna_operator.errors import OperatorError, Refused, Stale
from fauna_operator.model import MemberResponse, names
from fauna_operator.model.api.cluster.role import ClusterRole, RoleChangeRecord
from fauna_operator.model.api.units import iso
from fauna_operator.model.objects import Manifest
from fauna_operator.model.observed import ClockReport, PromotionRecord, ReplayReport, StandbyRecord
from fauna_operator.model.role_changes import KIND
from support.k8s.copies import deep_copy
from support.k8s.fake_cluster import NAME, NAMESPACE
from support.k8s.fake_restore import Operator, RestoreEnvironment

FOLLOWING = StandbyRecord("folder", replay=ReplayReport("replaying"), read_ts=60_000_000)
HEALTHY_ARCHIVE = {"type": "Recoverable", "status": "True", "reason": "Archiving", "message": ""}


@dataclass
class StandbyEnvironment(RestoreEnvironment):
    """A cluster that can be seeded, demoted and promoted. Every rebuild loses its role."""

    standbys: dict[int, StandbyRecord] = field(default_factory=dict)  # by incarnation
    promotions: dict[int, PromotionRecord] = field(default_factory=dict)
    roles: dict[int, ClusterRole] = field(default_factory=dict)
    history: list[RoleChangeRecord] = field(default_factory=list)  # of all incarnations
    promotion_obstacle: str = ""  # the error code for a request to promote; "" lets it succeed
    promotion_requests: list[Mapping[str, Any]] = field(default_factory=list)
    accepted_writes: int = 0  # the number of ticks in which an incarnation was writable
    started_at: float = field(default_factory=time.time)

    @property
    def is_writable(self) -> bool:
        """Whether the current incarnation is an open primary."""
        incarnation = self.current_incarnation()
        group = self.groups.get(incarnation)
        return group is not None and group.open and incarnation not in self.standbys

    def now(self) -> float:
        """Return the Unix time of the operator, the API server and the members."""
        return self.started_at + self.seconds

    # -- FaunaRoleChanges ----------------------------------------------------------------------

    def request_change(self, name: str, operation: str, **fields: Any) -> None:
        """Create a FaunaRoleChange."""
        spec = {"clusterRef": {"name": NAME}, "operation": operation, **fields}
        metadata = {"name": name, "namespace": NAMESPACE}
        self.put(
            {"apiVersion": names.API_VERSION, "kind": KIND, "metadata": metadata, "spec": spec}
        )
        self.objects[KIND, name]["metadata"]["creationTimestamp"] = iso(self.now())

    def change_status(self, name: str) -> Manifest:
        """Return the status of a FaunaRoleChange, or {} if it has none or is gone."""
        found: Manifest = self.objects.get((KIND, name), {}).get("status", {})
        return found

    def confirm_change(self, name: str, code: str = "") -> None:
        """Set `spec.confirm` of a FaunaRoleChange, by default to the code that it offers."""
        request = self.objects[KIND, name]
        request["spec"]["confirm"] = code or request["status"]["consent"]["code"]
        request["metadata"]["generation"] += 1
        self._bump_version(request)

    def delete_change(self, name: str) -> None:
        """Delete a FaunaRoleChange, which stays while it has a finalizer."""
        self._bump_version(self.objects[KIND, name])["metadata"]["deletionTimestamp"] = "now"
        self._finish_deletion(name)

    def _finish_deletion(self, name: str) -> None:
        metadata = self.objects[KIND, name]["metadata"]
        if "deletionTimestamp" in metadata and not metadata.get("finalizers"):
            del self.objects[KIND, name]
            self.collect_garbage(metadata["uid"])

    async def patch(self, manifest: Manifest, *, apply: bool, status: bool = False) -> Manifest:
        stored = await super().patch(manifest, apply=apply, status=status)
        if manifest["kind"] == KIND:
            live = self.objects[KIND, manifest["metadata"]["name"]]
            live["metadata"]["finalizers"] = manifest["metadata"]["finalizers"]
            stored = deep_copy(live)
            self._finish_deletion(manifest["metadata"]["name"])
        return stored

    async def replace_status(self, resource: Manifest) -> Manifest:
        if (resource["kind"], resource["metadata"]["name"]) not in self.objects:
            raise Stale(f"{resource['metadata']['name']} is gone")
        return await super().replace_status(resource)

    # -- Admin API -----------------------------------------------------------------------------

    async def get_status(self, address: Address) -> MemberResponse:
        response = await super().get_status(address)
        return replace(
            response,
            standby=self.standbys.get(response.incarnation),
            promotion=self.promotions.get(response.incarnation),
            cluster_role=self._role(response.incarnation),
            clock=ClockReport(round(self.now() * 1e6)),
        )

    def _role(self, incarnation: int) -> ClusterRole:
        return self.roles.get(incarnation, ClusterRole())

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        loses_response, self.faults.lose_response = self.faults.lose_response, False
        await super().post(address, path, body)
        incarnation = self._disk(address.member_id).incarnation
        if path == "/cluster/role":
            self._settle(incarnation, msgspec.convert(body["cluster_role"], ClusterRole))
        if path in ("/cluster/demote", "/cluster/promote") and self._is_due(incarnation, body):
            change = self._demote if path == "/cluster/demote" else self._promote
            change(incarnation, body)
        self.faults.lose_response = loses_response
        self._check_and_propose()

    def _settle(self, incarnation: int, role: ClusterRole) -> None:
        if role.is_later_than(self._role(incarnation)):
            self.roles[incarnation] = role
            self.standbys.setdefault(incarnation, StandbyRecord(""))
            if role.is_primary:
                del self.standbys[incarnation]

    def _is_due(self, incarnation: int, body: Mapping[str, Any]) -> bool:
        """Check the guards as a leader does. Returns False if the code has been used."""
        role = self._role(incarnation)
        if body.get("code") and role.change(body["code"]):
            return False
        expected = body.get("expected_role_id"), body.get("expected_incarnation")
        if any(expected) and expected != (role.id, incarnation):
            raise Refused("the role has changed", code="role_changed")
        if 0 < body.get("not_after", 0) < self.now() * 1e6:
            raise Refused("the request has expired", code="request_expired")
        return True

    def _demote(self, incarnation: int, body: Mapping[str, Any]) -> None:
        if incarnation not in self.standbys:
            last = self.groups[incarnation].last
            self.standbys[incarnation] = StandbyRecord("", last, token=f"token-{last}")
            self._record(incarnation, "Demote", body)

    def _promote(self, incarnation: int, body: Mapping[str, Any]) -> None:
        self.promotion_requests.append(body)
        if self.promotion_obstacle:
            raise Refused("not yet", code=self.promotion_obstacle)
        if not body["prepare"] and incarnation in self.standbys:
            del self.standbys[incarnation]
            last = self.groups[incarnation].last
            self.promotions[incarnation] = PromotionRecord(last * 1_000_000, 1)
            without_token = "UndoDemotion" if body["undo_demotion"] else "Failover"
            self._record(incarnation, "Promote" if body["token"] else without_token, body)

    def _record(self, incarnation: int, operation: str, body: Mapping[str, Any]) -> None:
        ts = round(self.now() * 1e6)
        self.history.append(RoleChangeRecord(operation, body.get("code", ""), ts, 1))
        before = self._role(incarnation)
        self.roles[incarnation] = ClusterRole(
            id=f"role-{len(self.history)}",
            is_primary=operation != "Demote",
            changed_us=max(ts, before.changed_us + 1),
            history=(*before.history, self.history[-1]),
        )

    # -- Model state ---------------------------------------------------------------------------

    def report_healthy_archive(self) -> None:
        """Set the condition Recoverable, as the archive controller would."""
        cluster = self._bump_version(self.objects[names.KIND, NAME])
        cluster["status"]["conditions"].append(HEALTHY_ARCHIVE)

    def commit_writes(self) -> None:
        super().commit_writes()
        self.accepted_writes += self.is_writable and bool(self.alive())

    def _run_job(self, job: Manifest) -> None:
        super()._run_job(job)
        pod = job["spec"]["template"]
        arguments = pod["spec"]["containers"][0]["args"]
        if "--standby" in arguments and "--dry-run" not in arguments and not self.job_fails:
            incarnation, now_us = self._flag(pod, "--incarnation"), round(self.now() * 1e6)
            self.standbys[incarnation] = FOLLOWING
            self.roles[incarnation] = ClusterRole("seed", is_primary=False, changed_us=now_us)


class StandbyOperator(Operator):
    """An operator process that also reconciles FaunaRoleChanges, on the environment's clock."""

    env: StandbyEnvironment

    def __init__(self, env: StandbyEnvironment) -> None:
        super().__init__(env)
        self.cluster = ClusterReconciler(
            env, env, (NAMESPACE, NAME), clock=lambda: env.seconds, wall_clock=env.now
        )

    async def tick(self) -> None:
        for name in [name for kind, name in self.env.objects if kind == KIND]:
            with contextlib.suppress(OperatorError):
                await RoleChangeReconciler(self.env, (NAMESPACE, name), self.env.now).reconcile()
        await super().tick()
