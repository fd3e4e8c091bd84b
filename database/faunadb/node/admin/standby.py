"""The admin operations that change a cluster's role: demotion, replay and promotion.

The replayer (`backup/standby/`) sends the source's changes and its own state to the leader. A
promotion is a request that the leader keeps in memory while it is being repeated. The replayer sees
it, applies the rest of the archive, and reports that it has done so. Only then does a repetition of
the request propose `Promote`, so a request that was withdrawn never takes effect.

See safety rule 37 in `docs/internals/safety.md`.
"""

import asyncio
import math
import re
import secrets
from collections.abc import AsyncIterator, Callable
from functools import partial
from time import monotonic

import msgspec

from faunadb.errors import Malformed
from faunadb.model.codec import Demote, Promote, Replay, Standby, decode_payload
from faunadb.model.times import format_time
from faunadb.model.values import Time
from faunadb.node.admin.models import (
    AdminError,
    PendingPromotion,
    PromoteRequest,
    PromotionReport,
    ReplayRequest,
    ReplayResponse,
    StandbyReport,
)
from faunadb.node.driver import MemberDriver
from faunadb.node.leader.leader import Leader
from faunadb.node.leader.standby import StandbyLeader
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
_USE_FORCE = "To promote without the rest of the archive, set force."


class StandbyAdmin:
    """Carries out the requests. `require_leader` and the async methods raise `AdminError`.

    `on_proposed` is called if the request proposes a change of the role, and not if it repeats one.
    """

    def __init__(self, require_leader: Callable[[], tuple[MemberDriver, Member]]) -> None:
        self._require_leader = require_leader
        self._replayer: ReplayRequest | None = None  # its last report
        self._reported_s = -math.inf
        self._promotion: PendingPromotion | None = None
        self._requested_s = self._repeated_s = -math.inf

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

    async def demote(self, on_proposed: Callable[[], None]) -> str:
        """Make the cluster a standby, and return the token with which its data ends, or ""."""
        node, member = self._require_leader()
        self._promotion = None
        async for _ in _polls(member, COMMIT_TIMEOUT_S):
            if _settled_standby(member):
                return member.state.record.demotion_token
            if (leader := _primary(member)) and node.act(leader.end_with, Demote):
                on_proposed()
        raise AdminError("outcome_unknown", "the demotion has not committed; repeat the request")

    async def promote(
        self, request: PromoteRequest, on_proposed: Callable[[], None]
    ) -> PromotionReport | None:
        """Make the cluster a primary if it is ready for that, and return its latest promotion."""
        node, member = self._require_leader()
        reason = "the last change has not committed yet"
        async for _ in _polls(member, PROMOTE_WAIT_S):
            record = member.state.record
            if _primary(member) and record.standby is None:
                self._promotion = None
                return promotion_report(record)
            if record.standby is None:
                continue
            if refusal := promotion_refusal(request, record):
                self._promotion = None
                raise AdminError("promotion_refused", refusal)
            obstacle = self._obstacle(self._renew(request), record)
            reason = obstacle or reason
            leader, entry = _settled_standby(member), partial(Promote, state_hash=record.state_hash)
            if leader and not obstacle and node.act(leader.end_with, entry):
                on_proposed()
        raise AdminError("promotion_pending", reason)

    async def replay(self, request: ReplayRequest) -> ReplayResponse:
        """Record a replayer's report, and return the position once its changes are in the store."""
        node, member = self._require_leader()
        self._replayer = msgspec.structs.replace(request, payload=b"")
        self._reported_s = monotonic()
        if request.after is not None:
            replay = await asyncio.to_thread(_decode_replay, request.payload, request.after)
            await _commit(node, request.after, replay, len(request.payload))
        record = member.state.record
        return ReplayResponse(
            record.standby,
            record.last_ts,
            record.state_hash,
            record.feature_level,
            member.callers.now_us(),
            self._pending(),
        )

    def _pending(self) -> PendingPromotion | None:
        return self._promotion if monotonic() < self._repeated_s + REQUEST_LIFETIME_S else None

    def _renew(self, request: PromoteRequest) -> PendingPromotion:
        promotion = self._pending()
        if promotion is None or promotion.request != request:
            promotion = self._promotion = PendingPromotion(secrets.randbits(62) + 1, request)
            self._requested_s = monotonic()
        self._repeated_s = monotonic()
        return promotion

    def _obstacle(self, promotion: PendingPromotion, record: StateMetadata) -> str:
        silent_s = monotonic() - max(self._reported_s, self._requested_s)
        is_recent = monotonic() - self._reported_s < REPLAYER_SILENT_S
        return promotion_obstacle(
            promotion, record, self._replayer if is_recent else None, silent_s
        )


def promotion_report(record: StateMetadata) -> PromotionReport | None:
    """Return the latest promotion in a state, or None."""
    promotion = record.promotion
    return PromotionReport(*msgspec.structs.astuple(promotion)) if promotion else None


def promotion_refusal(request: PromoteRequest, record: StateMetadata) -> str:
    """Return why waiting will not make a standby's promotion possible, or ""."""
    assert record.standby is not None
    if request.token and not _TOKEN.fullmatch(request.token):
        return "the token is malformed; copy all of it from the status of the demoted cluster"
    if request.token and request.target_ts:
        return "a token and a target time are mutually exclusive"
    if request.token and request.token == record.demotion_token and not record.standby.source:
        return (
            "this is the token of this cluster's own demotion, and another cluster may have been "
            "promoted with it; to undo the demotion, accept data loss instead of passing a token"
        )
    if not request.token and not request.accept_data_loss:
        return (
            "another cluster may still be accepting writes, which this one would never receive; "
            "demote it and pass its token, or make sure that it has stopped and accept data loss"
        )
    if 0 < request.target_ts < record.last_ts:
        return (
            f"this cluster already has a transaction at {_format(record.last_ts)}, after the "
            f"target time {_format(request.target_ts)}; restore a backup to that time instead"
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
    request, report = promotion.request, replayer.report if replayer else None
    problem = f" {report.message}" if report and report.message else ""
    if request.token and request.token != record.demotion_token:
        found = f"the token {record.demotion_token}" if record.demotion_token else "no demotion"
        return (
            f"The standby has not reached the demotion with this token. Its data ends at "
            f"{_format(record.standby.read_ts)}, with {found}.{problem}"
        )
    if not record.standby.source:
        return ""  # Its own demotion is being undone.
    if replayer is None or report is None:
        is_given_up = request.force and silent_s >= REPLAYER_SILENT_S
        return "" if is_given_up else f"No replayer is running. {_USE_FORCE}"
    has_passed = replayer.promotion_id == promotion.id
    if has_passed or report.state == "store_unavailable":
        is_allowed = request.force or (has_passed and replayer.is_complete)
        return "" if is_allowed else f"The replay is incomplete.{problem} {_USE_FORCE}"
    return f"The standby is applying the archive, and is at {_format(record.standby.read_ts)}."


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
    member, verdict = node.member, None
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


def _primary(member: Member) -> Leader | None:
    """Return the leader if its log ends as that of a primary."""
    leader = member.leadership.leader
    return None if not leader or leader.final_index or isinstance(leader, StandbyLeader) else leader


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


def _format(ts: int) -> str:
    return format_time(Time.from_micros(ts))
