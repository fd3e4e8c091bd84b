"""Code that writes, grants access or constrains is refused exactly if its mistake is proven."""

import itertools
import json

import pytest

from support.fql.engine_store import EngineStore
from support.fql.pushes import push, refusal_of, warnings_of

# The type of each field, and the expression of a value that it holds.
FIELDS = {
    "text": ("String", "'7'"),
    "count": ("Int", "7"),
    "ratio": ("Double?", "7.0"),
    "flag": ("Boolean", "true"),
    "day": ("Date", "Date('2030-01-01')"),
    "owner": ("Ref<User>", "User(7)"),
    "org": ("Ref<Org>?", "Org(7)"),
    "tags": ("Array<String>", "['7']"),
    "state": ("'open' | 'shut'", "'open'"),
}
TICKET = "; ".join(f"{name}: {signature}" for name, (signature, _) in FIELDS.items())
SCHEMA = f"""
collection Org {{}}
collection User {{ org: Ref<Org>?; home: Ref<Org>; name: String }}
collection Ticket {{ {TICKET}; index byCount {{ values [.count] }}; MEMBERS }}
function close(ticket) {{ ticket.delete() }}
"""
PLAIN = SCHEMA.replace("MEMBERS", "")
VALUES = ", ".join(f"{name}: {value}" for name, (_, value) in FIELDS.items())


def filled(*, typechecked=True, schema=PLAIN):
    store = EngineStore(typechecked=typechecked)
    push(store, schema)
    store.data("User.create({ id: 7, name: 'a', home: Org.create({ id: 7 }) }).id")
    store.data(f"Ticket.create({{ id: 7, {VALUES} }}).id")
    return store


@pytest.fixture(scope="module")
def store():
    return filled()


def run(store, text, **arguments):
    return store.query(text, commit=False, typecheck=True, hints=False, **arguments)


def role(predicate, resource="Ticket", action="read"):
    privilege = f"privileges {resource} {{ {action} {{ predicate (t => {predicate}) }} }}"
    return f"role r {{ membership User; {privilege} }}\n"


@pytest.mark.slow
def test_comparison_is_refused_in_a_write_exactly_if_its_values_differ(store):
    """The values are equal wherever their types allow it, so the evaluation is the model."""
    for (name, _), (_, value) in itertools.product(FIELDS.items(), FIELDS.values()):
        if (name, value) == ("text", "'open'"):
            continue
        selection = f"Ticket.where(.{name} != {value})"
        never_matches = store.data(f"{selection}.count()") == 1

        read, write = run(store, f"{selection}.count()"), run(store, f"{selection}.forEach(close)")

        assert never_matches == ("no value in common" in read["summary"]), selection
        assert (400 if never_matches else 200) == write["status"], selection


@pytest.mark.parametrize(
    "text",
    [
        "Ticket.where(.owner != id).forEach(.delete())",
        "Ticket.where(.flag && .owner != id).forEach(.delete())",
        "Ticket.where(t => t.text == id && !(t.owner == id)).forEach(t => t.update({}))",
        "Ticket.where(.owner == id).forEach(.delete())",
        "Ticket.where(t => ![t.owner].includes(id)).forEach(.delete())",
        "Ticket.all().forEach(t => if (t.flag) { if (t.owner != id) t.delete() })",
        "if (User(id).exists()) Ticket.where(.owner != id).forEach(.delete())",
        "if (id == '7') Ticket.where(.count > '1').forEach(.delete())",
        "let isOther = t => t.owner != id; Ticket.where(isOther).forEach(.delete())",
        "Ticket.where(.state != 'gone').forEach(t => t[method]())",
        "Ticket.where(.data.txet != id).forEach(.delete())",
        "Ticket.byCount({ to: id }).forEach(.delete())",
        "Ticket.byCount({ form: 9 }).forEach(.delete())",
        "Ticket(id)?.update({ ratoi: null })",
    ],
)
def test_proven_mistake_in_a_write_is_refused(store, text):
    response = run(store, text, id="7", method="delete")
    assert 400 == response["status"], response
    assert "invalid_query" == response["data"]["code"]
    assert "hint: " in response["summary"]


@pytest.mark.parametrize(
    "text",
    [
        "Ticket.where(.state != 'gone').map(t => t[field]).toArray()",
        "Ticket.where(t => if (field == 'text') t.text == id else t.count == id).forEach(close)",
        "Ticket.where(t => field == 'count' && t.count == id || t.text == id).forEach(.delete())",
        "let f: ({ a: Int }) => Any = x => Org.create(x); f({ a: 1, b: 2 }).id",
        "let key = d => if (d.coll == User) d.name else d.text; Org.create({ a: key(User(7)!) }).a",
    ],
)
def test_suspicious_code_keeps_its_warning(store, text):
    response = run(store, text, id="7", field="text")
    assert (200, "warning") == (response["status"], response["summary"][:7]), response


def test_any_states_that_a_comparison_is_intended(store):
    response = run(store, "let id: Any = 'x'; Ticket.where(.owner == id).forEach(.delete())")
    assert (200, "") == (response["status"], response["summary"])


ME = "Query.identity()!"
HARMFUL = [
    (role("t.stat != 'shut'"), ""),
    (role("t.flag && t.state != 'shtu'"), ""),
    (role("t.data.stat != 'shut'"), ""),
    (role(f"t.owner != {ME}.id"), ""),
    (role(f"{ME}.blocked != true"), ""),
    (role(f"t.org == {ME}.org"), ""),
    (role(f"t.home == {ME}.org", "User"), ""),
    (role(f"{{ let mine = {ME}.org; if (t.org != mine) false else true }}"), ""),
    (role("t.org == Query.identity()?.org", action="delete"), ""),
    (
        role("t.owner == Query.identity()")
        + "access provider p { issuer 'a'; jwks_uri 'https://keys'; role r }",
        "",
    ),
    ("function purge(id: String): Any { Ticket.where(.owner != id).forEach(close) }", ""),
    ("", "check known (.owner != 'nobody')"),
    ("", "compute mine = (.owner == '7'); index i { terms [.mine] }"),
    ("", "unique [.owner.name]"),
    ("", "index i { values [.text.length] }"),
]
SUSPICIOUS = [
    (role(f"t.org == {ME}.org", "Org"), ""),
    (role(f"{{ let mine: Any = {ME}.org; t.org == mine }}"), ""),
    (role("t.owner == Query.identity()") + "@role(r) function f() { 1 }", ""),
    (role(f"{ME}.isAdmin == true") + "@role(r) function f() { 1 }", ""),
    ("function others(id: String): Any { Ticket.where(.state != 'gone') }", ""),
    ("", "compute isGone = (.state == 'gone')"),
    ("", "index i { terms [mva(.text)] }"),
]


def schema_with(definitions, members):
    return SCHEMA.replace("MEMBERS", members) + definitions


@pytest.mark.sampled(2)
@pytest.mark.parametrize(("definitions", "members"), HARMFUL)
def test_proven_mistake_is_refused_only_in_a_new_definition(definitions, members):
    schema = schema_with(definitions, members)
    for staged in (False, True):
        assert "at main.fsl:" in refusal_of(filled(), schema, staged=staged)

    stored = filled(typechecked=False, schema=schema)
    stored.engine = EngineStore().engine
    assert stored.data("Query.isEnvTypechecked()")
    changed = schema.replace("index byCount", "history_days 1; index byCount")
    push(stored, changed.replace("membership User;", "membership User; privileges close { call };"))


@pytest.mark.parametrize(("definitions", "members"), SUSPICIOUS)
def test_suspicious_definition_keeps_its_warning(definitions, members):
    assert warnings_of(push(filled(), schema_with(definitions, members)))


def test_edit_of_a_stored_mistake_must_correct_it():
    store = filled(typechecked=False, schema=PLAIN + role("t.stat != 'shut'"))
    store.engine = EngineStore().engine

    assert "Did you mean `state`?" in refusal_of(store, PLAIN + role("t.stat != 'open'"))
    push(store, PLAIN + role("t.state != 'open'"))


def test_field_cannot_become_optional_under_a_predicate_that_compares_it():
    schema = PLAIN + role(f"t.home == {ME}.home", "User")
    store = filled(schema=schema)

    refusal = refusal_of(store, schema.replace("home: Ref<Org>", "home: Ref<Org>?"))

    assert "This change breaks role `r`" in refusal


@pytest.mark.sampled(7)
@pytest.mark.parametrize(("definitions", "members"), HARMFUL)
def test_import_accepts_a_proven_mistake(definitions, members):
    request = {"action": "schema", "files": {"main.fsl": schema_with(definitions, members)}}
    response = EngineStore().import_request(json.dumps(request).encode())
    assert 200 == response["status"], response
