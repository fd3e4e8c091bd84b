"""`Runtime`, which holds all mutable state of one running query.

The runtime imports neither the executor nor the optimizer. `planning.py`, `reading.py` and
`interfaces.py` describe the objects that they attach to a query. The safety rules cited here are in
`docs/internals/safety.md`.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.runtime.budget import CLOCK_STEPS, FRAMES_MAX, STEPS_ON_LOOP, OverBudget
from faunadb.fql.runtime.columns import NeedsRows
from faunadb.fql.runtime.context import SERVER_ROLES, Context, Privileges, ReadTime
from faunadb.fql.runtime.errors import invalid_effect, stack_overflow
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.runtime.values import Lambda, LambdaCode
from faunadb.fql.runtime.view import View
from faunadb.fql.wire.plans import BY_ROW, Access, Unprepared, index_name
from faunadb.model.field_types import ObjectOf
from faunadb.model.schema import (
    CollectionDefinition,
    IndexDefinition,
    Schema,
)

if TYPE_CHECKING:
    from faunadb.fql.runtime.interfaces import HintCollector, SharedPredicateWork
    from faunadb.fql.runtime.login_budget import LoginBudget
    from faunadb.fql.runtime.page_time import PageDocuments

# Effects, from weakest to strongest. An observation reads the clock or generates an ID.
PURE, OBSERVATION, READ, WRITE = range(4)
FREE_READ_BYTES = 1024  # Reads up to this size cost only the fixed steps of a document.
# A batch holds the documents of all its rows. If this many consecutive documents have more than
# this many bytes, the plain evaluator repeats the read.
WINDOW_READS = 512
WINDOW_BYTES_MAX = 8 * 1024 * 1024
_NO_ELEMENTS: Iterator[Any] = iter(())


@dataclass
class Computing:
    """A computed field that an index uses."""

    body: str

    @cached_property
    def pins_names(self) -> bool:
        """Whether it may use the names of collections, so that none can change (rule 52)."""
        return re.search(r"\bcoll\b", self.body) is not None


class Past(NamedTuple):
    """The earlier time at which a page or an event is read, with the caller's privileges then.

    `runtime` has the data and the schema of that time, and only evaluates privileges. `present` is
    the view at the time of the request.
    """

    privileges: Privileges
    runtime: Runtime
    present: View


class WriteAttempted(Exception):
    """A query that was presumed to be a read must be evaluated again as a write."""


class Compiler(Protocol):
    """A compiler for the FQL text stored in the schema and in cursors, provided by `compile`."""

    def function(self, text: str, source: str) -> LambdaCode:
        """Compile a lambda. `source` names the text in error messages."""

    def expression(self, text: str, source: str) -> LambdaCode:
        """Compile an expression as a function without parameters."""

    def closure(self, text: str, captures: tuple[str, ...], source: str) -> LambdaCode:
        """Compile a lambda from a cursor, which captures the variables `captures`."""

    def check(self, text: str) -> None:
        """Raise `OverBudget` if the caller may not parse the stored `text` itself."""

    def check_time(self) -> None:
        """Raise `OverBudget` if the caller is on the event loop and its time has run out."""


@dataclass(slots=True, eq=False)
class SchemaEdit:
    """The state that only a query which writes definitions needs, to validate them at its end."""

    # The call that most recently wrote a definition. Schema errors are reported there.
    site: tuple[str, tuple[int, int]] | None = None
    # The checks of references that the rest of the query can still make valid. Each may raise.
    deferred_checks: tuple[Callable[[Runtime], None], ...] = ()
    # The fields that each of `Runtime.redefined` had before the query, or None if it is new.
    previous_definitions: dict[tuple[int, int], dict[str, Any] | None] = field(default_factory=dict)
    former_names: frozenset[str] = frozenset()  # Those of updated and deleted definitions.
    is_push: bool = False  # True in a request to the schema endpoints.
    may_check_later: bool = False  # True if the definitions are only staged or validated.
    # For each collection with narrower types, those types and whether all documents are checked.
    type_checks: dict[int, tuple[ObjectOf, bool]] = field(default_factory=dict)
    is_importing: bool = False  # True while an imported schema is written, which may be outdated.


@dataclass(slots=True, eq=False, repr=False)
class Runtime:
    """The mutable state of one running query.

    This is not a msgspec struct, because assigning to a field of one takes five times as long.
    """

    view: View
    context: Context
    compiler: Compiler
    steps_left: int
    # The plans of an `IndexPlanner` refer back to the runtime. The code that supplies one deletes
    # this field when the evaluation ends, so that no reference cycle remains (safety rule 42).
    planner: Planner = Planner()  # noqa: RUF009 - it has no state
    # `check_budget` is due when `steps_left` falls below this, which is never negative.
    checkpoint: int = field(init=False)
    schema: Schema = field(init=False)  # Always `view.schema`.
    depth: int = 0
    effect_limit: int = WRITE  # The strongest effect that is currently allowed.
    effect_scope: str = ""  # The construct that set the limit, for error messages.
    at: int | None = None  # The read time in microseconds, or None for the query's snapshot.
    base_at: int | None = None  # The read time outside `at()`, set while resuming a cursor.
    is_presumed_read: bool = False  # It is evaluated as a read, without a proof that it is one.
    may_write: bool = False  # True for a client's query that is not proven to be read-only.
    pages: PageDocuments | None = None  # Set once such a query has resumed a cursor.
    epoch: int = 0  # Incremented by each write, which invalidates the versions cached in `Doc`.
    # The collections written, as ("definition" or "documents", collection ID).
    changed: set[tuple[str, int]] = field(default_factory=set)
    computing: Computing | None = None  # Set while a field is computed for an index entry.
    functions: dict[int, LambdaCode] = field(default_factory=dict)
    # The cache of `subscripts`.
    specialized: dict[tuple[Any, ...], LambdaCode] = field(default_factory=dict)
    # The cache of `authorization`.
    grants: dict[tuple[tuple[str, ...], str, int], Any] = field(default_factory=dict)
    hints: HintCollector | None = None  # Set for hints, plans, or a sample of the plan.
    # The (operation, collection, index) of every read of a set, and those that the caller may see.
    # The latter is None unless the caller asked for them.
    plan: dict[tuple[str, str, str], None] = field(default_factory=dict)
    explained: dict[tuple[str, str, str], Access] | None = None
    # The (collection, index) of the reads that were planned with their values, for `explained`.
    unprepared: dict[tuple[str, str], Unprepared] | None = None
    log: list[LogLine] = field(default_factory=list)
    # For each site that produced null, its receiver, such as an empty array or a missing document.
    # The `!` operator uses it to explain the null.
    null_receivers: dict[tuple[str, tuple[int, int]], Any] = field(default_factory=dict)
    reads: int = 0
    # The definitions written, by (system collection, ID). The value is the new definition with its
    # index statuses for a collection, and None otherwise.
    redefined: dict[tuple[int, int], CollectionDefinition | None] = field(default_factory=dict)
    _schema_edit: SchemaEdit | None = None
    writes: int = 0
    bytes_charged: int = 0
    caller: Context = field(init=False)  # The root of the tree of contexts.
    # Whether the query's cost depends only on documents that the caller may read. If not, the
    # response has no plans, hints or read counts. It must not affect how the query is evaluated.
    exact_stats: bool = False
    own_writes: int = 0
    # Set if the snapshot itself is in the caller's past, as for an event before its source existed.
    past_snapshot: ReadTime | None = None
    past: Past | None = None  # Set if `read` also requires the privileges of an earlier time.
    refill: Callable[[int, int], int] | None = None  # `Budget.refill`, if there is a reserve.
    login: LoginBudget | None = None  # Set while `steps_left` are those of that budget.
    data_steps: int = 0  # Those that `charge_data` has charged.
    is_on_loop: bool = False  # True if `OverBudget` moves the query to a worker.
    # True during a read in batches, False while the plain evaluator repeats one, and else None.
    is_batched: bool | None = None
    may_read_ahead: bool = False  # A filter may read more rows than the query needs.
    has_read_ahead: bool = False
    in_surplus: bool = False  # True while rows are evaluated that the query may not need.
    window_end: int = 0  # The value of `reads` at which `window_bytes` starts again.
    window_bytes: int = 0  # See `WINDOW_BYTES_MAX`.
    in_predicate: bool = False  # True while a role predicate runs.
    predicates: SharedPredicateWork | None = None  # With None, predicates are evaluated in full.
    unique_values: int = 0  # The number of IDs, UUIDs and cursors that expressions have generated.
    write_plans: dict[object, Any] = field(default_factory=dict)  # The cache of `write_plan`.
    has_secrets: bool | None = None  # The cache of `identities`.
    searched_arrays: dict[int, Any] | None = None  # The cache of `Array.includes`.
    spare_copies: Any = None  # A `SpareCopies`, once a large array or object has been extended.

    def __post_init__(self) -> None:
        self.schema = self.view.schema
        self.checkpoint = self.steps_left - CLOCK_STEPS if self.steps_left > CLOCK_STEPS else 0
        self.caller = self.context
        self.exact_stats = self.context.role in SERVER_ROLES

    @property
    def schema_edit(self) -> SchemaEdit:
        """Return the state of the writes to definitions, which is created when it is first used."""
        if self._schema_edit is None:
            self._schema_edit = SchemaEdit()
        return self._schema_edit

    def context_for(self, author: Context | None) -> Context:
        """Return the context in which to use a value that `author` created.

        This is the nearest common ancestor of `author` and the current context. A value that is
        passed to a function therefore keeps its author's privileges, and a value that a function
        returns loses the function's role. A cap on the author always applies.
        """
        if author is None or author is self.context:
            return self.context
        shared = self.common_ancestor(author)
        return shared.with_cap() if author.capped else shared

    def common_ancestor(self, author: Context) -> Context:
        """Return the nearest context from which both `author` and the current one descend."""
        shared = self.context
        self.charge((shared.depth + author.depth) >> 3)
        other = author
        while shared is not other:
            if shared.depth < other.depth:
                shared, other = other, shared
            assert shared.parent is not None, "all contexts of a query have the same root"
            shared = shared.parent
        return shared

    def run_as[T](self, context: Context, function: Callable[..., T], *args: Any) -> T:
        """Call `function` with `context` as the current context."""
        saved = self.context
        self.context = context
        try:
            return function(*args)
        finally:
            self.context = saved

    def report[T](
        self,
        operation: str,
        source: Any = None,
        index: IndexDefinition | None = None,
        elements: Iterator[T] = _NO_ELEMENTS,
    ) -> Iterator[T]:
        """Add a read of `source`, a set with `coll`, to the plan of the query.

        Return `elements`, its documents, which are counted if the caller asked for that.
        """
        coll = None if source is None else self.schema.collections.get(source.coll)
        if coll is None and source is not None:
            return elements  # A system collection.
        key = operation, "" if coll is None else coll.name, index_name(index)
        self.plan[key] = None
        if self.hints is None:
            return elements
        if operation == "scan":
            elements = self.hints.counting(source, elements)
        if self.explained is None:
            return elements
        access = self.explained.setdefault(key, Access(*key, documents=0 if coll else None))
        access.times += 1
        if self.unprepared:
            access.unprepared = self.unprepared.get(key[1:])
        return access.counting(elements)

    def report_rows(self, reason: str) -> None:
        """Add to the plans that a part of the query is evaluated by row."""
        if self.explained is not None:
            key = BY_ROW, "", reason
            self.explained.setdefault(key, Access(BY_ROW, reason=reason)).times += 1

    def on_admin_data(self) -> None:
        """Record that the query's cost may depend on documents that only admins can read."""
        self.exact_stats = self.caller.role == "admin" or self.is_explained_to_admin

    @property
    def is_explained_to_admin(self) -> bool:
        """Whether an admin asked for the plans of a query that it runs as another caller."""
        return self.caller.is_run_as and self.explained is not None

    @property
    def explicit_at(self) -> int | None:
        """Return the time of the enclosing `at()` in microseconds, or None outside of one.

        Documents and sets retain this time. The snapshot of a resumed cursor does not count,
        because the values of a page get it afterwards (`page_time.py`).
        """
        return None if self.at == self.base_at else self.at

    def charge(self, steps: int) -> None:
        """Deduct `steps` from the budget, and raise `OverBudget` if it runs out."""
        self.steps_left -= steps
        if self.steps_left < self.checkpoint:
            self.check_budget()

    def charge_data(self, steps: int) -> None:
        """Like `charge`, for data whose memory may be allocated only after further charges."""
        self.data_steps += steps
        self.steps_left -= steps
        if self.steps_left < self.checkpoint:
            self.check_budget()

    def check_budget(self) -> None:
        """Raise `OverBudget` if the steps or the time have run out, and set the next checkpoint."""
        if self.refill is not None and self.steps_left < STEPS_ON_LOOP // 2:
            self.steps_left = self.refill(self.steps_left, self.data_steps)
        if self.steps_left < 0:
            raise OverBudget
        self.compiler.check_time()
        self.checkpoint = max(0, self.steps_left - CLOCK_STEPS)

    def require_worker(self) -> None:
        """Raise `OverBudget` on the event loop, before work that cannot be interrupted.

        It charges nothing, so a query in a worker can do such work any number of times.
        """
        if self.steps_left <= STEPS_ON_LOOP:
            raise OverBudget

    def charge_bytes_read(self) -> None:
        """Charge one step per 256 bytes read from the view, once `FREE_READ_BYTES` accumulate."""
        new_bytes = self.view.bytes_read - self.bytes_charged
        if new_bytes > FREE_READ_BYTES:
            self.bytes_charged += new_bytes & ~255  # The rest is charged with the next bytes.
            self.charge(new_bytes >> 8)
            if self.is_batched:
                self._hold(new_bytes)

    def _hold(self, size_bytes: int) -> None:
        """Raise `NeedsRows` if the latest documents are too large to keep in a batch."""
        if self.reads >= self.window_end:
            self.window_end = self.reads + WINDOW_READS
            self.window_bytes = 0
        self.window_bytes += size_bytes
        if self.window_bytes > WINDOW_BYTES_MAX:
            raise NeedsRows("the documents are too large for a batch")

    def require_effect(self, effect: int, action: str) -> None:
        """Raise `invalid_effect` or `WriteAttempted` if `effect` exceeds the current limit."""
        if effect > self.effect_limit:
            if effect == WRITE and self.is_presumed_read:
                raise WriteAttempted
            raise invalid_effect(action, effect, self.effect_scope)

    def require_rows(self, name: str) -> None:
        """Raise `NeedsRows` in a batch, before the function `name` has an ordered effect.

        A role predicate runs outside the batch, but must have no effect for a surplus row either.
        """
        if self.is_batched or self.in_surplus:
            raise NeedsRows(f"`{name}` has an effect")

    def now_us(self) -> int:
        """Return the query's current time. Every result that depends on the time must use this.

        While a later page is read, it is the time of the first page.
        """
        if self.base_at is not None:
            return self.base_at
        if (live := self.context.live) is None:
            return self.view.snapshot_ts
        live.was_read = True
        return live.frozen_us or self.view.snapshot_ts

    def refuse_if_live(self, what: str) -> None:
        """Raise `invalid_effect` in a live query, for `what` differs in each evaluation."""
        if self.context.live is not None:
            message = f"{what} differs in each evaluation, which is not allowed in live queries."
            raise QueryError("invalid_effect", message)

    def call(self, function: Lambda, args: Sequence[Any]) -> Any:
        """Call a lambda. The caller must have checked the number of arguments."""
        code = function.code
        self.steps_left -= code.steps
        if self.steps_left < self.checkpoint:
            self.check_budget()
        self.depth += 1
        if self.depth > FRAMES_MAX:
            raise stack_overflow()
        context = self.context
        try:
            if function.author is not context:
                self.context = self.context_for(function.author)
            if code.variadic:
                fixed = code.parameters
                args = [*args[:fixed], list(args[fixed:])]
            return code.body(self, [*function.captured, *args, *code.lets])
        finally:
            self.depth -= 1
            self.context = context


class LogLine(msgspec.Struct):
    """One entry of the query summary.

    `long` entries, from `dbg` and performance hints, include a source excerpt labelled with
    `severity`. Entries from `log` are a single line. The compiled call fills in `span` and
    `source`, which is "*query*" or the name of a stored body.
    """

    text: str
    span: tuple[int, int]
    long: bool
    source: str = "*query*"
    severity: str = "info"
