"""The evaluation of a function's syntax tree on wide columns.

It follows `column_expressions.py`, to which it passes whatever has no kernel.
"""

from collections.abc import Callable, Sequence
from functools import partial
from math import isfinite
from typing import Any, cast

import numpy as np

from faunadb.fql.executor import column_expressions as narrow
from faunadb.fql.executor.arrays import kernels
from faunadb.fql.executor.arrays.columns import (
    Composite,
    Operand,
    Typed,
    Wide,
    booleans,
    by_slices,
    charge,
    merged,
    once_each,
    selected,
    truth,
    varying,
)
from faunadb.fql.executor.arrays.documents import Ids, Rows
from faunadb.fql.executor.arrays.similarity import Estimated, combined, estimated, rounded
from faunadb.fql.executor.batches.calls import Memo, invoke
from faunadb.fql.executor.batches.documents import documents_of
from faunadb.fql.executor.column_functions import nulls, operate
from faunadb.fql.executor.scans import is_stored_field
from faunadb.fql.runtime.columns import Column, NeedsRows, Repeated
from faunadb.fql.runtime.context import Context
from faunadb.fql.runtime.documents import computed_field_code, computed_field_names
from faunadb.fql.runtime.operators import unary
from faunadb.fql.runtime.registry import METHODS, STATICS
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc, LambdaCode, Module
from faunadb.fql.syntax import nodes
from faunadb.fql.syntax.simple import THIS, placeholder_name
from faunadb.model.arrays.scalars import Array, Mask


class _Frame(narrow.BaseFrame[Operand, Array]):
    """A frame whose columns are wide."""

    __slots__ = ()

    def _take(self, column: Operand, places: Array) -> Operand:
        return selected(column, places)

    def narrowed(self, places: list[int]) -> narrow.Frame:
        return narrow.Frame(
            self.code, self.memo, len(places), {}, cast("narrow.Frame", self), places
        )

    def once_each(
        self,
        rt: Runtime,
        site: Any,
        inputs: Sequence[Operand],
        apply: Callable[[list[int]], Column],
    ) -> Operand:
        return once_each(rt, inputs, apply, self.memo.setdefault(("known", site), {}))


def called(
    rt: Runtime,
    code: LambdaCode,
    context: Context,
    captured: Sequence[Any],
    argument: Wide,
    memo: Memo,
) -> Wide | None:
    """Do what `calls.invoke` does, for a wide column."""
    columns: Any = [*[Repeated(value, argument.size) for value in captured], argument]
    found: Any = invoke(rt, code, context, columns[:-1], columns[-1:], memo, _body)
    return found and varying(found)


def _body(rt: Runtime, code: LambdaCode, columns: Sequence[Any], memo: Memo) -> Any:
    body = code.columns
    assert isinstance(body, narrow.ColumnCode)
    variables = dict(zip(code.captures + body.parameters, columns, strict=True))
    variables.pop("_", None)
    return evaluate(rt, _Frame(code, memo, columns[-1].size, variables), body.body)


def evaluate(rt: Runtime, frame: _Frame, node: nodes.Expr) -> Operand:
    """Return the value of `node` for each row of `frame`."""
    if id(node) in frame.memo:
        return Repeated(frame.memo[id(node)], frame.size)
    found = _NODES.get(type(node), _by_slices)(rt, frame, node)
    charge(rt, 0 if type(found) is Repeated else frame.size)
    return found


def _by_slices(rt: Runtime, frame: _Frame, node: nodes.Expr) -> Operand:
    """Evaluate `node` in ordinary batches, or only once if that shows it to be constant."""

    def apply(places: list[int]) -> Column:
        return narrow.evaluate(rt, frame.narrowed(places), node)

    first = apply([0])
    return (
        Repeated(first.value, frame.size)
        if type(first) is Repeated
        else by_slices(frame.size, apply)
    )


def _from_parts(rt: Runtime, frame: _Frame, node: nodes.Expr, parts: Sequence[Operand]) -> Operand:
    """Evaluate `node`, which depends only on `parts`, once for each combination of them."""
    inputs = parts or [Repeated(None, frame.size)]
    return once_each(
        rt, inputs, lambda places: narrow.evaluate(rt, frame.narrowed(places), node), None
    )


# ---------------------------------------------------------------- values and control


def _named(rt: Runtime, frame: _Frame, node: nodes.Expr, name: str) -> Operand:
    return frame.get(name) or _by_slices(rt, frame, node)


def _template(rt: Runtime, frame: _Frame, node: nodes.Template) -> Operand:
    parts = [evaluate(rt, frame, part) for part in node.parts if not isinstance(part, str)]
    return _from_parts(rt, frame, node, parts)


def _array(rt: Runtime, frame: _Frame, node: nodes.Array | nodes.Tuple) -> Operand:
    parts = [evaluate(rt, frame, element) for element in node.elements]
    if type(node) is nodes.Tuple and len(parts) == 1:
        return parts[0]
    return Composite(parts, None) if _vary(parts) else _from_parts(rt, frame, node, parts)


def _object(rt: Runtime, frame: _Frame, node: nodes.Object) -> Operand:
    parts = [evaluate(rt, frame, entry.value) for entry in node.entries]
    names = [entry.key for entry in node.entries]
    return Composite(parts, names) if _vary(parts) else _from_parts(rt, frame, node, parts)


def _vary(columns: Sequence[Operand]) -> bool:
    return any(isinstance(column, Wide) for column in columns)


def _block(rt: Runtime, frame: _Frame, node: nodes.Block) -> Operand:
    inner = _Frame(frame.code, frame.memo, frame.size, {}, frame)
    for statement in node.statements:
        if isinstance(statement, nodes.Let):
            found = evaluate(rt, inner, statement.value)
            if statement.name != "_":
                inner.variables[statement.name] = found
        else:
            found = evaluate(rt, inner, statement)
    return varying(found)


def _if(rt: Runtime, frame: _Frame, node: nodes.If) -> Operand:
    condition = evaluate(rt, frame, node.condition)
    chosen = truth(condition)
    parts = []
    for branch, keep in ((node.then, chosen), (node.otherwise, ~chosen)):
        if branch is not None and len(index := keep.nonzero()[0]):
            parts.append((index, evaluate(rt, frame.select(index), branch)))
    if type(condition) is Repeated and parts:
        return parts[0][1]
    return merged(rt, frame.size, parts)


def _unary(rt: Runtime, frame: _Frame, node: nodes.Unary) -> Operand:
    operand = evaluate(rt, frame, node.operand)
    if node.operator == "!" and isinstance(operand, Wide):
        return booleans(~truth(operand))
    if node.operator == "-" and (negated := combined(rt, "*", operand, Repeated(-1, frame.size))):
        return negated

    def apply(places: list[int]) -> Column:
        return narrow.each(partial(unary, rt, node.operator), [operand.take(places)], len(places))

    return frame.once_each(rt, id(node), [operand], apply)


def _binary(rt: Runtime, frame: _Frame, node: nodes.Binary) -> Operand:
    name = node.operator
    left = evaluate(rt, frame, node.left)
    right = evaluate(rt, frame, node.right)
    if not _vary((left, right)):
        return _from_parts(rt, frame, node, (left, right))

    def plain(one: Operand, other: Operand) -> Operand:
        def apply(places: list[int]) -> Column:
            return operate(rt, name, one.take(places), other.take(places))

        return frame.once_each(rt, id(node), (one, other), apply)

    if name in kernels.COMPARISONS:
        mask = _compared(name, left, right, plain)
        return plain(left, right) if mask is None else booleans(mask)
    if (estimate := combined(rt, name, left, right)) is not None:
        return estimate
    if name in kernels.ARITHMETIC and (first := kernels.operand(left)):
        second = kernels.operand(right)
        if found := second and kernels.calculated(name, first, second):
            return Typed(found)
    return plain(left, right)


def _compared(
    name: str, left: Operand, right: Operand, plain: Callable[[Operand, Operand], Operand]
) -> Mask | None:
    for one, other in ((left, right), (right, left)):
        if isinstance(one, Wide) and type(other) is Repeated:
            value = other.value
            if name in ("==", "!=") and (value is None or type(value) is str):
                if (mask := one.nulls() if value is None else one.equal_to(value)) is not None:
                    return mask if name == "==" else ~mask
            elif type(one) is Estimated and type(value) in (int, float) and isfinite(value):
                return one.compared(name, value, is_left=one is left)
    first = kernels.operand(left)
    second = first and kernels.operand(right)
    if first is None or second is None or (mask := kernels.compared(name, first, second)) is None:
        return None
    for nulls_of_one in (first.nulls, second.nulls):
        if nulls_of_one is not None and len(index := nulls_of_one.nonzero()[0]):
            mask[index] = truth(plain(selected(left, index), selected(right, index)))
    return mask


def _logical(rt: Runtime, frame: _Frame, node: nodes.Logical) -> Operand:
    """Evaluate each operand for only the rows that the earlier ones have left undecided."""
    if node.operator == "??":
        return _coalesced(rt, frame, node)
    continues = node.operator == "&&"  # for the rows that have this value
    index: Array | None = None
    for operand in node.operands:
        found = evaluate(rt, frame if index is None else frame.select(index), operand)
        if index is None and type(found) is Repeated and found.value is not continues:
            truth(found)
            return found
        mask = truth(found)
        if index is None and operand is node.operands[-1]:
            return found
        if index is not None or type(found) is not Repeated:
            places = (mask if continues else ~mask).nonzero()[0]
            index = places if index is None else index.take(places)
            if not len(index):
                break
    mask = np.full(frame.size, not continues)
    mask[index] = continues
    return booleans(mask)


def _coalesced(rt: Runtime, frame: _Frame, node: nodes.Logical) -> Operand:
    parts: list[tuple[Array, Operand]] = []
    index = np.arange(frame.size)
    for operand in node.operands[:-1]:
        found = evaluate(rt, frame.select(index), operand)
        is_null = _nulls(rt, frame, operand, found)
        if len(present := (~is_null).nonzero()[0]):
            parts.append((index.take(present), selected(found, present)))
        if not len(index := index[is_null]):
            return merged(rt, frame.size, parts)
    parts.append((index, evaluate(rt, frame.select(index), node.operands[-1])))
    return merged(rt, frame.size, parts)


def _nulls(rt: Runtime, frame: _Frame, site: Any, column: Operand) -> Mask:
    """Return whether each value is null, or is a document that is missing or unreadable."""
    if isinstance(column, Wide) and (known := column.nulls()) is not None:
        return known

    def apply(places: list[int]) -> Column:
        return Column(nulls(rt, column.take(places)))

    return truth(frame.once_each(rt, ("null", id(site)), [column], apply))


# ---------------------------------------------------------------- chains


def _chain(rt: Runtime, frame: _Frame, node: nodes.Chain) -> Operand:
    return _links(rt, frame, evaluate(rt, frame, node.base), node.links)


def _links(rt: Runtime, frame: _Frame, this: Operand, links: Sequence[Any]) -> Operand:
    """Apply `links`. The rows with a null before a `?.` skip the rest."""
    for number, link in enumerate(links):
        if id(link) in frame.memo:
            this = Repeated(frame.memo[id(link)], frame.size)
        elif type(link) is nodes.Bang:
            if _nulls(rt, frame, link, this).any():
                raise NeedsRows
        elif link.optional or (type(link) is nodes.Method and link.call_optional):
            return _optional(rt, frame, this, links[number:])
        else:
            this = _link(rt, frame, this, link)
    return this


def _optional(rt: Runtime, frame: _Frame, this: Operand, links: Sequence[Any]) -> Operand:
    link = links[0]
    if type(link) is nodes.Index:
        return by_slices(
            frame.size,
            lambda places: narrow.links(rt, frame.narrowed(places), this.take(places), links, 0),
        )

    def is_present(places: list[int]) -> Column:
        kept = narrow.present(rt, this.take(places), link)
        wanted = set(range(len(places)) if kept is None else kept)
        return Column([place in wanted for place in range(len(places))])

    is_plain = (
        type(this) is Typed and type(link) is nodes.Field and link.name not in narrow.NULL_MEMBERS
    )
    if type(this) is Rows and type(link) is nodes.Field and _is_readable(rt, this):
        index = np.arange(frame.size)
    elif is_plain:
        index = (~_nulls(rt, frame, link, this)).nonzero()[0]
    else:
        index = truth(frame.once_each(rt, ("present", id(link)), [this], is_present)).nonzero()[0]
    if len(index) < frame.size and any(type(later) is nodes.Bang for later in links):
        raise NeedsRows
    if not len(index):
        found: Operand = Repeated(None, frame.size)
    else:
        part = frame.select(index)
        found = _links(rt, part, _link(rt, part, selected(this, index), link), links[1:])
    if type(this) is Repeated:
        return found
    return merged(rt, frame.size, [(index, found)] if len(index) else [])


def _link(rt: Runtime, frame: _Frame, this: Operand, link: Any) -> Operand:
    """Apply one link to rows that do not skip it."""
    arguments = [evaluate(rt, frame, one) for one in getattr(link, "arguments", ())]
    found = None
    match link, arguments:
        case nodes.Field(name=name), _:
            found = _member(rt, frame, this, link, name)
            this = kernels.for_part(this, name) if found is None else this
        case nodes.Index(), [Repeated(value=str(name))] if name.isidentifier():
            found = _member(rt, frame, this, link, name)
        case nodes.Method(name=name), _:
            found = _math(rt, this, name, arguments, frame.memo.setdefault(("math", id(link)), {}))
            this = (
                kernels.for_method(
                    rt, this, name, arguments, frame.memo.setdefault(("zone", id(link)), {})
                )
                if found is None
                else this
            )
    if found is not None:
        return found

    def apply(places: list[int]) -> Column:
        return narrow.LINKS[type(link)](rt, frame.narrowed(places), this.take(places), link)

    found = frame.once_each(rt, id(link), [this, *arguments], apply)
    if type(found) is Repeated and not link.optional and not getattr(link, "call_optional", False):
        frame.memo[id(link)] = found.value
    return found


def _member(rt: Runtime, frame: _Frame, this: Operand, link: Any, name: str) -> Operand | None:
    if type(this) is Composite and this.names is not None:
        found = dict(zip(this.names, this.parts, strict=True)).get(name)
        return found or varying(Repeated(None, frame.size))
    if type(this) is not Rows or (rt.hints is not None and rt.hints.watches_documents):
        return None
    if name == "id":
        return Ids(this.block.id_array()[this.index])
    coll = this.scan.coll
    if name in ("coll", "ts", "ttl", "data") or name in METHODS[Doc] or not _is_readable(rt, this):
        return None
    if is_stored_field(rt, coll, name):
        return this.field(rt, name)
    if this.at is not None or name not in computed_field_names(rt, coll):
        return None
    code = computed_field_code(rt, rt.schema.collections[coll], name)
    return called(
        rt, code, rt.context.with_cap(), (), this, frame.inner_memo((id(link), coll, name))
    )


def _is_readable(rt: Runtime, rows: Rows) -> bool:
    """Return whether the current context sees the documents as their scan has found them."""
    sample = rows.take([0])
    return documents_of(rt, sample) is sample


def _math(
    rt: Runtime, this: Operand, name: str, arguments: list[Operand], memo: Memo
) -> Wide | None:
    if type(this) is not Repeated or type(this.value) is not Module or this.value.name != "Math":
        return None
    module = this.value

    def call(*values: Any) -> Any:
        return STATICS["Math"][name](rt, module, values)

    if name == "similarity":
        return estimated(rt, arguments, call, memo)
    if name == "round" and (estimate := rounded(arguments, call)):
        return estimate
    if name in kernels.ROUNDINGS and len(arguments) == 1 and type(arguments[0]) is Typed:
        return kernels.rounded(name, arguments[0].array)
    return None


_NODES: dict[type, Callable[[Runtime, _Frame, Any], Operand]] = {
    nodes.Literal: lambda _, frame, node: Repeated(node.value, frame.size),
    nodes.Template: _template,
    nodes.Array: _array,
    nodes.Object: _object,
    nodes.Tuple: _array,
    nodes.Variable: lambda rt, frame, node: _named(rt, frame, node, node.name),
    nodes.Placeholder: lambda rt, frame, node: _named(
        rt, frame, node, placeholder_name(node.index)
    ),
    nodes.This: lambda rt, frame, node: _named(rt, frame, node, THIS),
    nodes.Block: _block,
    nodes.If: _if,
    nodes.Chain: _chain,
    nodes.Unary: _unary,
    nodes.Binary: _binary,
    nodes.Logical: _logical,
}
