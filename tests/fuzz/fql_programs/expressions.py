"""Programs that mostly make sense: a value of the right type for most arguments, often an odd one.

Trap: a change here changes what every seed gives.
"""

from collections.abc import Callable
from itertools import cycle, islice
from random import Random

from faunadb.fql.runtime.registry import Parameter
from faunadb.fql.syntax.parser_operators import PRECEDENCE
from faunadb.fql.typecheck.signatures import ARITHMETIC
from fuzz.fql_programs.catalogue import CALLS, Call
from fuzz.fql_programs.definitions import Definitions
from fuzz.fql_programs.literals import LITERALS, NAMED

WRONG_TYPES = 0.04  # of all values
LEVELS_MAX = 4
_KINDS = tuple(LITERALS)
_DATA_CALLS = tuple(call for call in CALLS if call.owner in ("Document#", "Collection#", "Set#"))
_NUMERIC = frozenset(ARITHMETIC)
_OPERATORS = tuple(
    name for name in PRECEDENCE if name not in {*_NUMERIC, "isa", "=~", "!~", "&&", "||"}
)
_OTHER_NAMES = {"Long": "Int", "Document": "Doc", "Object": "Struct", "UUID": "String"}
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
_KEYS_TYPED = {"ttl": "Time", "id": "ID", "data": "Struct", "list": "Array"}
_SHORT = (".n", ".a", ".s == 'a'", ".n > 1", ".id", ".ts", ".list[0]", ".deep?.a")


class Programs:
    """What one chance gives; half call one function after the other, from number `first`."""

    def __init__(self, chance: Random, first: int) -> None:
        self._chance = chance
        self._calls = islice(cycle(CALLS), first % len(CALLS), None)
        self._names: list[str] = []
        self._definitions = Definitions(chance, lambda kind: self._value(kind, 3), self.stored)
        self._makers: dict[str, list[Call]] = {}
        for call in CALLS:
            self._makers.setdefault(call.gives, []).append(call)

    def query(self) -> str:
        """Return some bindings and an expression, or what defines things for later queries."""
        self._names = []
        shape = self._chance.random()
        if shape < 0.2:
            return self._definitions.write()
        lines = []
        for number in range(self._chance.randrange(3)):
            lines.append(f"let v{number} = {self._any(2)}")
            self._names.append(f"v{number}")
        if shape < 0.35:
            lines.append(self._combined(self._chance.choice(_KINDS), 0))
        else:
            call = self._chance.choice(_DATA_CALLS) if shape < 0.5 else next(self._calls)
            lines.append(self._call(call, 0))
        return "\n".join(lines)

    def _any(self, level: int) -> str:
        return self._value(self._chance.choice(_KINDS), level)

    def _value(self, kind: str, level: int) -> str:
        """Return an expression that mostly gives a value of this type."""
        chance = self._chance
        kind = _OTHER_NAMES.get(kind, kind)
        if kind[0] == "F" and kind[1:].isdigit():
            return self._function(int(kind[1]), level + 1)
        if kind not in LITERALS or chance.random() < WRONG_TYPES:
            kind = chance.choice(_KINDS)
        if self._names and chance.random() < 0.1:
            return chance.choice(self._names)
        if level >= LEVELS_MAX or chance.random() < 0.5:
            return chance.choice(LITERALS[kind])
        return self._made(kind, level + 1)

    def _made(self, kind: str, level: int) -> str:
        """Return a value that something else gives."""
        chance = self._chance
        if kind == "Set" and chance.random() < 0.2:
            return self._entries(level)
        if kind == "Struct" and chance.random() < 0.7:
            return self._fields(level)
        if kind not in self._makers or chance.random() < 0.3:
            return self._combined(kind, level)
        return self._call(chance.choice(self._makers[kind]), level)

    def _call(self, call: Call, level: int) -> str:
        if call.name == "()":
            head = call.owner
        elif call.owner.endswith("#"):
            receiver = self._value(call.owner[:-1], level)
            head = f"({receiver}){self._chance.choice(['.'] * 9 + ['?.', '!.'])}{call.name}"
        else:
            head = f"{call.owner}.{call.name}".lstrip(".")
        if not call.overloads:
            return head
        parameters = self._chance.choice(call.overloads).parameters
        return f"{head}({', '.join(self._arguments(parameters, level))})"

    def _entries(self, level: int) -> str:
        """Return a read of an index, which no registry has."""
        index = self._chance.choice(("A.byN", "A.sorted", "A.byAny", "A.all", "C.byTwice"))
        ends = [
            f"{end}: {self._any(level)}" for end in ("from", "to") if self._chance.random() < 0.6
        ]
        bounds = [f"{{ {', '.join(ends)} }}"] if ends else []
        terms = [] if index in ("A.sorted", "A.all") else [self._any(level)]
        return f"{index}({', '.join([*terms, *bounds])})"

    def _fields(self, level: int) -> str:
        """Return an object like those that documents are made of."""
        chance = self._chance
        keys = chance.sample(_KEYS, chance.randrange(4))
        parts = [f"'{key}': {self._value(_KEYS_TYPED.get(key, 'Any'), level)}" for key in keys]
        return f"{{ {', '.join(parts)} }}"

    def _arguments(self, parameters: tuple[Parameter, ...], level: int) -> list[str]:
        given = []
        for parameter in parameters:
            kind = "F1" if parameter.name in ("ordering", "fields", "accessor") else parameter.type
            for _ in range(self._chance.randrange(3) if parameter.variadic else 1):
                if parameter.name in NAMED and self._chance.random() < 0.7:
                    given.append(self._chance.choice(NAMED[parameter.name]))
                else:
                    given.append(self._value(kind, level))
        return given

    def _function(self, arity: int, level: int) -> str:
        chance = self._chance
        if chance.random() < 0.1:
            return chance.choice(LITERALS["Function"])
        if arity == 1 and chance.random() < 0.4:
            return chance.choice(_SHORT)
        names = [f"p{len(self._names) + number}" for number in range(arity)]
        outer, self._names = self._names, [*self._names, *names]
        usual = (" + ".join(names), " == ".join(names), *names, f"[{', '.join(names)}]")
        body = chance.choice(usual) if names and chance.random() < 0.5 else self._any(level + 1)
        self._names = outer
        return f"({', '.join(names)}) => ({body})"

    def stored(self, arity: int) -> str:
        """Return the text of a function for the schema: it sees nothing around it."""
        outer, self._names = self._names, []
        text = self._function(arity, self._chance.choice([0, 1, LEVELS_MAX]))
        self._names = outer
        return text

    def _combined(self, kind: str, level: int) -> str:
        """Return a value inside something else, or the result of an operator."""
        chance, level = self._chance, level + 1

        def one() -> str:
            return f"({self._value(kind, level)})"

        def any_() -> str:
            return f"({self._any(level)})"

        def some(*kinds: str) -> str:
            return f"({self._value(chance.choice(kinds), level)})"

        shapes: list[Callable[[], str]] = [
            lambda: f"{one()} {chance.choice(_OPERATORS)} {one()}",
            lambda: f"{one()} {chance.choice(_OPERATORS)} {any_()}",
            lambda: f"{some('Number')} {chance.choice(ARITHMETIC)} {some('Number')}",
            lambda: f"{some('Boolean')} {chance.choice(['&&', '||'])} {some('Boolean')}",
            lambda: f"{one()} isa {chance.choice(_TYPES)}",
            lambda: f"if {some('Boolean')} {one()} else {any_()}",
            lambda: f"at {some('Time')} {one()}",
            lambda: f"[{one()}, {any_()}]",
            lambda: f"{{ a: {one()}, n: {any_()} }}",
            lambda: (
                f"{some('Doc', 'Struct', 'Set', 'Array')} {{ n, id, a: {chance.choice(_SHORT)} }}"
            ),
            lambda: f'"x#{{{any_()}}}"',
            lambda: f"{chance.choice('-~')}{some('Number')}",
            lambda: f"{some('Array', 'String')}[{self._value('Int', level)}]",
            lambda: f"{some('Struct', 'Doc')}[{self._value('String', level)}]",
            lambda: f"!{some('Boolean')}",
            lambda: f"{some('Doc', 'Null')}!",
        ]
        return f"({chance.choice(shapes)()})"
