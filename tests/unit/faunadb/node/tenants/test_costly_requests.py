"""Generated attacks on the work before admission and on the logins' share (safety rules 29, 46).

Costs are CPU times in units of one password hash, which is what any visitor can cause by design.
Time stands still for the member, so its time limits hide no work.
"""

import json
import random
from itertools import count
from typing import Any

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.errors import TooManyPending
from faunadb.fql.auth.access_providers import jwt_secret_claim
from faunadb.node.admission import Admission
from faunadb.node.call import Call
from faunadb.node.requests import Caller, Fql, Query
from faunadb.node.tenants.tenant import LOGINS, group_of
from support.effort import by_effort, seeds
from support.node.cluster import Cluster
from support.node.costly_requests import (
    CODE,
    NESTINGS,
    Case,
    body_of,
    clear_caches,
    hash_s,
    nested,
    stopwatch,
    worst_case,
)

ADMISSION_HASHES_MAX = 0.25
LOGIN_HASHES_MAX = 1.0
JWKS_URI = "https://id.example/keys"
SECRETS = ("server", "visitor", "token", "document scope", "role scope", "jwt")
FUNCTIONS = 3
REQUESTS = {
    "nesting": list(NESTINGS),
    "depth": [16, 0, 4, 24, 40],
    "width": [0, 10, 100],
    "leaf": ["x", 1, [0] * 700, [[[]]] * 200, {f"a{n}": n for n in range(100)}],
    "is_template": [True, False],
    "is_annotated": [True, False],
    "is_checked": [True, False],
    "bindings": [1, 3, 20],
    "variable": ["v", "f0"],
    "selection": ["", ".slow", " { slow, large }", ".next.next"],
}


class Tenant:
    """A member with one child database, whose stored code and data are as large as is allowed."""

    def __init__(self, generator: random.Random) -> None:
        self.host = Cluster(1).elect()
        self._serials = count()

        def code(result: str) -> str:
            text = CODE[generator.choice(list(CODE))](generator.choice([3900, 8000, 16_000]))
            return json.dumps(f"x => {{ let unused = {text}; {result} }}")

        data = "{ a: Array.sequence(0, 9900).map(n => Time.epoch(n, 'seconds')) }"
        self._run(f"Database.create({{ name: 'shop', data: {data} }}).name", path=())
        self._run(f"""Collection.create({{ name: 'User', computed_fields: {{
            slow: {{ body: 'x => {CODE["loop"](30_000)}' }},
            large: {{ body: {code("1")} }} }} }}).name""")
        self._run(f"User.create({{ id: 1, filler: {data} }}).id")
        self._run("User.create({ id: 2 }).update({ next: User(2) }).id")
        for number in range(FUNCTIONS):
            self._run(f"Function.create({{ name: 'f{number}', body: {code('1')} }}).name")
        self._run("""Function.create({ name: 'logIn', role: 'server', body:
            'x => { if (false) Credential(1)!.login(""); User.create({ x: x }); User(2)! }'
        }).name""")
        self._run(f"""Role.create({{ name: 'visitor',
            membership: {{ resource: 'User', predicate: {code("true")} }},
            privileges: [{{ resource: 'logIn', actions: {{ call: true }} }},
                {{ resource: 'User', actions: {{ read: true }} }}] }}).name""")
        audience = self._run(f"""AccessProvider.create({{ name: 'id', issuer: 'id', data: {data},
            jwks_uri: '{JWKS_URI}',
            roles: {{ role: 'visitor', predicate: {code("true")} }} }}).audience""")
        secrets = {
            role: self._run(f"Key.create({{ role: '{role}', data: {data} }}).secret")
            for role in ("admin", "server", "visitor")
        }
        secrets["token"] = self._run(f"Token.create({{ document: User(1), data: {data} }}).secret")
        secrets["document scope"] = secrets["server"] + ":@doc/User/2"
        secrets["role scope"] = secrets["admin"] + ":@role/visitor"
        parse = Authenticator("root").caller
        self._callers = {name: parse(f"Bearer {secret}") for name, secret in secrets.items()}
        claim = self._callers["admin"].claim
        assert claim is not None
        payload = json.dumps({"iss": "id", "aud": audience, "exp": 2**40}).encode()
        self._callers["jwt"] = Caller("", claim=jwt_secret_claim(payload, JWKS_URI, claim.database))

    def _run(self, text: str, path: tuple[str, ...] = ("shop",)) -> Any:
        outcomes: Any = self.host.submit(
            Query(Fql(body_of(text), format="simple"), Caller(path=path))
        )
        self.finish()
        assert 200 == outcomes[0].http_status, outcomes[0].summary[:500]
        return json.loads(outcomes[0].data)

    def finish(self) -> None:
        self.host.cluster.pump()
        while self.host.workers.jobs:
            self.host.workers.evaluate()()
            self.host.cluster.pump()

    def load_schema(self) -> None:
        self._run("0")

    def call(self, case: Case) -> Call:
        """Return a request whose text the member has never seen."""
        annotation, value = nested(case["nesting"], case["depth"], case["width"], case["leaf"])
        variable = case["variable"]
        binding = [
            f"let {variable}:{annotation} =" if case["is_annotated"] else f"let {variable}=",
            {"value": value} if case["is_template"] else json.dumps(value),
            ";",
        ]
        ending = (
            f"let u{next(self._serials)}=0;"
            + case["call"].replace("%s", variable)
            + case["selection"]
        )
        body = body_of({"fql": [*binding * case["bindings"], ending]})
        return Call(
            Query(Fql(body, "simple", typecheck=case["is_checked"]), self._callers[case["secret"]]),
            lambda _: None,
        )


@pytest.fixture(scope="module", params=seeds(1, 2, 10))
def generator(request: pytest.FixtureRequest) -> random.Random:
    return random.Random(request.param)


@pytest.fixture(scope="module")
def tenant(generator: random.Random) -> Tenant:
    return Tenant(generator)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("secret", SECRETS)
def test_work_before_admission_is_bounded(
    tenant: Tenant, generator: random.Random, secret: str
) -> None:
    member = tenant.host.member

    def cost_s(case: Case) -> float:
        call = tenant.call(case)
        clear_caches()
        if case["has_schema"]:
            tenant.load_schema()
        with stopwatch() as elapsed_s:
            member.callers.accepts(call.query.caller, member.leadership.now_us())
            member.router.submit(call)
            member.router.admit()
            used_s = elapsed_s()
        call.done(TooManyPending("The test needs no evaluation."))
        return used_s

    choices = {
        **REQUESTS,
        "secret": [secret],
        "has_schema": [True, False],
        "call": ["f1(%s)", "logIn(%s)", "[f1, f2, %s]", "Credential(%s)!.login(f2)"],
    }
    highest_s, case = worst_case(choices, cost_s, generator, by_effort(15, 90))

    assert highest_s / hash_s() < ADMISSION_HASHES_MAX, case


@pytest.mark.sampled(1)
@pytest.mark.parametrize("nesting", NESTINGS)
def test_work_in_the_share_of_logins_is_bounded(
    tenant: Tenant, generator: random.Random, nesting: str
) -> None:
    logins = count()

    def cost_s(case: Case) -> float:
        call = tenant.call(case)
        used_s = 0.0
        release = Admission.release

        def on_release(admission: Admission, released: Call) -> None:
            nonlocal used_s
            if group_of(released.query.tenant.path) == LOGINS:
                used_s = elapsed_s()
                next(logins)
                released.is_cancelled = True  # Its cost as an ordinary query does not matter.
            release(admission, released)

        tenant.host.member.router.submit(call)
        tenant.host.member.router.admit()
        call.is_cancelled = group_of(call.query.tenant.path) != LOGINS
        with pytest.MonkeyPatch.context() as patch, stopwatch() as elapsed_s:
            patch.setattr(Admission, "release", on_release)
            tenant.finish()
        return used_s

    tenant.load_schema()
    attempts = by_effort(18, 150)
    calls = ["logIn(%s)", *(f"logIn([{'%s,' * copies}])" for copies in (10, 100, 300))]
    calls += [f"let x=0;{build(600)};logIn(%s)" for build in CODE.values()]
    choices = {**REQUESTS, "nesting": [nesting], "secret": ["visitor", "server"], "call": calls}
    highest_s, case = worst_case(choices, cost_s, generator, attempts)

    assert highest_s / hash_s() < LOGIN_HASHES_MAX, case
    assert next(logins) > attempts / 10
