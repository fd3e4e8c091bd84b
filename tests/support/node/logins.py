"""An in-process cluster with a login function, whose password hashes are cheap and counted."""

import json
from collections.abc import Callable
from typing import Any

import pytest

from faunadb.api.auth.header import Authenticator
from faunadb.fql.auth import passwords
from faunadb.fql.catalog import system_collections
from faunadb.fql.stdlib import schema
from faunadb.node.requests import Caller, Query
from support.node.cluster import Cluster, Host, query
from support.node.helpers import statuses, value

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
        self.change("Role.create({ name: 'visitor' })")
        self._privileges: list[object] = [{"resource": "User", "actions": {"read": True}}]
        self.add_functions(FUNCTIONS)
        self.visitor = self.key("visitor")
        self.change("signUp(1, 'sesame')")
        self.cluster.tick(20)
        self.hashes.clear()
        for host in self.cluster.hosts:
            host.state.run_queue.evaluations.memory_bytes = lambda: 0  # for the reserve of steps
            host.workers.has_started = True

    def add_functions(self, bodies: dict[str, str]) -> None:
        """Create functions that a visitor may call."""
        for name, body in bodies.items():
            self.change(
                f"Function.create({{ name: '{name}', role: 'server', body: {json.dumps(body)} }})"
            )
            self._privileges.append({"resource": name, "actions": {"call": True}})
        self.change(
            f"Role.byName('visitor')!.update({{ privileges: {json.dumps(self._privileges)} }})"
        )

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
