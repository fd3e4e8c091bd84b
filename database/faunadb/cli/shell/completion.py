"""Completion of names from the schema and the standard library.

The names and types are those of `/environment/1`. The type before a dot is found by following the
chain of fields and calls through their signatures. If that fails, the members of documents, sets,
arrays and strings are offered.
"""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import cache
from typing import Any

from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document

from faunadb.cli.output import escape
from faunadb.cli.shell.script import is_command
from faunadb.cli.shell.session import COMMANDS
from faunadb.fql.schema_api.environment import environment
from faunadb.fql.syntax.lexer import KEYWORDS, Tokens
from faunadb.model.schema import ROOT, Schema

Environment = dict[str, Any]
_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_WORD_AT_END = re.compile(r"(?<![A-Za-z0-9_])[A-Za-z0-9_]*\Z")
_RESULT = re.compile(r"(?:Ref<)?(\w+)(?:<(\w+)>)?")
_COMMON_TYPES = ("Set", "Array", "String")


@dataclass(frozen=True)
class _Value:
    """What is known about an expression. `element` is the element type of it or its receiver."""

    signature: str = ""
    element: str = ""

    def resolve(self) -> _Value:
        """Reduce a signature such as `() => Set<Book>` to the type that it yields."""
        found = _RESULT.match(self.signature.rpartition("=>")[2].strip())
        if found is None:
            return _Value()
        name, argument = found.groups("")
        if name == "A":
            return _Value(self.element)
        keeps_element = argument == "A" or name == self.signature  # the latter is already reduced
        return _Value(name, self.element if keeps_element else argument)


def _first_overload(signature: str) -> str:
    """Shorten `((a) => T) & ((a, b) => T)` to `(a) => T`."""
    return re.sub(r"\((\(.*?)\) & \(\(.*", r"\1", signature, count=1)


class FqlCompleter(Completer):
    """`load` returns the database's environment, or None to offer only the standard library."""

    def __init__(self, load: Callable[[], Environment | None]) -> None:
        self._load = load

    def get_completions(
        self,
        document: Document,
        complete_event: CompleteEvent,  # noqa: ARG002 - required by `Completer`
    ) -> Iterable[Completion]:
        text = document.text_before_cursor
        if is_command(text):
            word = text.lstrip()
            return [Completion(name, -len(word)) for name in COMMANDS if name.startswith(word)]
        found = _WORD_AT_END.search(text)
        word = found[0] if found else ""
        # The added name is the last token, unless the cursor is in a string or a comment.
        tokens = Tokens(text.removesuffix(word) + "x", partial=True)
        if tokens.kinds[-2:] != ["identifier", "end"] or tokens.ends[-2] != len(tokens.text):
            return []
        names = _candidates(tokens, self._load() or _standard_library())
        return [
            Completion(name, -len(word), display_meta=escape(_first_overload(signature)))
            for name, signature in sorted(names.items())
            if name.startswith(word) and _NAME.fullmatch(name)
        ]


@cache
def _standard_library() -> Environment:
    return environment(Schema(ROOT, 0, {}, {}, {}))


def _candidates(tokens: Tokens, known: Environment) -> dict[str, str]:
    """Return the names that can stand in place of the last identifier, with their types."""
    types: dict[str, Any] = known["types"]
    receiver, variables = _follow(tokens, known)
    if tokens.kinds[-3:-2] not in (["."], ["?."]):
        return {**dict.fromkeys((*KEYWORDS, *variables), ""), **known["globals"]}
    if receiver in types:
        return dict(types[receiver].get("fields", {}))
    documents = [
        name.removesuffix("Collection")
        for name, shape in types.items()
        if shape.get("type_hint") == "user_collection"
    ]
    shapes = [types.get(name, {}) for name in (*_COMMON_TYPES, *documents)]
    return {name: "" for shape in shapes for name in shape.get("fields", ())}


def _follow(tokens: Tokens, known: Environment) -> tuple[str, dict[str, _Value]]:  # noqa: C901 - one case for each kind of token
    """Return the type of the expression before the last identifier, and the variables so far."""
    kinds = tokens.kinds
    types = known["types"]
    variables: dict[str, _Value] = {}
    enclosing: list[_Value | None] = []  # the expression before each open bracket
    current: _Value | None = None  # None where an expression starts
    declared: dict[int, str] = {}  # the variable of the unfinished `let` at each depth
    for index, kind in enumerate(kinds[:-2]):
        word = tokens.text[tokens.starts[index] : tokens.ends[index]]
        previous = kinds[index - 1]
        element = next((each.element for each in reversed(enclosing) if each), "")
        if previous == "let":
            declared[len(enclosing)] = word
        if kind == "identifier" and kinds[index + 1] == "=>":
            variables[word] = _Value(element)
        if kind in (".", "?."):
            current = _Value(element) if current is None else current.resolve()
        elif kind == "identifier" and previous in (".", "?.") and current is not None:
            fields = types.get(current.signature, {}).get("fields", {})
            current = _Value(fields.get(word, ""), current.element)
        elif kind == "identifier":
            current = variables.get(word) or _Value(known["globals"].get(word, ""))
        elif kind in ("(", "[", "{"):
            enclosing.append(current)
            current = None
        elif kind in (")", "]", "}"):
            current = _after_bracket(kind, enclosing.pop() if enclosing else None, types)
        elif kind != "!":
            current = _Value("String") if kind == "string" else None
        following = kinds[index + 1]
        if following == ";" or (index + 1 in tokens.newlines and following not in (".", "?.")):
            if name := declared.pop(len(enclosing), ""):
                variables[name] = current or _Value()
            current = None
    return current.signature if current else "", variables


def _after_bracket(bracket: str, before: _Value | None, types: dict[str, Any]) -> _Value:
    if before is None:
        return _Value("Array" if bracket == "]" else "")
    if bracket != ")":
        return _Value()
    applied = types.get(before.signature, {}).get("apply")
    return _Value(applied or before.signature, before.element).resolve()
