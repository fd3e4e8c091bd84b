"""The deletion of a FaunaDatabase with `deletionPolicy: Delete`, in every state of its cluster."""

import asyncio
import itertools
from base64 import b64encode
from typing import Any

import msgspec
import pytest

from fauna_operator.controllers.database.act import DELETE_DATABASE
from fauna_operator.controllers.database.observe import SETTINGS_QUERY
from fauna_operator.controllers.database.reconciler import DatabaseReconciler
from fauna_operator.errors import Refused, Unreachable
from fauna_operator.model import names
from fauna_operator.model.conditions import find_condition
from fauna_operator.model.objects import Object
from fauna_operator.model.root_secrets import ENTRY, RootSecret, RootSecretSet
from support.k8s.fake_jobs import CLUSTER, LABELS, NAMESPACE, BackupEnvironment

KEY = "FaunaDatabase", "shop"
# The first word is the actual role. `unknown` removes it from the status, and `failing` makes
# every query fail. `restored` starts a new incarnation.
STATES = (
    *("Primary", "Primary paused", "Primary restored"),
    *("Primary unknown", "Primary unavailable", "Primary hibernated", "Primary failing"),
    *("Standby", "Standby paused", "Standby unknown", "Standby unavailable", "Standby hibernated"),
)
WRITABLE, WAITING = STATES[:3], STATES[3:7]
FIRST_STATES = [
    pytest.param(each, marks=() if each in {"Primary", "Standby"} else pytest.mark.extended)
    for each in STATES
]


class Site:
    """A cluster that has the database `shop`, its FaunaDatabase, and the client for its queries."""

    def __init__(self, state: str = "Primary") -> None:
        self.kube, self.has_database = BackupEnvironment(), True
        self.state, self.incarnation, self.changes = state, 1, 0
        self.cluster = self._put(names.KIND, CLUSTER)
        stored = msgspec.json.encode(RootSecretSet(1, (RootSecret("a-root-secret-4kP9zQ7m"),)))
        auth = self._put(
            "Secret", f"{CLUSTER}-member-auth", data={ENTRY: b64encode(stored).decode()}
        )
        auth["metadata"]["labels"] = LABELS
        self.pod = self._put("Pod", f"{CLUSTER}-1")
        self.pod["metadata"]["labels"] = {**LABELS, names.MEMBER_ID: "1", names.ROLE: "leader"}
        self.pod["metadata"]["ownerReferences"] = [{"uid": self.cluster["metadata"]["uid"]}]
        spec = {"clusterRef": {"name": CLUSTER}, "name": "shop", "deletionPolicy": "Delete"}
        self.resource = self._put(*KEY, spec=spec)
        self.enter(state)

    def _put(self, kind: str, name: str, **fields: Any) -> Object:
        self.kube.put({"kind": kind, "metadata": {"name": name}, **fields})
        return self.kube.objects[kind, name]

    def enter(self, state: str) -> None:
        """Change the state. A restore and a change of role give a new confirmation code."""
        role = state.partition(" ")[0]
        self.incarnation += "restored" in state
        self.changes += "restored" in state or role not in self.state
        self.state = state
        spec = {"storage": {"size": "1Gi"}, "tls": {"mode": "Disabled"}}
        self.cluster["spec"] = spec | {flag: flag in state for flag in ("paused", "hibernated")}
        self.cluster["spec"]["deletionProtection"] = "protected" in state
        self.cluster["status"] = {"clusterID": "ab", "incarnation": self.incarnation}
        self.cluster["status"]["conditions"] = [{"type": "Available", "status": "True"}]
        if "unknown" not in state:
            code = f"{role.lower()}-{self.changes:08x}"
            self.cluster["status"] |= {"role": role, "internal": {"confirmationCode": code}}
        ready = {"type": "Ready", "status": str("unavailable" not in state)}
        self.pod["status"] = {"podIP": "192.0.2.1", "conditions": [ready]}

    async def query(self, _connection: object, _database: str, fql: str, **_: object) -> Object:
        if "failing" in self.state:
            raise Unreachable("the query timed out")
        if fql == DELETE_DATABASE:
            assert "Standby" not in self.state, "a deletion was sent to a standby"
            if "refusing" in self.state:
                raise Refused("the disk is full")
            self.has_database = False
        if fql == SETTINGS_QUERY:
            return {"data": {} if self.has_database else None}
        return {"data": {"roles": [], "keys": []}, "schema_version": 1}

    async def reconcile(self, times: int = 2) -> None:
        client: Any = self
        reconciler = DatabaseReconciler(
            self.kube, client, (NAMESPACE, "shop"), lambda: self.kube.now
        )
        for _ in range(times):
            await reconciler.reconcile()

    def run(self, state: str, *, after_s: float = 0) -> None:
        """Let time pass without the operator, enter `state`, and reconcile."""
        self.kube.now += after_s
        self.enter(state)
        asyncio.run(self.reconcile())

    def delete(self) -> None:
        self.kube.remove(*KEY)

    @property
    def is_released(self) -> bool:
        return KEY not in self.kube.objects

    def events(self, reason: str) -> list[str]:
        return [item["note"] for item in self.kube.objects.values() if item.get("reason") == reason]


def deleted(state: str) -> Site:
    """Return a site whose resource got its finalizer on a primary, and was deleted in `state`."""
    site = Site()
    site.run("Primary")
    site.enter(state)
    site.delete()
    return site


async def check_history(first: str, second: str, third: str, *, is_operator_up: bool) -> None:
    """Create the resource in `first`, delete it in `second`, and end in `third`."""
    site, history = Site(first), (first, second, third, is_operator_up)
    await site.reconcile(1)
    at_creation = site.changes
    site.enter(second)
    await site.reconcile(int(is_operator_up))
    site.delete()
    at_deletion, had_finalizer = site.changes, not site.is_released
    await site.reconcile(int(is_operator_up))
    was_dropped_at_once = not site.has_database
    site.enter(third)
    await site.reconcile(1)

    is_same_primary = "Primary" in second and site.changes == at_deletion
    if is_operator_up:
        assert (second in WRITABLE) == was_dropped_at_once, history
    if not is_same_primary:
        assert site.has_database or was_dropped_at_once, history
    elif first in WRITABLE and third in WRITABLE and at_creation == at_deletion:
        assert not site.has_database, history

    is_kept = site.has_database
    site.kube.now += 301
    site.enter("Primary")
    await site.reconcile(1)

    assert is_kept == site.has_database, history
    assert site.is_released, history
    assert (is_kept and had_finalizer) == len(site.events("DatabaseRetained")), history


@pytest.mark.sampled(1)
@pytest.mark.parametrize("first", FIRST_STATES)
def test_database_is_dropped_only_by_the_primary_on_which_it_was_deleted(first: str) -> None:
    async def check_all() -> None:
        for second, third, is_up in itertools.product(STATES, STATES, (True, False)):
            await check_history(first, second, third, is_operator_up=is_up)

    asyncio.run(check_all())


@pytest.mark.parametrize("state", ["Standby", "Standby unavailable", "Standby hibernated"])
@pytest.mark.parametrize("first", ["Primary", "Standby"])
def test_resource_on_a_standby_has_no_finalizer(first: str, state: str) -> None:
    site = Site(first)
    site.run(first)
    site.run(state)

    site.delete()

    assert site.is_released


@pytest.mark.parametrize("first", ["Primary", "Standby"])
@pytest.mark.parametrize("state", ["Primary unknown", "Standby unknown", "Primary failing"])
def test_unknown_role_changes_neither_finalizer_nor_stamp(first: str, state: str) -> None:
    site = Site(first)
    site.run(first)
    metadata = site.resource["metadata"]
    before = metadata.get("finalizers"), dict(metadata.get("annotations", {}))

    site.run(state)

    assert before == (metadata.get("finalizers"), metadata.get("annotations", {}))


def test_demotion_and_promotion_that_the_operator_missed_keep_the_database() -> None:
    site = deleted("Primary unavailable")
    site.enter("Standby")

    site.run("Primary")

    assert site.has_database
    assert "role or incarnation" in site.events("DatabaseRetained")[0]


@pytest.mark.parametrize("state", ["Primary", "Primary unknown"])
def test_finalizer_without_a_stamp_drops_nothing(state: str) -> None:
    site = Site(state)
    site.resource["metadata"]["finalizers"] = ["fauna.dev/delete-database"]
    site.delete()

    site.run(state)

    assert (True, True) == (site.has_database, site.is_released)


@pytest.mark.parametrize("state", WAITING)
def test_deletion_waits_for_five_minutes(state: str) -> None:
    site = deleted(state)

    site.run(state, after_s=299)
    assert "deletionPolicy to Retain" in find_condition(site.resource["status"], "Ready")["message"]

    site.run(state, after_s=2)
    assert (True, True) == (site.has_database, site.is_released)
    assert "within 5 minutes" in site.events("DatabaseRetained")[0]


def test_refused_deletion_is_given_up_after_five_minutes() -> None:
    site = deleted("Primary")
    with pytest.raises(Refused):
        site.run("Primary refusing")

    site.run("Primary", after_s=301)

    assert (True, True) == (site.has_database, site.is_released)


def test_database_that_is_already_dropped_is_not_reported_as_retained() -> None:
    site = deleted("Primary")
    site.has_database = False

    site.run("Primary", after_s=301)

    assert (True, []) == (site.is_released, site.events("DatabaseRetained"))


@pytest.mark.parametrize("state", ["Primary protected", "Primary protected unavailable"])
@pytest.mark.parametrize("was_noticed", [True, False])
def test_protection_keeps_the_database_even_if_it_is_lifted_later(
    state: str, was_noticed: bool
) -> None:
    site = Site()
    site.run("Primary")
    if was_noticed:
        site.run(state)

    site.delete()
    assert was_noticed == site.is_released
    site.run(state)
    site.run("Primary")

    assert (True, True) == (site.has_database, site.is_released)
    events = site.events("DatabaseRetained")
    assert [True] * (not was_noticed) == ["deletionProtection" in each for each in events]


def test_database_is_dropped_after_its_protection_was_lifted() -> None:
    site = Site("Primary protected")
    site.run("Primary protected")
    site.run("Primary")

    site.delete()
    site.run("Primary")

    assert not site.has_database


def test_retain_releases_a_waiting_deletion() -> None:
    site = deleted("Primary unknown")
    site.resource["spec"]["deletionPolicy"] = "Retain"

    site.run("Primary unknown")

    assert (True, True) == (site.has_database, site.is_released)


def test_event_names_a_standby_or_a_missing_cluster() -> None:
    standby, orphan = deleted("Standby hibernated"), deleted("Primary")
    orphan.kube.remove(names.KIND, CLUSTER)

    asyncio.run(standby.reconcile())
    asyncio.run(orphan.reconcile())

    assert "is a standby" in standby.events("DatabaseRetained")[0]
    assert "does not exist" in orphan.events("DatabaseRetained")[0]
