"""Generator of random FQL queries that are mostly well typed.

Most arguments have the expected type, but many are edge-case values.

Note: any change to this module changes the programs that each seed produces.
"""

from collections.abc import Callable
from itertools import cycle, islice
from random import Random

from faunadb.fql.runtime.registry import Parameter
from faunadb.fql.syntax.parser_operators import PRECEDENCE
from faunadb.fql.typecheck.signatures import ARITHMETIC
from fuzz.fql_programs.catalogue import CALLS, Call
from fuzz.fql_programs.definitions import DefinitionGenerator
from fuzz.fql_programs.literals import LITERALS, LITERALS_BY_PARAMETER

WRONG_TYPE_RATE = 0.04  # fraction of all generated values
DEPTH_MAX = 4
_KINDS = tuple(LITERALS)
_DATA_CALLS = tuple(call for call in CALLS if call.owner in ("Document#", "Collection#", "Set#"))
_NUMERIC = frozenset(ARITHMETIC)
_OPERATORS = tuple(
    name for name in PRECEDENCE if name not in {*_NUMERIC, "isa", "=~", "!~", "&&", "||"}
)
_TYPE_ALIASES = {"Long": "Int", "Document": "Doc", "Object": "Struct", "UUID": "String"}
_TYPES = ("Int", "String", "Number", "Null", "A", "Object", "Time", "Doc", "Collection", "Any")
_KEYS = (
    "n",
    "n",
    "s",
    "s",
    "list",
    "deep",
    "more",
    "ttl",
    "id",
    "data",
    "a b",
    "",
    "@int",
    "$x",
    "0",
)
_KEY_TYPES = {"ttl": "Time", "id": "ID", "data": "Struct", "list": "Array"}
_SHORT_LAMBDAS = (".n", ".a", ".s == 'a'", ".n > 1", ".id", ".ts", ".list[0]", ".deep?.a")


class ProgramGenerator:
    """Generates queries from one random number generator.

    Half of the queries cycle through the built-ins in order, starting at index `first` of `CALLS`.
    """

    def __init__(self, rng: Random, first: int) -> None:
        self._rng = rng
        self._calls = islice(cycle(CALLS), first % len(CALLS), None)
        self._names: list[str] = []
        self._definitions = DefinitionGenerator(
            rng, lambda kind: self._value(kind, 3), self.stored_function
        )
        self._calls_by_result: dict[str, list[Call]] = {}
        for call in CALLS:
            self._calls_by_result.setdefault(call.result_type, []).append(call)

    def query(self) -> str:
        """Return either `let` bindings and an expression, or a write to a system collection."""
        self._names = []
        shape = self._rng.random()
        if shape < 0.2:
            return self._definitions.generate()
        lines = []
        for number in range(self._rng.randrange(3)):
            lines.append(f"let v{number} = {self._any(2)}")
            self._names.append(f"v{number}")
        if shape < 0.35:
            lines.append(self._combined(self._rng.choice(_KINDS), 0))
        else:
            call = self._rng.choice(_DATA_CALLS) if shape < 0.5 else next(self._calls)
            lines.append(self._call(call, 0))
        return "\n".join(lines)

    def _any(self, depth: int) -> str:
        return self._value(self._rng.choice(_KINDS), depth)

    def _value(self, kind: str, depth: int) -> str:
        """Return an expression that usually evaluates to the type `kind`."""
        rng = self._rng
        kind = _TYPE_ALIASES.get(kind, kind)
        if kind[0] == "F" and kind[1:].isdigit():
            return self._function(int(kind[1]), depth + 1)
        if kind not in LITERALS or rng.random() < WRONG_TYPE_RATE:
            kind = rng.choice(_KINDS)
        if self._names and rng.random() < 0.1:
            return rng.choice(self._names)
        if depth >= DEPTH_MAX or rng.random() < 0.5:
            return rng.choice(LITERALS[kind])
        return self._computed(kind, depth + 1)

    def _computed(self, kind: str, depth: int) -> str:
        """Return a call or compound expression, as opposed to a literal."""
        rng = self._rng
        if kind == "Set" and rng.random() < 0.2:
            return self._index_read(depth)
        if kind == "Struct" and rng.random() < 0.7:
            return self._fields(depth)
        if kind not in self._calls_by_result or rng.random() < 0.3:
            return self._combined(kind, depth)
        return self._call(rng.choice(self._calls_by_result[kind]), depth)

    def _call(self, call: Call, depth: int) -> str:
        if call.name == "()":
            head = call.owner
        elif call.owner.endswith("#"):
            receiver = self._value(call.owner[:-1], depth)
            head = f"({receiver}){self._rng.choice(['.'] * 9 + ['?.', '!.'])}{call.name}"
        else:
            head = f"{call.owner}.{call.name}".lstrip(".")
        if not call.overloads:
            return head
        parameters = self._rng.choice(call.overloads).parameters
        return f"{head}({', '.join(self._arguments(parameters, depth))})"

    def _index_read(self, depth: int) -> str:
        """Return an index lookup. Indexes are user-defined, so they are not in the registry."""
        index = self._rng.choice(("A.byN", "A.sorted", "A.byAny", "A.all", "C.byTwice"))
        ends = [f"{end}: {self._any(depth)}" for end in ("from", "to") if self._rng.random() < 0.6]
        bounds = [f"{{ {', '.join(ends)} }}"] if ends else []
        terms = [] if index in ("A.sorted", "A.all") else [self._any(depth)]
        return f"{index}({', '.join([*terms, *bounds])})"

    def _fields(self, depth: int) -> str:
        """Return an object literal with field names that the test documents use."""
        rng = self._rng
        keys = rng.sample(_KEYS, rng.randrange(4))
        parts = [f"'{key}': {self._value(_KEY_TYPES.get(key, 'Any'), depth)}" for key in keys]
        return f"{{ {', '.join(parts)} }}"

    def _arguments(self, parameters: tuple[Parameter, ...], depth: int) -> list[str]:
        arguments = []
        for parameter in parameters:
            kind = "F1" if parameter.name in ("ordering", "fields", "accessor") else parameter.type
            for _ in range(self._rng.randrange(3) if parameter.variadic else 1):
                if parameter.name in LITERALS_BY_PARAMETER and self._rng.random() < 0.7:
                    arguments.append(self._rng.choice(LITERALS_BY_PARAMETER[parameter.name]))
                else:
                    arguments.append(self._value(kind, depth))
        return arguments

    def _function(self, arity: int, depth: int) -> str:
        rng = self._rng
        if rng.random() < 0.1:
            return rng.choice(LITERALS["Function"])
        if arity == 1 and rng.random() < 0.4:
            return rng.choice(_SHORT_LAMBDAS)
        names = [f"p{len(self._names) + number}" for number in range(arity)]
        outer, self._names = self._names, [*self._names, *names]
        simple_bodies = (" + ".join(names), " == ".join(names), *names, f"[{', '.join(names)}]")
        body = rng.choice(simple_bodies) if names and rng.random() < 0.5 else self._any(depth + 1)
        self._names = outer
        return f"({', '.join(names)}) => ({body})"

    def stored_function(self, arity: int) -> str:
        """Return the source of a function for the schema, which must not capture any variables."""
        outer, self._names = self._names, []
        text = self._function(arity, self._rng.choice([0, 1, DEPTH_MAX]))
        self._names = outer
        return text

    def _combined(self, kind: str, depth: int) -> str:
        """Return an operator expression, a conditional, a container or a projection."""
        rng, depth = self._rng, depth + 1

        def same_type() -> str:
            return f"({self._value(kind, depth)})"

        def any_type() -> str:
            return f"({self._any(depth)})"

        def one_of(*kinds: str) -> str:
            return f"({self._value(rng.choice(kinds), depth)})"

        shapes: list[Callable[[], str]] = [
            lambda: f"{same_type()} {rng.choice(_OPERATORS)} {same_type()}",
            lambda: f"{same_type()} {rng.choice(_OPERATORS)} {any_type()}",
            lambda: f"{one_of('Number')} {rng.choice(ARITHMETIC)} {one_of('Number')}",
            lambda: f"{one_of('Boolean')} {rng.choice(['&&', '||'])} {one_of('Boolean')}",
            lambda: f"{same_type()} isa {rng.choice(_TYPES)}",
            lambda: f"if {one_of('Boolean')} {same_type()} else {any_type()}",
            lambda: f"at {one_of('Time')} {same_type()}",
            lambda: f"[{same_type()}, {any_type()}]",
            lambda: f"{{ a: {same_type()}, n: {any_type()} }}",
            lambda: (
                f"{one_of('Doc', 'Struct', 'Set', 'Array')} "
                f"{{ n, id, a: {rng.choice(_SHORT_LAMBDAS)} }}"
            ),
            lambda: f'"x#{{{any_type()}}}"',
            lambda: f"{rng.choice('-~')}{one_of('Number')}",
            lambda: f"{one_of('Array', 'String')}[{self._value('Int', depth)}]",
            lambda: f"{one_of('Struct', 'Doc')}[{self._value('String', depth)}]",
            lambda: f"!{one_of('Boolean')}",
            lambda: f"{one_of('Doc', 'Null')}!",
        ]
        return f"({rng.choice(shapes)()})"
