"""Conversion of static types to wire types, which describe the values that a client exchanges.

One static type has several wire types. For example, a document is complete in a result, but only a
reference inside another document (`executor/materialize.py`). Wire types use the classes of
`static_types`, with these meanings:

    Scalar      one of the scalars of FQL, `MODULE`, `SET_CURSOR` or `FRAGMENT`
    Constant    a Boolean, an Int or a String
    Container   an `Array`, a `Page`, or an `EventSource` with the type of its events' data
    Record      an object, from which the fields in `defaulted` may be absent
    Document    a whole document (PRESENT), a missing one (MISSING) or a reference (EITHER)

A `Document` has the name of a user collection, and never an alias.
"""

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from faunadb.fql.codegen.results import SENT_AS, ResultTypes, is_nullable, map_parts, variants
from faunadb.fql.executor.materialize import SET_DEPTH_MAX
from faunadb.fql.typecheck.schema_types import is_open
from faunadb.fql.typecheck.static_types import (
    ANY,
    BOOLEAN,
    DOUBLE,
    FLOAT,
    INT,
    NEVER,
    NULL,
    STRING,
    TIME,
    Constant,
    Container,
    Document,
    Function,
    Module,
    Overloads,
    Presence,
    Record,
    Scalar,
    Type,
    Unknown,
    container,
    members,
)
from faunadb.model.schema import CollectionDefinition

MODULE, SET_CURSOR = map(Scalar, ("Module", "SetCursor"))
FRAGMENT = Scalar("Fragment")
"""FQL code in place of a value that a request cannot contain, such as a set."""

_UNSENDABLE = (Scalar("UUID"), Scalar("TransactionTime"))


class WireTypes:
    """Converts the static types of one schema."""

    def __init__(self, types: ResultTypes) -> None:
        self._types = types

    def result(self, type_: Type, set_depth: int = 0, *, in_document: bool = False) -> Type:
        """Return the type of a value in a response. `set_depth` counts the sets around it."""
        match type_:
            case Document() if not in_document:
                return self._document(type_)
            case Container(name="Set") if in_document or set_depth >= SET_DEPTH_MAX:
                return SET_CURSOR
            case Container(name="Set", element=element):
                return container("Page", self.result(element, set_depth + 1))
            case Container(name="EventSource", element=element):
                # The type of a document cannot name whole documents, which may be defined later.
                return container("EventSource", ANY if in_document else self.result(element))
            case Function() | Overloads():
                return ANY
        convert = partial(self.result, set_depth=set_depth, in_document=in_document)
        return self._common(type_) or map_parts(type_, convert)

    def argument(self, type_: Type) -> Type:
        """Return the type of a value in a request."""
        is_lazy = isinstance(type_, Container) and type_.name != "Array"
        if is_lazy or isinstance(type_, Function | Overloads) or type_ in _UNSENDABLE:
            return FRAGMENT
        return self._common(type_) or map_parts(type_, self.argument)

    def _common(self, type_: Type) -> Type | None:
        """Return the wire type of a reference or of a type without parts, and otherwise None."""
        match type_:
            case Document(name=name):
                coll = self._types.collection(name)
                return ANY if coll is None else Document(coll.name, Presence.EITHER)
            case Constant(base=base):
                return type_ if base in (BOOLEAN, INT, STRING) else base
            case Scalar():
                return DOUBLE if type_ == FLOAT else SENT_AS.get(type_, type_)
            case Module():
                return MODULE
        return ANY if isinstance(type_, Unknown) else None

    def _document(self, document: Document) -> Type:
        coll = self._types.collection(document.name)
        if coll is None:
            return ANY  # The fields of system documents are not declared.
        if document.presence in (Presence.PRESENT, Presence.MISSING):
            return Document(coll.name, document.presence)
        return variants(Document(coll.name), Document(coll.name, Presence.MISSING))

    # ------------------------------------------------------------ the fields of documents

    def read(self, coll: CollectionDefinition) -> Record:
        """Return the fields of a document in a response, without its metadata."""
        stored = _map_fields(self._defined(coll), partial(self.result, in_document=True))
        stored = _stored_record(stored)
        computed = [
            (field.name, self.result(self._types.field(coll, field.name), in_document=True))
            for field in coll.computed_fields
        ]
        # A wildcard does not describe `data`, which holds the fields that have a reserved name.
        return replace(stored, fields=(*stored.fields, *computed), rest=stored.rest and ANY)

    def created(self, coll: CollectionDefinition) -> Record:
        """Return the argument of `create`."""
        given = _with_implied_objects(_map_fields(self._defined(coll), self.argument))
        return _with_metadata(given, coll, id=STRING)

    def updated(self, coll: CollectionDefinition) -> Record:
        """Return the argument of `update`."""
        return _with_metadata(_patch(_map_fields(self._defined(coll), self.argument)), coll)

    def _defined(self, coll: CollectionDefinition) -> Record:
        """Return the static type of the stored fields, which may exceed the size of other types."""
        types = self._types
        fields = {field.name: types.field(coll, field.name) for field in coll.fields}
        rest: Type | None = ANY if is_open(coll) else None
        if coll.fields and coll.wildcard is not None:
            rest = types.declared(types.parsed_type(coll.wildcard))
        omittable = [f.name for f in coll.fields if f.default or is_nullable(fields[f.name])]
        return Record(tuple(fields.items()), rest, frozenset(omittable))


def _map_fields(fields: Record, change: Callable[[Type], Type]) -> Record:
    changed = tuple((name, change(part)) for name, part in fields.fields)
    return Record(changed, fields.rest and change(fields.rest), fields.defaulted)


def _stored_record(declared: Record) -> Record:
    """Return an object as it is stored: with its defaults, and without its null fields."""
    absent = frozenset(name for name, part in declared.fields if is_nullable(part))
    return replace(_map_fields(declared, lambda part: _stored(_not_null(part))), defaulted=absent)


def _stored(declared: Type) -> Type:
    return (
        _stored_record(declared) if isinstance(declared, Record) else map_parts(declared, _stored)
    )


def _with_implied_objects(given: Record) -> Record:
    """Make each object optional that requires no field, because `create` then fills it in."""
    fields = dict(given.fields)
    omittable = set(given.defaulted)
    for name, part in given.fields:
        if isinstance(part, Record):
            fields[name] = inner = _with_implied_objects(part)
            if all(key in inner.defaulted for key, _ in inner.fields):
                omittable.add(name)
    return Record(tuple(fields.items()), given.rest, frozenset(omittable))


def _patch(whole: Record) -> Record:
    """Return the type of a change that is merged into an object. Null removes a field."""
    found = _map_fields(whole, _field_patch)
    names = frozenset(name for name, _ in whole.fields)
    return Record(found.fields, found.rest and variants(found.rest, NULL), names)


def _field_patch(whole: Type) -> Type:
    """Return the type of a field's change, which may remove the fields of another variant."""
    objects = [one for one in members(whole) if isinstance(one, Record)]
    removable = {name: NULL for one in objects for name, _ in one.fields}

    def patch(one: Record) -> Type:
        own = dict(one.fields)
        fields = own | {name: NULL for name in removable if name not in own}
        return _patch(Record(tuple(fields.items()), one.rest))

    options = members(whole)
    return variants(*[patch(one) if isinstance(one, Record) else one for one in options])


def _not_null(type_: Type) -> Type:
    return variants(NEVER, *[one for one in members(type_) if one != NULL])


def _with_metadata(given: Record, coll: CollectionDefinition, **metadata: Type) -> Record:
    """Add the optional `metadata` and `ttl` to a write, unless it already accepts any field."""
    if not coll.fields:
        return given
    if coll.document_ttls:
        metadata["ttl"] = variants(TIME, NULL)
    return Record((*given.fields, *metadata.items()), given.rest, given.defaulted | set(metadata))
