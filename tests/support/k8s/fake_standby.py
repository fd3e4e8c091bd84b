"""An extension of `fake_restore` in which each incarnation is a primary or a standby."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace

from fauna_operator.clients.admin_api import Address
from fauna_operator.errors import Refused
from fauna_operator.model import MemberResponse
from fauna_operator.model.objects import Manifest
from fauna_operator.model.observed import PromotionRecord, ReplayReport, StandbyRecord
from support.k8s.fake_restore import RestoreEnvironment

FOLLOWING = StandbyRecord("folder", replay=ReplayReport("replaying"))


@dataclass
class StandbyEnvironment(RestoreEnvironment):
    """A cluster that can be seeded, demoted and promoted. A quorum recovery loses its role."""

    standbys: dict[int, StandbyRecord] = field(default_factory=dict)  # by incarnation
    promotions: dict[int, PromotionRecord] = field(default_factory=dict)
    promotion_obstacle: str = ""  # the error code for a request to promote; "" lets it succeed
    promotion_requests: list[Mapping[str, Any]] = field(default_factory=list)
    accepted_writes: int = 0  # the number of ticks in which an incarnation was writable

    @property
    def is_writable(self) -> bool:
        """Whether the current incarnation is an open primary."""
        incarnation = self.current_incarnation()
        group = self.groups.get(incarnation)
        return group is not None and group.open and incarnation not in self.standbys

    async def get_status(self, address: Address) -> MemberResponse:
        response = await super().get_status(address)
        standby = self.standbys.get(response.incarnation)
        return replace(
            response, standby=standby, promotion=self.promotions.get(response.incarnation)
        )

    async def post(self, address: Address, path: str, body: Mapping[str, Any]) -> None:
        await super().post(address, path, body)
        incarnation = self._disk(address.member_id).incarnation
        last = self.groups[incarnation].last if incarnation else 0
        if path == "/cluster/demote":
            self.standbys.setdefault(incarnation, StandbyRecord("", last, token=f"token-{last}"))
        elif path == "/cluster/promote":
            self.promotion_requests.append(body)
            if self.promotion_obstacle:
                raise Refused("not yet", code=self.promotion_obstacle)
            if self.standbys.pop(incarnation, None):
                self.promotions[incarnation] = PromotionRecord(last * 1_000_000, 1)

    def commit_writes(self) -> None:
        super().commit_writes()
        self.accepted_writes += self.is_writable and bool(self.alive())

    def _run_job(self, job: Manifest) -> None:
        super()._run_job(job)
        pod = job["spec"]["template"]
        arguments = pod["spec"]["containers"][0]["args"]
        if "--standby" in arguments and "--dry-run" not in arguments and not self.job_fails:
            self.standbys[self._flag(pod, "--incarnation")] = FOLLOWING
