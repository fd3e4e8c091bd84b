"""Keys, roles, logins and scoped secrets, through the official driver on every member."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

import pytest
from fauna import fql
from fauna.client import Client
from fauna.encoding import QuerySuccess
from fauna.errors import AuthenticationError, QueryCheckError, QueryRuntimeError
from fauna.query.models import NullDocument

from support.process.cluster import SECRET, TIMEOUT_S, Cluster, wait_until

pytestmark = pytest.mark.process
QUERY_TIMEOUT = timedelta(seconds=TIMEOUT_S)  # password hashing has the lowest CPU priority


class Session:
    """One driver per member, all with the same secret. `query` uses them in rotation."""

    def __init__(self, cluster: Cluster, secret: str) -> None:
        member_addresses = [member.address for member in cluster.members]
        self.clients = [
            Client(endpoint=address.endpoint, secret=secret, query_timeout=QUERY_TIMEOUT)
            for address in member_addresses
        ]
        self._request_count = 0

    def query(self, text: str, **values: Any) -> Any:
        self._request_count += 1
        client = self.clients[self._request_count % len(self.clients)]
        response: QuerySuccess = client.query(fql(text, **values))
        return response.data

    def error_code(self, text: str) -> str:
        """Run a query that must fail and return its error code."""
        with pytest.raises((QueryCheckError, QueryRuntimeError)) as error:
            self.query(text)
        return str(error.value.code)

    def is_unauthorized(self) -> bool:
        """Return whether the secret is rejected. Asserts that all members agree."""
        rejected = []
        for client in self.clients:
            try:
                client.query(fql("1"))
            except AuthenticationError:
                rejected.append(True)
            else:
                rejected.append(False)
        assert 1 == len(set(rejected)), rejected
        return rejected[0]


class Sessions:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.opened: list[Session] = []
        self.root = self.open(SECRET)

    def open(self, secret: str) -> Session:
        session = Session(self._cluster, secret)
        self.opened.append(session)
        return session


@pytest.fixture(scope="module")
def sessions(shared_cluster: Cluster) -> Iterator[Sessions]:
    """A shop schema with a login function, in which customers see only their own orders."""
    sessions = Sessions(shared_cluster)
    sessions.root.query(
        """Collection.create({ name: "Customer", indexes: {
             byEmail: { terms: [{ field: "email" }] } } })
           Collection.create({ name: "Order" })"""
    )
    sessions.root.query(
        """Role.create({ name: "login", privileges: [
             { resource: "Customer", actions: { read: true } },
             { resource: "Credential", actions: { read: true } },
             { resource: "Token", actions: { create: true } }] })
           Role.create({ name: "customer",
             membership: { resource: "Customer", predicate: "c => !c.blocked" },
             privileges: [{ resource: "Order", actions: {
               read: "o => o.customer == Query.identity()",
               create: "o => o.customer == Query.identity() && o.total <= 100",
               write: "(old, new) => old.customer == Query.identity() && new.total == old.total"
             } }] })"""
    )
    sessions.root.query(
        """Function.create({ name: "logIn", role: "login", body: <<-END
             (email, password) => {
               let customer = Customer.byEmail(email).first()
               Credential.byDocument(customer!)!.login(password).secret
             }
           END
           })
           Role.create({ name: "visitor", privileges: [
             { resource: "logIn", actions: { call: true } }] })"""
    )
    sessions.root.query(
        """[["1", "ada"], ["2", "bob"]].forEach(each => {
             let c = Customer.create({ id: each[0], email: each[1], blocked: false })
             Order.create({ customer: c, total: 10 })
             Credential.create({ document: c, password: "pw of " + each[1] })
           })"""
    )
    yield sessions
    for session in sessions.opened:
        for client in session.clients:
            client.close()


def test_key_creation_and_deletion_take_effect_on_all_members_immediately(
    sessions: Sessions,
) -> None:
    for _ in range(30):
        key = sessions.root.query('Key.create({ role: "server" })')
        session = sessions.open(key["secret"])
        assert not session.is_unauthorized()
        sessions.root.query("Key.byId(${id})!.delete()", id=key.id)
        assert session.is_unauthorized()


@pytest.mark.parametrize(
    ("role", "reads", "writes", "defines", "makes_keys"),
    [
        ("admin", True, True, True, True),
        ("server", True, True, True, False),
        ("server-readonly", True, False, False, False),
        ("client", False, False, False, False),
    ],
)
def test_built_in_role_permissions(
    sessions: Sessions, role: str, *, reads: bool, writes: bool, defines: bool, makes_keys: bool
) -> None:
    """Each role is tested both with its own key and as a scope of the root secret."""
    secret = sessions.root.query("Key.create({ role: ${role} }).secret", role=role)
    for session in (sessions.open(secret), sessions.open(f"{SECRET}:{role}")):
        assert reads == (session.query("Order.all().count()") > 0)
        for allowed, text in (
            (writes, 'Order.create({ total: 1 })!.delete()\n"done"'),
            (defines, 'Collection.create({ name: "New" })!.delete()\n"done"'),
            (makes_keys, 'Key.create({ role: "client" })!.delete()\n"done"'),
        ):
            if allowed:
                assert "done" == session.query(text)
            else:
                assert "permission_denied" == session.error_code(text)


def test_login_token_has_privileges_of_its_document(sessions: Sessions) -> None:
    """A customer can access only their own orders, and deleting the token logs them out."""
    visitor = sessions.open(sessions.root.query('Key.create({ role: "visitor" }).secret'))
    assert "invalid_secret" == visitor.error_code('logIn("ada", "pw of bob")')
    assert isinstance(visitor.query('Customer.byId("1")'), NullDocument)
    ada = sessions.open(visitor.query('logIn("ada", "pw of ada")'))
    for _ in range(3):
        assert ["1"] == ada.query("Order.all().map(o => o.customer.id.toString()).toArray()")
        assert "1" == ada.query("Query.identity().id")
    assert 20 == ada.query("Order.create({ customer: Query.identity(), total: 20 }).total")
    over_limit = "Order.create({ customer: Query.identity(), total: 200 })"
    assert "permission_denied" == ada.error_code(over_limit)
    assert "permission_denied" == ada.error_code("Order.all().first()!.update({ total: 1 })")
    assert "yes" == ada.query('Order.all().first()!.update({ paid: "yes" }).paid')
    assert "permission_denied" == ada.error_code("Order.all().first()!.delete()")
    ada.query("Query.token()!.delete()")
    assert ada.is_unauthorized()


def test_followers_hash_the_passwords_of_their_logins(
    sessions: Sessions, shared_cluster: Cluster
) -> None:
    visitor = sessions.open(sessions.root.query('Key.create({ role: "visitor" }).secret'))

    def have_offloaded() -> bool:
        visitor.query('logIn("ada", "pw of ada")')
        accepted = 'faunadb_password_offloads_total{result="accepted"}'
        return all(member.metric(accepted) for member in shared_cluster.followers())

    wait_until(have_offloaded, "the followers have hashed passwords")

    for _ in shared_cluster.members:
        assert "invalid_secret" == visitor.error_code('logIn("bob", "pw of ada")')


def test_members_share_the_budget_of_wrong_passwords(shared_cluster: Cluster) -> None:
    """Reads and writes guess at once on all members. A slow run regains one guess a minute."""
    leader = shared_cluster.leader()
    assert leader.query('Collection.create({ name: "Guessed" })').data
    created = leader.query('Credential.create({ document: Guessed.create({}), password: "a" }).id')
    checks = [f'Credential("{created.data}")!.{method}("b")' for method in ("verify", "login")]
    began_s = time.monotonic()
    with ThreadPoolExecutor(6) as threads:
        guesses = [
            threads.submit(member.query, text)
            for text in checks * 7
            for member in shared_cluster.members
        ]
    codes = [guess.result().body.get("error", {}).get("code") for guess in guesses]
    answered = codes.count(None) + codes.count("invalid_secret")

    assert 20 <= answered <= 20 + (time.monotonic() - began_s) / 60
    assert len(codes) - answered == codes.count("too_many_wrong_passwords")
    leader.wait_for_log("credential_locked")


def test_role_membership_is_reevaluated_on_every_request(sessions: Sessions) -> None:
    bob = sessions.open(sessions.root.query('Token.create({ document: Customer("2") }).secret'))
    for blocked, visible_count in ((False, 1), (True, 0), (False, 1)):
        sessions.root.query('Customer("2")!.update({ blocked: ${blocked} })', blocked=blocked)
        for _ in range(3):
            assert visible_count == bob.query("Order.all().count()")


@pytest.mark.parametrize(
    ("scope", "is_valid"),
    [
        ("server", True),
        ("@role/customer", True),
        ("@doc/Customer/1", True),
        ("@role/missing", False),
        ("@doc/Customer/9", False),
        ("@doc/Nothing/1", False),
        ("sever", False),
        ("child:admin", False),
    ],
)
def test_scoped_secret_requires_existing_target(
    sessions: Sessions, scope: str, *, is_valid: bool
) -> None:
    """The root secret and admin keys accept any valid scope. Server keys accept only `@doc`."""
    admin = sessions.root.query('Key.create({ role: "admin" }).secret')
    for secret in (SECRET, admin):
        assert is_valid != sessions.open(f"{secret}:{scope}").is_unauthorized()
    server = sessions.root.query('Key.create({ role: "server" }).secret')
    assert (scope == "@doc/Customer/1") != sessions.open(f"{server}:{scope}").is_unauthorized()
