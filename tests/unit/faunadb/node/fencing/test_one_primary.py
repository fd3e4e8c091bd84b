"""Generated role changes, rebuilds and faults of the store, with clocks that are up to 10% off.

The invariants are those of safety rule 38. The members are the shipped ones.
"""

from contextlib import suppress
from random import Random

import pytest

from faunadb.model.role import Role
from faunadb.node.admin.models import AdminError, FencingRequest, PromoteRequest, RoleRequest
from support.effort import IS_SMALL, seeds
from support.node.fencing import FAILOVER, FORCED, SWITCHOVER, UNDO, FencedSite, World

LEASES_S = (20, 40)
SITES_MAX = 4
STEP_S = 0.5


class Scenario:
    """Random actions on clusters that share one record. With `is_forcing`, leases may be waived."""

    def __init__(self, seed: int, *, is_forcing: bool) -> None:
        self._rng, self._is_forcing = Random(seed), is_forcing
        self.world = World()
        self._requests: dict[FencedSite, RoleRequest] = {}
        self._demotion_copies: dict[FencedSite, Role] = {}
        self.primaries: list[FencedSite] = []  # in the order in which they were writable
        first = self.world.add("s0", rate=self._rate())
        assert "" == first.change(FencingRequest(lease_s=LEASES_S[0]))
        self.world.after_step = self._after_step

    def act(self) -> None:
        world, rng = self.world, self._rng
        site = rng.choice([*world.sites, *self.primaries[-1:]])
        match rng.choice(["request"] * 4 + ["copy", "copy", "rebuild", "cut", "slow", "abandon"]):
            case "request":
                self._requests[site] = rng.choice(self._possible_requests(site))
            case "copy":
                self._inherit(site, site.standby(f"s{next(world.ids)}", rate=self._rate()))
            case "rebuild":
                self._inherit(site, site.rebuilt(rate=self._rate()))
            case "cut":
                site.cut(is_cut=not site.links[0].is_cut)
            case "slow":
                site.is_slow = not site.is_slow
            case "abandon":
                self._requests.pop(site, None)
        if len(world.sites) > SITES_MAX:
            lost = rng.choice([each for each in world.sites if each not in self.primaries[-1:]])
            world.sites.remove(lost)
            self._requests.pop(lost, None)
        world.run(rng.choice([0, 1, 3, 10, 30]), STEP_S)

    def heal(self) -> None:
        """End the faults and the requests, and let every claim finish."""
        self._requests.clear()
        for site in self.world.sites:
            site.cut(is_cut=False)
            site.is_slow = False
        self.world.run(1.5 * max(LEASES_S) + 10, STEP_S)

    def _inherit(self, site: FencedSite, copy: FencedSite) -> None:
        if self._ends_with_demotion(site):
            self._demotion_copies[copy] = copy.role

    def _ends_with_demotion(self, site: FencedSite) -> bool:
        is_demoted = [change.operation for change in site.role.history[-1:]] == ["Demote"]
        return is_demoted or self._demotion_copies.get(site) == site.role

    def _rate(self) -> float:
        return self._rng.choice([0.9, 1.1])

    def _possible_requests(self, site: FencedSite) -> list[RoleRequest]:
        if site.role.is_primary:
            changes = [FencingRequest(lease_s=lease_s) for lease_s in LEASES_S]
            waivers = [FencingRequest(override_lease=True), FencingRequest(lease_s=20, force=True)]
            return [RoleRequest(), *changes, *(waivers if self._is_forcing else ())]
        lossless = [SWITCHOVER, UNDO] if self._ends_with_demotion(site) else []
        return [FAILOVER, *lossless, *([FORCED] if self._is_forcing else ())]

    def _after_step(self) -> None:
        for site, request in list(self._requests.items()):
            is_waiting = False
            if site.role.is_primary != isinstance(request, PromoteRequest):
                with suppress(AdminError):
                    is_waiting = bool(site.attempt(request))
            if not is_waiting:
                del self._requests[site]
        writable = [site for site in self.world.sites if site.is_writable]
        if not self._is_forcing:
            assert len(writable) <= 1, [site.role for site in writable]
        if writable and writable[0] not in self.primaries[-1:]:
            self.primaries.append(writable[0])


def run(seed: int, *, is_forcing: bool) -> int:
    scenario = Scenario(seed, is_forcing=is_forcing)
    for _ in range(25):
        scenario.act()
    scenario.heal()
    world = scenario.world
    assert len(world.writable) <= 1
    if not world.writable:
        standby = world.sites[0].standby("last")
        assert "" == standby.change(FAILOVER)
        assert ["last"] == world.writable
    return len(scenario.primaries)


@pytest.mark.generated
def test_at_most_one_cluster_is_writable_with_a_lease() -> None:
    changes = [run(seed, is_forcing=False) - 1 for seed in seeds(2, 12, 100)]

    if not IS_SMALL:
        assert sum(changes) >= len(changes)


@pytest.mark.generated
def test_one_cluster_remains_writable_after_overrides_and_forced_failovers() -> None:
    for seed in seeds(1, 6, 50):
        run(seed, is_forcing=True)
