"""Generator of mostly valid FSL schema files, each a small change to the previous one.

Note: any change to this module changes the files that each seed produces.
"""

from collections.abc import Callable
from copy import deepcopy
from random import Random

import msgspec

_INVALID_RATE = 0.03  # fraction of generated parts that are deliberately invalid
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
    """A collection definition.

    `others` holds the members that are not fields, keyed by the prefix that must be unique.
    """

    fields: dict[str, str] = {}
    others: dict[str, str] = {}
    migrations: list[str] = []


class SchemaFileGenerator:
    """Generates successive versions of a schema.

    `function` returns the source of a function with the given number of parameters.

    Note: call `roll_back` if a version was not applied, or the next version builds on it.
    """

    def __init__(self, rng: Random, function: Callable[[int], str]) -> None:
        self._rng, self._function = rng, function
        self._collections = {"A": _Collection(), "B": _Collection()}
        self._others: dict[str, str] = {}
        self._previous = self._collections, self._others

    def generate(self) -> str:
        """Make one or two changes and return the entire schema as the text of one file."""
        self._previous = deepcopy((self._collections, self._others))
        for _ in range(self._rng.choice([1, 1, 2])):
            self._change()
        items = [
            _format_collection(name, collection) for name, collection in self._collections.items()
        ]
        return self._maybe_corrupt("\n".join([*items, *self._others.values()]))

    def roll_back(self) -> None:
        """Undo the changes of the last call to `generate`."""
        self._collections, self._others = self._previous

    def item(self) -> tuple[str, str, str]:
        """Return the kind, name and text of a new or modified schema item."""
        name = self._rng.choice(_NAMES)
        if name in self._collections and self._rng.random() < 0.7:
            collection = deepcopy(self._collections[name])
            self._change_members(collection)
            return "collections", name, _format_collection(name, collection)
        key, text = self._other_item()
        kinds = {"function": "functions", "role": "roles", "access": "access_providers"}
        return kinds[key.partition(" ")[0]], key.rpartition(" ")[2], text

    def _change(self) -> None:
        rng = self._rng
        name = rng.choice(_NAMES)
        if name not in self._collections:
            self._collections[name] = _Collection()
        elif rng.random() < 0.05:
            del self._collections[name]
        elif rng.random() < 0.7:
            self._change_members(self._collections[name])
        else:
            key, text = self._other_item()
            self._others[key] = text
            if rng.random() < 0.2:
                del self._others[rng.choice([*self._others])]

    def _change_members(self, collection: _Collection) -> None:
        rng = self._rng
        steps: list[str] = []
        for _ in range(rng.choice([1, 1, 2, 3])):
            shape = rng.random()
            if shape < 0.5:
                steps += self._migrate_field(collection)
            elif shape < 0.9 or not collection.others:
                key, text = self._member()
                collection.others[key] = text
            else:
                del collection.others[rng.choice([*collection.others])]
        collection.migrations = [*(collection.migrations if rng.random() < 0.5 else ()), *steps]

    def _migrate_field(self, collection: _Collection) -> list[str]:
        """Change a field and return the migration statements for the change."""
        rng, fields = self._rng, collection.fields
        new = rng.choice(_FIELDS)
        old = rng.choice([*fields, new])
        path, other = _path(new), _path(old)
        if rng.random() < 0.25:
            return self._toggle_wildcard(fields, new)
        if new not in fields:
            if old in fields and rng.random() < 0.4:
                fields[new] = fields.pop(old)
                return [f"move {other} -> {path}"]
            kind = rng.choice([*_TYPES])
            value = rng.choice(_TYPES[kind]) if rng.random() > _INVALID_RATE else self._function(0)
            fields[new] = kind + (f" = {value}" if rng.random() < 0.3 else "")
            conflicts = [f"move_conflicts {other}"] if rng.random() < 0.2 else []
            return [f"add {path}", *conflicts, f"backfill {path} = {value}"]
        if new == old or rng.random() < 0.4:
            del fields[new]
            return [f"drop {path}"]
        fields[old], fields[new] = "String?", "Int"
        return [f"split {path} -> {path}, {other}", f"backfill {path} = 1"]

    @staticmethod
    def _toggle_wildcard(fields: dict[str, str], new: str) -> list[str]:
        """Remove or add the wildcard constraint and return the migration statements."""
        if "*" in fields:
            del fields["*"]
            fields[new] = "{ *: Any }?"
            return [f"add {_path(new)}", f"move_wildcard {_path(new)}"]
        fields["*"] = "Any"
        return ["add_wildcard"]

    def _member(self) -> tuple[str, str]:
        """Return the unique prefix and the text of a collection member that is not a field."""
        rng, path = self._rng, self._random_path
        shape = rng.randrange(8)
        if shape < 3:
            name = rng.choice(("byA", "byB", "sorted"))
            orders = ("asc({})", "desc({})", "mva({})", "{}", "desc(mva({}))")
            values = ", ".join(rng.choice(orders).format(path()) for _ in range(2))
            terms = rng.choice((path(), f"mva({path()})", f"{path()}, {path()}"))
            parts = rng.choice(
                (f"terms [{terms}]", f"values [{values}]", f"terms [{terms}]; values [{values}]")
            )
            return f"index {name}", f"index {name} {{ {parts} }}"
        if shape == 3:
            unique = f"unique [{path()}]"
            return unique, unique
        if shape == 4:
            body = rng.choice((self._function(1), "d => d.a != 2", "d => d.b.c"))
            return "check", f"check ok ({body})"
        if shape == 5:
            body = rng.choice((self._function(1), "d => d.a", "d => d.a + 1", "d => A.all()"))
            return "compute", f"compute twice{rng.choice(['', ': Any'])} = ({body})"
        days = rng.choice(("0", "1", "3", "36500", "9223372036854775807"))
        return rng.choice(
            (
                ("history_days", f"history_days {days}"),
                ("ttl_days", f"ttl_days {days}"),
                ("document_ttls", f"document_ttls {rng.choice(['true', 'false'])}"),
            )
        )

    def _random_path(self) -> str:
        return self._rng.choice(_PATHS)

    def _other_item(self) -> tuple[str, str]:
        """Return the unique prefix and the text of a function, role or access provider."""
        rng = self._rng
        name = rng.choice(("f", "g", "r", "p"))
        shape = rng.randrange(5)
        if shape < 2:
            signature = rng.choice(("a", "a: Int, ...b: Array<Int>): Int", "...a", "a: A): Any"))
            signature += "" if ")" in signature else ")"
            role = rng.choice(("", "", "@role(server)\n", "@role(r)\n"))
            body = rng.choice(("a", "A.all()", "f(a)", "let x = a; [x]", self._function(1)))
            return f"function {name}", f"{role}function {name}({signature} {{ {body} }}"
        predicate = rng.choice(("", f" {{ predicate ({self._function(1)}) }}"))
        resource = rng.choice((*_NAMES, "f", "Key", "Collection"))
        if shape == 4:
            return f"access provider {name}", (
                f'access provider {name} {{\n  issuer "https://{name}"\n'
                f'  jwks_uri "https://{name}/keys"\n  role r{predicate}\n}}'
            )
        actions = "\n".join(action + predicate for action in rng.sample(_ACTIONS, 2))
        return f"role {name}", (
            f"role {name} {{\n  privileges {resource} {{\n{actions}\n}}\n"
            f"  membership {rng.choice(_NAMES)}{predicate}\n}}"
        )

    def _maybe_corrupt(self, text: str) -> str:
        """Return `text`, occasionally with a few characters replaced at a random offset."""
        rng = self._rng
        if rng.random() > _INVALID_RATE * 2:
            return text
        offset = rng.randrange(len(text) + 1)
        noise = rng.choice(("", "{", "}", "\n", '"', "@", "é", "\0", ".", "/*", "<<-END\n", "\r"))
        return text[:offset] + noise + text[offset + rng.randrange(3) :]


def _path(field: str) -> str:
    return f"[{field}]" if field[0] == '"' else f".{field}" if field != "*" else ".a"


def _format_collection(name: str, collection: _Collection) -> str:
    members = [f"{field}: {kind}" for field, kind in collection.fields.items()]
    members += collection.others.values()
    if collection.migrations:
        members.append("migrations {\n" + "\n".join(collection.migrations) + "\n}")
    return f"collection {name} {{\n" + "\n".join(members) + "\n}"
