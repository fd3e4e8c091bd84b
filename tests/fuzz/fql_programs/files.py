"""Files of the schema language that mostly make sense, each a step from those before.

Trap: a change here changes what every seed gives.
"""

from collections.abc import Callable
from copy import deepcopy
from random import Random

import msgspec

_ODD = 0.03  # of all parts
_TYPES = {
    "Int": ("0", "1.5.toString()", "newId()"),
    "Int?": ("null", "1"),
    "String?": ("'x'", "Time.now().toString()"),
    "Any": ("{ a: [TransactionTime()] }", "A(1)", "[null]", "Math"),
    "Int | String": ("1", "'x'"),
    "Int | String | Null": ("1",),
    "Array<Int>": ("[]", "[1]", "[1.5]"),
    "{ a: Int, b: { c: String? } }": ("{ a: 1, b: {} }", "{}"),
    "{ a: Int = 1, b: { c: Int = 2, *: Any } }": ("{ a: 1, b: {} }",),
    "{ *: Any }?": ("{}",),
    "[Int, String]": ("[1, 'x']",),
    "Ref<A>?": ("A(1)", "A(404)", "B(1)"),
    "A | B | Null": ("B(1)",),
    "Time": ("Time.now()", "TransactionTime()"),
    "Date?": ("Date.today()",),
    '1 | true | "x"': ("1", "2"),
}
_PATHS = (".a", ".b", ".c", ".deep.a", ".list[0]", '["a b"]', ".twice", ".ts", ".id", ".a.b.c")
_NAMES = ("A", "B", "C", "Bees")
_FIELDS = ("a", "b", "c", "d", "e", "deep", "list", '"a b"')
_ACTIONS = (
    *("create", "create_with_id", "read", "write", "delete"),
    *("history_read", "history_write", "unrestricted_read", "call"),
)


class _Collection(msgspec.Struct):
    """`others` are members that are no fields, by what may be there only once."""

    fields: dict[str, str] = {}
    others: dict[str, str] = {}
    migrations: list[str] = []


class Files:
    """`function` gives the text of one with so many parameters.

    Trap: tell `refused` of files that were, or the next ones begin from them.
    """

    def __init__(self, chance: Random, function: Callable[[int], str]) -> None:
        self._chance, self._function = chance, function
        self._collections = {"A": _Collection(), "B": _Collection()}
        self._others: dict[str, str] = {}
        self._before = self._collections, self._others

    def write(self) -> str:
        """Return the text of the only file after one or two more changes."""
        self._before = deepcopy((self._collections, self._others))
        for _ in range(self._chance.choice([1, 1, 2])):
            self._change()
        items = [_written(name, one) for name, one in self._collections.items()]
        return self._torn("\n".join([*items, *self._others.values()]))

    def refused(self) -> None:
        """Go on from the files before the last ones."""
        self._collections, self._others = self._before

    def item(self) -> tuple[str, str, str]:
        """Return the kind, name and text of one that is there or could be."""
        name = self._chance.choice(_NAMES)
        if name in self._collections and self._chance.random() < 0.7:
            one = deepcopy(self._collections[name])
            self._change_members(one)
            return "collections", name, _written(name, one)
        key, text = self._other()
        kinds = {"function": "functions", "role": "roles", "access": "access_providers"}
        return kinds[key.partition(" ")[0]], key.rpartition(" ")[2], text

    def _change(self) -> None:
        chance = self._chance
        name = chance.choice(_NAMES)
        if name not in self._collections:
            self._collections[name] = _Collection()
        elif chance.random() < 0.05:
            del self._collections[name]
        elif chance.random() < 0.7:
            self._change_members(self._collections[name])
        else:
            key, text = self._other()
            self._others[key] = text
            if chance.random() < 0.2:
                del self._others[chance.choice([*self._others])]

    def _change_members(self, one: _Collection) -> None:
        chance = self._chance
        steps: list[str] = []
        for _ in range(chance.choice([1, 1, 2, 3])):
            shape = chance.random()
            if shape < 0.5:
                steps += self._migrated(one)
            elif shape < 0.9 or not one.others:
                key, text = self._member()
                one.others[key] = text
            else:
                del one.others[chance.choice([*one.others])]
        one.migrations = [*(one.migrations if chance.random() < 0.5 else ()), *steps]

    def _migrated(self, one: _Collection) -> list[str]:
        """Change a field, and return the migrations for it."""
        chance, fields = self._chance, one.fields
        new = chance.choice(_FIELDS)
        old = chance.choice([*fields, new])
        path, other = _path(new), _path(old)
        if chance.random() < 0.25:
            return self._wildcard(fields, new)
        if new not in fields:
            if old in fields and chance.random() < 0.4:
                fields[new] = fields.pop(old)
                return [f"move {other} -> {path}"]
            kind = chance.choice([*_TYPES])
            value = chance.choice(_TYPES[kind]) if chance.random() > _ODD else self._function(0)
            fields[new] = kind + (f" = {value}" if chance.random() < 0.3 else "")
            conflicts = [f"move_conflicts {other}"] if chance.random() < 0.2 else []
            return [f"add {path}", *conflicts, f"backfill {path} = {value}"]
        if new == old or chance.random() < 0.4:
            del fields[new]
            return [f"drop {path}"]
        fields[old], fields[new] = "String?", "Int"
        return [f"split {path} -> {path}, {other}", f"backfill {path} = 1"]

    @staticmethod
    def _wildcard(fields: dict[str, str], new: str) -> list[str]:
        """Take the wildcard away, or bring it back."""
        if "*" in fields:
            del fields["*"]
            fields[new] = "{ *: Any }?"
            return [f"add {_path(new)}", f"move_wildcard {_path(new)}"]
        fields["*"] = "Any"
        return ["add_wildcard"]

    def _member(self) -> tuple[str, str]:
        """Return what is no field, and the words that it alone may begin with."""
        chance, path = self._chance, self._some_path
        shape = chance.randrange(8)
        if shape < 3:
            name = chance.choice(("byA", "byB", "sorted"))
            orders = ("asc({})", "desc({})", "mva({})", "{}", "desc(mva({}))")
            values = ", ".join(chance.choice(orders).format(path()) for _ in range(2))
            terms = chance.choice((path(), f"mva({path()})", f"{path()}, {path()}"))
            parts = chance.choice(
                (f"terms [{terms}]", f"values [{values}]", f"terms [{terms}]; values [{values}]")
            )
            return f"index {name}", f"index {name} {{ {parts} }}"
        if shape == 3:
            unique = f"unique [{path()}]"
            return unique, unique
        if shape == 4:
            body = chance.choice((self._function(1), "d => d.a != 2", "d => d.b.c"))
            return "check", f"check ok ({body})"
        if shape == 5:
            body = chance.choice((self._function(1), "d => d.a", "d => d.a + 1", "d => A.all()"))
            return "compute", f"compute twice{chance.choice(['', ': Any'])} = ({body})"
        days = chance.choice(("0", "1", "3", "36500", "9223372036854775807"))
        return chance.choice(
            (
                ("history_days", f"history_days {days}"),
                ("ttl_days", f"ttl_days {days}"),
                ("document_ttls", f"document_ttls {chance.choice(['true', 'false'])}"),
            )
        )

    def _some_path(self) -> str:
        return self._chance.choice(_PATHS)

    def _other(self) -> tuple[str, str]:
        """Return an item that is no collection, and its beginning."""
        chance = self._chance
        name = chance.choice(("f", "g", "r", "p"))
        shape = chance.randrange(5)
        if shape < 2:
            signature = chance.choice(("a", "a: Int, ...b: Array<Int>): Int", "...a", "a: A): Any"))
            signature += "" if ")" in signature else ")"
            role = chance.choice(("", "", "@role(server)\n", "@role(r)\n"))
            body = chance.choice(("a", "A.all()", "f(a)", "let x = a; [x]", self._function(1)))
            return f"function {name}", f"{role}function {name}({signature} {{ {body} }}"
        predicate = chance.choice(("", f" {{ predicate ({self._function(1)}) }}"))
        resource = chance.choice((*_NAMES, "f", "Key", "Collection"))
        if shape == 4:
            return f"access provider {name}", (
                f'access provider {name} {{\n  issuer "https://{name}"\n'
                f'  jwks_uri "https://{name}/keys"\n  role r{predicate}\n}}'
            )
        actions = "\n".join(action + predicate for action in chance.sample(_ACTIONS, 2))
        return f"role {name}", (
            f"role {name} {{\n  privileges {resource} {{\n{actions}\n}}\n"
            f"  membership {chance.choice(_NAMES)}{predicate}\n}}"
        )

    def _torn(self, text: str) -> str:
        """Return the text, sometimes with something else in some place."""
        chance = self._chance
        if chance.random() > _ODD * 2:
            return text
        at = chance.randrange(len(text) + 1)
        odd = chance.choice(("", "{", "}", "\n", '"', "@", "é", "\0", ".", "/*", "<<-END\n", "\r"))
        return text[:at] + odd + text[at + chance.randrange(3) :]


def _path(field: str) -> str:
    return f"[{field}]" if field[0] == '"' else f".{field}" if field != "*" else ".a"


def _written(name: str, one: _Collection) -> str:
    members = [f"{field}: {kind}" for field, kind in one.fields.items()]
    members += one.others.values()
    if one.migrations:
        members.append("migrations {\n" + "\n".join(one.migrations) + "\n}")
    return f"collection {name} {{\n" + "\n".join(members) + "\n}"
