"""The evaluation of a function's syntax tree on columns, one node for all rows at a time.

Each node has the meaning that `compiler/lower.py` gives it. A branch is evaluated for only the rows
that take it. The result of a node is `Repeated` if it does not depend on the row, and the memo then
supplies it in later batches.

Note: nothing is compiled, so a query that is sent once pays nothing for this form.
"""

from collections.abc import Callable, Sequence, Sized
from functools import partial
from itertools import chain, compress, repeat
from operator import attrgetter, not_
from typing import Any, Self

from faunadb.fql.executor import subqueries
from faunadb.fql.executor.batches.calls import Memo, call_each, invoke
from faunadb.fql.executor.batches.documents import Documents, documents_of, id_of
from faunadb.fql.executor.column_functions import call_method, nulls, operate
from faunadb.fql.executor.hints import HINTED_METHODS
from faunadb.fql.executor.member_access import (
    UNBOUND,
    get_field,
    get_index,
    global_value,
    is_missing_method,
    null_has_key,
    null_has_member,
    resolve_callee,
)
from faunadb.fql.executor.projection import project
from faunadb.fql.executor.scans import is_stored_field
from faunadb.fql.runtime.budget import NODES_PER_STEP
from faunadb.fql.runtime.calls import call_value
from faunadb.fql.runtime.columns import (
    NULL,
    Column,
    NeedsRows,
    Places,
    Repeated,
    merged,
    only,
    owners,
    places_of,
    rows_of,
    split,
    varying,
)
from faunadb.fql.runtime.display import display, joined
from faunadb.fql.runtime.documents import computed_field_code, computed_field_names
from faunadb.fql.runtime.interfaces import BatchBody
from faunadb.fql.runtime.operators import at_time, unary
from faunadb.fql.runtime.program import Uses, uses_of
from faunadb.fql.runtime.registry import METHODS, STATICS, Method
from faunadb.fql.runtime.stack_traces import NULL_IF_EMPTY, NULL_IF_NO_ELEMENT
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.subscripts import specialized
from faunadb.fql.runtime.values import BoundMethod, Collection, Doc, Id, Lambda, LambdaCode
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.simple import THIS, placeholder_name
lazy from faunadb.fql.executor.arrays.similarity import scored

NULL_MEMBERS = ("id", "coll", "exists", "toString", "name")  # A missing document may have these.
_NOT_KNOWN = sentinel("_NOT_KNOWN")


class ColumnCode(BatchBody):
    """The `body` of a function, with the names of its `parameters`.

    `functions` has the compiled lambdas and projections in the body, by the `id` of their nodes.
    """

    __slots__ = ("_uses", "body", "functions", "parameters")

    def __init__(
        self, parameters: tuple[str, ...], body: nodes.Expr, functions: dict[int, LambdaCode]
    ) -> None:
        self.parameters = parameters
        self.body = body
        self.functions = functions
        self._uses: Uses | None = None

    def uses(self) -> Uses:
        self._uses = self._uses or uses_of(self.body)
        return self._uses

    def __call__(
        self, rt: Runtime, code: LambdaCode, columns: Sequence[Column], memo: Memo
    ) -> Column:
        """Evaluate the body. `columns` are the captured values, followed by the arguments."""
        variables = dict(zip(code.captures + self.parameters, columns, strict=True))
        variables.pop("_", None)
        rt.charge(columns[-1].size)
        return evaluate(rt, Frame(code, memo, columns[-1].size, variables), self.body)


class BaseFrame[C, P: Sized]:
    """The variables of `size` rows. Others are those of the rows at `places` of the `parent`.

    `C` is the type of a column, and `P` that of a selection of its rows.
    """

    __slots__ = ("code", "memo", "parent", "places", "size", "variables")

    def __init__(
        self,
        code: LambdaCode,
        memo: Memo,
        size: int,
        variables: dict[str, C],
        parent: BaseFrame[C, P] | None = None,
        places: P | None = None,
    ) -> None:
        self.code = code
        self.memo = memo
        self.size: int = size
        self.variables = variables
        self.parent = parent
        self.places = places

    def get(self, name: str) -> C | None:
        found = self.variables.get(name)
        if found is None and self.parent and (found := self.parent.get(name)) is not None:
            if self.places is not None:
                found = self._take(found, self.places)
            self.variables[name] = found
        return found

    def _take(self, column: C, places: P) -> C:
        raise NotImplementedError

    def select(self, places: P) -> Self:
        """Return the frame of the rows at `places`, which are ascending and do not repeat."""
        if len(places) == self.size:
            return self
        return type(self)(self.code, self.memo, len(places), {}, self, places)

    def inner_memo(self, key: Any) -> Memo:
        """Return the memo of the function that is called at one place in the code."""
        found: Memo = self.memo.setdefault(("call", key), {})
        return found


class Frame(BaseFrame[Column, Places]):
    """A frame whose columns are lists of values."""

    __slots__ = ()

    def _take(self, column: Column, places: Places) -> Column:
        return column.take(places)


def evaluate(rt: Runtime, frame: Frame, node: nodes.Expr) -> Column:
    """Return the value of `node` for each row of `frame`."""
    known = frame.memo.get(id(node), _NOT_KNOWN)
    if known is not _NOT_KNOWN:
        return Repeated(known, frame.size)
    found = _NODES[type(node)](rt, frame, node)
    if type(found) is Repeated:
        frame.memo[id(node)] = found.value
    rt.charge(1 if type(found) is Repeated else 1 + frame.size // NODES_PER_STEP)
    return found


def each(function: Callable[..., Any], columns: Sequence[Column], size: int) -> Column:
    """Call `function` with the values of each row, or only once if no column depends on the row."""
    fixed = [column.value for column in columns if type(column) is Repeated]
    if len(fixed) == len(columns):
        return Repeated(function(*fixed), size)
    return Column(list(map(function, *[column.values() for column in columns])))


def _are_repeated(columns: Sequence[Column]) -> bool:
    return set(map(type, columns)) <= {Repeated}


# ---------------------------------------------------------------- values and control


def _literal(rt: Runtime, frame: Frame, node: nodes.Literal) -> Column:
    return Repeated(node.value, frame.size)


def _named(rt: Runtime, frame: Frame, name: str) -> Column:
    if (found := frame.get(name)) is not None:
        return found
    if (value := global_value(rt, name)) is UNBOUND:
        raise NeedsRows
    return Repeated(value, frame.size)


def _template(rt: Runtime, frame: Frame, node: nodes.Template) -> Column:
    parts = []
    for part in node.parts:
        column = Repeated(part, frame.size) if isinstance(part, str) else evaluate(rt, frame, part)
        if column.kinds() != {str}:
            documents_of(rt, column)
            column = each(lambda value: display(rt, value), [column], frame.size)
        parts.append(column)
    return each(lambda *texts: joined(rt, "", texts), parts, frame.size)


def _array(rt: Runtime, frame: Frame, node: nodes.Array | nodes.Tuple) -> Column:
    columns = [evaluate(rt, frame, element) for element in node.elements]
    if type(node) is nodes.Tuple and len(columns) == 1:
        return columns[0]
    if _are_repeated(columns):
        return each(lambda *values: list(values), columns, frame.size)
    return Column(list(map(list, rows_of(columns, frame.size))), {list})


def _object(rt: Runtime, frame: Frame, node: nodes.Object) -> Column:
    keys = [entry.key for entry in node.entries]
    columns = [evaluate(rt, frame, entry.value) for entry in node.entries]
    if _are_repeated(columns):
        return each(lambda *values: dict(zip(keys, values, strict=True)), columns, frame.size)
    rt.charge(frame.size * (1 + len(keys) // NODES_PER_STEP))
    return Column(list(map(dict, map(zip, repeat(keys), rows_of(columns, frame.size)))), {dict})


def _block(rt: Runtime, frame: Frame, node: nodes.Block) -> Column:
    inner = Frame(frame.code, frame.memo, frame.size, {}, frame)
    is_repeated = True
    for statement in node.statements:
        if isinstance(statement, nodes.Let):
            found = evaluate(rt, inner, statement.value)
            if statement.name != "_":
                inner.variables[statement.name] = found
        else:
            found = evaluate(rt, inner, statement)
        is_repeated &= type(found) is Repeated
    return found if is_repeated else varying(found)  # A later row can fail in any statement.


def _if(rt: Runtime, frame: Frame, node: nodes.If) -> Column:
    condition = evaluate(rt, frame, node.condition)
    chosen = only(condition, bool)
    if type(condition) is Repeated:
        branch = node.then if condition.value else node.otherwise
        return Repeated(None, frame.size) if branch is None else evaluate(rt, frame, branch)
    parts = []
    for branch, keep in ((node.then, chosen), (node.otherwise, map(not_, chosen))):
        if branch is not None and (places := places_of(keep, frame.size)):
            parts.append((places, evaluate(rt, frame.select(places), branch)))
    return merged(frame.size, parts)


def _at(rt: Runtime, frame: Frame, node: nodes.At) -> Column:
    times = evaluate(rt, frame, node.time)
    saved = rt.at
    try:
        if type(times) is Repeated:
            rt.at = frame.memo.setdefault(("at", id(node)), at_time(rt, times.value))
            return evaluate(rt, frame, node.body)
        found = []
        for place, time in enumerate(times.values()):
            rt.at = saved
            rt.at = at_time(rt, time)
            found += evaluate(rt, Frame(frame.code, {}, 1, {}, frame, [place]), node.body).values()
        return Column(found)
    finally:
        rt.at = saved


def _unary(rt: Runtime, frame: Frame, node: nodes.Unary) -> Column:
    operand = evaluate(rt, frame, node.operand)
    if node.operator == "!" and type(operand) is not Repeated:
        return Column(list(map(not_, only(operand, bool))), {bool})
    return each(lambda value: unary(rt, node.operator, value), [operand], frame.size)


def _binary(rt: Runtime, frame: Frame, node: nodes.Binary) -> Column:
    left = evaluate(rt, frame, node.left)
    right = evaluate(rt, frame, node.right)
    if type(left) is Repeated and type(right) is Repeated:
        (value,) = operate(rt, node.operator, Column([left.value]), Column([right.value])).values()
        return Repeated(value, frame.size)
    return operate(rt, node.operator, left, right)


def _logical(rt: Runtime, frame: Frame, node: nodes.Logical) -> Column:
    """Evaluate each operand for only the rows that the earlier ones have left undecided."""
    results: list[Any] = []  # Empty while no operand has depended on the row.
    places: Places = range(frame.size)
    for number, operand in enumerate(node.operands, 1):
        found = evaluate(rt, frame.select(places), operand)
        is_last = number == len(node.operands)
        single = Column([found.value]) if type(found) is Repeated else found
        if node.operator == "??":
            undecided = [False] if is_last else nulls(rt, single)
        else:
            values = only(single, bool)
            undecided = values if node.operator == "&&" else list(map(not_, values))
        if type(found) is Repeated:
            if undecided[0] and not is_last:
                continue
            if not results:
                return found
        if len(places) == frame.size:
            results = found.values().copy()
        else:
            for place, value in zip(places, found.values(), strict=True):
                results[place] = value
        if is_last or type(found) is Repeated or not (places := list(compress(places, undecided))):
            break
    return Column(results, None if node.operator == "??" else {bool})


# ---------------------------------------------------------------- functions


def _captured(frame: Frame, code: LambdaCode) -> list[Any]:
    return [frame.get(name) for name in code.captures]


def _closure(rt: Runtime, frame: Frame, node: nodes.Expr) -> Column:
    code = frame.code.columns.functions[id(node)]
    captured = _captured(frame, code)
    if _are_repeated(captured) or code.subscripts is not None:

        def closure(*values: Any) -> Lambda:
            return Lambda(specialized(rt, code, held := list(values)), held, rt.context)

        return each(closure, captured, frame.size)
    rt.charge(frame.size * (1 + len(captured) // NODES_PER_STEP))
    held = map(list, rows_of(captured, frame.size))
    return Column(list(map(Lambda, repeat(code), held, repeat(rt.context))), {Lambda})


def _project(rt: Runtime, frame: Frame, node: nodes.Project) -> Column:
    base = evaluate(rt, frame, node.base)
    code = frame.code.columns.functions[id(node)]
    memo = frame.inner_memo(id(node))
    kinds = base.kinds()
    if type(base) is not Repeated and kinds == {list}:
        return _map_arrays(rt, base, _closure(rt, frame, node), memo)
    if type(base) is Repeated or not kinds <= {Doc, dict, NULL}:
        columns = [base, _closure(rt, frame, node)]
        found = each(lambda value, function: project(rt, value, function), columns, frame.size)
    else:
        parts: list[Any] = []
        if places := places_of(map(not_, nulls(rt, base)), frame.size):
            rows = base if len(places) == frame.size else base.take(places)
            captured = _captured(frame.select(places), code)
            parts.append((places, invoke(rt, code, rt.context, captured, [rows], memo)))
        found = merged(frame.size, parts)
    _remember_null(rt, frame, node, base, found)
    return found


def _map_arrays(rt: Runtime, arrays: Column, functions: Column, memo: Memo) -> Column:
    """Apply each function to the elements of its array, as one batch of all elements."""
    sizes = list(map(len, arrays.values()))
    rt.charge(arrays.size + sum(sizes) // NODES_PER_STEP)
    results = list(chain.from_iterable(arrays.values()))
    if results:
        results = call_each(rt, functions.take(owners(sizes)), [Column(results)], memo).values()
    return Column(split(results, sizes), {list})


def _remember_null(rt: Runtime, frame: Frame, node: Any, this: Column, found: Column) -> None:
    """Keep the receiver of the last null, for the error of a closure that outlives the batch."""
    if frame.code.columns.functions and NULL in found.kinds():
        last = max(places_of(map(isinstance, found.values(), repeat(NULL)), found.size))
        (rt.null_receivers[frame.code.source, node.span],) = this.take([last]).values()


# ---------------------------------------------------------------- chains


def _chain(rt: Runtime, frame: Frame, node: nodes.Chain) -> Column:
    return links(rt, frame, evaluate(rt, frame, node.base), node.links, 0)


def links(
    rt: Runtime, frame: Frame, this: Column, steps: Sequence[nodes.Link], start: int
) -> Column:
    """Apply the `steps` from `start` on. The rows with a null before a `?.` skip the rest."""
    for number in range(start, len(steps)):
        link = steps[number]
        known = frame.memo.get(id(link), _NOT_KNOWN)
        if known is not _NOT_KNOWN:
            this = Repeated(known, frame.size)
            continue
        kept = None
        if type(link) is nodes.Index and link.optional:
            this, kept = _optional_index(rt, frame, this, link)
        elif not isinstance(link, nodes.Bang):
            kept = present(rt, this, link)
        if kept is not None and len(kept) < frame.size:
            if any(isinstance(later, nodes.Bang) for later in steps[number:]):
                raise NeedsRows
            if not kept:
                return (
                    Repeated(None, frame.size) if type(this) is Repeated else merged(frame.size, ())
                )
            part = frame.select(kept)
            rest = this.take(kept)
            if type(link) is not nodes.Index:
                rest = LINKS[type(link)](rt, part, rest, link)
            return merged(frame.size, [(kept, links(rt, part, rest, steps, number + 1))])
        if type(link) is not nodes.Index or not link.optional:
            this = LINKS[type(link)](rt, frame, this, link)
        if type(this) is Repeated:
            frame.memo[id(link)] = this.value
        rt.charge(1 + frame.size // NODES_PER_STEP)
    return this


def present(rt: Runtime, this: Column, link: Any) -> Places | None:
    """Return the rows that do not skip `link` and the rest of its chain, or None for all rows."""
    is_method = type(link) is nodes.Method
    if not link.optional and not (is_method and link.call_optional):
        return None
    rows = Column([this.value]) if type(this) is Repeated else this
    name = getattr(link, "name", "")
    is_skipped = [False] * rows.size
    if link.optional and name in NULL_MEMBERS:
        is_skipped = [_is_skipped(rt, value, name, is_called=is_method) for value in rows.values()]
    elif link.optional:
        is_skipped = nulls(rt, rows)
    if is_method and link.call_optional:
        pairs = zip(is_skipped, rows.values(), strict=True)
        is_skipped = [one or is_missing_method(rt, value, name) for one, value in pairs]
    if type(this) is Repeated:
        return () if is_skipped[0] else None
    return places_of(map(not_, is_skipped), this.size)


def _is_skipped(rt: Runtime, value: Any, name: str, *, is_called: bool) -> bool:
    if value is not None and type(value) is not Doc:
        return False
    return not null_has_member(value, name, called=is_called) and nulls(rt, Column([value]))[0]


def _optional_index(
    rt: Runtime, frame: Frame, this: Column, link: nodes.Index
) -> tuple[Column, Places]:
    """Return the results of `?.[key]`, whose key is always evaluated, and the rows that go on."""
    keys = [evaluate(rt, frame, argument) for argument in link.arguments]
    found = []
    kept = []
    rows = zip(this.values(), nulls(rt, varying(this)), rows_of(keys, frame.size), strict=True)
    for place, (value, is_null, args) in enumerate(rows):
        is_absent = is_null and not null_has_key(value, args)
        found.append(None if is_absent else _subscript(rt, frame, link, value, *args))
        if found[-1] is not None or not is_null:
            kept.append(place)
    return Column(found), kept


def _field(rt: Runtime, frame: Frame, this: Column, link: nodes.Field) -> Column:
    found = _member(rt, frame, this, link, link.name)
    _remember_null(rt, frame, link, this, found)
    return found


def _member(rt: Runtime, frame: Frame, this: Column, link: Any, name: str) -> Column:
    kinds = this.kinds()
    if rt.hints is not None and Doc in kinds and rt.hints.watches_documents:
        for value in this.values():
            if type(value) is Doc:
                rt.hints.on_field_read(rt, value, name, (frame.code.source, link.span))
    if type(this) is not Repeated:
        if kinds == {dict}:
            return Column(list(map(dict.get, this.values(), repeat(name))))
        if kinds == {Doc} and (found := _document_field(rt, frame, this, link, name)) is not None:
            return found
    return each(lambda value: get_field(rt, value, name), [this], frame.size)


def _document_field(rt: Runtime, frame: Frame, this: Column, link: Any, name: str) -> Column | None:
    """Return a field of documents, or None if it must be read by row."""
    if name == "id":
        if isinstance(this, Documents):
            return Column(list(map(Id, this.ids())), {Id})
        is_plain = set(map(attrgetter("name"), this.values())) == {None}
        return Column(list(map(Id, map(id_of, this.values()))), {Id}) if is_plain else None
    if name == "coll" or name in METHODS[Doc] or (documents := documents_of(rt, this)) is None:
        return None
    if is_stored_field(rt, documents.coll, name):
        return documents.field(rt, name)
    if name in ("ts", "ttl", "data") or name not in computed_field_names(rt, documents.coll):
        return None
    return computed(rt, documents, name, frame.inner_memo((id(link), documents.coll, name)))


def computed(rt: Runtime, documents: Documents, name: str, memo: Memo) -> Column | None:
    """Return the result of `compute_field` for each document, or None if it is called by row."""
    if documents.at is not None:
        return None
    code = computed_field_code(rt, rt.schema.collections[documents.coll], name)
    found = invoke(rt, code, rt.context.with_cap(), (), [documents], memo)
    return found and varying(found)


def _index(rt: Runtime, frame: Frame, this: Column, link: nodes.Index) -> Column:
    keys = [evaluate(rt, frame, argument) for argument in link.arguments]
    match keys:
        case [Repeated(value=str(name))] if this.kinds() <= {Doc, dict} and name.isidentifier():
            return _member(rt, frame, this, link, name)
    return each(lambda *values: _subscript(rt, frame, link, *values), [this, *keys], frame.size)


def _subscript(rt: Runtime, frame: Frame, link: nodes.Index, this: Any, *keys: Any) -> Any:
    if rt.hints is not None and type(this) is Doc and keys and type(keys[0]) is str:
        rt.hints.on_field_read(rt, this, keys[0], (frame.code.source, link.span))
    return get_index(rt, this, keys)


def _bang(rt: Runtime, frame: Frame, this: Column, link: nodes.Bang) -> Column:
    if any(nulls(rt, Column([this.value]) if type(this) is Repeated else this)):
        raise NeedsRows
    return this


def _call(rt: Runtime, frame: Frame, this: Column, link: nodes.Call) -> Column:
    arguments = [evaluate(rt, frame, argument) for argument in link.arguments]
    return _call_values(rt, frame, this, arguments, link)


def _call_values(
    rt: Runtime, frame: Frame, functions: Column, arguments: list[Column], link: Any
) -> Column:
    if _are_repeated(columns := [functions, *arguments]):
        return each(lambda function, *args: call_value(rt, function, args), columns, frame.size)
    return varying(call_each(rt, functions, arguments, frame.inner_memo(id(link))))


def _method(rt: Runtime, frame: Frame, this: Column, link: nodes.Method) -> Column:
    name = link.name
    site = frame.code.source, link.span
    hints = rt.hints
    if hints is not None and name in HINTED_METHODS:
        for value in this.values():
            hints.on_call(rt, value, name, site)
    kinds = this.kinds()
    (method, *others) = {METHODS.get(kind, {}).get(name) for kind in kinds}
    if others or method is None or Doc in kinds or Collection in kinds:
        if name == "exists":
            documents_of(rt, this)
        callees = each(lambda value: resolve_callee(rt, value, name), [this], frame.size)
        arguments = [evaluate(rt, frame, argument) for argument in link.arguments]
        found = _call_callees(rt, frame, callees, arguments, link)
        if hints is None:
            return found
        return each(partial(hints.with_call_site, site=site), [this, found], frame.size)
    arguments = [evaluate(rt, frame, argument) for argument in link.arguments]
    found = _call_builtin(rt, frame, method, this, arguments, link)
    if name in NULL_IF_NO_ELEMENT and (list in kinds) is (name in NULL_IF_EMPTY):
        _remember_null(rt, frame, link, this, found)
    return found


def _call_callees(
    rt: Runtime, frame: Frame, callees: Column, arguments: list[Column], link: nodes.Method
) -> Column:
    callee = callees.value if type(callees) is Repeated else None
    if type(callee) is not BoundMethod or callee.author is not rt.context:
        return _call_values(rt, frame, callees, arguments, link)
    this = Repeated(callee.this, frame.size)
    return _call_builtin(rt, frame, callee.method, this, arguments, link)


def _call_builtin(
    rt: Runtime, frame: Frame, method: Any, this: Column, arguments: list[Column], link: Any
) -> Column:
    if _are_repeated(columns := [this, *arguments]):
        return each(lambda value, *args: method(rt, value, args), columns, frame.size)
    if method is METHODS[list]["map"] and len(arguments) == 1 and subqueries.take_one(arguments[0]):
        return _map_arrays(rt, this, arguments[0], frame.inner_memo(id(link)))
    if (found := subqueries.call_method(rt, method, this, arguments)) is not None:
        return found
    is_scored = method is STATICS["Math"]["similarity"] and rt.view.has_cache
    if is_scored and (found := scored(rt, arguments)) is not None:
        return found
    if type(method) is Method:
        return call_method(rt, method, this, arguments)
    return Column(list(map(method, repeat(rt), this.values(), rows_of(arguments, frame.size))))


LINKS: dict[type, Callable[[Runtime, Frame, Column, Any], Column]] = {
    nodes.Field: _field,
    nodes.Method: _method,
    nodes.Call: _call,
    nodes.Index: _index,
    nodes.Bang: _bang,
}
_NODES: dict[type, Callable[[Runtime, Frame, Any], Column]] = {
    nodes.Literal: _literal,
    nodes.Template: _template,
    nodes.Array: _array,
    nodes.Object: _object,
    nodes.Tuple: _array,
    nodes.Variable: lambda rt, frame, node: _named(rt, frame, node.name),
    nodes.Placeholder: lambda rt, frame, node: _named(rt, frame, placeholder_name(node.index)),
    nodes.This: lambda rt, frame, _: _named(rt, frame, THIS),
    nodes.Block: _block,
    nodes.If: _if,
    nodes.At: _at,
    nodes.Lambda: _closure,
    nodes.ShortLambda: _closure,
    nodes.Chain: _chain,
    nodes.Unary: _unary,
    nodes.Binary: _binary,
    nodes.Logical: _logical,
    nodes.Project: _project,
}
