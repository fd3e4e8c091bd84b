"""The roles that a caller had at the time of an event.

An event source stays valid while roles change, so each event is also judged by the privileges of
its own time (safety rule 31 in `docs/internals/safety.md`). They are evaluated again from the
history of the schema, the key or the identity document.

That history can be shorter than the history of the events. Where it is missing, a caller keeps the
privileges with which it created the event source. It gets none from another caller's event source.
"""

from typing import Any

from msgspec.structs import replace

from faunadb.fql.auth.authenticate import roles_in
from faunadb.fql.runtime.authorization import past_of
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.context import SERVER_ROLES, Context, Privileges
from faunadb.fql.runtime.state import Past, Runtime
from faunadb.model.schema import Document, IndexDefinition, SystemCollection
from faunadb.node.query.caller_cache import WatchedView
from faunadb.node.requests import Caller
from faunadb.store.horizon import collection_horizon, system_horizon
from faunadb.store.transaction import QueryView


def with_role_times(
    context: Context, secret: Document | None, watched: WatchedView, now_us: int
) -> Context:
    """Return `context` with the facts about its roles' age. `watched` has authenticated it."""
    secret_ts = 0 if secret is None else secret.ts or 0
    since_us = max(secret_ts, watched.unchanged_since_us, _signed_us(context, now_us))
    is_key = secret is not None and secret.coll == SystemCollection.KEY
    return replace(
        context,
        key_ts=secret_ts if is_key else 0,
        roles_since_us=since_us if watched.is_repeatable else now_us,
        has_repeatable_roles=watched.is_repeatable,
        has_timed_roles=watched.has_read_clock,
    )


def _signed_us(context: Context, now_us: int) -> int:
    """Return the time since which the claims of a JWT are known to hold, or 0 without a JWT."""
    if context.payload is None:
        return 0
    issued_s = context.payload.get("iat")
    is_valid = isinstance(issued_s, int | float) and 0 < issued_s * 1_000_000 < now_us
    return int(issued_s * 1_000_000) if issued_s and is_valid else now_us


class PastRoles:
    """The earlier privileges of the caller of one page of events.

    `issued` are the privileges with which it created the event source, or None if another caller
    did. `is_live` means that the events happened after the caller presented its secret.
    """

    def __init__(
        self, present: QueryView, caller: Caller, issued: Privileges | None, *, is_live: bool
    ) -> None:
        self._present = present
        self._caller = caller
        self._issued = issued
        self._is_live = is_live
        self._schema = present.schema  # The last one that was loaded.

    def at(self, rt: Runtime, ts: int) -> tuple[Past | None, bool]:
        """Return the value of `rt.past` for the time `ts`, and whether it is reliable.

        The value is None if the caller had its current privileges. Raises `OverBudget`.
        """
        context = rt.caller
        if context.role in SERVER_ROLES or context.roles_since_us <= ts:
            return None, True
        view = self._present.with_schema_at(ts, self._schema)
        rt.charge(READ_STEPS + (0 if view.schema is self._schema else view.schema.size_bytes >> 8))
        self._schema = view.schema
        history = _History(view, self._present)
        if context.identity is None and context.payload is None:
            privileges = Privileges(self._key_roles(context, history))
        else:
            privileges = self._member_privileges(rt, history)
        if self._issued is not None and not history.is_complete:
            roles = tuple(sorted({*privileges.roles, *self._issued.roles}))
            privileges = privileges._replace(roles=roles)
        is_reliable = history.is_complete or self._issued is not None
        return past_of(rt, view, privileges, self._present), is_reliable

    def _key_roles(self, context: Context, history: _History) -> tuple[str, ...]:
        claim = self._caller.claim
        if claim is None or self._caller.requested_role:
            return context.roles  # An admin has chosen the role.
        key = history.secret(claim.database, SystemCollection.KEY, claim.id)
        if key is None:  # A key that replaces another one with the same role continues its events.
            history.note_missing(SystemCollection.KEY)
            return () if self._issued is None else self._issued.roles
        role = str(key.data.get("role"))
        return context.roles if role in SERVER_ROLES else (role,)

    def _member_privileges(self, rt: Runtime, history: _History) -> Privileges:
        """Evaluate the memberships. A token or JWT that is too new gives way to the issuer's."""
        context = rt.caller
        ts = history.snapshot_ts
        if self._issued is not None and not self._is_live:
            token = context.token
            is_new_token = token is not None and not history.view.get(SystemCollection.TOKEN, token)
            if is_new_token or _signed_us(context, self._present.snapshot_ts) > ts:
                context = replace(context, token=self._issued.token, payload=self._issued.payload)
        then = Runtime(history, context, rt.compiler, steps_left=rt.steps_left)
        try:
            return Privileges(roles_in(then), context.token, context.payload)
        finally:
            rt.steps_left = then.steps_left


class _History:
    """A past `View` that notes whether a result may lack versions that have been removed."""

    def __init__(self, view: QueryView, present: QueryView) -> None:
        self.view = view
        self._present = present
        self.is_complete = True

    def note_missing(self, coll: int) -> None:
        """Record that a result depends on the absence of versions in the collection `coll`."""
        definition = self._present.schema.collections.get(coll)
        now_us = self._present.snapshot_ts
        horizon_us = (
            collection_horizon(definition, now_us) if definition else system_horizon(coll, now_us)
        )
        self.is_complete &= horizon_us <= self.view.snapshot_ts

    def get(self, coll: int, doc_id: int, *, at: int | None = None) -> Document | None:
        found = self.view.get(coll, doc_id, at=at)
        if found is None:
            self.note_missing(coll)
        return found

    def rows(self, coll: int, **options: Any) -> Any:
        self.note_missing(coll)
        return self.view.rows(coll, **options)

    def index_rows(self, index: IndexDefinition, coll: int, *args: Any, **options: Any) -> Any:
        self.note_missing(coll)
        return self.view.index_rows(index, coll, *args, **options)

    def search(self, index: IndexDefinition, coll: int, *args: Any, **options: Any) -> Any:
        self.note_missing(coll)
        return self.view.search(index, coll, *args, **options)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.view, name)
