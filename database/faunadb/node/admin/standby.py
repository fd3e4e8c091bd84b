"""The admin operations that change a cluster's role: demotion, replay, promotion and fencing.

The replayer (`backup/standby/`) sends the source's changes and its own state to the leader. A
promotion is a request that the leader keeps in memory while it is being repeated. The replayer sees
it, applies the rest of the archive, and reports that it has done so. Only then does a repetition of
the request propose `Promote`, so a request that was withdrawn never takes effect. With a fencing
record, the claim (`fencing.py`) comes between the two.

Invariant: a request is judged only while the log holds no change of the role that the store lacks.

See safety rule 37 in `docs/internals/safety.md`.
"""

import asyncio
import math
import re
import secrets
from collections.abc import AsyncIterator, Callable
from time import monotonic

import msgspec

from faunadb.errors import Malformed
from faunadb.model.clock_leads import AmbiguousTime, ClockSample, Samples, cluster_time
from faunadb.model.codec import Replay, SetRole, Standby, decode_payload
from faunadb.model.role import Tenure, newest
from faunadb.model.times import format_micros
from faunadb.node.admin.fencing import demotion_tenure, fencing_step, has_claimed, promotion_step
from faunadb.node.admin.models import (
    AdminError,
    FencingRequest,
    PendingPromotion,
    PromoteRequest,
    PromotionReport,
    ReplayRequest,
    ReplayResponse,
    RoleReport,
    RoleRequest,
    SettleRequest,
    StandbyReport,
)
from faunadb.node.driver import MemberDriver
from faunadb.node.leader.leader import Leader
from faunadb.node.leader.standby import StandbyLeader, role_entry
from faunadb.node.member import Member
from faunadb.ports import SpaceVerdict
from faunadb.raft.entries import ENTRY_BYTES_MAX
from faunadb.state_machine import check_replay
from faunadb.store.replicated.metadata import StateMetadata

COMMIT_TIMEOUT_S = 10.0
PROMOTE_WAIT_S = 2.0
REQUEST_LIFETIME_S = 30.0  # of a promotion that is not requested again
REPLAYER_SILENT_S = 10.0  # it reports once a second
POLL_S = 0.005
_TOKEN = re.compile(r"[0-9]{1,19}-[0-9a-f]{32}")
_USE_FORCE = "To promote without the rest of the source's archive, set force."
_USE_UNDO = "To resume the writes after this cluster's own demotion, undo the demotion instead."


class StandbyAdmin:
    """Carries out the requests. `require_leader` and the async methods raise `AdminError`.

    `on_proposed` is called if the request proposes a change of the role, and not if it repeats one.
    """

    def __init__(self, require_leader: Callable[[], tuple[MemberDriver, Member]]) -> None:
        self._require_leader = require_leader
        self._replayer: ReplayRequest | None = None  # its last report
        self._reported_s = -math.inf
        self._promotion: PendingPromotion | None = None
        self._requested_s = -math.inf
        self._repeated_s = self._requested_s
        self._drained_epoch = 0  # of the claim after whose wait the archive was read again

    def report(self, member: Member) -> StandbyReport | None:
        """Return the position of a standby, or None on a primary."""
        record = member.state.record
        if (standby := record.standby) is None:
            return None
        replay = None
        if self._replayer is not None and member.leadership.leader is not None:
            age_ms = round((monotonic() - self._reported_s) * 1000)
            replay = msgspec.structs.replace(self._replayer.report, age_ms=age_ms)
        lag_ms = max(0, member.callers.now_us() - standby.read_ts) // 1000
        return StandbyReport(
            standby.source, standby.index, standby.read_ts, lag_ms, record.demotion_token, replay
        )

    async def demote(self, request: RoleRequest, on_proposed: Callable[[], None]) -> RoleReport:
        """Make the cluster a standby."""
        node, member = self._require_leader()
        self._promotion = None
        new_id = _new_role_id()
        async for leader in _while_requested(node, request, new_id, COMMIT_TIMEOUT_S):
            if leader is None:
                return _role_report(member)
            if _propose(node, leader, request, new_id, demotion_tenure(member)):
                on_proposed()
        raise AdminError("outcome_unknown", "the demotion has not committed; repeat the request")

    async def promote(self, request: PromoteRequest, on_proposed: Callable[[], None]) -> RoleReport:
        """Make the cluster a primary if it is ready for that."""
        node, member = self._require_leader()
        reason = "the last change has not committed yet"
        new_id = _new_role_id()
        async for leader in _while_requested(node, request, new_id, PROMOTE_WAIT_S):
            if leader is None:
                await _wait_for_permit(member)
                return _role_report(member)
            obstacle = self._obstacle(request, member.state.record)
            if not (obstacle or _settled_standby(member)):
                continue
            recorded = self._replayer.source_fencing if self._replayer else None
            grant = obstacle or promotion_step(member, request, new_id, recorded)
            if isinstance(grant, str):
                reason = grant
            elif request.prepare:
                return _role_report(member)
            elif grant.has_waited and grant.tenure.epoch != self._drained_epoch:
                # The old primary has written until it stopped, so the replayer makes another pass.
                self._promotion = None
                self._drained_epoch = grant.tenure.epoch
            elif _propose(node, leader, request, new_id, grant.tenure):
                self._promotion = None
                on_proposed()
        raise AdminError("promotion_pending", reason)

    async def settle(self, request: SettleRequest, on_proposed: Callable[[], None]) -> RoleReport:
        """Give the cluster a role that it has lost in a rebuild, unless it has a later one."""
        node, member = self._require_leader()
        role = request.cluster_role
        async for _ in _polls(member, COMMIT_TIMEOUT_S):
            if (leader := member.leadership.steady_leader) is None:
                continue
            if newest(leader.role, role) == leader.role:
                return _role_report(member)
            if role.is_primary and not leader.role.is_primary and member.state.is_open:
                message = "an open standby becomes a primary only by a promotion"
                raise AdminError("promotion_refused", message)
            if node.act(leader.end_with, lambda ts, _: SetRole(ts, role)):
                on_proposed()
        raise AdminError("outcome_unknown", "the role has not committed; repeat the request")

    async def set_fencing(
        self, request: FencingRequest, on_proposed: Callable[[], None]
    ) -> RoleReport:
        """Change a primary's obligations to the fencing record."""
        node, member = self._require_leader()
        reason = "the change has not committed yet"
        new_id = _new_role_id()
        async for leader in _while_requested(node, request, new_id, PROMOTE_WAIT_S):
            if leader is None:
                return _role_report(member)
            if isinstance(tenure := fencing_step(member, request, new_id), str):
                reason = tenure
            elif request.prepare:
                return _role_report(member)
            elif _propose(node, leader, request, new_id, tenure):
                on_proposed()
        raise AdminError("fencing_pending", reason)

    async def replay(self, request: ReplayRequest) -> ReplayResponse:
        """Record a replayer's report, and return the position once its changes are in the store."""
        node, member = self._require_leader()
        self._replayer = msgspec.structs.replace(request, payload=b"")
        self._reported_s = monotonic()
        if request.after is not None:
            replay = await asyncio.to_thread(_decode_replay, request.payload, request.after)
            await _commit(node, request.after, replay, len(request.payload))
        record = member.state.record
        now_us = member.callers.now_us()
        return ReplayResponse(
            record.standby,
            record.last_ts,
            record.state_hash,
            record.feature_level,
            min(now_us, member.cluster_clock.latest_us() or now_us),
            self._pending(),
        )

    def clock_samples(self, member: Member) -> Samples:
        """Return the samples to archive with a read point. A standby has its source's times."""
        if (standby := member.state.record.standby) is not None:
            return tuple(each for each in self._source_clocks if each.ts <= standby.read_ts)
        leader = member.leadership.leader
        wall_us = member.cluster_clock.latest_us()
        if leader is None or wall_us is None:
            return ()
        # After a stall, the reported clocks look late, which must not count as a lead.
        return (ClockSample(max(wall_us, member.clock.wall_us()), leader.timestamps.time_us),)

    @property
    def _source_clocks(self) -> Samples:
        """The record of the source's cluster time, as the replayer last reported it."""
        return self._replayer.source_clocks if self._replayer else ()

    def _pending(self) -> PendingPromotion | None:
        return self._promotion if monotonic() < self._repeated_s + REQUEST_LIFETIME_S else None

    def _renew(self, request: PromoteRequest) -> PendingPromotion:
        """Keep a promotion pending. Its commit continues its preparation."""
        request = msgspec.structs.replace(request, prepare=False, not_after=0)
        promotion = self._pending()
        if promotion is None or promotion.request != request:
            promotion = PendingPromotion(secrets.randbits(62) + 1, request)
            self._promotion = promotion
            self._requested_s = monotonic()
        self._repeated_s = monotonic()
        return promotion

    def _obstacle(self, request: PromoteRequest, record: StateMetadata) -> str:
        """Return what a promotion waits for, or "". Raises `AdminError` if it is refused."""
        promotion = self._renew(request)
        silent_s = monotonic() - max(self._reported_s, self._requested_s)
        replayer = self._replayer if monotonic() - self._reported_s < REPLAYER_SILENT_S else None
        if refusal := _refusal(promotion, record, replayer, self._source_clocks):
            self._promotion = None
            raise AdminError("promotion_refused", refusal)
        return promotion_obstacle(promotion, record, replayer, silent_s)


async def _while_requested(
    node: MemberDriver, request: RoleRequest, new_id: str, timeout_s: float
) -> AsyncIterator[Leader | None]:
    """Yield the leader whenever it may propose the change, and None once the request is met.

    `new_id` is the ID that the caller gives the new role. Raises `AdminError` if a condition fails.
    """
    member = node.member
    # Without a quorum, a later leader may have carried out the request in time.
    has_expired = _is_late(request, member) and await _is_confirmed(node, timeout_s)
    async for _ in _polls(member, timeout_s):
        if (leader := member.leadership.steady_leader) is None:
            continue
        if leader.role.id == new_id or _is_met(request, member):
            yield None
        elif not _is_late(request, member):
            if not request.not_after or member.leadership.now_us():
                yield leader
        elif is_claimed := has_claimed(member, request):
            yield leader  # The claim was the first effect, and was made in time.
        elif is_claimed is None:
            continue
        elif has_expired:
            message = f"the request expired at {format_micros(request.not_after)} and had no effect"
            raise AdminError("request_expired", f"{message}; make a new one")
        else:
            raise AdminError("outcome_unknown", "the request is overdue; repeat it for its outcome")


def _is_met(request: RoleRequest, member: Member) -> bool:
    """Return whether a request needs no change. Raises `AdminError` if it is not meant for now."""
    role = member.state.record.role
    incarnation = member.identity.incarnation
    if role.has_applied(request.code):
        return True
    is_fencing = isinstance(request, FencingRequest)
    has_role = role.is_primary == isinstance(request, PromoteRequest) and not is_fencing
    if (
        request.expected_role_id not in ("", role.id)
        or request.expected_incarnation not in (0, incarnation)
        or (has_role and request.code)
        or (is_fencing and not role.is_primary)
    ):
        raise AdminError(
            "role_changed",
            f"the request does not apply to a {'primary' if role.is_primary else 'standby'} with "
            f"the role ID {role.id} in incarnation {incarnation}; read the status again",
        )
    return has_role


def _is_late(request: RoleRequest, member: Member) -> bool:
    return 0 < request.not_after < member.leadership.now_us()


async def _is_confirmed(node: MemberDriver, timeout_s: float) -> bool:
    """Return whether a quorum confirms this member as the leader."""
    results: list[bool] = []
    if leader := node.member.leadership.leader:
        node.act(leader.read_index.join, results.append)
        async for _ in _polls(node.member, timeout_s):
            if results:
                return results[0]
    return False


def _new_role_id() -> str:
    return secrets.token_hex(8)


def _propose(
    node: MemberDriver, leader: Leader, request: RoleRequest, new_id: str, tenure: Tenure
) -> bool:
    """Propose the entry that carries out a request, or return False if it has to wait."""
    entry_at = role_entry(node.member.state.record, request.operation, request.code, new_id, tenure)
    return bool(node.act(leader.end_with, entry_at))


async def _wait_for_permit(member: Member) -> None:
    """Give a new primary a moment to get its first lease, so that the caller can write at once."""
    async for _ in _polls(member, PROMOTE_WAIT_S):
        if not member.fencing.permit.obstacle(member.state.record.role):
            return


def _role_report(member: Member) -> RoleReport:
    record = member.state.record
    now_us = member.leadership.now_us()
    return RoleReport(record.role, record.demotion_token, promotion_report(record), now_us)


def promotion_report(record: StateMetadata) -> PromotionReport | None:
    """Return the latest promotion in a state, or None."""
    promotion = record.promotion
    return PromotionReport(*msgspec.structs.astuple(promotion)) if promotion else None


def _refusal(
    promotion: PendingPromotion,
    record: StateMetadata,
    replayer: ReplayRequest | None,
    clocks: Samples,
) -> str:
    """Return why waiting will not make a standby's promotion possible, or ""."""
    request = promotion.request
    # The replayer starts in `waiting_for_source`, so only a pass for this request is evidence.
    has_passed = replayer is not None and replayer.promotion_id == promotion.id
    state = replayer.report.state if replayer and has_passed and not request.force else ""
    if request.undo_demotion:
        return _undo_refusal(request, record, is_succeeded=state == "diverged")
    if request.token:
        return _token_refusal(request, record)
    if refusal := _failover_refusal(request, record, clocks):
        return refusal
    if _ends_with_own_demotion(record) and state == "waiting_for_source":
        return f"The source's store shows no promotion after this cluster's demotion. {_USE_UNDO}"
    return ""


def _ends_with_own_demotion(record: StateMetadata) -> bool:
    is_following = record.standby is not None and bool(record.standby.source)
    return not is_following and record.role.was_demoted_at(record.demoted_us)


def _undo_refusal(request: PromoteRequest, record: StateMetadata, *, is_succeeded: bool) -> str:
    if request.token or request.target_ts or request.accept_data_loss:
        return "undoing a demotion takes no token, no target time and no consent to data loss"
    if is_succeeded or not _ends_with_own_demotion(record):
        return (
            "there is no demotion to undo: the source has a later history, or this cluster's data "
            "does not end with its own demotion; switch over with a token, or fail over"
        )
    return ""


def _token_refusal(request: PromoteRequest, record: StateMetadata) -> str:
    if not _TOKEN.fullmatch(request.token):
        return "the token is malformed; copy all of it from the status of the demoted cluster"
    if request.target_ts:
        return "a token and a target time are mutually exclusive"
    demoted_us = int(request.token.partition("-")[0])
    if record.role.was_demoted_at(demoted_us):
        return (
            "This is the token of this cluster's own demotion, and another cluster may have been "
            f"promoted with it. {_USE_UNDO}"
        )
    if request.token != record.demotion_token and demoted_us < record.replayed_us:
        return (
            "the token is outdated: the standby's data ends at "
            f"{format_micros(record.replayed_us)}, after that demotion; demote the source again, "
            "or take its current token"
        )
    return ""


def _failover_refusal(request: PromoteRequest, record: StateMetadata, clocks: Samples) -> str:
    if not request.accept_data_loss:
        return (
            "another cluster may still be accepting writes, which this one would never receive; "
            "demote it and pass its token, or make sure that it has stopped and accept data loss"
        )
    try:
        target_ts = cluster_time(() if request.is_cluster_time else clocks, request.target_ts)
    except AmbiguousTime as error:
        return "" if error.is_transient and not request.force else str(error)
    if 0 < target_ts < record.last_ts:
        return (
            f"this cluster already has a transaction at {format_micros(record.last_ts)}, after the "
            f"target time {format_micros(target_ts)}; restore a backup to that time instead"
        )
    return ""


def promotion_obstacle(
    promotion: PendingPromotion,
    record: StateMetadata,
    replayer: ReplayRequest | None,
    silent_s: float,
) -> str:
    """Return what a standby's promotion waits for, or "" if it can be proposed.

    `replayer` is a recent report. `silent_s` is how long the promotion has waited for any.
    """
    assert record.standby is not None
    request = promotion.request
    report = replayer.report if replayer else None
    problem = f" {report.message}" if report and report.message else ""
    if request.token and request.token != record.demotion_token:
        found = f"the token {record.demotion_token}" if record.demotion_token else "no demotion"
        return (
            f"The standby has not reached the demotion with this token. Its data ends at "
            f"{format_micros(record.standby.read_ts)}, with {found}.{problem}"
        )
    if request.undo_demotion and request.force:
        return ""
    if replayer is None or report is None:
        is_given_up = request.force and silent_s >= REPLAYER_SILENT_S
        return "" if is_given_up else f"No replayer is running. {_USE_FORCE}"
    has_passed = replayer.promotion_id == promotion.id
    if has_passed or report.state == "store_unavailable":
        is_unused = request.undo_demotion and report.state == "waiting_for_source"
        is_allowed = request.force or (has_passed and (replayer.is_complete or is_unused))
        return "" if is_allowed else f"The replay is incomplete.{problem} {_USE_FORCE}"
    return (
        f"The standby is applying the archive, and is at {format_micros(record.standby.read_ts)}."
    )


def _decode_replay(payload: bytes, after: Standby) -> Replay:
    try:
        replay = decode_payload(payload) if len(payload) <= ENTRY_BYTES_MAX else None
        if not isinstance(replay, Replay):
            raise Malformed("it is too large, or is another kind of entry")  # noqa: TRY301
        check_replay(replay, after)
    except Malformed as error:
        raise AdminError("replay_refused", f"the entry is invalid: {error}") from None
    return replay


async def _commit(node: MemberDriver, after: Standby, replay: Replay, size_bytes: int) -> None:
    """Propose `replay` unless the position has moved on from `after`, and wait for the store."""
    member = node.member
    verdict = None
    async for _ in _polls(member, COMMIT_TIMEOUT_S):
        if member.state.record.standby != after:
            return
        if leader := _settled_standby(member):
            verdict = node.act(leader.replay, replay, size_bytes)
            if verdict not in (SpaceVerdict.FITS, SpaceVerdict.WAIT):
                break
    if verdict in (SpaceVerdict.FITS, None):
        raise AdminError("outcome_unknown", "the replayed changes have not committed")
    raise AdminError("replay_refused", "a member's disk is nearly full; expand the volumes")


def _settled_standby(member: Member) -> StandbyLeader | None:
    """Return the leader of a standby if every change that it has proposed is in the store."""
    leader = member.leadership.leader
    if not isinstance(leader, StandbyLeader) or leader.final_index:
        return None
    return leader if leader.standby == member.state.record.standby else None


async def _polls(member: Member, timeout_s: float) -> AsyncIterator[None]:
    """Yield at short intervals until the timeout, or until the member has lost its leadership."""
    deadline_s = monotonic() + timeout_s
    while monotonic() < deadline_s and member.core.leader == member.own_id:
        if not member.core.transferring_to:  # Raft would drop a proposal.
            yield
        await asyncio.sleep(POLL_S)
