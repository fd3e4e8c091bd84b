"""Collection of the query activity of all members for `/activity/1`.

The member that receives a request sends it directly to each peer. It needs no leader and waits in
no queue of queries. A member that does not respond in time is reported as missing.
"""

import asyncio
import secrets
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from functools import partial
from operator import attrgetter

import msgspec

from faunadb.errors import Forbidden, TooManyPending
from faunadb.node.activity.models import (
    Activity,
    ActivityRequest,
    CancelRequest,
    ListRequest,
    RunningQuery,
    Shape,
    TopRequest,
)
from faunadb.node.activity.totals import Scope
from faunadb.node.driver import MemberDriver
from faunadb.node.requests import Caller
from faunadb.ports import Peers
from faunadb.raft.entries import MemberId

ACTIVITY_MESSAGE_KIND = 3
# Versions up to 6 are those of the peer protocol. A later one may only add fields with defaults.
ACTIVITY_FORMAT = 7
RESPONSE_TIMEOUT_S = 2.0
# Each top-level database has this many rounds. One that has ended rests, which limits their rate.
ROUNDS_MAX = 8
REST_S = 0.5
URGENT_BYTES_MAX = 32 * 1024  # a larger response must not delay heartbeats
REPORTED_SHAPES_MAX = 1000  # so that a response fits in one message, and is merged quickly

Done = Callable[[Activity], None]


class _Request(msgspec.Struct, frozen=True, tag=1):
    round: int
    scope: Scope
    request: ActivityRequest


class _Response(msgspec.Struct, frozen=True, tag=2):
    round: int
    activity: Activity
    format: int = 6


_decoder: msgspec.msgpack.Decoder[_Request | _Response] = msgspec.msgpack.Decoder(
    _Request | _Response
)


@dataclass(slots=True)
class _Round:
    message: _Request
    done: Done
    names: dict[MemberId, str]
    awaited: set[MemberId]
    reports: dict[str, Activity] = field(default_factory=dict)  # by member name


class ActivityCollector:
    """Carries out a request on all members, and responds to the collectors of the others."""

    def __init__(self, driver: MemberDriver, peers: Peers) -> None:
        self._driver = driver
        self._member = driver.member
        self._peers = peers
        self._loop = asyncio.get_running_loop()
        self._rounds: dict[int, _Round] = {}
        self._used = Counter[Scope]()

    def collect(self, caller: Caller, request: ActivityRequest, done: Done) -> None:
        """Call `done` once, or raise `Forbidden` or `TooManyPending`."""
        member = self._member
        scope = self._driver.act(member.callers.administered, caller)
        if scope is None:
            raise Forbidden("Query activity requires an admin secret of the database.")
        if self._used[scope[:1]] >= ROUNDS_MAX:
            text = "This database has too many requests for query activity. Retry later."
            raise TooManyPending(text, retry_after_s=1)
        self._used[scope[:1]] += 1
        message = _Request(secrets.randbits(63), scope, request)
        names = {peer.id: peer.name for peer in member.core.configuration.value.all_peers()}
        reached = {to for to in names if to != member.own_id and self._send(to, message)}
        self._rounds[message.round] = _Round(message, done, names, reached | {member.own_id})
        interval_s = request.interval_s if isinstance(request, TopRequest) else 0
        self._loop.call_later(interval_s + RESPONSE_TIMEOUT_S, self._finish, message.round)
        self._carry_out(message, partial(self._add, member.own_id, message.round))

    def received(self, sender: MemberId, body: bytes | memoryview) -> None:
        """Handle a message of kind `ACTIVITY_MESSAGE_KIND`. One of a later version is ignored."""
        try:
            message = _decoder.decode(body)
        except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            return
        if isinstance(message, _Request):
            response = partial(_Response, message.round, format=ACTIVITY_FORMAT)
            self._carry_out(message, lambda own: self._send(sender, response(own)))
        else:
            self._add(sender, message.round, message.activity)

    def _send(self, to: MemberId, message: _Request | _Response) -> bool:
        body = msgspec.msgpack.encode(message)
        is_bulk = len(body) > URGENT_BYTES_MAX
        return self._peers.send_node(to, ACTIVITY_MESSAGE_KIND, body, is_bulk=is_bulk)

    def _carry_out(self, message: _Request, done: Callable[[Activity], object]) -> None:
        running = self._member.running
        scope = message.scope
        match message.request:
            case ListRequest(limit):
                done(self._driver.act(running.oldest, scope, limit) or Activity())
            case CancelRequest(target):
                done(self._driver.act(running.cancel, scope, target) or Activity())
            case TopRequest(sort=sort, interval_s=interval_s):
                earlier = running.totals.snapshot(scope) if interval_s else {}
                self._loop.call_later(
                    interval_s, lambda: done(rank(running.totals.since(scope, earlier), sort))
                )

    def _add(self, sender: MemberId, number: int, report: Activity) -> None:
        if (round_ := self._rounds.get(number)) is not None and sender in round_.awaited:
            round_.awaited.remove(sender)
            round_.reports[round_.names.get(sender, "")] = report
            if not round_.awaited:
                self._finish(number)

    def _finish(self, number: int) -> None:
        if (round_ := self._rounds.pop(number, None)) is None:
            return
        scope = round_.message.scope
        self._loop.call_later(REST_S, self._release, scope)
        result = merge(round_.message.request, round_.reports)
        result.missing_members = sorted(set(round_.names.values()) - round_.reports.keys())
        rows: list[Shape | RunningQuery] = [*result.shapes, *result.queries]
        paths = {
            database: self._driver.act(self._member.callers.path_of, int(database), len(scope))
            for database in {row.database for row in rows}
        }
        for row in rows:
            row.database = paths[row.database] or "(deleted)"
        round_.done(result)

    def _release(self, scope: Scope) -> None:
        self._used -= Counter([scope[:1]])


def rank(shapes: Collection[Shape], sort: str, limit: int = REPORTED_SHAPES_MAX) -> Activity:
    """Set `wait_s`, and return the `limit` shapes with the highest values in the field `sort`."""
    for shape in shapes:
        shape.wait_s = max(0.0, shape.total_s - shape.cpu_s)
    return Activity(len(shapes), sorted(shapes, key=attrgetter(sort), reverse=True)[:limit])


def merge(request: ActivityRequest, reports: dict[str, Activity]) -> Activity:
    """Combine the reports of the named members. The result reuses their rows."""
    result = Activity(sum(report.count for report in reports.values()))
    shapes: dict[str, Shape] = {}
    for name, report in reports.items():
        result.queries += (msgspec.structs.replace(each, member=name) for each in report.queries)
        for shape in report.shapes:
            if (total := shapes.setdefault(shape.id, shape)) is not shape:
                total.add(shape)
    if isinstance(request, TopRequest):
        result = rank(shapes.values(), request.sort, request.limit)
        result.count = max(each.count for each in (result, *reports.values()))
    elif isinstance(request, ListRequest):
        result.queries = sorted(result.queries, key=lambda each: -each.age_s)[: request.limit]
    return result
