"""The leader of a standby cluster, and the log entries that change a cluster's role.

That leader proposes its source's changes instead of clients' writes, and issues no timestamps.
Every query reads at the time up to which the source's history has been replayed, so no later entry
can change its snapshot. It builds no indexes and removes no history, because the source's log does
both. See safety rules 37 and 38 in `docs/internals/safety.md`.

Note: replayed changes are not added to the tip. A query that may write therefore runs in a worker,
against the store, and is refused if it does write.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

from msgspec.structs import replace

from faunadb.errors import FaunaError, ReadOnlyStandby, TooManyPending
from faunadb.model.codec import (
    Demote,
    Promote,
    Replay,
    RoleEntry,
    SetRole,
    Standby,
    transactions_in,
)
from faunadb.model.role import Branch, Operation, RoleChange, Tenure
from faunadb.model.times import format_micros
from faunadb.node.call import Call
from faunadb.node.cluster.write_permit import FENCED
from faunadb.node.leader.leader import Leader
from faunadb.node.leader.reservations import Conflict
from faunadb.node.leader.write_errors import response_error
from faunadb.node.query.responses import fill_txn_time
from faunadb.node.requests import Evaluated, NotLeader
from faunadb.ports import SpaceVerdict, WriteCost
from faunadb.raft.entries import Index
from faunadb.store.replicated.metadata import StateMetadata

_FOLLOWS = (
    "This cluster is a read-only standby of another cluster. Nothing was written. Send writes to "
    "the primary, or promote this cluster."
)
_DEMOTED = (
    "This cluster has been demoted to a read-only standby. Nothing was written. Send writes to the "
    "cluster that was promoted in its place."
)


class StandbyLeader(Leader):
    """A `Leader` whose log ends as a standby at `standby`, the position after its last proposal."""

    def __init__(self, standby: Standby, **dependencies: Any) -> None:
        super().__init__(**dependencies)
        self.standby = standby
        self.timestamps.last_us = max(self.timestamps.last_us, standby.read_ts)

    def replay(self, replay: Replay, size_bytes: int) -> SpaceVerdict:
        """Propose changes that continue `standby`, if the verdict on their disk space is `FITS`."""
        assert not self.final_index, "nothing may be replayed after a promotion"
        pairs = sum([len(each.writes) + len(each.loaded) for each in transactions_in(replay)])
        cost = WriteCost(size_bytes, pairs)
        verdict = self._disk_admission.check(cost, only_deletes=not pairs)
        if verdict is SpaceVerdict.FITS:
            self._disk_admission.claim(self.proposals.append(replay), cost)
            self.standby = replay.standby
            self.timestamps.last_us = max(self.timestamps.last_us, replay.ceiling)
        return verdict

    def read_point(
        self, count: int, last_txn_ts: int, done: Callable[[int, Index], object]
    ) -> None:
        """Like `Leader.read_point`. Also raises `TooManyPending` if the client is ahead."""
        if self._resigned or not self.timestamps.accepts_client_timestamp(last_txn_ts):
            done(0, Index(0))
        elif self.final_index:
            self._held.append(((), partial(self.read_point, count, 0, done)))
        elif error := _client_ahead_error(last_txn_ts, self._read_ts):
            raise error
        else:
            ts = self._read_ts
            index = self.proposals.last
            self.read_index.join(lambda ok: done(ts, index) if ok else done(0, Index(0)))

    @property
    def may_build(self) -> bool:
        return False

    def run_removal_step(self) -> None:
        """Do nothing, because the source decides what is removed."""

    @property
    def _read_ts(self) -> int:
        return self.standby.read_ts or 1  # The source is empty. 0 would mean "no timestamp".

    def _evaluate(
        self,
        write: Call,
        now_us: int | None,  # noqa: ARG002 - the snapshot is fixed
        attempts_left: int,  # noqa: ARG002 - and so there is no conflict
        conflict: Conflict | None = None,  # noqa: ARG002
    ) -> None:
        ts = self._read_ts
        done = partial(self._respond, write, ts)
        start = partial(
            self._tip.evaluate_in_worker, write.query, ts, write.deadline_s, done, is_pinned=True
        )
        self.read_index.join(lambda is_applied: start() if is_applied else write.done(NotLeader()))

    def _respond(self, write: Call, ts: int, outcome: Evaluated | FaunaError) -> None:
        if isinstance(outcome, FaunaError):
            write.done(outcome)
        elif outcome.writes:
            stopped = FENCED if self.role.is_fenced else _DEMOTED
            write.done(ReadOnlyStandby(_FOLLOWS if self.standby.source else stopped))
        else:
            write.done(
                _client_ahead_error(write.query.last_txn_ts, ts)
                or response_error(self._memory, write.query, outcome.response)
                or fill_txn_time(outcome.response, ts)
            )


def role_entry(
    state: StateMetadata, operation: Operation, code: str, new_id: str, tenure: Tenure
) -> Callable[[int, int], RoleEntry]:
    """Return the argument of `Leader.end_with` that carries out an operation on `state`."""

    def entry_at(ts: int, written_ts: int) -> RoleEntry:
        change = RoleChange(operation, code, ts, max(written_ts, state.last_ts))
        role = state.role.after(change, new_id, tenure)
        if state.standby is None:
            return SetRole(ts, role) if role.is_primary else Demote(ts, role)
        branch = Branch(state.standby.tenure.epoch, change.last_ts)
        return Promote(ts, replace(role, branch=branch), state.state_hash, state.feature_level)

    return entry_at


def _client_ahead_error(last_txn_ts: int, read_ts: int) -> TooManyPending | None:
    """Return the error for a client that would get older data than it has seen, or None."""
    if last_txn_ts <= read_ts:
        return None
    replayed, seen = (format_micros(ts) for ts in (read_ts, last_txn_ts))
    return TooManyPending(
        f"This cluster is a standby that has the data up to {replayed}, but the client has seen "
        f"{seen} (x-last-txn-ts). Retry later, or use a separate client for the standby.",
        retry_after_s=1,
    )
