"""Non-interference: documents that a role cannot read have no effect on its responses.

Each seed draws a role and builds two databases that differ only in versions which that role cannot
read. Random queries and event feeds must then get identical responses from both, including errors,
summaries, statistics and cursors. See safety rules 31 and 32 in `docs/internals/safety.md`.

Other seeds grant the role only after the cursors and event sources have been created. The databases
then differ in the versions that were replaced before the grant.

The generator avoids the channels that `docs/how-to/access-control.md` lists as exceptions, such
as unique constraints and functions that return hidden data by design.
"""

import random
import re
from contextlib import ExitStack
from typing import Any

import pytest

from faunadb.fql.lookups import merging, racing, reading
from faunadb.fql.wire.event_cursors import decode_position
from faunadb.node.requests import FeedRequest
from support.effort import seeds
from support.fql import tenants
from support.fql.column_cache import seeds_and_caches
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.work import measure

pytestmark = pytest.mark.usefixtures("small_batches")

COLLECTIONS = ("A", "B")
IDS = range(1, 9)
WORDS = ("red", "read", "blue")
QUERIES = 120
FEEDS = 8
# Each predicate accepts exactly the public versions, but they differ on a missing document.
PREDICATES = (
    "d => d.public",
    "d => d?.public != false",
    "d => d.owner == U(1)",
    "d => d.shown",
    "d => isPublic(d)",
    "d => d.public || abort(d)",
)
SCHEMA = """
  ["A", "B"].forEach(name => Collection.create({ name: name, history_days: 1,
    computed_fields: { shown: { body: "d => d.public" }, peers: { body: "d => A.byN(d.n)" } },
    indexes: {
      byN: { terms: [{ field: "n" }] },
      byOwner: { terms: [{ field: "owner" }] },
      byPublic: { terms: [{ field: "public" }], values: [{ field: "text" }] },
      byLink: { terms: [{ field: "link" }] },
      byTag: { terms: [{ field: "tags", mva: true }], values: [{ field: "box.n" }] },
      search: { text: [{ field: "words" }] },
      within: { terms: [{ field: "n" }], text: [{ field: "words" }] },
      ofOwner: { terms: [{ field: "owner" }], text: [{ field: "words" }] },
      sorted: { values: [{ field: "n" }, { field: "text" }] },
      byGroup: { terms: [{ field: "group" }], values: [{ field: "n", order: "desc" }] } } }))
  Collection.create({ name: "U" })
"""
# No function returns hidden data unless its caller makes it.
FUNCTIONS = {
    "more": "c => Set.paginate(c)",
    "moreText": "c => Set.paginate(c).data.map(d => if (d isa Doc) d?.text else d)",
    "invoke": "(f, x) => f(x)",
    "lower": "x => x.toLowerCase()",
    "collect": "s => s.toArray()",
    "greet": 'x => "Hello #{x}"',
    "merge": "x => Object.assign({ a: 1 }, x)",
    "refuse": "x => abort({ invalid: x })",
    "peek": "n => { FQL.log(A.byN(n).map(.text).toArray())\n B.all().forEach(dbg)\n true }",
    "lazy": "() => B.all().map(d => d.text)",
    "plan": "() => [B.where(.n == (A.sorted().first()?.n ?? 'x')).order(.text).first()].length",
    "reader": "() => id => A.byId(id)?.text",
}


@pytest.fixture(autouse=True)
def _small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a few documents reach the points at which a plan changes its strategy."""
    monkeypatch.setattr(reading, "FIRST_ENTRIES", 4)
    monkeypatch.setattr(reading, "SORTED_IDS_MAX", 2)
    monkeypatch.setattr(racing, "SORTED_MAX", 2)
    monkeypatch.setattr(merging, "RUN_MAX", 2)


class Scenario:
    """A role and two databases that it must not be able to tell apart."""

    def __init__(self, seed: int) -> None:
        self.rng = rng = random.Random(seed)
        self.stores = EngineStore(), EngineStore()
        self.who = rng.choice(("@role/r", "@role/r", "@doc/U/1", "@doc/U/1", "client", "server"))
        choices = (False, True, *PREDICATES)
        self.read = {name: rng.choice(choices) for name in COLLECTIONS}
        self.history = {name: rng.choice((False, self.read[name])) for name in COLLECTIONS}
        self._adjust_privileges()
        self.times: list[int] = []
        self._define()
        self._write_secrets()
        for _ in range(2):
            self.write(past=True)
        self.write(everything=True)

    def _adjust_privileges(self) -> None:
        if self.who in ("client", "server"):
            self.read = self.history = dict.fromkeys(COLLECTIONS, self.who == "server")

    def both(self, text: str, **arguments: Any) -> None:
        for store in self.stores:
            store.data(text, **arguments)

    def _define(self) -> None:
        self.both(SCHEMA)
        self.both('Function.create({ name: "isPublic", body: "d => d.public" })')
        role = self.rng.choice(("server", "admin"))
        functions = [{"name": name, "body": body, "role": role} for name, body in FUNCTIONS.items()]
        self.both("functions.forEach(Function.create)", functions=functions)
        privileges: list[Any] = [{"resource": f, "actions": {"call": True}} for f in FUNCTIONS]
        for name in COLLECTIONS:
            actions = {"read": self.read[name], "history_read": self.history[name]}
            writes = dict.fromkeys(("create", "write", "delete"), self.rng.random() < 0.7)
            privileges.append({"resource": name, "actions": actions | writes})
        self.both(
            'Role.create({ name: "r", membership: { resource: "U" }, privileges: privileges })\n'
            "U.create({ id: 1 })\nU.create({ id: 2 })",
            privileges=privileges,
        )

    def issue(self, text: str, who: str) -> str:
        (token,) = {store.data(text, who) for store in self.stores}
        return str(token)

    def secret(self) -> str:
        """Return a secret of its own for `who`. With a scope, an admin could see hidden work."""
        if self.who == "@role/r":
            return self.issue('Key.create({ id: 9, role: "r" }).secret', "admin")
        if self.who == "@doc/U/1":
            return self.issue("Token.create({ id: 9, document: U(1) }).secret", "admin")
        return self.who

    def _write_secrets(self) -> None:
        """Give only the first database a key, a role, a child database, a token and a password."""
        text = 'Key.create({ id: 1, role: "server" })\nRole.create({ name: "x" })\n'
        text += 'Database.create({ name: "x" })\n'
        if self.who != "server":
            text += "Token.create({ id: 1, document: U(2) })\n"
            text += "Credential.create({ id: 1, document: U(2) })"
        self.who = self.secret()
        self.stores[0].data(text)
        self.stores[1].data('Role.create({ name: "y" })')

    def write(self, *, past: bool = False, everything: bool = False) -> None:
        """Run one transaction on each database. It overwrites `everything`, or some documents.

        Documents 1 to 4 never change their visibility. Only they are in the group "fixed".
        """
        rng = self.rng
        scripts: tuple[list[str], list[str]] = (["null"], ["null"])
        for name in COLLECTIONS:
            grant = self.history[name] if past else self.read[name]
            for doc_id in IDS:
                if not everything and rng.random() < 0.4:
                    continue
                public = doc_id % 2 == 0 if doc_id <= 4 else rng.random() < 0.5
                shared = self._version(name, doc_id, public=public)
                is_readable = grant is True or (bool(grant) and public)
                for script in scripts:
                    own = self._version(name, doc_id, public=public)
                    script.append(shared if is_readable else own)
        for store, script in zip(self.stores, scripts, strict=True):
            store.data("\n".join(script) + "\nnull")
        self.times.append(self.stores[0].now_us)

    def _version(self, name: str, doc_id: int, *, public: bool) -> str:
        rng, doc = self.rng, f"{name}({doc_id})"
        if rng.random() < 0.2:
            return f"{doc}?.delete()"
        fields = (
            f"public: {str(public).lower()}, owner: U({1 if public else 2}), "
            f'n: {rng.randrange(4)}, text: "{"t" * rng.randrange(1, 400, 7)}", '
            f'words: "{" ".join(rng.choices(WORDS, k=rng.randint(1, 6)))}", '
            f'group: "{"fixed" if doc_id <= 4 else "other"}", link: {self._reference()}, '
            f"tags: {rng.choice([[*rng.sample(WORDS, 2)]] * 9 + [repr(WORDS[0])])}, "
            f"box: {self._reference() if rng.random() < 0.1 else {'n': rng.randrange(4)}}"
        )
        create = f"{name}.create({{ id: {doc_id}, {fields} }})"
        return f"if ({doc}.exists()) {doc}.replace({{ {fields} }}) else {create}"

    # ------------------------------------------------------------ random queries

    def _reference(self) -> str:
        return f"{self.rng.choice(COLLECTIONS)}({self.rng.choice(IDS)})"

    def _time(self) -> str:
        return f'Time.epoch({self.rng.choice(self.times)}, "microseconds")'

    def document(self) -> str:
        if self.rng.random() < 0.25:
            return self.rng.choice((
                "Key(1)", "Token(1)", "Credential(1)", "Credential.byDocument(U(2))", "U(2)",
                'Role.byName("x")', 'Database.byName("x")', 'Collection.byName("A")',
            ))  # fmt: skip
        doc = self._reference()
        pinned = f"(at ({self._time()}) {{ {doc} }})"
        return self.rng.choice((doc, doc, doc, f"({doc}?.link)", pinned, f"{self.set(0)}.first()"))

    def set(self, depth: int = 2) -> str:
        rng, name, n = self.rng, self.rng.choice(COLLECTIONS), self.rng.randrange(4)
        if depth and rng.random() < 0.7:
            inner = self.set(depth - 1)
            return inner + rng.choice((
                ".reverse()", f".take({n + 1})", f".drop({n})", ".distinct()", ".order()",
                f".where(d => d isa Doc && d?.n != {n})", f".map(d => {self.document()})",
                f".map(d => {self._reference()}?.text)", f".concat({self.set(0)})",
                f".flatMap(d => {self.set(0)})", f".pageSize({n + 1})",
                f".where(.n == {n})", ".order(desc(.n))", ".order(.n, .text)",
                ".map(.n).distinct()", ".groupBy(.n, { last: Set.max(.text) })",
            ))  # fmt: skip
        return rng.choice((
            f"{name}.all()", f"{name}.all()", f"{name}.byN({n})", f"{name}.where(.n > {n})",
            f"{name}.sorted({{ from: {n} }})", f"{name}.sorted({{ from: {n}, to: {n} }})",
            f"{name}.where(.n == {n} || .n == 1)", f"{name}.where(.link == {self._reference()})",
            f"{name}.where(.group == 'other' && .n <= {n})", f"{name}.where(.id == {n + 1})",
            f"{name}.where(.tags.includes('red')).order(.box.n)", f"{name}.where(.text == 't')",
            f"{name}.where(.n == B.sorted().first()?.n)", f"{name}.all().order(.n)",
            f'{name}.search("{" ".join(rng.sample(WORDS, 1 + n % 2))}")',
            f'{name}.search("{rng.choice(("", "blue "))}re", {{ prefix: true }})',
            f"{name}.where(d => log(d.id) == null && d.n == {n} && d.group == 'other')",
            f"{name}.where(d => log(d.id) == null && d.group == 'other').order(.n)",
            f"{name}.where(.link == null)", f"{name}.where(.n == {n} || .group == 'fixed')",
            f"{name}.byGroup('other').where(.n > {n})", f"{name}.byN({n}).where(.group == 'other')",
            f"{name}.within({n}, 'red')", f"{name}.within('blue').where(.n == {n})",
            f"{name}.{rng.choice(('search', 'ofOwner', 'within'))}('red blue', {{anyWord: true}})",
            f"[0, {self._reference()}].toSet()", f"(at ({self._time()}) {{ {name}.all() }})",
            rng.choice(("Key.all()", "Token.byDocument(U(2))", "Role.all()", "lazy()")),
        ))  # fmt: skip

    def _use_of_document(self) -> str:
        return self.rng.choice((
            "v", "v!", "v.text", "v?.n", "v?.id", "v?.name", "v?.ts", "v.exists()", "v == null",
            "v ?? 1", "v { n, peers }", "v?.link?.text", '"#{v}"', "dbg(v)", "log(v)", "abort(v)",
            "Object.entries(v)", "v.update({ z: 1 })", "v?.delete()", "v?.peers?.count()",
            'v < Role.byName("none")', "[v, Key(0)].order()", "A.all({ from: v }).count()",
            "Set.single(v).eventSource()", "greet(v)", "merge(v)", "refuse(v)", "greet([v])",
            "invoke(x => x?.text, v)", "lower({ toLowerCase: () => v?.text })",
            "lower({ toLowerCase: v.exists })", "invoke(Object.entries, v)",
            "[peek(2), v?.text]", "invoke(reader(), 3)",
        ))  # fmt: skip

    def _use_of_set(self) -> str:
        cursor = "v.paginate(1).after"
        return self.rng.choice((
            "v", "v.toArray()", "v.count()", "v.isEmpty()", "v.last()", "v.paginate(2)",
            "v.map(d => if (d isa Doc) d?.text else d).toArray()", "abort(v)", "collect(v)",
            "collect(v).length", "invoke(s => s.count(), v)", "lower({ toLowerCase: v.count })",
            f"Set.paginate({cursor}!)", f"more({cursor}!)", f"moreText({cursor}!)",
            f"invoke(Set.paginate, {cursor}!)", "refuse(v)", "[A.create({ n: 1 })?.n, v]",
            "v.sum(.n)", "v.max(.n)", "v.any(.n == 1)", "[plan(), v.min(.text)]",
            "v.every(.text != null)", "v.lastWhere(.n == 1)", "v.toArray().where(.n == 1)",
            "[1, 2, 3].map(n => [v.take(9).any(.n == n), v.where(.n == n).last()])",
        ))  # fmt: skip

    def query(self) -> str:
        if self.rng.random() < 0.5:
            value, use = self.document(), self._use_of_document()
        else:
            value, use = self.set(), self._use_of_set()
        if self.rng.random() < 0.25:
            use = f"at ({self._time()}) {{ {use} }}"
        return f"let v = {value};\n{use}"

    def event_source(self) -> str:
        name, n = self.rng.choice(COLLECTIONS), self.rng.randrange(4)
        source = self.rng.choice((
            f"{name}.all()", f'{name}.byGroup("fixed")', f"Set.single({self._reference()})",
        ))  # fmt: skip
        return source + self.rng.choice((
            ".eventSource()", ".eventSource()", f".where(.n != {n}).eventSource()",
            ".map(d => d.link?.text).eventSource()", ".eventsOn(.n)",
            f".map(d => if (d.n == {n}) abort(d) else peek(1)).eventSource()",
        ))  # fmt: skip

    # ------------------------------------------------------------ comparison

    def compare_query(self, text: str, **arguments: Any) -> dict[str, Any]:
        mode = self.rng.choice(("hints", "explain", "blocks"))
        arguments |= {"hints": mode == "hints", "explain": mode == "explain"}
        with ExitStack() as stack:
            for store in self.stores if mode == "blocks" else ():
                stack.enter_context(store.as_worker())
            first, second = (
                store.query(text, self.who, commit=False, **arguments) for store in self.stores
            )
        assert first == second, f"{self.who} {self.read} {self.history}\n{text}"
        return first

    def compare_feed(self, source: str, token: str, start: tuple[int, int] | None) -> None:
        size = self.rng.choice((1, 2, 16))
        for _ in range(6):
            request = FeedRequest(token, size, start)
            first, second = (store.feed(request, self.who) for store in self.stores)
            assert first == second, f"{self.who} {self.read} {self.history}\n{source} {start}"
            if not first.get("has_next"):
                return
            start = decode_position(first["cursor"])


def compare_responses(seed: int) -> None:
    scenario = Scenario(seed)
    rng = scenario.rng
    sources = [scenario.event_source() for _ in range(FEEDS)]
    tokens = [scenario.compare_query(source)["data"] for source in sources]
    responses = [scenario.compare_query(scenario.query()) for _ in range(QUERIES)]
    assert "invalid_query" not in str(responses), "the generator must produce valid FQL"
    for _ in range(2):
        scenario.write()
    for response in responses:  # Resume the cursors after the documents have changed.
        if isinstance(response["data"], dict) and response["data"].get("after"):
            resume = rng.choice(("Set.paginate(c)", "more(c)", "moreText(c)"))
            scenario.compare_query(resume, c=response["data"]["after"])
    for source, token in zip(sources, tokens, strict=True):
        if isinstance(token, str):
            earlier = (scenario.times[0] - SECOND_US, 0)
            scenario.compare_feed(source, token, rng.choice((None, None, earlier)))


@pytest.mark.sampled(1)
@seeds_and_caches(seeds(1, 8, 60), small="warm")
def test_hidden_documents_do_not_affect_responses(seed: int) -> None:
    compare_responses(seed)


# ---------------------------------------------------------------- counted work


@pytest.mark.sampled(1)
@pytest.mark.parametrize("role", tenants.ROLES)
@pytest.mark.parametrize("others", [40, pytest.param(5_000, marks=pytest.mark.extended)])
def test_work_of_a_confined_caller_does_not_depend_on_others(role: str, others: int) -> None:
    (few, secret), (many, _) = tenants.database(role, 0), tenants.database(role, others)

    fields = re.findall(r"\.(\w+)", " ".join(tenants.ROLES[role]).replace(".status !=", ""))
    foreign = [text for text, field in tenants.EXACT_LOOKUPS.items() if field in fields]

    for text in tenants.EXACT_LOOKUPS:
        assert few.query(text, secret, explain=True) == many.query(text, secret, explain=True)
    for text in (*tenants.QUERIES, *foreign):
        for options in ({"hints": False}, {"explain": True}):
            alone, among_many = (measure(store, text, secret, **options) for store in (few, many))
            assert 200 == alone.response["status"], (text, alone.response)
            assert alone == among_many, text


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "source",
    [
        "Note.where(.status == 'secret' && .rank > guess)",
        "Note.where(.status == 'secret' && .rank == guess + 1)",
        "Note.where(.status == 'secret' && .rank > guess).order(.rank)",
        "Note.where(.email == 'e2-100' && .rank > guess)",
        "Note.byStatus('secret').where(.rank > guess)",
        "Note.byStatusRank('secret').where(.rank > guess)",
        "Note.byRank({ from: guess }).where(.status == 'secret')",
    ],
)
def test_work_of_an_exact_lookup_does_not_depend_on_a_bound(source: str) -> None:
    store, secret = tenants.database("owner", 1)
    store.data("Note(100)!.update({ status: 'secret', rank: 50 }).id")
    store.data("null", secret)  # The authentication is now cached.

    below, above = (measure(store, f"{source}.count()", secret, guess=n) for n in (49, 51))

    assert 0 == below.response["data"]
    assert below == above


# ---------------------------------------------------------------- roles that change

_MEMBERS = 'Role.byName("r")!.update({ membership: { resource: "U", predicate: "%s" } })'
_PRIVILEGES = 'Role.byName("r")!.update({ privileges: %s })'
_GUARDED = """all.map(p => { resource: p.resource, actions: Object.fromEntries(
  Object.entries(p.actions).map(a => [a[0], if (a[1] == false || !["read", "call"].includes(a[0]))
    a[1] else if (a[1] == true) "(...args) => Query.identity()!.staff"
    else "d => Query.identity()!.staff && (#{a[1]})(d)"])) })"""
_MAKE_STAFF = "U(1)!.update({ staff: true })"
# The queries that withdraw and grant each kind of privilege. `all` are the privileges of the role.
GRANTS = {
    "changed role": (_PRIVILEGES % "[]", _PRIVILEGES % "all"),
    "new role": (
        'Role.byName("r")!.delete()',
        'Role.create({ name: "r", membership: { resource: "U" }, privileges: all })',
    ),
    "changed membership": (_MEMBERS % "u => false", _MEMBERS % "u => true"),
    "identity in membership": (_MEMBERS % "u => u.staff", _MAKE_STAFF),
    "other document in membership": (_MEMBERS % "u => U(2).staff", "U(2)!.update({ staff: true })"),
    "identity in privilege": (_PRIVILEGES % _GUARDED, _MAKE_STAFF),
    "changed key": ('Key(9)!.update({ role: "base" })', 'Key(9)!.update({ role: "r" })'),
    "changed function": (
        _PRIVILEGES % '[{ resource: "texts", actions: { call: true } }]'
        + '\nFunction.byName("texts")!.update({ body: "() => []" })',
        _PRIVILEGES % "all" + '\nFunction.byName("texts")!.update({ body: body })',
    ),
}
TEXTS = "() => A.where(.public).map(.text).toArray()"
PROBES = ("texts()", "B.all().map(.text).toArray()", "B.byN(1).count()", "B.all().count()")


class LaterGrant(Scenario):
    """A caller that has neither its role nor `history_read` while it creates its cursors."""

    def __init__(self, seed: int, kind: str) -> None:
        self.kind = kind
        super().__init__(seed)
        self.both(
            """Function.create({ name: "texts", role: "server", body: body })
            Collection.create({ name: "Tick", history_days: 1 })
            Role.create({ name: "base", membership: { resource: "U" },
              privileges: { resource: "Tick", actions: { read: true } } })""",
            body=TEXTS,
        )
        self.privileges = [
            *self.stores[0].data('Role.byName("r")!.privileges'),
            {"resource": "texts", "actions": {"call": True}},
            {"resource": "Tick", "actions": {"read": True}},
        ]
        self.stores[1].data("null")
        self.granted, self.read = self.read, dict.fromkeys(COLLECTIONS, False)
        self.change(_PRIVILEGES % "all")
        self.change(GRANTS[kind][0])

    def _adjust_privileges(self) -> None:
        self.read = {"A": True, "B": self.rng.choice((True, *PREDICATES))}
        self.history = dict.fromkeys(COLLECTIONS, False)

    def _write_secrets(self) -> None:
        self.who = "@role/r" if self.kind == "changed key" else "@doc/U/1"
        self.who = self.secret()

    def change(self, text: str) -> None:
        self.both(text + "\nnull", all=self.privileges, body=TEXTS)


def compare_after_grant(seed: int, kind: str) -> None:
    scenario = LaterGrant(seed, kind)
    scenario.write(everything=True)
    probes = [*PROBES, *(scenario.query() for _ in range(8))]
    pages = [f"[0, 1, 2].toSet().map(i => if (i == 0) 0 else {{ {probe} }})" for probe in probes]
    cursors = [scenario.issue(f"{page}.paginate(1).after", scenario.who) for page in pages]
    nested = [f"Tick.all().map(_ => {{ {probe} }}).eventSource()" for probe in PROBES]
    nested.append(f"Tick.all().map(_ => {pages[1]}.paginate(1).after).eventSource()")
    sources = [(text, scenario.issue(text, scenario.who)) for text in nested]
    sources += [(text, scenario.issue(text, "server")) for text in (*nested, "A.all().toStream()")]
    scenario.write()
    scenario.both("Tick.create({})")
    scenario.read = scenario.granted
    scenario.write(everything=True)
    scenario.change(GRANTS[kind][1])
    assert scenario.compare_query("texts()")["status"] == 200, "the role has been granted"

    for cursor in cursors:
        resume = scenario.rng.choice(("Set.paginate(c)", "more(c)"))
        page = scenario.compare_query(resume, c=cursor)["data"]
        if page.get("after"):  # This cursor was issued after the grant, with the earlier snapshot.
            scenario.compare_query(resume, c=page["after"])
    for source, token in sources:
        scenario.compare_feed(source, token, None)
    first, _ = (
        store.feed(FeedRequest(sources[4][1], 1), scenario.who) for store in scenario.stores
    )
    for event in first.get("events", ()):  # This cursor has the time of its event.
        scenario.compare_query("Set.paginate(c)", c=event["data"])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", GRANTS)
@seeds_and_caches(seeds(1, 1, 10))
def test_later_grant_does_not_reveal_earlier_versions(seed: int, kind: str) -> None:
    compare_after_grant(seed + list(GRANTS).index(kind), kind)


@pytest.mark.slow
def test_admin_can_tell_the_databases_apart() -> None:
    """The comparison is meaningful only if the queries succeed and reach the hidden documents."""
    scenario = next(s for s in map(Scenario, range(20)) if s.read["A"] in PREDICATES)
    texts = [scenario.query() for _ in range(QUERIES)]
    different = sum(
        first["data"] != second["data"]
        for first, second in (
            [store.query(text, commit=False) for store in scenario.stores] for text in texts
        )
    )
    succeeded = sum(scenario.compare_query(text)["status"] == 200 for text in texts)

    assert different > QUERIES // 4
    assert succeeded > QUERIES // 3
