"""The admin operation that passes a step of a load (`model/loads.py`) to the write path.

A client sends one step at a time. A busy leader therefore slows a load by delaying its responses.
"""

import asyncio
from time import monotonic

import msgspec

from faunadb.errors import InvalidRequest, QuotaExceeded, ReadOnlyStandby
from faunadb.model.codec import QueryResponse
from faunadb.model.loads import LoadResponse
from faunadb.node.admin.models import AdminError
from faunadb.node.call import Call
from faunadb.node.driver import MemberDriver
from faunadb.node.overload.pacer import pause_for_share_s
from faunadb.node.requests import LoadStep, NotLeader, Outcome, Query

STEP_TIMEOUT_S = 25
PAUSE_S_MAX = 2.0  # Both together are shorter than the time for which a client waits.
_STANDBY = LoadResponse(
    None, "standby", "the cluster is a read-only standby; restore into its primary"
)


async def run_write(
    node: MemberDriver, query: Query, *, is_preparation: bool = False
) -> Outcome | NotLeader:
    """Evaluate a write on this member, without forwarding or repeating it."""
    future: asyncio.Future[Outcome | NotLeader] = asyncio.get_running_loop().create_future()

    def resolve(_: Call, outcome: Outcome | NotLeader) -> None:
        if not future.done():
            future.set_result(outcome)

    timeout_s = query.timeout_ms / 1000
    deadline_s = monotonic() + timeout_s
    write = Call(query, deadline_s=deadline_s, on_done=resolve, is_preparation=is_preparation)
    node.act(node.member.leadership.write, [write])
    await asyncio.wait([future], timeout=timeout_s + 1)  # A stopped member never responds.
    return future.result() if future.done() else NotLeader()


async def run_load_step(node: MemberDriver, step: LoadStep) -> bytes:
    """Return the step's `LoadResponse` in JSON. Raises `AdminError` if it should be repeated."""
    if node.member.state.record.standby is not None:
        return msgspec.json.encode(_STANDBY)
    began_s = monotonic()
    match await run_write(node, Query(step, timeout_ms=STEP_TIMEOUT_S * 1000)):
        case QueryResponse(http_status=200, data=data):
            share = node.member.leadership.pacer.write_share
            pause_s = pause_for_share_s(monotonic() - began_s, share)
            await asyncio.sleep(min(pause_s, PAUSE_S_MAX))
            return data
        case QueryResponse():
            raise AdminError("unavailable", "the step had an internal error; see the leader's log")
        case QuotaExceeded() as error:
            return msgspec.json.encode(LoadResponse(None, "quota_exceeded", str(error)))
        case ReadOnlyStandby():
            return msgspec.json.encode(_STANDBY)
        case InvalidRequest() as error:  # It exceeds a limit of a worker.
            return msgspec.json.encode(LoadResponse(None, "invalid_load", str(error)))
        case NotLeader():
            raise AdminError("outcome_unknown", "the leader has changed; repeat the request")
        case error:
            raise AdminError("unavailable", str(error))
