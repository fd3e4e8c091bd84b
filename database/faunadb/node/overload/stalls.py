"""The rule that moves callers to the workers after one of their queries has stalled the event loop.

An evaluation can pause only between operations, so each operation must charge for its work in
advance. This rule is the backstop for one that charges too little. It measures what has happened,
and does not depend on the operation (safety rule 29 in `docs/internals/safety.md`).

The callers that move are in the same top-level database as the query, at any depth:

    query of                                 callers that move
    a token or a JWT                         all tokens and JWTs
    a key with a user-defined role           all such keys, but not their logins
    a server or admin key, or any login      that key; from the third key on, every key and login
    a secret that is not verified yet        all such secrets, in any database
    the root secret                          none

New secrets and child databases therefore allow only a few more stalls.

Invariants: each entry has cost `STALL_S` of the event loop's time and lasts for `MOVED_S`, so there
are at most `MOVED_S / STALL_S` entries.
"""

from collections.abc import Callable
from enum import Flag, StrEnum, auto
from typing import NamedTuple

from faunadb.node.requests import Query
from faunadb.node.tenants.tenant import ROLE_KEYS, UNVERIFIED, USERS, TenantPath, group_of

STALL_S = 0.1  # of CPU time in one turn; a leader can lose leadership after five times as much
MOVED_S = 600.0
SINGLE_KEYS_MAX = 2  # of one top-level database, that are moved without its other keys
# Reading the CPU time takes a system call, so turns that begin within this time share one reading.
PRECISION_S = 0.005


class Moved(StrEnum):
    """The callers that a stall moves. The values appear in the log."""

    USERS = "users"
    ROLE_KEYS = "role_keys"
    KEY = "key"
    ALL_KEYS = "all_keys"
    UNVERIFIED = "unverified"


class Stage(Flag):
    """The work that the event loop does with a caller's code.

    Any stall ends the evaluations of its callers there. Their other work has no equal replacement,
    so it ends only after a stall in that work.
    """

    EVALUATION = auto()  # A worker does it instead.
    COMPILATION = auto()  # Without it, a read takes the path of a write, which loads the leader.
    COMMIT = auto()  # Without it, a write with pending index entries is refused (safety rule 52).


class Stall(NamedTuple):
    """A turn of `query` that has used `cpu_s` without a pause."""

    query: Query
    cpu_s: float
    moved: Moved


class _Party(NamedTuple):
    """Callers of a top-level database that move together. The tuples are parts of their paths."""

    database: TenantPath
    kind: Moved
    key: TenantPath = ()


class _Move(NamedTuple):
    until_s: float
    stages: Stage


class Stalls:
    """Measures each turn between `begin_turn` and `end_turn`, and remembers the moved callers.

    `now_s` is a monotonic clock. The owner sets `cpu_s`, which must not count garbage collection.
    Until then, no turn is a stall. `on_stall` is called in the middle of a batch.
    """

    def __init__(self, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self.cpu_s: Callable[[], float] = float
        self.on_stall: Callable[[Stall], object] = lambda _: None
        self.total = 0
        self._moves: dict[_Party, _Move] = {}  # in the order of their ends
        self._read_at_s = -PRECISION_S
        self._read_cpu_s = 0.0

    @property
    def moved_count(self) -> int:
        """The number of groups and single keys that are moved."""
        self._expire()
        return len(self._moves)

    def is_moved(self, query: Query) -> bool:
        """Return whether only a worker may evaluate `query`."""
        return bool(self._moves and self._moves_of(query))

    def is_barred(self, query: Query, stage: Stage) -> bool:
        """Return whether the event loop must not do this work for `query`."""
        return bool(self._moves) and any(stage in move.stages for move in self._moves_of(query))

    def begin_turn(self) -> None:
        if (now_s := self._now_s()) - self._read_at_s >= PRECISION_S:
            self._read_at_s = now_s
            self._read_cpu_s = self.cpu_s()

    def end_turn(self, query: Query, stage: Stage = Stage.EVALUATION) -> None:
        """Move the callers of `query` if the turn was a stall."""
        if self._now_s() - self._read_at_s < STALL_S or query.caller.claim is None:
            return
        cpu_s = self.cpu_s() - self._read_cpu_s
        if cpu_s >= STALL_S:
            party = self._party_to_move(query)
            for earlier in self._moves_of(query):
                stage |= earlier.stages
            self._moves.pop(party, None)
            self._moves[party] = _Move(self._now_s() + MOVED_S, stage)
            self.total += 1
            self.on_stall(Stall(query, cpu_s, party.kind))

    def _party_to_move(self, query: Query) -> _Party:
        self._expire()
        own, *wider = _parties(query)
        other_keys = [
            each
            for each in self._moves
            if each.database == own.database and each.kind is Moved.KEY and each != own
        ]
        return wider[0] if wider and len(other_keys) >= SINGLE_KEYS_MAX else own

    def _moves_of(self, query: Query) -> list[_Move]:
        self._expire()
        if query.caller.claim is None:
            return []
        return [self._moves[party] for party in _parties(query) if party in self._moves]

    def _expire(self) -> None:
        now_s = self._now_s()
        while self._moves and self._moves[oldest := next(iter(self._moves))].until_s <= now_s:
            del self._moves[oldest]


def _parties(query: Query) -> tuple[_Party, ...]:
    """Return the parties of a caller with a key, a token or a JWT, from the smallest one."""
    path = query.tenant.path
    if query.tenant == UNVERIFIED:
        return (_Party(path[:1], Moved.UNVERIFIED),)
    if group_of(path) == USERS:
        return (_Party(path[:1], Moved.USERS),)
    if group_of(path) == ROLE_KEYS:
        return (_Party(path[:1], Moved.ROLE_KEYS),)
    return _Party(path[:1], Moved.KEY, path[-1:]), _Party(path[:1], Moved.ALL_KEYS)
