"""The members of a type: built-in methods and fields, the fields of documents, and indexes."""

from collections.abc import Callable, Sequence

import msgspec

from faunadb.fql.typecheck.annotations import SYSTEM_DOCUMENTS
from faunadb.fql.typecheck.library import built_in_global, built_in_member, member_names
from faunadb.fql.typecheck.schema_types import SchemaTypes, is_open
from faunadb.fql.typecheck.signatures import DEFINITION_TYPES
from faunadb.fql.typecheck.static_types import (
    ANY,
    BOOLEAN,
    NEVER,
    NULL,
    Container,
    Document,
    Function,
    Module,
    Overloads,
    Presence,
    Record,
    Scalar,
    Tuple,
    Type,
    Unknown,
    container,
    element_of,
    function,
    members,
    overloads,
    union,
    widen,
)
from faunadb.model.schema import CollectionDefinition, ComputedField, IndexDefinition

# A value of one of these types can also be a value of the listed types at run time.
_ALSO = {"ID": ("String",), "TransactionTime": ("Time",), "SetCursor": ("String",)}
_USER_DOCUMENT_ONLY = frozenset({"ttl", "data", "updateData", "replaceData"})

ComputedType = Callable[[CollectionDefinition, ComputedField], Type]


class Member(msgspec.Struct, frozen=True):
    """A member of a value.

    `element` is the binding of the type variable `A` in `type`, if the value has elements. `coll`
    is set for a built-in member of a user collection or of its documents, and `index` for an index.
    `system_coll` is the name of the system collection that the value is or belongs to, if any.
    """

    type: Type
    element: Type | None = None
    coll: CollectionDefinition | None = None
    index: IndexDefinition | None = None
    system_coll: str = ""


_UNKNOWN = Member(ANY)


class Members:
    """Finds members by name. `computed_type` returns the type of a computed field.

    Setting `schema_may_change` makes the fields and indexes that do not exist yet `Any`. Setting
    `identity` replaces the result type of `Query.identity()`.
    """

    def __init__(self, types: SchemaTypes, computed_type: ComputedType) -> None:
        self._types = types
        self._computed_type = computed_type
        self.schema_may_change = False
        self.identity: Type | None = None

    def find(self, receiver: Type, name: str, *, called: bool = False) -> Member | None:
        """Return the member `name`, or None if no value of the type has it.

        The null in a union is ignored. An extension is found only if the member is `called`.
        """
        options = [one for one in members(receiver) if one != NULL] or [NULL]
        self._types.work.charge(len(options))
        found = [self._find(widen(one), name, called=called) for one in options]
        present = [one for one in found if one is not None]
        if not present:
            return None
        if len(present) < len(found):
            return _UNKNOWN
        if len(present) == 1:
            return present[0]
        if not any(isinstance(one.type, Function | Overloads) for one in present):
            return Member(union([one.type for one in present]))
        first = present[0]
        if any(one.type != first.type or one.coll is not first.coll for one in present):
            return _UNKNOWN
        element = first.element and union([one.element or ANY for one in present])
        return msgspec.structs.replace(first, element=element)

    def names(self, receiver: Type) -> Sequence[str]:
        """Return the member names that the caller may know, as candidates for a misspelled one."""
        receiver = widen(members(receiver)[0])
        if isinstance(receiver, Record):
            return [name for name, _ in receiver.fields]
        coll = None
        if isinstance(receiver, Document | Module):
            coll = self._types.visible_collection(receiver.name)
        if coll is None:
            return member_names(_owner(receiver))
        if isinstance(receiver, Document):
            return [*self._types.field_names(coll), *member_names("Document#")]
        indexes = () if self._types.is_restricted else coll.indexes
        return [*[index.name for index in indexes], *member_names("Collection#")]

    def _find(self, receiver: Type, name: str, *, called: bool) -> Member | None:
        match receiver:
            case Record(fields=fields, rest=rest):
                found = next((field for key, field in fields if key == name), rest)
                return None if found is None else Member(found)
            case Document():
                return self._of_document(receiver, name)
            case Module():
                return self._of_module(receiver, name, called=called)
        if isinstance(receiver, Unknown) or receiver == NEVER:
            return Member(NEVER) if receiver == NEVER else _UNKNOWN
        found = built_in_member(_owner(receiver), name, called=called)
        for other in _ALSO.get(receiver.name, ()) if isinstance(receiver, Scalar) else ():
            found = found or built_in_member(f"{other}#", name, called=called)
        return None if found is None else Member(found, element_of(receiver))

    def _of_module(self, module: Module, name: str, *, called: bool) -> Member | None:
        if module.name == "FQL":
            return Member(built_in_global(name) or ANY)
        if self.identity is not None and (module.name, name) == ("Query", "identity"):
            return Member(function((), None, self.identity))
        if built_in_global(module.name) is not None:
            document = DEFINITION_TYPES.get(module.name, module.name)
            found = built_in_member(module.name, name, document, called=called)
            system_coll = module.name if document in SYSTEM_DOCUMENTS else ""
            return None if found is None else Member(found, system_coll=system_coll)
        coll = self._types.collection(module.name)
        if coll is None:
            return _UNKNOWN
        if self._types.is_visible(coll):
            self._types.work.charge(len(coll.indexes) // 16)
        index = coll.index(name)
        found = built_in_member("Collection#", name, module.name, called=called and index is None)
        if found is not None:
            return Member(found, coll=coll)
        if index is None:
            return _UNKNOWN if self.schema_may_change else None
        result = container("Set", Document(module.name))
        signatures = [function([ANY] * length, None, result) for length in index.argument_counts]
        return Member(overloads(signatures), coll=coll, index=index)

    def _of_document(self, document: Document, name: str) -> Member | None:
        if name == "exists" and document.presence is not Presence.PRESENT:
            return Member(function((), None, BOOLEAN))
        if document.name in SYSTEM_DOCUMENTS:
            declared = _system_document_member(document.name, name)
            return Member(declared or ANY, system_coll=SYSTEM_DOCUMENTS[document.name])
        coll = self._types.collection(document.name)
        if coll is None or (self._types.hides_fields and name in ("ts", "ttl")):
            return _UNKNOWN
        found = built_in_member("Document#", name, document.name)
        if found is not None:
            return Member(found, coll=coll)
        found = self.field_type(coll, name) if self._types.is_visible(coll) else ANY
        return None if found is None else Member(found)

    def field_type(self, coll: CollectionDefinition, name: str) -> Type | None:
        """Return the type of a defined or computed field, or None if no document can have it."""
        signature = self._types.field_signatures(coll).get(name)
        if signature is not None:
            return self._types.stored_type(signature)
        self._types.work.charge(len(coll.computed_fields) // 16)
        for field in coll.computed_fields:
            if field.name == name:
                return self._computed_type(coll, field)
        return ANY if is_open(coll) or self.schema_may_change else None

    def path_type(self, coll: CollectionDefinition, path: Sequence[str | int]) -> Type | None:
        """Return the type at an indexed path, or None if no document can have a value there."""
        found: Type = Document(coll.name)
        for number, part in enumerate(path):
            options = members(found)
            if isinstance(part, int):
                elements = [_element_at(one, part) for one in options if one != NULL]
                if not any(elements):
                    return None
                found = union([one for one in elements if one is not None])
            elif number and any(isinstance(one, Tuple | Container | Document) for one in options):
                return ANY
            else:
                member = self.find(found, part)
                if member is None:
                    return None
                found = member.type
        return found


def _element_at(type_: Type, position: int) -> Type | None:
    if isinstance(type_, Tuple) and position < len(type_.elements):
        return type_.elements[position]
    return ANY if isinstance(type_, Unknown) else element_of(type_)


def _owner(receiver: Type) -> str:
    """Return the registry owner of the members of a type."""
    if isinstance(receiver, Module):
        return receiver.name
    if isinstance(receiver, Scalar | Container):
        return f"{receiver.name}#"
    return "Array#" if isinstance(receiver, Tuple) else "Function#"


def _system_document_member(document: str, name: str) -> Type | None:
    """Return a declared member of a definition or secret. Most of their fields are not declared."""
    is_definition = SYSTEM_DOCUMENTS[document] in DEFINITION_TYPES
    found = built_in_member("Definition#" if is_definition else f"{document}#", name, document)
    if found is None and name not in _USER_DOCUMENT_ONLY:
        found = built_in_member("Document#", name, document)
    return found
