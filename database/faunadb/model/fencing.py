"""The fencing record, which names the primary among the clusters that share one history.

The record is an object in a store with conditional writes. This module has its versions and what a
version means for a cluster's role. `node/fencing/` reads and writes it. See safety rule
38 in `docs/internals/safety.md`.

Invariants:
- Only a record that is `Held` grants a lease, and only to its holder in its epoch.
- Once `wait_s` has passed after a version was written, no earlier holder can use a lease.
"""

import enum
import math
from typing import Annotated, Literal

import msgspec
from msgspec.structs import replace

from faunadb.model.role import (
    HISTORY_MAX,
    Branch,
    Fencing,
    Label,
    LeaseS,
    Role,
    SiteName,
    Tenure,
    TimeUs,
)

RECORD_FORMAT = 1
WAIT_FACTOR = 1.25  # exceeds 1.1 / 0.9, so each clock may be off by 10%
DEFERRAL_US = 24 * 3600 * 1_000_000


class Holder(msgspec.Struct, frozen=True):
    """One incarnation of a cluster. `salt` is unique to it, and `name` is that of its site."""

    name: SiteName
    cluster_id: Label
    incarnation: int
    salt: Label

    def rebuilds(self, other: Holder) -> bool:
        """Return whether this is a later incarnation of the same cluster in the same site."""
        is_same_site = (self.name, self.cluster_id) == (other.name, other.cluster_id)
        return is_same_site and self.incarnation > other.incarnation


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """One version of the record.

    - `id` is the same in all versions. It distinguishes the record from one in another store.
    - `state` is `Claimed` while the holder waits for earlier leases to end, and then `Held`.
    - `code` is that of the request that made the claim.
    - `lease_s` is the lease that one read grants, or 0.
    - `wait_s` is how long a claimant waits.
    - `branches` pairs each of the latest epochs with the point at which its history begins.
    """

    format: int = RECORD_FORMAT
    id: Label
    epoch: TimeUs
    state: Literal["Claimed", "Held"]
    holder: Holder
    code: Label = ""
    lease_s: LeaseS = 0
    wait_s: Annotated[int, msgspec.Meta(ge=0)] = 0
    branches: tuple[tuple[int, Branch], ...] = ()

    @property
    def fencing(self) -> Fencing:
        """The settings in the role of a primary that holds this version."""
        return Fencing(self.id, self.lease_s, self.holder.salt, self.holder.name)

    def is_of(self, holder: Holder) -> bool:
        return self.holder.salt == holder.salt

    def is_held(self, holder: Holder, epoch: int) -> bool:
        return self.state == "Held" and self.is_of(holder) and self.epoch == epoch

    def with_lease(self, lease_s: int) -> Record:
        """Return the record with another lease. The wait stays, for the leases already granted."""
        return replace(self, lease_s=lease_s, wait_s=max(self.wait_s, _wait_s(lease_s)))


class Standing(enum.Enum):
    """The meaning of a record for a primary."""

    HELD = enum.auto()  # The cluster holds it.
    CLAIMED = enum.auto()  # The cluster's claim is in it.
    CLAIMABLE = enum.auto()  # The cluster is entitled to claim it.
    SUPERSEDED = enum.auto()  # Another cluster is the primary, or is about to be.
    UNRELATED = enum.auto()  # It is missing or outdated, and so grants and removes nothing.


def standing(role: Role, own: Holder, record: Record | None, now_us: int) -> Standing:
    """Judge a record, or its absence, that was read after the primary `own` assumed `role`."""
    fencing = role.fencing
    is_deferred = fencing is not None and fencing.claim_by_us > now_us
    if record is None:
        return Standing.CLAIMABLE if is_deferred else Standing.UNRELATED
    if is_deferred and record.epoch < role.epoch:
        return Standing.CLAIMABLE
    if record.is_of(own):
        if record.epoch != role.epoch:
            return Standing.UNRELATED
        return Standing.HELD if record.state == "Held" else Standing.CLAIMED
    if record.epoch == role.epoch and own.rebuilds(record.holder):
        return Standing.CLAIMABLE
    # A cluster that has held its epoch knows that an earlier one is a copy that was put back.
    has_held = fencing is None or fencing.is_confirmed(own.salt)
    return Standing.UNRELATED if has_held and record.epoch < role.epoch else Standing.SUPERSEDED


def claimed(record: Record | None, own: Holder, epoch: int, new_id: str) -> Record:
    """Return the version that stops the holder of `record`. A new record gets the ID `new_id`."""
    if record is None:
        return Record(id=new_id, epoch=epoch, state="Claimed", holder=own)
    return replace(record, epoch=epoch, state="Claimed", holder=own, code="")


def held(claim: Record, role: Role) -> Record:
    """Return the version that completes a claim whose wait has ended, for a primary with `role`."""
    branches = {**dict(claim.branches), role.epoch: role.branch}
    latest = tuple(sorted(branches.items())[-HISTORY_MAX:])
    return replace(claim, state="Held", wait_s=_wait_s(claim.lease_s), branches=latest)


def follows_demotion(record: Record, demoted: Tenure) -> bool:
    """Return whether no other cluster has claimed the record since a demotion ended a tenure."""
    holder = demoted.fencing.holder if demoted.fencing else ""
    is_unchanged = record.epoch == demoted.epoch and holder in ("", record.holder.salt)
    return is_unchanged or record.epoch < demoted.epoch


def wait_after_demotion(record: Record, demoted: Tenure) -> int:
    """Return the seconds for which the successor of a demoted primary waits after its claim.

    A demoted holder cannot use its lease, and has waited for the earlier ones itself.
    """
    is_holder = demoted.fencing is not None and demoted.fencing.holder == record.holder.salt
    is_held = is_holder and (record.state, record.epoch) == ("Held", demoted.epoch)
    return 0 if is_held else record.wait_s


def last_replicated_ts(role: Role, record: Record) -> int | None:
    """Return the time after which the successors of a fenced cluster lack its transactions.

    Returns None until a successor holds the record.
    """
    later = [branch for epoch, branch in record.branches if epoch > role.epoch]
    if not later:
        return None
    # A successor that branched from an earlier epoch has nothing that this cluster wrote.
    first = role.branch.last_ts
    times = [b.last_ts if b.epoch == role.epoch else first for b in later if b.epoch <= role.epoch]
    return min(times, default=first)


def _wait_s(lease_s: int) -> int:
    return math.ceil(WAIT_FACTOR * lease_s)
