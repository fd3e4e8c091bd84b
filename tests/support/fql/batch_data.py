"""A random database with references and roles, and random queries whose functions use them.

`T` has tickets, `C` their comments, `U` users, and `M` the memberships of users in organizations.
"""

import functools
import random
from collections.abc import Callable

from faunadb.model.times import format_time
from faunadb.model.values import Time
from support.fql.engine_store import EngineStore
from support.fql.scan_data import MIGRATION, VALUES

TICKETS, COMMENTS, USERS = 40, 70, 14
SCHEMA = """
Collection.create({name: "U", history_days: 5})
Collection.create({name: "M", history_days: 5, indexes: {
  byUser: {terms: [{field: "user"}], values: [{field: "org"}]},
  byBoth: {terms: [{field: "user"}, {field: "org"}]},
}})
Collection.create({name: "C", history_days: 5, indexes: {
  byT: {terms: [{field: "t"}]},
  newest: {terms: [{field: "t"}], values: [{field: "n", order: "desc"}]},
  byOrgT: {terms: [{field: "org"}, {field: "t"}], values: [{field: "n"}, {field: "s"}]},
  byOrgBy: {terms: [{field: "org"}, {field: "by"}], values: [{field: "n"}]},
  byK: {terms: [{field: "k"}], values: [{field: "n"}, {field: "s"}]},
  byOrgI: {terms: [{field: "org"}], values: [{field: "i"}]},
}})
Collection.create({name: "T", history_days: 5,
  computed_fields: {
    twice: {body: "d => [d.n, d.n]"},
    who: {body: "d => d.owner?.name"},
    replies: {body: "d => C.byT(d).count()"},
  },
  indexes: {
    byOrg: {terms: [{field: "org"}]},
    byOrgN: {terms: [{field: "org"}], values: [{field: "n", order: "desc"}]},
    byKind: {terms: [{field: "kind"}], values: [{field: "n"}, {field: "s"}]},
    byOwner: {terms: [{field: "owner"}], values: [{field: "when"}]},
    byTag: {terms: [{field: "list", mva: true}], values: [{field: "x"}]},
    byI: {values: [{field: "i"}]},
  }
})
"""
# The body and the role of each function.
FUNCTIONS = {
    "plus": ("(a, b) => a + b", None),
    "card": ("d => d { n, name: .owner?.name }", None),
    "mine": ("d => d.owner == Query.identity()", None),
    "isMember": ("org => M.byBoth(Query.identity(), org).nonEmpty()", None),
    "peek": ("d => d?.n", "server"),
    "apply": ("(f, d) => f(d)", "server"),
    "getter": ("n => d => [n, d?.n, T(n)?.i]", "server"),
    "hidden": ("n => T.byKind(n).take(3).toArray()", "server"),
    "lazy": ("d => C.byT(d)", "server"),
    "each": ("f => T.all().take(9).map(f).toArray()", "server"),
    "asOdd": ("d => [d?.n, C.byK(1).count()]", "odd"),
}
_TENANT = "d => d.org == Query.identity()!.org"
# The read predicates of each role for `T`, `C` and `U`. None allows every document.
ROLES = {
    "tenant": (_TENANT, _TENANT, _TENANT),
    "owner": ("d => d.owner == Query.identity()", "d => d.t?.owner == Query.identity()", None),
    "member": ("d => isMember(d.org)", "d => M.byUser(Query.identity()).any(.org == d.org)", None),
    "failing": ("d => d.o.a != 1 && d.owner!.n < 3", "d => d.t!.kind < 2", "d => d.boss!.n > 0"),
    "odd": ("d => d.i % 2 == 1", "d => d.n != 1", "d => d.id != '9'"),
    "current": (None, None, None),
    "past": ("d => d.kind != 1", None, None),
}
# The roles of the first users, which are never written again.
MEMBERS = [*([name] for name in ROLES), ["tenant", "owner", "failing"]]
CALLERS = [
    "server",
    "server",
    "admin",
    "@doc/U/1",
    *(f"@doc/U/{n + 1}" for n in range(len(MEMBERS))),
]
ODD_VALUES = [*VALUES, "0.0", "Math.NaN", "2147483647", '"\U0001f600"', '"\uffee"', "[null]"]
STRINGS = ['"a"', '"ab"', '"B"', '"é"', '"\U0001f600"', '"\uffee"', f'"{"compressible" * 100}"']
NUMBERS = ["0.0", "-0.0", "1.5", "Math.NaN", "1", "-3", "5000000000"]


def empty_store() -> EngineStore:
    """Return a database with the schema, the roles and their members."""
    store = EngineStore()
    store.take_data_of(_original_store())
    return store


@functools.cache
def _original_store() -> EngineStore:
    store = EngineStore()
    store.data(SCHEMA)
    for name, (body, _) in FUNCTIONS.items():
        store.data("Function.create({name: name, body: body})", name=name, body=body)
    calls = [{"resource": name, "actions": {"call": True}} for name in FUNCTIONS]
    for name, predicates in ROLES.items():
        actions = {"write": True, "create": True, "create_with_id": True, "delete": True}
        actions["history_read"] = name in ("past", "odd")
        privileges = [
            {"resource": coll, "actions": {"read": predicate or True, **actions}}
            for coll, predicate in zip("TCU", predicates, strict=True)
        ]
        membership = {"resource": "U", "predicate": f'u => u.roles.includes("{name}")'}
        role = {"name": name, "privileges": privileges + calls, "membership": membership}
        store.data("Role.create(role)", role=role)
    for name, (_, owner) in FUNCTIONS.items():
        store.data("Function.byName(name)!.update({role: role})", name=name, role=owner)
    for number, roles in enumerate(MEMBERS, 1):
        fields = f'id: {number}, name: "u{number}", org: "a", n: {number % 4}, boss: U(9)'
        store.data(f"U.create({{{fields}, roles: roles}})", roles=roles)
    store.data('M.create({id: 1, user: U(3), org: "a"})')
    return store


def random_store(rng: random.Random) -> tuple[EngineStore, list[str]]:
    """Return a database with history and possibly a migration, and some of its past times."""
    store = empty_store()
    times = []
    sizes = ("U", range(len(MEMBERS) + 1, USERS)), ("T", range(1, TICKETS)), ("C", range(COMMENTS))
    writes = [_create(rng, coll, number) for coll, numbers in sizes for number in numbers]
    for step in range(5):
        store.data("\n".join([*writes, "null"]))
        times.append(time_of(store))
        writes = [random_write(rng) for _ in range(12)]
        if step == 2 and rng.random() < 0.5:
            store.data(MIGRATION)
    return store, times


def time_of(store: EngineStore) -> str:
    """Return an expression for the time of the last request."""
    return f'Time("{format_time(Time.from_micros(store.now_us))}")'


def _fields(rng: random.Random, coll: str) -> dict[str, object]:
    org = f'"{rng.choice("aab")}"'
    user = f"U({rng.choice([2, 8, rng.randrange(1, USERS + 2)])})"
    ticket = f"T({rng.randrange(1, rng.choice([8, TICKETS + 2]))})"
    n = rng.randrange(4)
    s = rng.choice(STRINGS)
    if coll == "M":
        return {"user": "U(3)", "org": org}
    if coll == "U":
        return {"name": s, "org": org, "n": n, "boss": user}
    if coll == "C":
        k = rng.choice([rng.randrange(9)] * 9 + ["1.0"])
        return {
            "t": ticket,
            "org": org,
            "n": n,
            "s": s,
            "k": k,
            "by": user,
            "i": 3 * n + len(s) % 3,
        }
    return {
        "org": org, "n": n, "s": s, "i": rng.randrange(9), "kind": rng.randrange(3),
        "owner": user, "parent": rng.choice([ticket, ticket, "null"]), "f": rng.choice(NUMBERS),
        "x": rng.choice(VALUES), "o": rng.choice([f"{{a: {rng.choice(VALUES)}}}"] * 9 + ["null"]),
        "list": rng.sample(range(4), rng.randrange(4)),
        "words": f"[{', '.join(rng.sample(STRINGS, rng.randrange(3)))}]",
        "refs": f"[{', '.join(f'U({n})' for n in rng.sample(range(1, USERS), rng.randrange(3)))}]",
        "when": f'Time("2020-01-0{rng.randrange(1, 4)}T00:00:00Z")',
    }  # fmt: skip


def _create(rng: random.Random, coll: str, number: int) -> str:
    fields = _fields(rng, coll) | {"id": number}
    if rng.random() < 0.1:
        fields["ttl"] = f'Time.now().add({rng.choice([2, 5, 9, 14, 900])}, "seconds")'
    return f"{coll}.create({{{', '.join(f'{name}: {value}' for name, value in fields.items())}}})"


def random_write(rng: random.Random) -> str:
    """Return a statement that creates, updates or deletes one document."""
    coll = rng.choice("TTTTCCCUUM")
    first = len(MEMBERS) + 1 if coll == "U" else 1
    number = rng.randrange(first, {"T": TICKETS, "C": COMMENTS, "U": USERS, "M": 2}[coll] + 2)
    fields = list(_fields(rng, coll).items())
    some = ", ".join(f"{name}: {value}" for name, value in rng.sample(fields, len(fields) // 2))
    change = rng.choice(["delete()", *[f"update({{{some}}})"] * 4])
    doc = f"{coll}({number})"
    return f"if ({doc}.exists()) {doc}!.{change} else {_create(rng, coll, number)}"


# A template has `<symbol>` for a random expansion of that symbol. The variable `d` is a ticket, and
# `c` is a comment. The first three templates of a symbol are the only ones for deep expansions.
_GRAMMAR = {
    "small": ["0", "1", "2", "3"],
    "size": ["1", "2", "5", "3", "9", "17", "40"],
    "page": ["1", "2", "3", "5"],
    "org": ['"a"', '"a"', '"b"', '(Query.identity()?.org ?? "a")'],
    "int": [
        "d.n", "d.i", "<small>", "d.kind", "d.list.length", 'd["i"]', "d.s.length", "d.replies",
        "(<int> + <int>)", "(<int> * <int>)", "(<int> % 3)", "-<int>", "(<user>?.n ?? <int>)",
        "(<doc>?.i ?? 0)", "plus(<int>, <int>)", "(if (<bool>) <int> else <int>)", "<sub>.count()",
        "<sub>.sum(.n)", "d.when.dayOfMonth", "(peek(<doc>) ?? 9)", "box.v", "(d.i + 2147483640)",
        "(at (<time>) { <doc>?.n } ?? 7)", "d.list.fold(<int>, (a, b) => a + b)", "(6 / d.i)",
    ],
    "doc": [
        "d", "d.parent", "T(d.i)", "d.parent?.parent", "ref", "(d.parent ?? d)", "T(<int>)",
        "(if (<bool>) d else <doc>)", "hidden(d.kind).first()", "<sub>.first()?.t",
        "at (<time>) { T(d.i) }",
    ],
    "user": [
        "d.owner", "d.owner", "d.owner?.boss", "<doc>?.owner", "Query.identity()", "d.refs.first()",
    ],
    "mixed": [
        "d.x", "d.f", "d.s", "d.o?.a", "d.moved", "d.absent", "d.when", "d.id", "d.org", "v", "w",
        "null", "1.0", "-0.0", '"é"', "d.list", "<int>", "<doc>", "<user>", "d.who", "d.ttl",
    ],
    "bool": [
        "d.n != <small>", "d.i > <small>", "d.kind == <small>", "<int> < <int>", "<int> == <int>",
        "<mixed> == <mixed>", "<mixed> != <mixed>", "<mixed> <= <mixed>", "<mixed> > <mixed>",
        "(<bool> && <bool>)", "(<bool> || <bool>)", "!(<bool>)", "<doc> == null", "mine(d)",
        "d.list.includes(<mixed>)", "[1, w].includes(<mixed>)", "d.refs.includes(<user>)",
        "d.words.includes(d.s)", 'd.s.startsWith("a")', "d.owner.exists()", "<sub>.nonEmpty()",
        "<sub>.isEmpty()", "d.org == <org>", "d.owner == <user>", "d.i == 8", "d.f < d.i",
        "d.list.any(e => e == <int>)", "<user>?.org == d.org", "(<bool> && <bool> && <bool>)",
        "d.list.every(e => 6 / e > d.n)", "d.refs.any(u => u!.n == d.n)", "<sub>.any(c => <test>)",
    ],
    "value": [
        "<int>", "<mixed>", "<bool>", "[<value>, <value>]", "({a: <value>, b: <value>})",
        "(<value> ?? <value>)", "(if (<bool>) <value>)", "(if (<bool>) <value> else <risky>)",
        '"#{<mixed>}-#{<int>}"', "(<doc> { n, s, who })", "(<user> { name, boss { n } })",
        "(d.refs.where(.exists()) { name })", "d.refs.map(u => [u?.name, <int>])", "d.twice",
        "{\nlet r = <doc>\n[r?.n, at (<time>) { r?.i }, r?.s, <value>]\n}", "d.s.toLowerCase()",
        "{\nlet d = <doc> ?? d\n[d.kind, <value>]\n}", "card(d)", "asOdd(<doc>)",
        "apply(e => [e?.n, <value>], <doc>)", "getter(d.i)(<doc>)", "lazy(d).count()",
        "at (<time>) { [d?.n, d?.owner?.n, d?.replies] }", "at (d.ts) { <user>?.n }",
        "<doc>?.[<key>]", "d[<key>]", "d.o?.a?.toString?.()", "<doc>?.id", "d.x?.toString()",
        'd.when.add(<int>, "days")', "Math.abs(d.f)", "<risky>", *["<report>"] * 12,
    ],
    "key": ['"n"', '"id"', '"who"', '(if (d.i > 3) "s" else "owner")'],
    "risky": [
        "d.o.a", "d.owner.name", "d.parent!.n", "<doc>?.owner!.name", "(d.x + <mixed>)",
        "abort(d.id)", "log(d.id)", "<sub>.first()!.n", "(d.parent { n })!", "d.owner!.boss!.n",
        "(if (d.x) 1 else 2)", "(d.n > 1 && d.x)", "d.list[1]",
    ],
    "test": [
        "c.n > <small>", "c.n != d.n", "c.org == <org>", "c.n == d.n", "c.by?.n != 1", "c.s < d.s",
        "c.by!.n > 0", "c.n < <int>", "6 / c.n > 2", "c.by?.n == d.n", 'c.s.startsWith("a")',
        "(c.n == 3 || c.by == d.owner)", "(if (c.n > 1) c.s)",
    ],
    "lookup": [
        "C.byT(d)", "C.where(.t == d)", "C.byK(d.i)", "C.newest(d)", "C.byOrgT(d.org, d)",
        "C.where(.k == d.i)", "C.where(c => c.t == d && c.org == d.org)", "C.byT(d.parent)",
        "C.byK(d.x)", "C.where(.k == d.f)", "C.byK(d.i, {from: 1})", "C.newest(d).reverse()",
        "C.byK(1)", "C.where(c => c.t == d && <test>)", "at (<time>) { C.byT(d) }",
        "C.where(.k == d.i && .n > d.kind)", "C.where(.t == d && .n <= <small>)",
        "C.byK(d.i).where(.n >= d.kind)", "C.where(c => c.k == d.i && c.n < d.f)",
        "C.where(.t == d).reverse()", "C.where(c => c.i >= d.i && c.i < d.i + d.n)",
        "C.where(.by == d.owner)", "C.where(.by == d.owner && .n > d.kind)",
    ],
    "sub": [
        "<lookup>", "<lookup>", "<lookup>.where(c => <test>)", "<lookup>.order(<by>)",
        "<lookup>.where(c => <test>).order(<by>)", "<sub>.take(<limit>)",
        "<lookup>.order(<by>).take(<limit>)", "<lookup>.order(<by>).where(c => <test>)",
    ],
    "limit": ["1", "2", "3", "0", "-1", "99"],
    "by": [".n", "desc(.n)", ".n, .s", "desc(.n), desc(.s)", ".s"],
    "of": [".id", "c => [c.id, c.k, c.n, c.org, c.t?.i, d.i]", "c => c { s, by { name } }"],
    "report": [
        "<sub>.map(<of>).toArray()", "<sub>.first()?.id", "<sub>.firstWhere(c => <test>)?.id",
        "<sub>.count()", "<sub>.sum(c => c.n * d.i)", "<sub>.average(.n)", "<sub>.map(.k).sum()",
        "<sub>.groupBy(.n, {total: Set.sum(.k)}).toArray()", "<sub>.groupBy(.org).first()",
        "(<sub>.toArray() { id, k })", "<sub>.map(<of>).nonEmpty()", "<sub>.map(<of>).pageSize(2)",
        "C.firstWhere(.t == d)?.id", "<sub>.map(<of>).first()", "<sub>.max(.n)",
        "<sub>.map(<of>)", "({all: <sub>.pageSize(<page>), by: <user>})",
        "<sub>.last()?.id", "<sub>.lastWhere(c => <test>)?.id", "<sub>.every(c => <test>)",
        "<sub>.any(c => <test>)", "<sub>.map(.n).includes(d.n)", "<sub>.min(c => 6 / c.n)",
        "<sub>.toArray().<search>(c => <test>)",
    ],
    "search": ["any", "every", "where", "filter", "firstWhere", "lastWhere", "indexWhere"],
    "source": [
        "T.all()", "T.all()", "T.byOrg(<org>)", "T.all()", "T.all({from: 9, to: 30})",
        "T.all().reverse()", "T.byOrgN(<org>)", "T.byKind(1)", "T.byKind(2, {from: 1})",
        "T.byKind(0).reverse()", "T.byTag(1)", "T.byI()", "T.byI({to: 5})", "T.byOwner(U(2))",
        "T.where(.org == <org>)", "T.where(.kind == <small>)", "T.where(.i > <small>)",
        "T.where(.kind == 1 && .n > 0)", "T.where(.org == <org> && .kind != 1)",
        "T.where(.kind == 0 || .owner == U(2))", "T.where(.list.includes(2))",
        "T.where(.org == <org>).order(<sort>)", "T.where(.kind == 1).order(<sort>)",
        "T.all().order(<sort>)", "T.byKind(1).concat(T.byOrg(<org>))", "T.all().toArray().toSet()",
        "C.all().map(.t).where(.exists())",
    ],
    "sort": [".n", "desc(.n)", ".i", "desc(.i)", ".n, .s", "desc(.when), .i"],
    "set": [
        "<source>", "<source>", "<source>.where(d => <bool>)", "<set>.where(d => <bool>)",
        "<set>.take(<size>)", "<set>.drop(2)", "<source>.where(d => <bool>).order(<sort>)",
    ],
    "shown": [
        "<set>.map(d => <value>)", "<set>.map(d => [d.id, <value>, <value>])", "<set>",
        "<set>.map(d => <report>)", "(<set> { id, n, who, owner { name }, replies })",
        "<set>.map(d => {a: <value>}).where(.a != v)", "<set>.map(card)",
        "<set>.order(desc(d => <mixed>), d => <int>).map(.id)",
        "<set>.flatMap(d => <sub>.map(<of>))",
    ],
    "query": [
        "<shown>.toArray()", "<shown>.pageSize(<size>)", "<shown>.take(<size>).toArray()",
        "<shown>.toArray()", "<shown>.pageSize(<size>)", "<shown>.first()", "<set>.count()",
        "<set>.toArray().map(d => <value>)", "<set>.map(d => <mixed>).distinct().toArray()",
        "<set>.max(d => <mixed>)", "<set>.sum(d => <int>)", "<set>.nonEmpty()",
        "<set>.groupBy(d => <mixed>, {total: Set.sum(.i), low: Set.min(d => <int>)}).toArray()",
        "let all = <set>.toArray()\n<write>\nall.map(d => if (d.exists()) <value>)",
        "let p = <shown>.paginate(<size>)\n[p, if (p.after != null) Set.paginate(p.after!)]",
        "each(d => if (d.exists()) <value>)", "<set>.toArray().order(d => <int>).map(.id)",
        "<set>.any(d => <bool>)", "<set>.every(d => <bool>)", "<set>.lastWhere(d => <bool>)?.id",
        "<set>.toArray().<search>(d => <bool>)", "<set>.toArray().<search>(d => if (<bool>) d.x)",
        "<set>.toArray().lastIndexWhere(d => <bool>)",
        "<set>.toArray().flatMap(d => if (<bool>) [<value>] else d.list)",
    ],
    "any": [*["<query>"] * 7, "at (<time>) {\n<query>\n}", "<write>\n<query>"],
}  # fmt: skip


def random_query(rng: random.Random, times: list[str], *, shape: str = "<any>") -> str:
    """Return an expansion of `shape`. `times` are the expressions that it may pass to `at`."""
    special: dict[str, Callable[[], str]] = {
        "time": lambda: rng.choice(times),
        "write": lambda: random_write(rng),
    }

    def expand(template: str, depth: int) -> str:
        head, *parts = template.split("<")
        for part in parts:
            symbol, is_closed, rest = part.partition(">")
            if is_closed and symbol in special:
                head += special[symbol]() + rest
            elif is_closed and symbol in _GRAMMAR:
                choices = _GRAMMAR[symbol][: None if depth < 5 else 3]
                head += expand(rng.choice(choices), depth + 1) + rest
            else:
                head += f"<{part}"
        return head

    text = expand(shape, -1)
    v, w = rng.choices(ODD_VALUES, k=2)
    return f"let v = {v}\nlet w = {w}\nlet box = {{v: 2}}\nlet ref = T(2)\n{text}"
