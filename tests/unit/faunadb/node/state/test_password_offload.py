"""The hashing of passwords on the member that received a login (safety rule 44)."""

import json
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import bcrypt
import msgspec
import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.errors import DeadlineExceeded
from faunadb.fql.auth import passwords
from faunadb.fql.catalog import system_collections
from faunadb.fql.runtime.budget import OverBudget
from faunadb.fql.stdlib import schema
from faunadb.model.codec import HashResult, PasswordCheck
from faunadb.node.call import Call
from faunadb.node.leader import forwarded_writes
from faunadb.node.leader.guess_limit import BURST_S, FAILURES_PER_SECOND
from faunadb.node.overload.loop_guard import EvaluationLimit
from faunadb.node.requests import Caller, Query
from faunadb.node.routing.messages import Forward, Forwarded, encode_node_message
from faunadb.node.state.password_offload import PAUSE_S
from faunadb.node.workers.jobs import WorkerDied
from support.node.cluster import Cluster, Host, query
from support.node.helpers import SECONDS, request, statuses, value

BURST = int(BURST_S * FAILURES_PER_SECOND)
FUNCTIONS = {
    "logIn": "password => Credential.byId(1)!.login(password).secret",
    "signUp": """(id, password) =>
        Credential.create({ id: id, document: User.create({}), password: password })
            .login(password).secret""",
}


class Site:
    """A cluster with the credential 1 and a public key.

    `hashes` has the member whose worker computed each hash. A hash on an event loop fails the test.
    """

    def __init__(self, patch: pytest.MonkeyPatch, size: int = 3) -> None:
        self.cluster = Cluster(size)
        self.leader = self.cluster.elect()
        self.follower = self.cluster.others(self.leader)[0]
        self.hashes: list[Host] = []
        self.new_hashes: list[str] = []
        self._working: Host | None = None
        patch.setattr(passwords, "_MEMORY_KIB", 8)
        patch.setattr(passwords, "_CURRENT_PREFIX", "$argon2id$v=19$m=8,")
        patch.setattr(schema, "password_matches", self._matches)
        patch.setattr(system_collections, "password_hash", self._hash)
        self.change("Collection.create({ name: 'User' })")
        for name, body in FUNCTIONS.items():
            self.change(
                f"Function.create({{ name: '{name}', role: 'server', body: {json.dumps(body)} }})"
            )
        privileges = [{"resource": name, "actions": {"call": True}} for name in FUNCTIONS]
        self.change(f"Role.create({{ name: 'visitor', privileges: {json.dumps(privileges)} }})")
        self.visitor = self.key("visitor")
        self.change("signUp(1, 'sesame')")
        self.cluster.tick(20)
        self.hashes.clear()
        for host in self.cluster.hosts:
            host.state.run_queue.guard.memory_bytes = lambda: 0  # for the reserve of steps
            host.workers.has_started = True

    def key(self, role: str) -> Caller:
        secret = self.change(f"Key.create({{ role: '{role}' }}).secret")
        return Authenticator("root").caller(f"Bearer {secret}")

    def change(self, text: str) -> Any:
        outcome = self.run(self.leader, query(text))
        assert [200] == statuses([outcome]), outcome
        return value(outcome)

    def login(self, password: str, **options: Any) -> Query:
        return query(f"logIn('{password}')", caller=self.visitor, **options)

    def run(self, host: Host, sent: Query) -> Any:
        outcomes = host.submit(sent)
        self.finish()
        (outcome,) = outcomes
        return outcome

    def evaluate(self, host: Host) -> Callable[[], None]:
        """Run the oldest job of a member, and return the function that delivers its result."""
        self._working = host
        deliver = host.workers.evaluate()
        self._working = None
        return deliver

    def finish(self, hosts: list[Host] | None = None) -> None:
        """Run all jobs of `hosts`, or of all members."""
        self.cluster.pump()
        while busy := [host for host in hosts or self.cluster.hosts if host.workers.jobs]:
            self.evaluate(busy[0])()
            self.cluster.pump()

    def _record_hash(self) -> None:
        assert self._working is not None, "a password was hashed on an event loop"
        self.hashes.append(self._working)

    def _matches(self, password: str, stored: object) -> bool:
        self._record_hash()
        return passwords.password_matches(password, stored)

    def _hash(self, password: str, salt: bytes) -> str:
        self._record_hash()
        self.new_hashes.append(passwords.password_hash(password, salt))
        return self.new_hashes[-1]


@pytest.fixture
def site(monkeypatch: pytest.MonkeyPatch) -> Site:
    return Site(monkeypatch)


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


@pytest.mark.parametrize("next_attempt", ["in a worker", "after a cooldown"])
def test_abandoned_evaluation_reports_its_wrong_password_once(
    site: Site, monkeypatch: pytest.MonkeyPatch, next_attempt: str
) -> None:
    add_secret = system_collections.add_secret
    failures = [OverBudget("time")]

    def fail_once(*arguments: Any) -> Any:
        if failures:
            raise failures.pop()
        return add_secret(*arguments)

    monkeypatch.setattr(system_collections, "add_secret", fail_once)
    monkeypatch.setattr(EvaluationLimit, "may_wait", lambda *_: next_attempt != "in a worker")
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


@pytest.mark.parametrize("size", [2, 5])
def test_more_members_do_not_answer_more_guesses(
    monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    """The followers ignore their pauses, and the leader's workers never finish."""
    site = Site(monkeypatch, size)
    followers = site.cluster.others(site.leader)
    for host in followers:
        monkeypatch.setattr(host.member.password_offload, "on_response", lambda *_, **__: None)
    outcomes = []
    for _ in range(4):
        outcomes += [host.submit(site.login("wrong")) for host in followers * (20 // (size - 1))]
        site.finish(followers)
        site.cluster.tick(SECONDS // 4)

    assert BURST <= sum(map(len, outcomes)) <= BURST + FAILURES_PER_SECOND


@pytest.mark.parametrize("receiver", ["leader", "follower"])
def test_right_password_does_not_overtake_guesses(site: Site, receiver: str) -> None:
    for _ in range(BURST + 1):
        site.run(getattr(site, receiver), site.login("wrong"))
    site.hashes.clear()
    other = site.cluster.others(site.leader)[1]
    outcome = site.run(other, site.login("sesame"))

    assert 200 == outcome.http_status
    assert [other, site.leader] == site.hashes


def test_offload_pauses_during_guesses_and_then_resumes(site: Site) -> None:
    for _ in range(BURST + 2):
        site.run(site.follower, site.login("wrong"))
    site.hashes.clear()
    site.run(site.follower, site.login("sesame"))
    site.cluster.tick(int(PAUSE_S * SECONDS) + 1)
    site.run(site.follower, site.login("sesame"))

    assert [site.leader, site.follower] == site.hashes


def test_guesses_in_one_database_do_not_affect_another(site: Site) -> None:
    site.change("Database.create({ name: 'child' })")
    child = Caller(path=("child",))
    create = "Credential.create({ id: 1, document: User.create({}), password: 'x' })"
    for text in ("Collection.create({ name: 'User' })", create):
        site.run(site.leader, query(text, caller=child))
    for _ in range(2 * BURST):
        site.run(site.follower, query("Credential(1)!.login('wrong')", caller=child))
    site.hashes.clear()
    site.run(site.follower, site.login("sesame"))

    assert [site.follower] == site.hashes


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


@pytest.mark.parametrize("reason", ["disabled", "no worker", "not a plain call"])
def test_leader_hashes_what_a_follower_does_not(site: Site, reason: str) -> None:
    site.follower.member.password_offload.is_enabled = reason != "disabled"
    site.follower.workers.has_started = reason != "no worker"
    text = "logIn('sesame') + ''" if reason == "not a plain call" else "logIn('sesame')"

    assert 200 == site.run(site.follower, query(text, caller=site.visitor)).http_status
    assert [site.leader] == site.hashes


@pytest.mark.parametrize("reason", ["disabled", "earlier version"])
def test_follower_stops_hashing_for_a_leader_that_ignores_it(
    site: Site, monkeypatch: pytest.MonkeyPatch, reason: str
) -> None:
    if reason == "disabled":
        site.leader.member.leadership.guess_limit.failures_per_second = 0
    else:
        received = forwarded_writes.ForwardedWrites.received

        def without_hashes(self: Any, sender: Any, forwards: list[Forward], *rest: Any) -> None:
            received(self, sender, [Forward(each.call, each.query) for each in forwards], *rest)

        monkeypatch.setattr(forwarded_writes.ForwardedWrites, "received", without_hashes)
    outcomes = [site.run(site.follower, site.login(each)) for each in ("wrong", "sesame")]

    assert [400, 200] == statuses(outcomes)
    assert [site.follower, site.leader, site.leader] == site.hashes


def test_messages_are_compatible_with_those_of_version_0_2() -> None:
    class OldForward(msgspec.Struct, array_like=True, tag=1):
        call: int
        query: Query

    class OldForwarded(msgspec.Struct, array_like=True, tag=2):
        call: int
        response: None = None
        error: bytes = b""
        not_leader: bool = False

    sent = query("1")
    new = encode_node_message(Forward(1, sent, HashResult(b"digest", matched=True)))
    old = msgspec.msgpack.encode(OldForwarded(1))

    assert OldForward(1, sent) == msgspec.msgpack.decode(new, type=OldForward)
    assert not msgspec.msgpack.decode(old, type=Forwarded).is_hash_accepted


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
