"""Checks of the arguments that a collection's definition constrains: writes and index lookups."""

from collections.abc import Iterator, Sequence
from typing import Any

from faunadb.fql.runtime.documents import RESERVED_FIELDS
from faunadb.fql.typecheck.compatibility import (
    Mismatch,
    Problem,
    Use,
    find_field_mismatch,
    find_mismatch,
)
from faunadb.fql.typecheck.library import definition_type
from faunadb.fql.typecheck.likely_mistakes import LikelyMistakes, is_identity_id
from faunadb.fql.typecheck.members import Member, Members
from faunadb.fql.typecheck.reporter import Reporter, part_node
from faunadb.fql.typecheck.schema_types import SchemaTypes, is_open
from faunadb.fql.typecheck.static_types import (
    ANY,
    BOOLEAN,
    ID,
    NULL,
    STRING,
    TIME,
    Function,
    Record,
    Type,
    element_of,
    members,
    record,
    union,
    widen_deeply,
    without_null,
)
from faunadb.model.schema import CollectionDefinition, IndexDefinition, Path

WRITES = {
    **dict.fromkeys(("create", "createData", "replace", "replaceData"), Use.STORED),
    **dict.fromkeys(("update", "updateData", "upsert"), Use.MERGED),
}
"""The methods that write a document, and how each uses its argument."""

_SYSTEM_METADATA = RESERVED_FIELDS - {"data"}
_RANGE = Record((("from", ANY), ("to", ANY)))
_SEARCH_OPTIONS = Record(tuple((name, union((BOOLEAN, NULL))) for name in ("prefix", "anyWord")))
Argument = tuple[Any, Type]  # An expression and its type.


class CollectionCalls:
    """Checks calls on collections and documents, and reports the errors to `reporter`."""

    def __init__(self, types: SchemaTypes, finder: Members, reporter: Reporter) -> None:
        self._types = types
        self._members = finder
        self._reporter = reporter
        self._mistakes = LikelyMistakes(types, finder, reporter)

    def check_call(self, callee: Member, name: str, arguments: Sequence[Argument]) -> None:
        """Check the arguments of the method `name`, if a visible definition constrains them."""
        coll = callee.coll
        if callee.system_coll and name in WRITES:
            self.check_system_write(callee.system_coll, name, arguments[0])
        elif coll is None or not self._types.is_visible(coll):
            return
        elif callee.index is not None:
            self.check_lookup(coll, callee.index, arguments)
        elif name == "all" and arguments:
            self.check_range(arguments[0], ANY)
        elif name == "upsert":
            self.check_upsert(coll, *arguments)
        elif name in WRITES:
            self.check_write(coll, name, arguments[0])

    def check_write(self, coll: CollectionDefinition, method: str, argument: Argument) -> None:
        """Check the fields that one of `WRITES` receives."""
        node, given = argument
        data = _only_record(given)
        if data is None:
            return
        fields = dict(data.fields)
        if not method.endswith("Data"):
            self._check_metadata(coll, method, node, fields)
        for found in self._write_mismatches(coll, data, fields, WRITES[method]):
            self._reporter.mismatch(node, found)
        for name, value in () if is_open(coll) else fields.items():
            if value == NULL and name not in self._types.field_signatures(coll):
                self._mistakes.warn_unknown_key(node, name, self._types.field_signatures(coll))

    def check_upsert(
        self, coll: CollectionDefinition, key: Argument, data: Argument, *update: Argument
    ) -> None:
        """Check the stored fields of the key, the data, and the result of the update function."""
        if (given := _only_record(key[1])) is not None:
            stored = {k: one for k, one in given.fields if k not in coll.computed_field_names}
            self.check_write(coll, "update", (key[0], record(stored)))
        self.check_write(coll, "upsert", data)
        for node, function in update:
            if isinstance(function, Function):
                self.check_write(coll, "update", (node, function.result))

    def check_system_write(self, coll: str, method: str, argument: Argument) -> None:
        """Check the fields that one of `WRITES` receives for the system collection `coll`."""
        node, given = argument
        data = _only_record(given)
        if data is not None:
            fields = {name: one for name, one in data.fields if name not in _SYSTEM_METADATA}
            expected = definition_type(coll)
            found = find_mismatch(self._types, record(fields, data.rest), expected, WRITES[method])
            if found is not None:
                self._reporter.mismatch(node, found)

    def _check_metadata(
        self, coll: CollectionDefinition, method: str, node: Any, fields: dict[str, Type]
    ) -> None:
        """Check `id` and `ttl`, and remove them from `fields`."""
        reporter = self._reporter

        def value(name: str) -> Any:
            return part_node(node, name) or node

        if method in ("create", "upsert") and "id" in fields:
            reporter.expect(value("id"), fields.pop("id"), ID)
        ttl = fields.pop("ttl", NULL)
        if ttl != NULL and not coll.document_ttls:
            text = f"Cannot write `ttl`, because collection `{coll.name}` has `document_ttls false`"
            reporter.error(text, value("ttl").span)
        elif ttl != NULL:
            reporter.expect(value("ttl"), ttl, union((TIME, NULL)))

    def _write_mismatches(
        self, coll: CollectionDefinition, data: Record, fields: dict[str, Type], use: Use
    ) -> Iterator[Mismatch]:
        types = self._types
        signatures = types.field_signatures(coll)
        types.work.charge(len(fields))
        for name, given in fields.items():
            if name in signatures:
                found = find_mismatch(types, given, types.stored_type(signatures[name]), use)
                if found is not None:
                    yield found._replace(path=(name, *found.path))
            elif given != NULL and not is_open(coll):
                types.work.charge(len(signatures))
                known = Record(tuple((key, ANY) for key in signatures))
                yield Mismatch(data, known, Problem.EXTRA_FIELD, name)
        for field in () if use is Use.MERGED else coll.fields:
            types.work.charge(1)
            if field.name not in fields and field.default is None:
                expected = types.stored_type(field.signature)
                found = find_field_mismatch(types, data, field.name, expected, use)
                if found is not None:
                    yield found

    def check_lookup(
        self, coll: CollectionDefinition, index: IndexDefinition, arguments: Sequence[Argument]
    ) -> None:
        """Check the terms and the optional range of an index lookup, or the arguments of a search.

        A term can always be null. A bound of another type is only a warning, because all values
        have one order.
        """
        paths, others = index.terms, list[Type]([_RANGE])
        if index.text is not None:
            if paths and len(arguments) == 2:
                return  # The type of the second argument decides whether the first is a term.
            paths, others = paths if len(arguments) > 2 else (), [STRING, _SEARCH_OPTIONS]
        for path, (node, given) in zip(paths, arguments, strict=False):
            term = self._indexed_type(coll, path)
            self._reporter.expect(node, given, term, Use.LOOKED_UP)
            if given == ANY and is_identity_id(node):
                self._mistakes.check_comparison(term, ID, node.span)
        for (node, given), expected in zip(arguments[len(paths) :], others, strict=False):
            self._reporter.expect(node, given, expected, Use.STORED if index.text else Use.PASSED)
            if expected is _RANGE:
                first = self._indexed_type(coll, index.values[0].path) if index.values else ANY
                self.check_range((node, given), first)

    def check_range(self, argument: Argument, first: Type) -> None:
        """Warn about the keys and bounds of a range. `first` is the type of the first value."""
        node, given = argument
        self._mistakes.check_keys(node, _RANGE)
        bounds = _only_record(given)
        for name, bound in () if bounds is None else bounds.fields:
            if name in ("from", "to") and element_of(without_null(bound)) is None:
                span = (part_node(node, name) or node).span
                self._mistakes.check_comparison(widen_deeply(first), bound, span)

    def _indexed_type(self, coll: CollectionDefinition, path: Path) -> Type:
        """Return the type of the values that an index holds for `path`."""
        found = self._members.path_type(coll, path.parts) or ANY
        return _flattened(found) if path.mva else found


def _only_record(type_: Type) -> Record | None:
    """Return the object type that a value has unless it is null, or None if that is not certain."""
    options = [one for one in members(type_) if one != NULL]
    return options[0] if len(options) == 1 and isinstance(options[0], Record) else None


def _flattened(type_: Type) -> Type:
    """Return the type of the elements of nested arrays. Other values are indexed as they are."""
    parts = []
    for one in members(type_):
        element = element_of(one)
        if element is None:
            parts.append(one)
        else:
            parts += [element, _flattened(element)]
    return union(parts)
