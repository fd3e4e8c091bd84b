"""The budget for the work that the caller of a login controls (safety rule 46)."""

from itertools import count
from typing import Any

import pytest

from faunadb.fql.runtime import login_budget
from faunadb.node.call import Call
from faunadb.node.requests import Caller, Fql, Query
from faunadb.node.tenants import logins
from faunadb.node.tenants.tenant import LOGINS, group_of
from support.node.cluster import Host
from support.node.costly_requests import body_of, clear_caches
from support.node.helpers import statuses
from support.node.logins import Site

LONG = "Set.sequence(0, 5000).fold(0, (a, b) => a + b)"
PROFILE = {f"field{number}": "an ordinary value" for number in range(20)}
HONEST = {
    "text": "logIn('sesame')",
    "template": {"fql": ["logIn(", {"value": "sesame"}, ")"]},
    "generated": {"fql": ["{ let word: String = ", {"value": "sesame"}, ";\n logIn(word) }"]},
    "profile": {"fql": ["enter('sesame', ", {"value": PROFILE}, ") { id, ts, name }"]},
    "costly function": "slowLogIn('sesame')",
}


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Site:
    site = Site(monkeypatch)
    site.change(
        f"User.definition.update({{ computed_fields: {{ slow: {{ body: '_ => {LONG}' }} }} }})"
    )
    site.add_functions(
        {
            "enter": "(password, profile) => { logIn(password); User.create(profile) }",
            "peek": "password => { Credential(1)!.verify(password); User.all().first()! }",
            "slowLogIn": f"password => {{ {LONG}; logIn(password) }}",
        }
    )
    return site


def keeps_its_place(site: Site, host: Host, text: object, caller: Caller) -> bool:
    """Run a query that must succeed, and return whether it was a login until its end."""
    outcomes: list[Any] = []
    call = Call(Query(Fql(body_of(text), typecheck=True), caller), outcomes.append)
    host.member.router.submit(call)
    site.finish()
    assert [200] == statuses(outcomes), outcomes
    return LOGINS == group_of(call.query.tenant.path)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("form", HONEST)
def test_honest_login_needs_a_third_of_the_budget_with_cold_caches(
    site: Site, monkeypatch: pytest.MonkeyPatch, form: str
) -> None:
    monkeypatch.setattr(login_budget, "LOGIN_STEPS", login_budget.LOGIN_STEPS // 3)
    for host in (site.leader, site.follower):
        clear_caches()

        assert keeps_its_place(site, host, HONEST[form], site.visitor)


def test_login_is_not_charged_for_parsing_a_stored_type(site: Site) -> None:
    countries = " | ".join(f'"C{number}"' for number in range(249)) + " | Null"
    site.change(
        f"Collection.create({{ name: 'Home', fields: {{ land: {{ signature: '{countries}' }} }} }})"
    )
    site.add_functions({"home": "word => { logIn(word); Home.create({}) }"})
    site.change("home.definition.update({ signature: '(word: String) => Home' })")
    caller = site.key("server")
    clear_caches()

    assert keeps_its_place(site, site.follower, "home('sesame') { id, land }", caller)


def test_login_keeps_its_place_while_its_functions_are_searched_in_steps(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.add_functions({"f0": "word => logIn(word)"})
    site.add_functions({f"f{n}": f"word => f{n - 1}(word)" for n in range(1, 6)})
    analyse = logins._stored_mentions
    analysed = count()

    def analyse_slowly(database: int, body: str) -> logins.Mentions:
        next(analysed)
        site.cluster.now_s += 0.03
        return analyse(database, body)

    monkeypatch.setattr(logins, "_stored_mentions", analyse_slowly)

    assert keeps_its_place(site, site.follower, "f5('sesame')", site.visitor)
    assert next(analysed) >= 7


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("role", "text", "created"),
    [
        ("visitor", "enter('sesame', {}).slow", 1),
        ("visitor", "peek('sesame') { slow }", 0),
        ("visitor", f"enter('sesame', {{ a: [{'0,' * 800}] }}).id", 1),
        ("visitor", f"let a = [{'[],' * 100}]; enter('sesame', {{ a: [{'a,' * 100}] }}).id", 1),
        ("server", f"{LONG}\nenter('sesame', {{}}).id", 1),
        ("server", "enter('sesame', {})\nslowLogIn('sesame')", 1),
        ("server", f"Credential(1)!.verify('sesame')\n{LONG}", 0),
    ],
    ids=lambda value: str(value)[:30],
)
def test_costly_login_continues_as_an_ordinary_query_and_is_applied_once(
    site: Site, role: str, text: str, created: int
) -> None:
    caller = site.key(role)
    for host in (site.leader, site.follower):
        assert not keeps_its_place(site, host, text, caller)

    assert 1 + 2 * created == site.change("User.all().count()")


@pytest.mark.parametrize("value", [f"'{'a b ' * 250}'", [0] * 60, [[]] * 15], ids=range(3))
def test_variable_cannot_multiply_the_data_of_the_free_call(site: Site, value: object) -> None:
    for copies, is_login in ((2, True), (30, False)):
        text = f"let a = {value}; enter('sesame', {{ a: [{'a,' * copies}] }}).id"

        assert is_login == keeps_its_place(site, site.follower, text, site.visitor)


def test_check_of_the_arguments_is_not_free(site: Site) -> None:
    codes = " | ".join(map(str, range(249)))
    site.add_functions({"visit": "codes => logIn('sesame')"})
    site.change(f"visit.definition.update({{ signature: '(codes: Array<{codes}>) => Any' }})")
    for length, is_login in ((3, True), (100, False)):
        text = {"fql": ["visit(", {"value": [{"@int": "248"}] * length}, ")"]}

        assert is_login == keeps_its_place(site, site.follower, text, site.visitor)
