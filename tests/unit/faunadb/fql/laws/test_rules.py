"""A rule that a request has acknowledged is in force, in every state of the schema."""

from collections import Counter
from random import Random

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.catalog import definitions
from support.effort import examples
from support.fql.engine_store import EngineStore
from support.fql.pushes import push, refusal_of

SCHEMA = """
collection User { compute isStaff = (_ => true) }
collection Salary { INDEX }
role staff { membership User { predicate (.isStaff) }; privileges Salary { read } }
role caller { membership User; privileges total { call }; privileges later { call } }
role guest {}
@role(server) function total() { Salary.all().count() }
function later() { 0 }
access provider login { issuer "a"; jwks_uri "https://keys"; role guest }
"""
READ = "Salary.all().count()"
STAFF = "Role.byName('staff')!"
PROVIDER = "AccessProvider.byName('login')!"
# A change, and a query of a user whose result it changes.
CHANGES = [
    (f"{STAFF}.delete()", READ),
    (f"{STAFF}.update({{ privileges: [] }})", READ),
    (f"{STAFF}.update({{ membership: null }})", READ),
    (f"{STAFF}.replace({{ name: 'staff' }})", READ),
    ("User.definition.update({ computed_fields: { isStaff: { body: '_ => false' } } })", READ),
    ("total.definition.update({ role: 'guest' })", "total()"),
    ("total.definition.update({ body: '() => 0' })", "total()"),
    ("Role.byName('caller')!.delete(); total.definition.delete()", "total()"),
    (
        """Role.create({ name: 'new', membership: { resource: 'User' },
                         privileges: { resource: 'User', actions: { read: true } } })""",
        "User.all().count()",
    ),
    ("Function.create({ name: 'new', body: '() => 1' })", "new()"),
    (f"{PROVIDER}.delete()", None),
    (f"{PROVIDER}.update({{ roles: [] }})", None),
    (f"{PROVIDER}.update({{ issuer: 'b' }})", None),
    ("AccessProvider.create({ name: 'new', issuer: 'b', jwks_uri: 'https://keys' })", None),
]
STATES = ("none", "pending", "ready", "failed", "committed", "abandoned")


@pytest.fixture(autouse=True)
def _large_collections(monkeypatch):
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 0)


def build(store):
    while store.build_step():
        pass


def status(store):
    return store.schema(SchemaRequest("status"))["data"]["status"]


def in_state(state):
    """Return a store and a user's secret. "pending" is what an interrupted push leaves."""
    store = EngineStore()
    push(store, SCHEMA.replace("INDEX", ""))
    store.data("Salary.create({ note: note }).id", note="x" * (70_000 if state == "failed" else 1))
    secret = store.data("Token.create({ document: User.create({}) }).secret")
    if state != "none":
        push(store, SCHEMA.replace("INDEX", "index i { terms [.note] }"), staged=True)
    if state not in ("none", "pending"):
        build(store)
    if state in ("committed", "abandoned"):
        store.schema(SchemaRequest("commit" if state == "committed" else "abandon"))
    assert status(store) == ("none" if state in ("committed", "abandoned") else state)
    return store, secret


def observed(store, secret, probe):
    if probe is None:  # Authentication uses the active providers.
        return store.schema(SchemaRequest("file", name="main.fsl"))["data"]["content"]
    return store.query(probe, secret, commit=False)["data"]


@pytest.mark.slow
@pytest.mark.parametrize("state", STATES)
def test_change_of_access_is_in_force_or_refused_with_a_remedy(state):
    for change, probe in CHANGES:
        store, secret = in_state(state)
        before = observed(store, secret, probe)

        response = store.query(f"{change}; null")
        if response["status"] != 200:
            assert state in ("pending", "ready", "failed"), response
            assert "`faunadb schema commit` or `faunadb schema abandon`" in response["summary"]
            store.schema(SchemaRequest("abandon"))
            store.data(f"{change}; null")

        assert before != observed(store, secret, probe), change


@pytest.mark.parametrize(
    "change",
    [
        "AccessProvider.byName('login')?.delete()",
        "AccessProvider.all().forEach(.delete())",
        "AccessProvider.firstWhere(.issuer == 'a')?.update({ roles: [] })",
        "Role.byName('guest')?.delete()",
        "Role.where(.name == 'guest').forEach(.delete())",
        "Function.byName('later')?.delete()",
        "later.definition?.delete()",
    ],
)
def test_change_of_a_rule_whose_removal_is_staged_is_refused(change):
    store, _ = in_state("none")
    push(store, "collection User {}\ncollection Salary {}", staged=True)

    assert "`faunadb schema commit` or" in store.query(change)["summary"]
    assert 3 == store.data("Role.all().count()")
    assert store.data("Key.create({ role: 'guest' }).secret")


def test_key_cannot_have_a_role_that_is_only_staged():
    store, _ = in_state("none")
    push(store, SCHEMA.replace("INDEX", "") + "role new {}", staged=True)

    assert "unknown role name `new`" in store.query("Key.create({ role: 'new' })")["summary"]


# For each rule: the queries that end it and that establish it, and a query that is true under it.
RULES = {
    "unique": (
        "Seat.definition.update({ constraints: [] })",
        "Seat.definition.update({ constraints: [{ unique: ['.n'] }] })",
        "Seat.create({ n: 1 }); false",
    ),
    "index": (
        "Seat.definition.update({ indexes: { byN: null } })",
        "Seat.definition.update({ indexes: { byN: { terms: [{ field: '.n' }] } } })",
        "Seat.definition.indexes?.byN != null",
    ),
    "expiry": (
        "Log.definition.update({ ttl_days: null })",
        "Log.definition.update({ ttl_days: 1 })",
        "Log.create({}).ttl != null",
    ),
    "privilege": (
        "Role.where(one => (one.privileges ?? []).length > 0).forEach(.update({ privileges: [] }))",
        "Role.byName('r')!.update({ privileges: [{ resource: 'Seat', actions: { read: true } }] })",
        "Seat.all().count() == 1",
    ),
    "function": (
        "Function.all().forEach(.delete())",
        "Function.byName('f') ?? Function.create({ name: 'f', body: '() => true' })",
        "f()",
    ),
    "collection": (
        "Collection.byName('Extra')?.delete()",
        "Collection.byName('Extra') ?? Collection.create({ name: 'Extra' })",
        "Extra.all().isEmpty()",
    ),
}
UNFROZEN = """Key.create({ role: 'r' }).delete(); Token.create({ document: Seat(1) }).delete()
Credential.all().forEach(.delete()); Database.byName('child')!.update({ mode: mode }).mode"""


def files_with(rules):
    return f"""
    collection Seat {{
      {"unique [.n]" * ("unique" in rules)}
      {"index byN { terms [.n] }" * ("index" in rules)}
    }}
    collection Log {{ {"ttl_days 1" * ("expiry" in rules)} }}
    role r {{ {"privileges Seat { read }" * ("privilege" in rules)} }}
    {"function f() { true }" * ("function" in rules)}
    {"collection Extra {}" * ("collection" in rules)}
    """


def rules_in_force(store):
    def holds(name):
        who = "@role/r" if name == "privilege" else "admin"
        response = store.query(RULES[name][2], who, commit=False)
        if response["status"] == 200:
            return response["data"]
        return response["data"]["code"] == "constraint_failure"

    return set(filter(holds, RULES))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(examples(12)))
def test_acknowledged_change_of_a_definition_is_in_force(seed):
    """A staged schema whose builds have not ended is what an interrupted push leaves."""
    rng = Random(seed)
    store = EngineStore()
    active, staged = set(), None
    push(store, files_with(active))
    store.data("Seat.create({ id: 1, n: 1 }); Database.create({ name: 'child' }).name")
    for _ in range(25):
        action = rng.choice([*["query"] * 5, "stage", "stage", "build", "push", "end", "other"])
        wanted = {name for name in RULES if rng.random() < 0.5}
        if action == "query":
            name = rng.choice([*RULES])
            response = store.query(f"{RULES[name][name not in active]}; null")
            if response["status"] == 200:
                active = active ^ {name}
            elif staged is None:
                assert "would admit duplicates" in response["summary"]
            else:
                assert "`faunadb schema commit` or `faunadb schema abandon`" in response["summary"]
        elif action == "stage":
            push(store, files_with(wanted), staged=True)
            staged = wanted
        elif action == "build":
            rng.choice([EngineStore.build_step, build])(store)
        elif action == "push":
            request = SchemaRequest("update", (("main.fsl", files_with(wanted)),))
            if store.schema(request)["status"] == 200:
                active, staged = wanted, None
        elif action == "end":
            end = rng.choice(["commit", "commit", "abandon"])
            if store.schema(SchemaRequest(end))["status"] == 200:
                active, staged = staged if end == "commit" else active, None
        else:
            mode = rng.choice(["read_only", "disabled", None])
            assert mode == store.data(f"Seat.definition.update({{}}); {UNFROZEN}", mode=mode)

        assert active == rules_in_force(store), action
        assert (staged is None) == (status(store) == "none")


def test_unstaged_constraint_that_needs_a_build_is_refused():
    store = EngineStore()
    push(store, "collection C { index i { terms [.b] } }")
    store.data("C.create({ a: 1, b: 1 }).id")

    response = store.query("C.definition.update({ constraints: [{ unique: ['.a'] }] })")

    assert "faunadb schema push" in response["data"]["message"]
    assert "staged=true" in refusal_of(store, "collection C { unique [.a] }")
    push(store, "collection C { index i { terms [.b] }; unique [.b] }")
    assert "constraint_failure" == store.error("C.create({ b: 1 })")


@pytest.mark.parametrize(
    "members", ["unique [.a]", "index i { values [.a] }", "compute c = (.a); unique [.c]"]
)
def test_staged_index_fails_instead_of_a_write_that_it_cannot_hold(members):
    store = EngineStore()
    push(store, "collection C {}")
    push(store, f"collection C {{ {members} }}", staged=True)

    store.data("C.create({ a: a }).id", a="x" * 70_000)

    assert "failed" == status(store)
    assert 1 == store.data("C.all().count()")


@pytest.mark.parametrize("seed", range(examples(10)))
def test_exactly_an_active_constraint_refuses_a_duplicate(seed):
    rng = Random(seed)
    store = EngineStore()
    push(store, "collection C {}")
    values, active, staged = Counter(), False, None
    for _ in range(40):
        action = rng.choice(["write", "write", "write", "build", "push", "stage", "commit"])
        if action == "write":
            value = rng.randrange(6)
            response = store.query("C.create({ a: a }).id", a=value)
            assert (response["status"] != 200) == (active and value in values)
            values[value] += 1
        elif action == "build":
            store.build_step()
        elif action == "commit":
            if store.schema(SchemaRequest("commit"))["status"] == 200:
                active, staged = staged, None
        else:
            is_unique = rng.random() < 0.7
            index = rng.choice(["", "index i { terms [.a] };"])
            text = f"collection C {{ {index} {'unique [.a]' * is_unique} }}"
            request = SchemaRequest("update", (("main.fsl", text),), staged=action == "stage")
            if store.schema(request)["status"] == 200:
                active, staged = (active, is_unique) if action == "stage" else (is_unique, None)
