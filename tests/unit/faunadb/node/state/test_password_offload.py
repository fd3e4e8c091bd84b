"""The hashing of passwords on the member that received a login (safety rule 44)."""

import json
from typing import Any
from unittest.mock import Mock

import bcrypt
import msgspec
import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.errors import DeadlineExceeded
from faunadb.fql.catalog import system_collections
from faunadb.fql.runtime.budget import OverBudget
from faunadb.model.codec import PasswordCheck
from faunadb.node.call import Call
from faunadb.node.overload.pauses import NoPlace
from faunadb.node.requests import Caller
from faunadb.node.state.password_offload import PAUSE_S
from faunadb.node.workers.jobs import WorkerDied
from support.node.cluster import query
from support.node.helpers import SECONDS, request, statuses, value
from support.node.logins import Site


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(monkeypatch)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("role", ["visitor", "server", "root"])
@pytest.mark.parametrize("text", ["logIn('sesame')", "logIn('wrong')", "signUp(2, 'new')"])
def test_password_is_hashed_once_by_the_member_that_received_it(
    site: Site, role: str, text: str
) -> None:
    caller = Caller() if role == "root" else site.key(role)
    outcome = site.run(site.follower, query(text, caller=caller))

    is_right = "wrong" not in text
    assert [site.follower] == site.hashes
    assert (200 if is_right else 400) == outcome.http_status
    assert (PasswordCheck("/", 2 if "signUp" in text else 1, is_right),) == outcome.password_checks
    assert {"accepted": 1, "ignored": 0} == site.follower.member.password_offload.totals
    assert 1 + is_right == site.change("Token.all().count()")


def test_logins_of_the_leader_do_not_send_forwarded_ones_to_its_workers(site: Site) -> None:
    for _ in range(5):
        site.run(site.leader, site.login("sesame"))
    site.run(site.follower, site.login("sesame"))

    assert [site.leader] * 5 + [site.follower] == site.hashes


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("password", "change", "status"),
    [
        ("sesame", "Credential.byId(1)!.update({ password: 'new' })", 400),
        ("new", "Credential.byId(1)!.update({ password: 'new' })", 200),
        ("sesame", "Credential.byId(1)!.update({ password: 'sesame' })", 200),
        ("sesame", "Credential.byId(1)!.delete()", 400),
        ("sesame", "User.all().first()!.delete()", 400),
        ("sesame", "Key.all().first()!.delete()", 401),
        ("sesame", "Role.byName('visitor')!.update({ privileges: [] })", 400),
        ("sesame", "logIn.definition.update({ body: '_ => Credential(1)!.login(\"x\")' })", 400),
    ],
)
def test_stale_hash_never_decides_a_login(
    site: Site, password: str, change: str, status: int
) -> None:
    outcomes = site.follower.submit(site.login(password))
    deliver = site.evaluate(site.follower)
    site.change(change)
    deliver()
    site.finish()

    assert [status] == statuses(outcomes)


def test_supplied_hash_serves_only_its_own_request(site: Site) -> None:
    site.run(site.follower, site.login("sesame"))
    site.run(site.leader, site.login("sesame"))

    assert [site.follower, site.leader] == site.hashes


@pytest.mark.parametrize(
    "first",
    [
        "Credential.byId(1)!.verify('sesame')",
        "Credential.create({ document: User.create({}), password: 'sesame' })",
    ],
)
def test_each_new_hash_has_its_own_salt(site: Site, first: str) -> None:
    """The second password must be hashed, although the first one is the same."""
    second = "Credential.create({ document: User.create({}), password: 'sesame' })"
    outcome = site.run(site.follower, query(f"{first}\n{second}"))

    assert 200 == outcome.http_status
    assert [site.follower, site.leader, site.leader] == site.hashes
    assert len(site.new_hashes) == len(set(site.new_hashes))


def test_new_hash_is_not_stored_for_another_password(site: Site) -> None:
    site.change("User.create({ id: 5, password: 'old' })")
    text = "Credential.create({ id: 2, document: User(5), password: User(5)!.password })"
    outcomes = site.follower.submit(query(text))
    deliver = site.evaluate(site.follower)
    site.change("User(5)!.update({ password: 'new' })")
    deliver()
    site.finish()

    assert [200] == statuses(outcomes)
    assert site.change("Credential.byId(2)!.verify('new')")


def test_work_of_a_follower_does_not_depend_on_the_outcome(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its duration would let an attacker test passwords without the leader."""
    create_token = Mock(wraps=system_collections.create_token)
    monkeypatch.setattr(system_collections, "create_token", create_token)
    site.follower.submit(site.login("sesame"))
    site.evaluate(site.follower)

    assert [site.follower] == site.hashes
    assert not create_token.called


@pytest.mark.sampled(1)
@pytest.mark.parametrize("receiver", ["leader", "follower"])
@pytest.mark.parametrize("place", ["read", "second check", "membership", "privilege"])
def test_password_that_was_not_supplied_is_checked_in_a_worker(
    site: Site, receiver: str, place: str
) -> None:
    check = "Credential.byId(1)!.verify('other')"
    predicate = json.dumps(f"_ => !{check}")
    membership = predicate if place == "membership" else "null"
    site.change(f"""Role.create({{ name: 'user',
        membership: {{ resource: 'User', predicate: {membership} }},
        privileges: {{ resource: 'User', actions: {{ create: {predicate} }} }} }})""")
    secret = site.change("logIn('sesame')")
    user = Authenticator("root").caller(f"Bearer {secret}")
    sent = {
        "read": query(check),
        "second check": query(f"logIn('sesame')\n{check}"),
        "membership": query("1", caller=user),
        "privilege": query("User.create({})\n1", caller=user),
    }
    outcome = site.run(getattr(site, receiver), sent[place])

    assert 200 == outcome.http_status
    assert 1 == outcome.password_checks.count(PasswordCheck("/", 1, matched=False))


@pytest.mark.parametrize("next_attempt", ["in a worker", "when it has a place"])
def test_abandoned_evaluation_reports_its_wrong_password_once(
    site: Site, monkeypatch: pytest.MonkeyPatch, next_attempt: str
) -> None:
    add_secret = system_collections.add_secret
    failures = [OverBudget("time") if next_attempt == "in a worker" else NoPlace("time")]

    def fail_once(*arguments: Any) -> Any:
        if failures:
            raise failures.pop()
        return add_secret(*arguments)

    monkeypatch.setattr(system_collections, "add_secret", fail_once)
    text = "Credential(1)!.verify('wrong')\nKey.create({ role: 'server' })"
    outcome = site.run(site.follower, query(text))
    later = site.run(site.follower, query("User.create({})"))

    assert not failures
    assert (PasswordCheck("/", 1, matched=False),) == outcome.password_checks
    assert () == later.password_checks


def test_outdated_hash_is_left_to_the_leader(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    old = bcrypt.hashpw(b"sesame", bcrypt.gensalt(4)).decode()
    with monkeypatch.context() as patch:
        patch.setattr(system_collections, "password_hash", lambda *_: old)
        site.change("Credential.byId(1)!.update({ password: 'sesame' })")
    for _ in range(2):
        site.run(site.follower, site.login("sesame"))

    assert [site.leader, site.leader, site.follower] == site.hashes


def test_offload_pauses_for_a_shape_that_the_leader_hashes_again(site: Site) -> None:
    sent = query("Credential(1)!.verify('other')\nlogIn('sesame')")
    hash_counts = []
    for pause_s in (0, 0, PAUSE_S):
        site.cluster.tick(int(pause_s * SECONDS) + 1)
        site.run(site.follower, sent)
        hash_counts.append(site.hashes.count(site.follower))

    assert [1, 1, 2] == hash_counts


@pytest.mark.parametrize("elected", ["another member", "the receiver"])
def test_login_is_applied_once_across_an_election(site: Site, elected: str) -> None:
    sent = site.login("sesame", request=request(site.follower))
    outcomes = site.follower.submit(sent)
    deliver = site.evaluate(site.follower)
    successor = site.cluster.others(site.leader)[elected == "another member"]
    site.leader.member.transfer_leadership(successor.id)
    site.leader = site.cluster.elect(after=site.leader)
    deliver()
    site.finish()

    assert successor is site.leader
    repeated = site.run(site.follower, msgspec.structs.replace(sent, attempt=2))
    assert [site.follower] == site.hashes
    assert value(outcomes[0]) == value(repeated)
    assert 2 == site.change("Token.all().count()")


def test_failed_worker_leaves_the_hash_to_the_leader(site: Site) -> None:
    outcomes = site.follower.submit(site.login("sesame"))
    _, done = site.follower.workers.jobs.popleft()
    done(WorkerDied("died"))
    site.finish()

    assert [200] == statuses(outcomes)
    assert [site.leader] == site.hashes


def test_cancelled_login_is_not_forwarded(site: Site) -> None:
    outcomes: list[Any] = []
    call = Call(site.login("sesame"), outcomes.append)
    site.follower.member.router.submit(call)
    site.cluster.pump()
    call.cancel()
    site.cluster.tick(10)
    site.finish()

    assert [DeadlineExceeded] == statuses(outcomes)
    assert [] == site.hashes


@pytest.mark.parametrize("reason", ["no worker", "not a plain call"])
def test_leader_hashes_what_a_follower_does_not(site: Site, reason: str) -> None:
    site.follower.workers.has_started = reason != "no worker"
    text = "logIn('sesame') + ''" if reason == "not a plain call" else "logIn('sesame')"

    assert 200 == site.run(site.follower, query(text, caller=site.visitor)).http_status
    assert [site.leader] == site.hashes


def test_login_does_not_wait_for_the_slow_disk_of_a_follower(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(site.follower.state.unstored, "is_disk_behind", lambda: True)
    site.change("User.create({})")
    site.cluster.tick(20)
    write = site.run(site.follower, query("User.create({})"))
    outcomes = site.follower.submit(site.login("sesame"))
    site.finish()

    assert 200 == write.http_status
    assert [200] == statuses(outcomes)
