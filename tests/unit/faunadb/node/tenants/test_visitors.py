"""Tests of the shared budgets against a visitor with the public key and some free accounts."""

import json
import random
from collections import Counter
from unittest.mock import patch

import pytest

from faunadb.errors import InvalidRequest
from faunadb.fql.auth.access_providers import jwt_secret_claim
from faunadb.fql.auth.credentials import decode_secret
from faunadb.fql.syntax.parser import parse_query
from faunadb.model.audit import AuditCharge
from faunadb.node.overload.backlog import Lane
from faunadb.node.overload.costs import lane_of_kind
from faunadb.node.requests import Caller, Fql, Import, Query
from faunadb.node.tenants.audit_budget import AuditBudget
from faunadb.node.tenants.rates import RateLimiter
from faunadb.node.tenants.shares import Shares
from faunadb.node.tenants.tenant import LOGINS, ROLE_KEYS, USERS, Tenant, TenantPath, group_of
from faunadb.node.workers.scheduler import Scheduled, WorkerScheduler
from support.node import Cluster, Host
from support.node.helpers import identified

PUBLIC, LOGIN, USER = (1, ROLE_KEYS, -1), (1, LOGINS, -1), (1, USERS, -1)
BACKEND, SERVER = (1, ROLE_KEYS, -2), (1, -3)
HONEST = [LOGIN, USER, BACKEND, SERVER]
SCHEMA = """
Function.create({name: "logIn", body: "(a, b) => Credential.byId(a)!.login(b)"})
Function.create({name: "enter", body: "(a, b) => logIn(a, b)"})
Function.create({name: "report", body: "(a, b) => 1"})
Function.create({name: "pretend", body: "(a, b) => 'a.login(b)' /* logIn(a, b) */"})
Function.create({name: "guest", body: "(a, b) => if (false) logIn(a, b) else { a: 1 }"})
Role.create({name: "visitor"})
"""


def attackers(accounts: int) -> list[TenantPath]:
    return [PUBLIC, *((1, USERS, -100 - n) for n in range(accounts))]


@pytest.fixture(scope="module")
def host() -> Host:
    leader = Cluster(1).elect()
    leader.data(SCHEMA + "null")
    return leader


def is_login(host: Host, role: str, text: object, **arguments: object) -> bool:
    caller = Caller("", claim=decode_secret(host.data(f"Key.create({{role: '{role}'}}).secret")))
    body = json.dumps({"query": text, "arguments": {"a": "a", "b": "b", **arguments}}).encode()
    return stays_login(host, Query(Fql(body), caller))


def stays_login(host: Host, query: Query) -> bool:
    call = identified(host, query)
    return LOGINS == group_of(call.query.tenant.path) and host.member.callers.is_login(call)


@pytest.mark.parametrize(
    "text",
    [
        "logIn(a, b)",
        "\nenter('a(', \"#b\\\"//\")!.secret // it's a comment\n",
        "logIn({a: [1.5, -2]}, null) { secret, ttl }",
        {"fql": ["logIn(", {"value": "a"}, ", ", {"value": "#{b()}"}, ")"]},
        {"fql": ["{ let a: String = ", {"value": "a"}, ";\n  logIn(a, a)\n}"]},
    ],
)
def test_plain_call_of_a_password_function_is_a_login(host: Host, text: object) -> None:
    assert is_login(host, "visitor", text)


@pytest.mark.parametrize(
    "text",
    [
        "logIn(a, b); CODE",
        "CODE\nlogIn(a, b)",
        "logIn(a, CODE)",
        "logIn(a, () => CODE)",
        'logIn(a, "#{CODE}")',
        "logIn(a, b).CODE",
        "logIn(a, b) { a: CODE }",
        "let a = CODE\nlogIn(a, b)",
        "logIn(a, /* ' */ CODE /* ' */)",
        "logIn(a, // '\n CODE // '\n)",
        "logIn('\\\\', CODE, '')",
        "[logIn(a, b), logIn(a, b)]",
        "report('logIn(', b)",
        "let logIn = 0; logIn(a, b)",
        "logIn({ a': CODE, b': 1 }, b)",
        "logIn(report, b)",
        "let c = [a, a]; let d = [c, c]; logIn(d, b)",
        "logIn(a, b).document.next.next",
        "logIn(a, b) { one: .slow, two: .slow }",
        "pretend(a, b)",
    ],
)
def test_code_of_a_visitor_is_never_a_login(host: Host, text: str) -> None:
    assert not is_login(host, "visitor", text.replace("CODE", "a.matches(b)"))


def test_argument_cannot_pose_as_the_login_function(host: Host) -> None:
    assert not is_login(host, "visitor", "logIn(1, 2)", logIn={"@mod": "report"})


def test_function_in_an_argument_is_not_data(host: Host) -> None:
    function = {"value": {"trim": {"@mod": "report"}}}
    assert not is_login(host, "visitor", {"fql": ["logIn(", function, ", b)"]})


def test_hidden_code_does_not_decide_for_the_other_queries_of_its_shape(host: Host) -> None:
    def generated(value: object) -> object:
        return {"fql": ["{ let email = ", value, "; logIn(email, b) }"]}

    assert not is_login(host, "visitor", generated({"array": ["1)]; 1 } //"]}))
    assert is_login(host, "visitor", generated({"value": "ada"}))

    assert not is_login(host, "visitor", 'report(b, "#{logIn(a, b)}")')
    assert not is_login(host, "server", 'report(b, "text")')


@pytest.mark.parametrize("text", ["report(a, a)", '"#{a}"', f"report(a, {'b' * 1200})"], ids=len)
def test_ordinary_query_is_examined_only_once(host: Host, text: str) -> None:
    is_login(host, "server", text)
    with patch("faunadb.node.tenants.logins.parse_query", wraps=parse_query) as parse:
        assert not any(is_login(host, "server", text, a=value) for value in "xyz")

    assert 0 == parse.call_count


def test_generated_logins_run_no_code_of_their_caller(host: Host) -> None:
    """Code is placed between every kind of quote, comment and bracket, and aborts if it runs."""
    pieces = [
        ("'", "'"), ('"', '"'), ("/*", "*/ 1"), ("1 //", "\n"), ("1 //\r,", "\n"), ("[", "]"),
        ("{ a': ", ", b': 1 }"), ('"#{', '}"'), ("'#{", "}'"), ('"\\#{', '}"'), ("(", ")"),
        ("['\\\\', ", ", '']"), ("<<+A\n#{", "}\nA\n"), ("<<-A\n", "\nA\n"), ("{ ", " }"),
        ("/* /* */", "/* */ */ 1"), ("{ let c' = ", "; c' }"), ("-", ""), ("a[", "]"),
    ]  # fmt: skip
    places = ["guest(%s, 1)", "let c = %s; guest(c, 1)", "guest(1, 1) { c: %s }", "guest(1, 1)%s"]
    secret = host.data("Key.create({role: 'visitor'}).secret")
    caller = Caller("", claim=decode_secret(secret))
    generator = random.Random(1)
    logins = set[str]()
    for _ in range(3000):
        code = "abort(0)"
        for before, after in generator.choices(pieces, k=generator.randint(1, 3)):
            code = before + code + generator.choice([after] * 5 + [generator.choice(pieces)[1]])
        text = generator.choice(places) % code
        if stays_login(host, Query(Fql(json.dumps({"query": text}).encode()), caller)):
            logins.add(text)

    assert len(logins) > 100
    for text in logins:
        assert host.data(text) == {"a": 1}, text


def test_server_key_may_write_its_logins_freely(host: Host) -> None:
    assert is_login(host, "server", "let c = Credential.byId(1)!\nc.login('a')")
    assert not is_login(host, "server", "report(1, 2)")


def test_jwts_are_shared_by_subject(host: Host) -> None:
    def tenant(**claims: object) -> TenantPath:
        payload = json.dumps({"iss": "i", "aud": "a", "exp": 1, **claims}).encode()
        return host.member.callers.tenant_of(Caller(claim=jwt_secret_claim(payload, "", 0))).path

    assert tenant(sub="ada") == tenant(sub="ada", exp=2)
    assert tenant(sub="ada") != tenant(sub="eve")


@pytest.mark.parametrize("extra", [0, 2048])
@pytest.mark.parametrize("accounts", [0, 5, 50])
def test_accounts_leave_room_in_a_fixed_budget(accounts: int, extra: int) -> None:
    shares = Shares(4096)
    for path in attackers(accounts):
        while shares.allows(path, 1, extra):
            shares.take(path, 1)

    assert HONEST == [path for path in HONEST if shares.allows(path, 4, extra)]


@pytest.mark.parametrize("accounts", [0, 10])
def test_rate_limit_refuses_the_busiest_callers(accounts: int) -> None:
    limiter, admitted = RateLimiter(), Counter[TenantPath]()
    for tick in range(500):
        for path in attackers(accounts) * 2 + ([] if tick % 50 else HONEST):
            admitted[path] += limiter.admit([(1, 100)], tick / 100, path) is None

    assert [10] * 4 == [admitted[path] for path in HONEST]
    assert 500 <= admitted.total() <= 600


def test_audit_budget_keeps_room_for_sign_ups_and_administrators() -> None:
    budget, charge = AuditBudget(), AuditCharge("/a", "changes", 100_000)
    huge = AuditCharge("/a", "changes", 8_000_000)
    assert isinstance(budget.refusal(huge, 0, USER), InvalidRequest)
    for path in (PUBLIC, LOGIN, SERVER):
        assert budget.refusal(charge, 0, path) is None
        while budget.refusal(charge, 0, path) is None:
            budget.spend(charge, 0)


def latencies_s(
    workers: int, hostile: list[TenantPath], costs_s: dict[TenantPath, float]
) -> dict[TenantPath, float]:
    """Return the longest time that each honest tenant needed for a job, beside endless jobs.

    Each honest tenant sends its next job 2 s after the last one has finished.
    """
    scheduler, running = WorkerScheduler[Scheduled](workers), list[Scheduled]()
    for path in hostile * 2:
        scheduler.add(Scheduled(tenant=path, since_s=0.0))
    sent_s, longest_s = dict.fromkeys(costs_s, 15.0), dict.fromkeys(costs_s, 0.0)
    for now_s in (tick / 4 for tick in range(360)):
        for path, at_s in sent_s.items():
            longest_s[path] = max(longest_s[path], now_s - at_s)
            if at_s == now_s:
                scheduler.add(Scheduled(tenant=path, since_s=now_s))
        for job in [j for j in running if now_s - j.since_s >= costs_s.get(j.tenant, 600)]:
            scheduler.finish(job, now_s)
            running.remove(job)
            sent_s[job.tenant] = now_s + 2
        if job := scheduler.preempt(now_s):
            running.remove(job)
            scheduler.add(job)
        while len(running) < workers and (job := scheduler.next(now_s)):
            scheduler.start(job, now_s)
            running.append(job)
    return longest_s


@pytest.mark.parametrize("workers", [1, 2, 4])
@pytest.mark.parametrize("hostile", [attackers(0), attackers(10), [*attackers(3), (2, -1)]])
def test_login_gets_a_worker(workers: int, hostile: list[TenantPath]) -> None:
    if workers == 1:  # Another database can hold the only worker.
        hostile = [path for path in hostile if path[0] == 1]
    assert latencies_s(workers, hostile, {LOGIN: 0.25})[LOGIN] <= 2.5


@pytest.mark.parametrize("workers", [2, 4])
@pytest.mark.parametrize("accounts", [0, 3, 10])
def test_users_and_a_backend_finish_their_long_queries(workers: int, accounts: int) -> None:
    longest_s = latencies_s(workers, attackers(accounts), {LOGIN: 0.25, USER: 0.25, BACKEND: 5})

    assert longest_s[LOGIN] <= 1.5
    assert longest_s[USER] <= 4
    assert longest_s[BACKEND] <= 40


def test_visitors_leave_a_started_worker_to_logins_once_one_has_waited() -> None:
    scheduler = WorkerScheduler[Scheduled](2)
    *hostile, login = jobs = [Scheduled(tenant=p, since_s=0.0) for p in (*attackers(4), LOGIN)]
    for job in jobs:
        scheduler.add(job)
    scheduler.start(hostile[0], 0.0)
    scheduler.start(login, 1.0)
    scheduler.finish(login, 1.1)
    assert scheduler.next(2.0) is None

    assert hostile[0] is scheduler.preempt(2.0)
    assert scheduler.worker_lost()
    assert scheduler.next(2.0) is None
    scheduler.worker_ready()
    assert hostile[1] is scheduler.next(3.0)


@pytest.mark.parametrize("tenant", [PUBLIC, USER, SERVER])
def test_visitor_cannot_enter_the_reserved_lane(tenant: TenantPath) -> None:
    lane = lane_of_kind(Query(Import(b""), tenant=Tenant(tenant)))

    assert (tenant == SERVER) == (lane is Lane.RESERVED)


def test_user_whose_turn_would_be_next_is_not_refused_for_the_backlog_of_others() -> None:
    scheduler, accounts = WorkerScheduler[Scheduled](1), attackers(20)[1:]
    for now_s, tenant in enumerate(accounts):
        running, waiting = (Scheduled(tenant=tenant, since_s=now_s) for _ in range(2))
        scheduler.add(running)
        scheduler.add(waiting)
        scheduler.start(running, now_s)
        scheduler.finish(running, now_s + 1)

    def is_admitted(tenant: TenantPath) -> bool:
        query = Query(Fql(b""), timeout_ms=5000, tenant=Tenant(tenant))
        if scheduler.refusal(Lane.COSTLY, query, 20):
            return False
        scheduler.add(Scheduled(tenant=tenant, since_s=20))
        return True

    assert not is_admitted(accounts[0])
    assert [True] * 3 + [False] == [is_admitted((1, USERS, -n)) for n in range(1, 5)]
