"""Scope."""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any

from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.stack_traces import NullOrigins, Site, null_origins
from faunadb.fql.runtime.state import Code
from faunadb.fql.syntax.nodes import Placeholder, Span, Variable

THIS = "this'"


def placeholder_name(index: int) -> str:
    """Return the name that a template's value has inside of functions."""
    return f"value'{index}"


class Scope:
    """The names of one frame. `slots` only grows; `names` is what is visible now, `nulls` which
    null a binding may be (`traces`)."""

    __slots__ = ("call", "constants", "names", "nulls", "slots", "source")

    def __init__(
        self,
        names: Sequence[str],
        source: str,
        nulls: Mapping[str, NullOrigins] = MappingProxyType({}),
    ) -> None:
        self.names: dict[str, int] = {name: slot for slot, name in enumerate(names)}
        self.slots = len(names)
        self.source = source
        self.constants: dict[Code, Any] = {}
        self.nulls = {name: nulls.get(name) for name in names}
        self.call: Site | None = None  # whose argument is lowered next

    def add(self, name: str, nulls: NullOrigins = None) -> int:
        slot = self.slots
        self.slots += 1
        if name != "_":
            self.names[name] = slot
            self.nulls[name] = nulls
        return slot

    def site(self, span: Span) -> Site:
        return (self.source, span)

    def origins_of(self, node: Any) -> NullOrigins:
        return null_origins(node, self.source, self.nulls)

    def take_call(self) -> Site | None:
        call, self.call = self.call, None
        return call


def used_names(root: Any) -> list[str]:
    """Return every name that a tree mentions, in a stable order."""
    found: set[str] = set()
    for node in walk_nodes(root):
        if isinstance(node, Variable):
            found.add(node.name)
        elif isinstance(node, Placeholder):
            found.add(placeholder_name(node.index))
    return sorted(found)
