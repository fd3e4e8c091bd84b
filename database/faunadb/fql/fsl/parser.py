"""The parser for the Fauna Schema Language (FSL).

    file := item (sep item)*
    item := annotation* (collection | function | role | access)

Expressions, lambdas, paths and types have the same syntax as in queries, and the base class
`Parser` reads them. Most method docstrings give the grammar production that the method parses.
Recoverable errors are collected and reported together, with Fauna's messages. An error about a
duplicate also points to the first definition.

Note: a collection member that is followed by `:` or `=` is always a field, so a field may be named
`index` or `history_days`.
"""

import re
from collections.abc import Callable

from faunadb.fql.fsl.nodes import (
    AccessProvider,
    Action,
    Argument,
    Check,
    Collection,
    ComputedField,
    DefinedField,
    Function,
    Index,
    IndexedPath,
    Item,
    Member,
    Membership,
    Migration,
    Migrations,
    Name,
    Privileges,
    Role,
    Setting,
    Unique,
)
from faunadb.fql.runtime.names import is_legacy_name
from faunadb.fql.syntax.diagnostics import Hint
from faunadb.fql.syntax.nodes import (
    Block,
    Call,
    Chain,
    Expr,
    Lambda,
    Literal,
    ShortLambda,
    Span,
    Tuple,
    Type,
    Variable,
    field_path,
)
from faunadb.fql.syntax.parser import Parser
from faunadb.fql.syntax.parser_base import NAMES
from faunadb.model.words import LANGUAGES

RESERVED_FIELDS = frozenset(
    (
        *("id", "coll", "ts", "ttl", "data"),
        *("delete", "update", "replace", "updateData", "replaceData", "exists"),
    )
)
ACTIONS = frozenset(
    (
        *("create", "create_with_id", "read", "write", "delete", "call"),
        *("history_read", "history_write", "unrestricted_read"),
    )
)
_SETTINGS = {
    "history_days": "history days",
    "ttl_days": "ttl days",
    "document_ttls": "document TTLs",
}
_MIGRATIONS = frozenset(
    ("add", "drop", "backfill", "move", "split", "move_conflicts", "move_wildcard", "add_wildcard")
)
_IDENTIFIER = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")


def parse_schema(text: str) -> tuple[Item, ...]:
    """Parse one file. Raises `InvalidQuery` with every error found."""
    return SchemaParser(text).file()


class DuplicateTracker:
    """Reports the second occurrence of a construct that may appear only once per name."""

    def __init__(self, parser: Parser) -> None:
        self._parser = parser
        self._first: dict[tuple[str, str], Span] = {}

    def add(self, what: str, span: Span, name: str = "") -> None:
        first = self._first.setdefault((what, name), span)
        if first is not span:
            message = f"Duplicate {what} `{name}`" if name else f"Duplicate {what}"
            hint = Hint("Originally defined here", first)
            self._parser.report(message, span, hints=(hint,))

    def add_unique(self, key: str, span: Span) -> None:
        first = self._first.setdefault(("unique constraint", key), span)
        if first is not span:
            hint = Hint("This unique constraint covers the same fields.", first)
            self._parser.report("Duplicate unique constraint.", span, hints=(hint,))


class SchemaParser(Parser):
    """The parser for schema items. Use it through `parse_schema`."""

    __slots__ = ()

    def file(self) -> tuple[Item, ...]:
        """file := [item (sep item)*]

        Raises `InvalidQuery` with every error found.
        """
        items: list[Item] = []
        seen = DuplicateTracker(self)
        self._separators()
        while self.kinds[self.pos] != "end":
            items.append(self._item(seen))
            if not self._separators() and self.kinds[self.pos] != "end":
                self.fail("end-of-input")
        for item in items:
            self.finish(item)
        self.raise_problems()
        return tuple(items)

    def _separators(self) -> bool:
        """sep := (";" | newline)+"""
        found = self.pos in self.newlines
        while self.kinds[self.pos] == ";":
            self.pos += 1
            found = True
        return found

    def _item(self, seen: DuplicateTracker) -> Item:
        """item := ("@" name "(" name ")")* keyword .."""
        start = self._comment_start()
        annotations: dict[str, Name] = {}
        duplicates = DuplicateTracker(self)
        while self.kinds[self.pos] == "@":
            pos = self.pos
            self.pos += 1
            keyword = self.identifier()
            if keyword not in ("alias", "role"):
                self.pos -= 1
                self.fail("identifier")
            self.expect("(")
            value = self._name()
            self.expect(")")
            duplicates.add("annotation", (self.starts[pos], self.ends[self.pos - 1]), keyword)
            annotations.setdefault(keyword, value)
        pos = self.pos
        keyword = self.identifier()
        read = _ITEMS.get(keyword)
        if read is None:
            self.reject(f"Invalid schema item `{keyword}`", self.span(pos))
        return read(self, start, annotations, seen)

    def _comment_start(self) -> int:
        """Return the offset of the comment directly above the current token, or of the token."""
        position = self.ends[self.pos - 1] if self.pos else 0
        end = self.starts[self.pos]
        start: int | None = None
        while position < end:
            if self.text.startswith("//", position):
                start = position if start is None else start
                position = self.text.find("\n", position) + 1
            elif self.text.startswith("/*", position):
                start = position if start is None else start
                position = _block_comment_end(self.text, position)
            else:
                start = None
                position += 1
        return end if start is None else start

    def _check_annotations(self, annotations: dict[str, Name], *allowed: str) -> None:
        for keyword, value in annotations.items():
            if keyword not in allowed:
                message = "Annotation not supported here" if allowed else None
                start = self.text.rindex("@", 0, value.span[0])
                end = self.text.index(")", value.span[1]) + 1
                self.report(message or "Annotations are not allowed here", (start, end))

    def _name(self) -> Name:
        """name := identifier | quoted legacy name"""
        pos = self.pos
        if self.kinds[pos] != "string":
            return Name(self.identifier(), self.span(pos))
        text = str(self.values[pos])
        if not is_legacy_name(text):
            self.fail("identifier")
        self.pos = pos + 1
        return Name(text, self.span(pos))

    def _require_name(self) -> Name:
        """Parse the name that must follow the preceding keyword."""
        if self.kinds[self.pos] not in NAMES and self.kinds[self.pos] != "string":
            self.reject("Missing required name", self.span(self.pos - 1))
        return self._name()

    def _require_value(self) -> None:
        """Reject an item or member that ends before its value."""
        pos = self.pos
        if pos in self.newlines or self.kinds[pos] in ("}", ";", "end"):
            start = pos - 1
            while start and start not in self.newlines and self.kinds[start - 1] not in ("{", ";"):
                start -= 1
            self.reject("Missing required value", (self.starts[start], self.ends[pos - 1]))

    def _forbid_name(self) -> None:
        """Report and skip a name after a keyword that takes none."""
        pos = self.pos
        quoted = self.kinds[pos] == "string" and is_legacy_name(str(self.values[pos]))
        if pos not in self.newlines and (self.kinds[pos] == "identifier" or quoted):
            self.report("Name is not allowed here", self.span(pos))
            self.pos += 1

    def _members(
        self, read: Callable[[], None], what: str = "a block", *, on_one_line: bool = False
    ) -> Span:
        """block := "{" [member (sep member)*] "}"

        Calls `read` for each member and returns the span of the block. With `on_one_line`, members
        need no separator.
        """
        if self.kinds[self.pos] != "{":
            self._require_value()
            self.reject(f"Expected {what}", self.current_span())
        start = self.starts[self.pos]
        self.pos += 1
        self._separators()
        while self.kinds[self.pos] != "}":
            read()
            if not (self._separators() or on_one_line or self.kinds[self.pos] == "}"):
                self.fail("`}`")
        self.pos += 1
        return (start, self.ends[self.pos - 1])

    # ------------------------------------------------------------------- collections

    def collection(self, start: int, annotations: dict[str, Name], seen: DuplicateTracker) -> Item:
        """collection := "collection" name "{" member* "}" """
        name = self._require_name()
        self._check_annotations(annotations, "alias")
        alias = annotations.get("alias")
        for one in (name, *((alias,) if alias else ())):
            seen.add("collection or function", one.span, one.text)
        members: list[Member] = []
        duplicates = DuplicateTracker(self)
        _, end = self._members(lambda: members.append(self._member(duplicates)))
        return Collection(name, alias, tuple(members), (start, end))

    def _member(self, duplicates: DuplicateTracker) -> Member:
        """member := field | "compute" field | "*" ":" type | keyword .."""
        pos = self.pos
        kind = self.kinds[pos]
        if kind == "@":
            self.reject("Annotations are not allowed here", self.span(pos))
        if kind not in NAMES and kind not in ("string", "*"):
            self.fail("identifier")
        keyword = self.token_text(pos)
        after = self.kinds[pos + 1]
        if after in (":", "=") and pos + 1 not in self.newlines:
            return self._defined_field(duplicates)
        if keyword == "compute" and (after in NAMES or after == "string"):
            return self._computed(duplicates)
        self.pos = pos + 1
        if keyword in _SETTINGS:
            return self._setting(pos, keyword, duplicates)
        read = _MEMBERS.get(keyword)
        if read is None:
            self.reject(f"Invalid field or member `{keyword}`", self.span(pos))
        return read(self, pos, duplicates)

    def _field_name(self, duplicates: DuplicateTracker) -> Name:
        pos = self.pos
        if self.kinds[pos] == "*":
            self.pos = pos + 1
            return Name("*", self.span(pos))
        name = self._name()
        if not _IDENTIFIER.fullmatch(name.text):
            self.report(f"Invalid identifier `{name.text}`", name.span)
        elif name.text in RESERVED_FIELDS:
            self.report(f"Invalid reserved name `{name.text}`", name.span)
        duplicates.add("field", name.span, name.text)
        return name

    def _defined_field(self, duplicates: DuplicateTracker) -> Member:
        """field := name ":" type ["=" expr] | "*" ":" type"""
        name = self._field_name(duplicates)
        if self.kinds[self.pos] != ":":
            self.reject("Expected a type signature", self.current_span())
        self.pos += 1
        found = self.schema_type()
        default = None
        if self.peek_same_line("="):
            self.pos += 1
            default = self.expression()
            if name.text == "*":
                self.report("No default allowed for wildcard field", default.span)
        end = (default or found).span[1]
        if name.text == "*":
            duplicates.add("field", name.span, "*")
        return DefinedField(name, found, default, (name.span[0], end))

    def _computed(self, duplicates: DuplicateTracker) -> Member:
        """computed := "compute" name [":" type] "=" lambda"""
        start = self.starts[self.pos]
        self.pos += 1
        name = self._field_name(duplicates)
        found: Type | None = None
        if self.peek_same_line(":"):
            self.pos += 1
            found = self.annotation()
        if not self.peek_same_line("="):
            self.reject("Computed fields require a value", name.span)
        self.pos += 1
        body = self._as_lambda(self.expression(), "lambda")
        return ComputedField(name, found, body, (start, self.ends[self.pos - 1]))

    def _as_lambda(self, value: Expr, what: str, annotation: str = "") -> Lambda | ShortLambda:
        """Return `value` as a lambda, removing its parentheses. Reject any other expression."""
        if isinstance(value, Tuple) and len(value.elements) == 1:
            value = value.elements[0]
        if not isinstance(value, Lambda | ShortLambda):
            self.reject(f"Expected {what}", value.span, annotation)
        return value

    def _setting(self, pos: int, keyword: str, duplicates: DuplicateTracker) -> Member:
        """setting := "history_days" int | "ttl_days" int | "document_ttls" bool"""
        if keyword != "document_ttls":
            self._forbid_name()
        self._require_value()
        value = self.expression()
        span = (self.starts[pos], value.span[1])
        duplicates.add(_SETTINGS[keyword], span)
        expected_type = bool if keyword == "document_ttls" else int
        if not isinstance(value, Literal) or type(value.value) is not expected_type:
            what = "boolean" if expected_type is bool else "integer"
            self.reject(f"Expected {what} literal", value.span)
        return Setting(keyword, expected_type(value.value), span)

    def index(self, pos: int, duplicates: DuplicateTracker) -> Member:
        """index := "index" id "{" part* "}"

        part := ("terms" | "values" | "text") paths | "language" string | "aggregates" aggregates
        """
        name = self._identifier_name()
        duplicates.add("index name", name.span, name.text)
        parts: dict[str, tuple[IndexedPath, ...]] = {}
        languages: list[str] = []
        aggregates: list[IndexedPath | None] = []
        nested_duplicates = DuplicateTracker(self)

        def part() -> None:
            start = self.pos
            keyword = self.identifier()
            if keyword not in ("terms", "values", "text", "language", "aggregates"):
                self.reject(f"Invalid member `{keyword}`", self.span(start))
            nested_duplicates.add(f"{keyword} definition", self.span(start))
            if keyword == "aggregates":
                self._forbid_name()
                aggregates.extend(_aggregates(self))
                return
            if keyword != "language":
                parts.setdefault(keyword, self._paths(keyword))
                return
            self._require_value()
            if self.kinds[self.pos] != "string" or self.values[self.pos] not in LANGUAGES:
                names = ", ".join(f'"{name}"' for name in LANGUAGES)
                self.reject(f"Expected one of the languages {names}", self.current_span())
            languages.append(str(self.values[self.pos]))
            self.pos += 1

        _, end = self._members(part, on_one_line=True)
        terms = parts.get("terms", ())
        values = parts.get("values", ())
        span = (self.starts[pos], end)
        if "text" in parts and values:
            message = "A text index cannot have values. Sort its results with `order`."
            self.report(message, values[0].span)
        language = next(iter(languages), None)
        declared = tuple(aggregates) or None
        return Index(name, terms, values, span, parts.get("text"), language, declared)

    def _identifier_name(self) -> Name:
        pos = self.pos
        if self.kinds[pos] not in ("identifier", "string"):
            self.reject("Missing required name", self.span(pos - 1))
        name = self._name()
        if not _IDENTIFIER.fullmatch(name.text):
            self.report(f"Invalid identifier `{name.text}`", name.span)
        return name

    def unique(self, pos: int, duplicates: DuplicateTracker) -> Member:
        """unique := "unique" "[" term,+ "]" """
        message = "Expected non-empty terms for a unique constraint"
        self._forbid_name()
        if self.kinds[self.pos] != "[":
            self._require_value()
            self.report("Expected an array of terms", self.current_span())
            self.reject(message, self.current_span())
        opening = self.starts[self.pos]
        terms = self._paths("terms")
        span = (self.starts[pos], self.ends[self.pos - 1])
        if not terms:
            self.report(message, (opening, span[1]))
        key = ", ".join(sorted(repr((term.path, term.mva)) for term in terms))
        duplicates.add_unique(key, span)
        return Unique(terms, span)

    def _paths(self, keyword: str) -> tuple[IndexedPath, ...]:
        """paths := "[" [path | ("mva" | "asc" | "desc") "(" .. ")",..] "]" """
        self._forbid_name()
        if self.kinds[self.pos] != "[":
            self._require_value()
            what = "fields" if keyword == "text" else keyword
            self.reject(f"Expected an array of {what}", self.current_span())
        elements, _ = self.arguments("]")
        return tuple(self._indexed(element, keyword) for element in elements)

    def _indexed(self, expr: Expr, keyword: str) -> IndexedPath:
        allowed = ("mva",) if keyword == "terms" else ("asc", "desc", "mva")
        modifiers: list[str] = []
        inner = expr
        while keyword != "text" and isinstance(inner, Chain) and isinstance(inner.base, Variable):
            match inner.links:
                case (Call(arguments=(argument,), optional=False),):
                    name = inner.base.name
                case _:
                    break
            if name not in allowed or (modifiers and (name == "mva") == (modifiers[0] == "mva")):
                names = "'mva'" if keyword == "terms" else "'asc', 'desc', or 'mva'"
                self.reject(f"Expected {names}", inner.base.span)
            modifiers.append(name)
            inner = argument
        path = field_path(inner)
        if path is None:
            self.report("Invalid field path", inner.span)
        return IndexedPath(path or (), "mva" in modifiers, "desc" in modifiers, expr.span)

    def check(self, pos: int, duplicates: DuplicateTracker) -> Member:
        """check := "check" id "(" lambda ")" """
        name = self._identifier_name()
        duplicates.add("check constraint name", name.span, name.text)
        self._require_value()
        if self.kinds[self.pos] == "{":
            self.reject("Expected an expression literal", self.current_span())
        value = self.expression()
        note = "Check constraints require parenthesis around the lambda"
        if not isinstance(value, Tuple):
            self.reject("Expected lambda check predicate", value.span, note)
        body = self._as_lambda(value, "lambda check predicate", note)
        return Check(name, body, (self.starts[pos], value.span[1]))

    def migrations(self, pos: int, duplicates: DuplicateTracker) -> Member:
        """migrations := "migrations" "{" migration+ "}" """
        duplicates.add("migration block", self.span(pos))
        self._forbid_name()
        steps: list[Migration] = []
        start, end = self._members(lambda: steps.append(self._migration()), "a migration block")
        if not steps:
            self.report("Empty migration blocks are not allowed", (start, end))
        return Migrations(tuple(steps), (self.starts[pos], end))

    def _migration(self) -> Migration:
        """migration := keyword path ["->" path,..] | "backfill" path "=" expr | "add_wildcard" """
        pos = self.pos
        kind = self.identifier()
        if kind not in _MIGRATIONS:
            self.reject("Only migrations are allowed in migration blocks", self.span(pos))
        paths: list[tuple[str | int, ...]] = []
        value: Expr | None = None
        if kind != "add_wildcard":
            paths.append(self._migration_path())
        targets = self.pos
        if kind in ("move", "split"):
            self.expect("->")
            targets = self.pos
            paths.append(self._migration_path())
        while kind == "split" and self.kinds[self.pos] == ",":
            self.pos += 1
            paths.append(self._migration_path())
        if kind == "backfill":
            self.expect("=")
            value = self.expression()
        span = (self.starts[pos], self.ends[self.pos - 1])
        if kind == "split" and len(paths) < 3:
            self.report("Expected at least two fields to split into", span)
        elif kind == "split" and len(set(paths[1:])) < len(paths) - 1:
            message = "Expected list of fields with no duplicates"
            self.report(message, (self.starts[targets], span[1]))
        return Migration(kind, tuple(paths), value, span)

    def _migration_path(self) -> tuple[str | int, ...]:
        start = self.current_span()
        path = self.path()
        if any(isinstance(part, int) for part in path):
            self.report("Cannot index into an item in a migration path", start)
        return path

    # ------------------------------------------------------------------- functions

    def function(self, start: int, annotations: dict[str, Name], seen: DuplicateTracker) -> Item:
        """function := "function" name "(" [arg,..] ["..." arg] ")" [":" type] block"""
        name = self._name()
        self._check_annotations(annotations, "alias", "role")
        alias = annotations.get("alias")
        for one in (name, *((alias,) if alias else ())):
            seen.add("collection or function", one.span, one.text)
        signature_start = self.expect("(")
        arguments, variadic = self._function_arguments()
        closing = self.span(self.pos - 1)
        result = None
        if self.kinds[self.pos] == ":":
            self.pos += 1
            result = self.annotation()
        signature = (signature_start, self.ends[self.pos - 1])
        self._check_signature([*arguments, *((variadic,) if variadic else ())], result, closing)
        if self.kinds[self.pos] != "{":
            self.reject("Expected a function definition", (signature_start, self.current_span()[1]))
        body_start = self.expect("{")
        statements = self.body("}", "block")
        self.pos += 1
        end = self.ends[self.pos - 1]
        body = Block(statements, (body_start, end))
        role = annotations.get("role")
        return Function(
            name, alias, role, tuple(arguments), variadic, result, signature, body, (start, end)
        )

    def _function_arguments(self) -> tuple[list[Argument], Argument | None]:
        """args := [["..."] name [":" type] ("," ..)* [","]] ")" """
        found: list[Argument] = []
        variadic: Argument | None = None
        while self.kinds[self.pos] != ")":
            start = self.starts[self.pos]
            is_variadic = self.kinds[self.pos] == "..."
            self.pos += is_variadic
            pos = self.pos
            name = Name(self.identifier(), self.span(pos))
            arg_type = None
            if self.kinds[self.pos] == ":":
                self.pos += 1
                arg_type = self.annotation()
            if variadic:
                message = "Variadic argument must be the last argument."
                self.report(message, variadic.span)
            argument = Argument(name, arg_type, (start, self.ends[self.pos - 1]))
            variadic = argument if is_variadic else None
            if not is_variadic:
                found.append(argument)
            if self.kinds[self.pos] == ",":
                self.pos += 1
            elif self.kinds[self.pos] != ")":
                self.fail("`)`", "`,`")
        self.pos += 1
        return found, variadic

    def _check_signature(self, arguments: list[Argument], result: Type | None, end: Span) -> None:
        """Check that argument names are unique and that types are given everywhere or nowhere.

        The first argument determines whether types are expected. `end` is the span of the `)`.
        """
        names: dict[str, Span] = {}
        for one in arguments:
            first = names.setdefault(one.name.text, one.name.span)
            if first is not one.name.span and one.name.text != "_":
                hint = Hint("Argument originally defined here", first)
                self.report("Duplicate lambda argument", one.name.span, hints=(hint,))
        if not arguments:
            return
        arg_type = arguments[0].type
        if arg_type is None:
            text = "Expecting no types due to this argument not having a type"
            hint = Hint(text, arguments[0].name.span)
        else:
            hint = Hint("Expecting types due to this type annotation", arg_type.span)
        for one in arguments:
            if (one.type is None) != (arg_type is None):
                text = "All or no arguments must have a type"
                self.report(text, one.name.span, hints=(hint,))
        if arg_type is not None and result is None:
            text = "Return type is required when arguments have a type"
            self.report(text, end, hints=(hint,))
        elif arg_type is None and result is not None:
            text = "Return type is not allowed when arguments do not have a type"
            self.report(text, result.span, hints=(hint,))

    # ------------------------------------------------------------------- access

    def role(self, start: int, annotations: dict[str, Name], seen: DuplicateTracker) -> Item:
        """role := "role" name "{" (privileges | membership)* "}" """
        name = self._require_name()
        self._check_annotations(annotations)
        seen.add("role", name.span, name.text)
        privileges: list[Privileges] = []
        memberships: list[Membership] = []
        duplicates = DuplicateTracker(self)

        def member() -> None:
            pos = self.pos
            keyword = self.identifier()
            if keyword == "privileges":
                privileges.append(self._privileges(pos, duplicates))
            elif keyword == "membership":
                memberships.append(self._membership(pos, duplicates))
            else:
                self.reject(f"Invalid member `{keyword}`", self.span(pos))

        _, end = self._members(member)
        return Role(name, tuple(privileges), tuple(memberships), (start, end))

    def _privileges(self, pos: int, duplicates: DuplicateTracker) -> Privileges:
        """privileges := "privileges" name "{" (action [predicate])* "}" """
        resource = self._require_name()
        duplicates.add("privileges", resource.span, resource.text)
        actions: list[Action] = []
        nested_duplicates = DuplicateTracker(self)

        def action() -> None:
            action_pos = self.pos
            keyword = self.identifier()
            if keyword not in ACTIONS:
                self.reject(f"Invalid action `{keyword}`", self.span(action_pos))
            nested_duplicates.add("action", self.span(action_pos), keyword)
            predicate = self._predicate()
            actions.append(
                Action(keyword, predicate, (self.starts[action_pos], self.ends[self.pos - 1]))
            )

        _, end = self._members(action)
        return Privileges(resource, tuple(actions), (self.starts[pos], end))

    def _membership(self, pos: int, duplicates: DuplicateTracker) -> Membership:
        """membership := "membership" name [predicate], or "role" name [predicate]"""
        resource = self._require_name()
        duplicates.add(self.token_text(pos), resource.span, resource.text)
        predicate = self._predicate()
        return Membership(resource, predicate, (self.starts[pos], self.ends[self.pos - 1]))

    def _predicate(self) -> Lambda | ShortLambda | None:
        """predicate := ["{" "predicate" "(" lambda ")" "}"]"""
        if not self.peek_same_line("{"):
            if self.pos not in self.newlines and self.kinds[self.pos] not in ("}", ";", ",", "end"):
                self.reject("Expected a block", self.current_span())
            return None
        found: list[Lambda | ShortLambda] = []

        def predicate() -> None:
            pos = self.pos
            if self.identifier() != "predicate":
                self.reject("Expecting a predicate", self.span(pos))
            self._require_value()
            found.append(self._as_lambda(self.expression(), "lambda predicate"))

        span = self._members(predicate)
        if len(found) != 1:
            self.reject("Expected a single predicate member", span)
        return found[0]

    def access(self, start: int, annotations: dict[str, Name], seen: DuplicateTracker) -> Item:
        """access := "access" "provider" name "{" issuer jwks_uri role* "}" """
        if self.kinds[self.pos] != "identifier" or self.token_text(self.pos) != "provider":
            self.fail("provider")
        self.pos += 1
        name = self._name()
        self._check_annotations(annotations)
        seen.add("access provider", name.span, name.text)
        texts: dict[str, str] = {}
        roles: list[Membership] = []
        duplicates = DuplicateTracker(self)

        def member() -> None:
            pos = self.pos
            keyword = self.identifier()
            if keyword == "role":
                roles.append(self._membership(pos, duplicates))
            elif keyword in ("issuer", "jwks_uri"):
                duplicates.add(keyword.replace("_", " "), self.span(pos))
                texts.setdefault(keyword, self._string_literal())
            else:
                self.reject(f"Invalid member `{keyword}`", self.span(pos))

        span = self._members(member)
        for keyword in ("issuer", "jwks_uri"):
            if keyword not in texts:
                self.report(f"Missing {keyword.replace('_', ' ')}", span)
        issuer = texts.get("issuer", "")
        uri = texts.get("jwks_uri", "")
        return AccessProvider(name, issuer, uri, tuple(roles), (start, span[1]))

    def _string_literal(self) -> str:
        pos = self.pos
        if self.kinds[pos] == "template":
            self.reject("Cannot interpolate values in a string literal", self.current_span())
        if self.kinds[pos] not in ("string", "heredoc"):
            self.reject("Expected string literal", self.current_span())
        self.pos = pos + 1
        return str(self.values[pos])


def _block_comment_end(text: str, start: int) -> int:
    """Return the offset after a valid block comment and the blank rest of its line."""
    depth = 0
    position = start
    while True:
        if text.startswith("/*", position):
            depth = depth + 1
            position = position + 2
        elif text.startswith("*/", position):
            depth = depth - 1
            position = position + 2
            if depth == 0:
                break
        else:
            position += 1
    while text.startswith((" ", "\t"), position):
        position += 1
    return position + text.startswith("\n", position)


_ITEMS: dict[str, Callable[[SchemaParser, int, dict[str, Name], DuplicateTracker], Item]] = {
    "collection": SchemaParser.collection,
    "function": SchemaParser.function,
    "role": SchemaParser.role,
    "access": SchemaParser.access,
}
_MEMBERS: dict[str, Callable[[SchemaParser, int, DuplicateTracker], Member]] = {
    "index": SchemaParser.index,
    "unique": SchemaParser.unique,
    "check": SchemaParser.check,
    "migrations": SchemaParser.migrations,
}


def _aggregates(parser: SchemaParser) -> list[IndexedPath | None]:
    """aggregates := "[" ("count" | "sum" "(" path ")"),+ "]" """
    start = parser.current_span()
    found = list[IndexedPath | None]()
    elements = parser.arguments("]")[0] if parser.kinds[parser.pos] == "[" else ()
    if not elements:
        parser.reject("Expected an array of aggregates, such as `[count, sum(.price)]`", start)
    for element in elements:
        match element:
            case Variable(name="count"):
                found.append(None)
            case Chain(Variable(name="sum"), (Call(arguments=(argument,), optional=False),)):
                if (path := field_path(argument)) is None:
                    parser.reject("Invalid field path", argument.span)
                found.append(IndexedPath(path, mva=False, descending=False, span=element.span))
            case _:
                parser.reject("Expected `count` or `sum(.field)`", element.span)
    return found
