"""The new fields that need no `add` statement, because no document can have their names.

Such a field is optional or has a default, and its enclosing object has had no wildcard. It counts
as a part of the live schema. A default becomes a step that precedes those of the statements.
"""

from collections.abc import Container

from msgspec.structs import replace

from faunadb.fql.migrations.declarations import Declaration
from faunadb.model.field_types import ObjectOf

_EMPTY = Declaration(ObjectOf({}), "{}")


def with_additions(
    live: Declaration, submitted: Declaration, named: Container[str] = ()
) -> tuple[Declaration, list[Declaration]]:
    """Return the object `live` with such fields of `submitted`, and those that have a default.

    The members in `named` occur in a statement, and stay as they are.
    """
    assert isinstance(live.type, ObjectOf)
    members = dict(live.members)
    filled: list[Declaration] = []
    for name, new in submitted.members.items():
        old = members.get(name)
        if name in named or (old is None and live.has_wildcard):
            continue
        if old is None and (new.default is not None or new.is_nullable):
            members[name] = new
            filled += [new] if new.default is not None else []
        elif new.is_object and (old or _EMPTY).is_object:
            inner, defaults = with_additions(old or _EMPTY, new)
            if old is not None or defaults:  # The step of a default creates a new object.
                members[name] = inner
                filled += defaults
    types = {name: member.type for name, member in members.items()}
    return replace(live, type=ObjectOf(types, live.type.rest), members=members), filled
