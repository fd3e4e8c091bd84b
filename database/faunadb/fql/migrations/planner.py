"""How do the documents of a collection become those of its new definition? `planned` says.

Without documents nothing has to be done, but the migrations must make sense. With documents a
change of fields needs them, except one that keeps every old value valid. Those that were done
before may stay in the list: what is new begins behind the longest beginning of the new list
that is an end of the old one.

Values (backfills, and defaults of fields that are added) are computed here, once for all
documents, with nobody's rights; they may observe (`Time.now()`), not read.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.documents.type_conversion import numbers_of
from faunadb.fql.migrations.compatibility import explained
from faunadb.fql.migrations.errors import Incompatible
from faunadb.fql.migrations.reverse import Draft, Given, Item, Rewinder, Told
from faunadb.fql.migrations.shapes import is_compatible, shape_of
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.state import OBSERVATION, Lambda, Runtime
from faunadb.fql.runtime.storable import to_stored
from faunadb.fql.syntax.parser import parse_expression, parse_path
from faunadb.fql.syntax.unparse import unparse
from faunadb.model.field_types import admits
from faunadb.model.migration_steps import Add, Place, Split, Step
from faunadb.model.values import Value

Definition = Mapping[str, Any]


def planned(
    rt: Runtime, after: Definition, before: Definition | None, *, has_documents: bool
) -> tuple[Step, ...]:
    """Return the steps from `before` to `after`.

    Raises `Incompatible`, or `constraint_failure` for a value that does not fit.
    """
    every = items_of(after)
    numbers = numbers_of(rt)
    rewinder = Rewinder(shape_of(numbers, after))
    if before is None or not has_documents:
        rewinder.rewind(every)
        if rewinder.problems:
            raise Incompatible(after, rewinder.problems)
        return ()
    if all(after.get(part) == before.get(part) for part in ("fields", "wildcard", "migrations")):
        return ()
    rewinder.rewind(_new(every, items_of(before)))
    live = shape_of(numbers, before)
    problems = rewinder.problems
    if not problems and not is_compatible(rewinder.shape, live):
        problems = explained(rewinder.shape, live)
    if problems:
        raise Incompatible(after, problems)
    return tuple([_finished(rt, draft) for draft in rewinder.steps])


def told(rt: Runtime, after: Definition, before: Definition) -> list[Told]:
    """Return for people what the new migrations do, as far as they make sense."""
    rewinder = Rewinder(shape_of(numbers_of(rt), after))
    rewinder.rewind(_new(items_of(after), items_of(before)))
    return rewinder.told


def items_of(definition: Definition) -> list[Item]:
    """Return the migrations of a definition whose types and paths were checked."""
    found = []
    for number, migration in enumerate(definition.get("migrations") or ()):
        ((kind, parts),) = migration.items()
        targets = parts.get("to", parts.get("into", []))
        texts = [parts["field"]] if "field" in parts else []
        texts += targets if isinstance(targets, list) else [targets]
        value = parts.get("value")
        text = None if value is None else unparse(parse_expression(value))
        found.append(Item(kind, tuple(map(place_of, texts)), text, number))
    return found


def place_of(text: str) -> Place:
    """Read the path of a field; raises `InvalidQuery`."""
    return tuple(map(str, parse_path(text if text[:1] in (".", "[") else f".{text}")))


def _new(items: Sequence[Item], done: Sequence[Item]) -> Sequence[Item]:
    """Return the migrations that were not done before."""
    known = [_unnumbered(item) for item in done]
    for count in range(len(items), 0, -1):
        if known[-count:] == [_unnumbered(item) for item in items[:count]]:
            return items[count:]
    return items


def _unnumbered(item: Item) -> Item:
    return msgspec.structs.replace(item, number=0)


def _finished(rt: Runtime, draft: Draft) -> Step:
    values = [None if given is None else _value(rt, given) for given in draft.values]
    match draft.step:
        case Add():
            return msgspec.structs.replace(draft.step, value=values[0])
        case Split():
            return msgspec.structs.replace(draft.step, value=values[0], spilled=values[1])
    return draft.step


def _value(rt: Runtime, given: Given) -> Value:
    limit, place = rt.limit, rt.place
    rt.limit, rt.place = min(rt.limit, OBSERVATION), "migrations"
    source = f"*field:{'.'.join(given.path)}*"
    found: Any = None
    try:
        found = rt.call(Lambda(rt.compiler.expression(given.text, source), []), [])
        stored: Value = to_stored(rt, found, given.path)
    except QueryError as error:
        if error.code == "invalid_type":
            reason = f"Value has type {type_name(found)}, which cannot be persisted."
            raise _unfit(given, "migration", reason) from None
        error.span = (0, 0)
        raise
    finally:
        rt.limit, rt.place = limit, place
    if not admits(given.kind, stored):
        reason = f"Value has type {type_name(found)}, which the field does not admit."
        raise _unfit(given, "backfill value", reason)
    return stored


def _unfit(given: Given, what: str, reason: str) -> QueryError:
    return QueryError(
        "invalid_schema",
        f"Failed to convert {what}.",
        constraint_failures=(((given.path,), reason),),
    )
