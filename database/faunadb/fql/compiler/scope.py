"""Compile-time scopes, which assign each variable a slot in its function's frame.

Names that the compiler introduces contain an apostrophe, so they cannot collide with identifiers in
the query.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from faunadb.fql.runtime.program import walk_nodes
from faunadb.fql.runtime.stack_traces import NullOrigins, Site, null_origins
from faunadb.fql.runtime.values import Code, LambdaCode
from faunadb.fql.syntax.nodes import Placeholder, Span, Variable
from faunadb.fql.syntax.simple import placeholder_name

OBJECT_NODES = 2  # Added for an object or a closure, which takes more memory than other results.
FREE_NESTING_LEVELS = 8
DEEP_NODES_MAX = 10_000


class Nesting:
    """The `depth` of the functions and `?.` links around the code that is being lowered.

    Each level examines all code inside it, and compiling cannot be interrupted. The work at levels
    that ordinary code does not reach is therefore limited.
    """

    __slots__ = ("_deep_nodes", "depth")

    def __init__(self) -> None:
        self.depth = self._deep_nodes = 0

    def examine(self, nodes: int) -> None:
        """Count examining `nodes` at the current depth. Raises `RecursionError` at the limit."""
        if self.depth >= FREE_NESTING_LEVELS:
            self._deep_nodes += nodes
            if self._deep_nodes > DEEP_NODES_MAX:
                raise RecursionError


class Scope:
    """The variables of one frame during lowering.

    `names` maps the currently visible variables to their slots, and `nulls` maps them to their null
    origins (see `stack_traces`). `slots` is the size of the frame and only grows. `constants` maps
    the code of constant expressions to their values. `nodes` counts the operations of the code,
    whether or not a call reaches them. `global_names` collects the names that are not variables,
    also those of nested scopes. `has_subscript` means that the code contains `value[key]`.
    """

    __slots__ = (
        "call",
        "constants",
        "functions",
        "global_names",
        "has_subscript",
        "names",
        "nesting",
        "nodes",
        "nulls",
        "slots",
        "source",
    )

    def __init__(
        self,
        names: Sequence[str],
        source: str,
        nulls: Mapping[str, NullOrigins] = frozendict(),
        nesting: Nesting | None = None,
    ) -> None:
        self.names: dict[str, int] = {name: slot for slot, name in enumerate(names)}
        self.slots = len(names)
        self.nodes = 0
        self.functions: dict[int, LambdaCode] = {}  # As `ColumnCode.functions`.
        self.has_subscript = False
        self.global_names: set[str] = set()
        self.nesting = nesting or Nesting()
        self.source = source
        self.constants: dict[Code, Any] = {}
        self.nulls = {name: nulls.get(name) for name in names}
        self.call: Site | None = None  # The call whose argument is lowered next.

    def add(self, name: str, nulls: NullOrigins = None) -> int:
        """Allocate a slot for `name` and return it. The name `_` gets a slot but is not visible."""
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
        """Return and clear the site of the call whose argument is being lowered."""
        call = self.call
        self.call = None
        return call


def used_names(root: Any, nesting: Nesting) -> list[str]:
    """Return the sorted names of all variables and placeholders that a tree refers to."""
    found: set[str] = set()
    nodes = list(walk_nodes(root))
    nesting.examine(len(nodes))
    for node in nodes:
        if isinstance(node, Variable):
            found.add(node.name)
        elif isinstance(node, Placeholder):
            found.add(placeholder_name(node.index))
    return sorted(found)
