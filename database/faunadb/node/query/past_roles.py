"""The roles that a caller had at the time of an event.

An event source stays valid while roles change, so each event is also judged by the privileges of
its own time (safety rule 31 in `docs/internals/safety.md`). They are evaluated again from the
history of the schema, the key or the identity document.

That history can be shorter than the history of the events. Where it is missing, the creator of the
event source keeps its key's role or the memberships without a predicate. Another caller has none.
"""

from msgspec.structs import replace

from faunadb.fql.auth.authenticate import roles_in, unconditional_roles
from faunadb.fql.runtime.authorization import past_of
from faunadb.fql.runtime.budget import READ_STEPS
from faunadb.fql.runtime.context import SERVER_ROLES, Context, Privileges
from faunadb.fql.runtime.state import Past, Runtime
from faunadb.model.schema import Document, SystemCollection
from faunadb.node.query.caller_cache import WatchedView
from faunadb.node.query.event_history import ShortHistory, missing_history
from faunadb.node.requests import Caller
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

    @property
    def is_foreign(self) -> bool:
        """Whether another caller has created the event source."""
        return self._issued is None

    def at(self, rt: Runtime, ts: int) -> tuple[Past | None, ShortHistory | None]:
        """Return the value of `rt.past` for the time `ts`, and the history that it lacks.

        The value is None if the caller had its current privileges. If history is missing, it has
        only the privileges that are certain. Raises `OverBudget`.
        """
        context = rt.caller
        if context.role in SERVER_ROLES or context.roles_since_us <= ts:
            return None, None
        view = self._present.with_schema_at(ts, self._schema)
        rt.charge(READ_STEPS + (0 if view.schema is self._schema else view.schema.size_bytes >> 8))
        self._schema = view.schema
        is_key = context.identity is None and context.payload is None
        privileges, short = (self._of_key if is_key else self._of_member)(rt, view)
        return past_of(rt, view.at(ts), privileges, self._present), short

    def _of_key(self, rt: Runtime, view: QueryView) -> tuple[Privileges, ShortHistory | None]:
        claim = self._caller.claim
        if claim is None or self._caller.requested_role:
            return Privileges(rt.caller.roles), None  # An admin has chosen the role.
        key = view.secret(claim.database, SystemCollection.KEY, claim.id)
        if key is not None:
            role = str(key.data.get("role"))
            return Privileges(rt.caller.roles if role in SERVER_ROLES else (role,)), None
        if self._issued is not None:  # A key continues the events of another with the same role.
            return Privileges(self._issued.roles), None
        return Privileges(), missing_history([view], self._present)

    def _of_member(self, rt: Runtime, view: QueryView) -> tuple[Privileges, ShortHistory | None]:
        """Evaluate the memberships in `view`."""
        context = self._with_claims_at(rt.caller, view.snapshot_ts)
        then = Runtime(view, context, rt.compiler, steps_left=rt.steps_left)
        try:
            roles = roles_in(then)
        finally:
            rt.steps_left = then.steps_left
        if short := missing_history([view], self._present):
            # The identity that has created the event source has existed since then.
            identity = None if self.is_foreign else context.identity
            roles = () if identity is None else unconditional_roles(view.schema, identity.coll)
        return Privileges(roles, context.token, context.payload), short

    def _with_claims_at(self, context: Context, ts: int) -> Context:
        """Replace a token or JWT that is too new for the time `ts` with the issuer's."""
        if self._issued is None or self._is_live:
            return context
        token = context.token
        view = self._present.at(ts)
        is_new_token = token is not None and not view.get(SystemCollection.TOKEN, token)
        if is_new_token or _signed_us(context, self._present.snapshot_ts) > ts:
            return replace(context, token=self._issued.token, payload=self._issued.payload)
        return context
