"""The budget of wrong passwords that each credential has in the whole cluster (safety rule 45)."""

import json
import random
from collections import Counter
from itertools import cycle, islice
from typing import Any

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.api.endpoints.feeds import feed_query
from faunadb.api.headers import Options
from faunadb.errors import TooManyPending, TooManyWrongPasswords
from faunadb.fql.auth.password_state import PasswordAttempt, digest_of
from faunadb.fql.stdlib import schema
from faunadb.node.requests import Caller
from faunadb.node.tenants import wrong_passwords
from faunadb.node.tenants.wrong_passwords import ACCOUNTS_MAX, WrongPasswordBudgets
from faunadb.node.workers.jobs import WorkerDied
from support.node.cluster import query
from support.node.helpers import request, statuses, value
from support.node.logins import Site

CHECK = "Credential(1)!.verify(%s)"
LONG = "Set.sequence(0, 5000).fold(0, (a, b) => a + b)"
FORMS = {
    "login": "logIn(%s)",
    "read": CHECK,
    "abort": f"{CHECK}\nUser.create({{}})\nabort(0)",
    "same password twice": f"let p = %s\n{CHECK % 'p'}\nlogIn(p)",
    "read beyond a login's budget": f"{CHECK}\n{LONG}",
    "write beyond a login's budget": f"{CHECK}\nUser.create({{ n: {LONG} }})",
    "limit exceeded": f"{CHECK}\nSet.sequence(0, 10001).forEach(n => log(n))",
    "past version": f"at (Credential(1)!.ts) {CHECK}",
    "new password that is not committed": (
        f"{CHECK}\nCredential(1)!.update({{ password: 'x' }}).verify('x')\nabort(0)"
    ),
    "other field changed": f"Credential(1)!.update({{ data: {{ a: Time.now() }} }})\n{CHECK}",
}


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(monkeypatch)


def guesses_left(site: Site) -> int:
    """Use up the budget of the credential 1, and return how large it was."""
    for count in range(30):
        if isinstance(site.run(site.leader, site.login("wrong")), TooManyWrongPasswords):
            return count
    raise AssertionError("the guesses are not limited")


def guess(site: Site, count: int) -> None:
    for host in islice(cycle(site.cluster.hosts), count):
        assert 400 == site.run(host, site.login("wrong")).http_status


@pytest.mark.sampled(1)
@pytest.mark.parametrize("form", FORMS)
def test_wrong_password_counts_once_whatever_becomes_of_its_query(site: Site, form: str) -> None:
    for caller in (Caller(), site.key("server")):
        for host in (site.leader, site.follower):
            site.run(host, query(FORMS[form] % "'wrong'", caller=caller))

    assert 16 == guesses_left(site)


def test_every_check_is_refused_without_a_comparison_once_none_is_left(site: Site) -> None:
    guess(site, 20)
    site.hashes.clear()
    for host in (site.leader, site.follower):
        for text in FORMS.values():
            for password in ("'sesame'", "'wrong'"):
                outcome = site.run(host, query(text % password))

                assert isinstance(outcome, TooManyWrongPasswords), text
                assert 60 == outcome.retry_after_s
    assert [] == site.hashes


def test_existing_token_works_while_its_account_is_locked(site: Site) -> None:
    secret = site.change("logIn('sesame')")
    user = Authenticator("root").caller(f"Bearer {secret}")
    guess(site, 20)

    outcomes = [site.run(host, query("1", caller=user)) for host in (site.leader, site.follower)]

    assert 0 == guesses_left(site)
    assert [200, 200] == statuses(outcomes)


def test_predicate_cannot_hide_a_check(site: Site) -> None:
    predicate = json.dumps(f"doc => {CHECK % 'doc.code'}")
    site.change(f"""Role.create({{ name: 'coded',
        privileges: {{ resource: 'User', actions: {{ create: {predicate} }} }} }})""")
    caller = site.key("coded")
    sent = query("User.create({ code: 'wrong' })", caller=caller)
    outcomes = [site.run(site.follower, sent) for _ in range(21)]

    assert [400] * 20 + [TooManyWrongPasswords] == statuses(outcomes)


def test_feed_of_a_child_database_shares_the_budget_of_its_queries(site: Site) -> None:
    site.change("Database.create({ name: 'shop' })")
    caller = Caller(path=("shop",))

    def run(text: str) -> Any:
        return site.run(site.leader, query(text, caller=caller))

    run("Collection.create({ name: 'User' })")
    run("Credential.create({ id: 1, document: User.create({}), password: 'sesame' })")
    token = value(run(f"User.all().eventSource().map(_ => {CHECK % repr('sesame')})"))
    run("User.create({})")
    for _ in range(20):
        run(CHECK % "'wrong'")
    feed = feed_query(json.dumps({"token": token}).encode(), Options(), caller)

    assert isinstance(site.run(site.follower, feed), TooManyWrongPasswords)


def test_right_passwords_neither_use_up_nor_refill_the_budget(site: Site) -> None:
    guess(site, 19)
    outcomes = [host.submit(site.login("sesame")) for host in site.cluster.hosts * 10]
    site.finish()

    assert [200] * 30 == statuses([outcome for (outcome,) in outcomes])
    assert 1 == guesses_left(site)


@pytest.mark.parametrize("size", [2, 5])
def test_concurrent_guesses_on_all_members_do_not_overdraw_the_budget(
    monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    """The followers hash all their passwords before the leader has seen one."""
    site = Site(monkeypatch, size)
    followers = site.cluster.others(site.leader) * (40 // (size - 1))
    outcomes = [host.submit(site.login(f"guess {n}")) for n, host in enumerate(followers)]
    last = site.follower.submit(site.login("sesame"))
    for deliver in [site.evaluate(host) for host in (*followers, site.follower)]:
        deliver()
        site.cluster.pump()

    assert {400: 20, TooManyWrongPasswords: 20} == Counter(statuses([o for (o,) in outcomes]))
    assert [TooManyWrongPasswords] == statuses(last)


def test_request_id_does_not_hide_other_passwords(site: Site) -> None:
    request_id = request(site.leader)
    for number in range(5):
        site.run(site.follower, site.login(f"guess {number}", request=request_id))

    assert 15 == guesses_left(site)


def test_write_that_is_repeated_after_a_conflict_may_use_the_last_guess(site: Site) -> None:
    guess(site, 19)
    text = "User.create({ n: User.all().count(), ok: Credential(1)!.verify('wrong') })"
    outcomes = site.leader.submit(query(text))
    deliver = site.evaluate(site.leader)
    site.change("User.create({})")
    deliver()
    site.finish()

    assert [200] == statuses(outcomes)
    assert 21 == len(site.hashes)


def test_guess_counts_although_the_result_of_its_worker_is_lost(site: Site) -> None:
    site.follower.submit(query(CHECK % "'wrong'"))
    site.cluster.pump()
    _, done = site.follower.workers.jobs[0]
    site.evaluate(site.follower)
    done(WorkerDied("died"))

    assert 19 == guesses_left(site)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("password", ["sesame", "wrong"])
@pytest.mark.parametrize("moment", ["before", "during"])
def test_check_that_cannot_reach_the_leader_is_refused(
    site: Site, monkeypatch: pytest.MonkeyPatch, password: str, moment: str
) -> None:
    def compare(given: str, _: object) -> bool:
        assert "during" == moment
        site.cluster.isolate(site.follower)
        return given == "sesame"

    monkeypatch.setattr(schema, "password_matches", compare)
    outcomes = site.follower.submit(query(CHECK % repr(password)))
    site.cluster.pump()
    if moment == "before":
        site.cluster.isolate(site.follower)
    site.finish()

    assert [TooManyPending] == statuses(outcomes)


def test_question_outlasts_an_election(site: Site) -> None:
    verdicts: list[object] = []
    site.cluster.isolate(site.leader)
    for host in site.cluster.others(site.leader):
        host.member.password_approvals.ask(attempt(1, matched=None), verdicts.append)
    site.cluster.elect(after=site.leader)

    assert [None, None] == verdicts


def test_other_accounts_and_a_new_password_work(site: Site) -> None:
    site.change("signUp(2, 'other')")
    guess(site, 20)
    assert site.change("Credential(2)!.verify('other')")

    site.change("Credential(1)!.update({ password: 'sesame' })")
    assert 20 == guesses_left(site)


def attempt(account: int, *, matched: bool | None = False, tenant: int = 1) -> PasswordAttempt:
    return PasswordAttempt(tenant, digest_of(account), random.randbytes(16), matched)


@pytest.mark.parametrize("wrong_max", [1, 20, 100])
def test_credential_regains_one_guess_each_minute(wrong_max: int) -> None:
    budgets = WrongPasswordBudgets()
    budgets.wrong_max = wrong_max
    for now_s in range(3601):
        budgets.forget_full(now_s)
        while (refusal := budgets.judge(attempt(1), now_s)) is None:
            pass
        assert 60 - now_s % 60 == refusal.retry_after_s

    assert wrong_max + 60 == budgets.totals["wrong"]


def test_limit_can_be_turned_off() -> None:
    budgets = WrongPasswordBudgets()
    budgets.wrong_max = 0

    assert not any(budgets.judge(attempt(1), 0) for _ in range(100))


@pytest.mark.slow
def test_guesses_at_other_accounts_neither_evict_a_count_nor_stop_logins() -> None:
    budgets = WrongPasswordBudgets()
    for account in [-1] * 20 + [*range(5 * ACCOUNTS_MAX)] + [-2] * 20:
        budgets.judge(attempt(account), 0)

    assert budgets.judge(attempt(-1, matched=True), 0)
    assert budgets.judge(attempt(-2, matched=True), 0)
    assert not any(budgets.judge(attempt(-n, matched=True), 0) for n in range(3, 1000))
    assert ACCOUNTS_MAX == len(budgets._tenants[1]._full_s)
    budgets.forget_full(1200)
    assert not budgets._tenants


def test_shared_counts_never_allow_more_guesses_than_exact_ones(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(wrong_passwords, "ACCOUNTS_MAX", 2)
    monkeypatch.setattr(wrong_passwords, "SHARED_COUNTS", 4)
    generator = random.Random(1)
    budgets = WrongPasswordBudgets()
    exact = WrongPasswordBudgets()
    for now_s in range(0, 100_000, 100):
        budgets.forget_full(now_s)
        account = generator.randrange(8)
        for _ in range(generator.choice([1, 1, 25])):
            if budgets.judge(attempt(account), now_s) is None:
                assert exact.judge(attempt(account, tenant=account), now_s) is None
