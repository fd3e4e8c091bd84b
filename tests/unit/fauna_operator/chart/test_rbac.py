"""Checks that the chart's roles grant every permission that the operator uses on a fake cluster.

tests/e2e/test_rbac.py checks the converse, that no permission is unused, with a real audit log.
"""

import asyncio
from typing import Any

import pytest

from fauna_operator.clients.kube import PATHS
from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.manager.event_handler import CHILD_KINDS, CUSTOM_KINDS, WATCHED_KINDS
from fauna_operator.model.objects import ANY_LABELS, Labels
from support.chart import Object, of_kind, render
from support.k8s.fake_cluster import NAME, NAMESPACE, ClusterEnvironment, converge, new_environment

pytestmark = pytest.mark.tools

Permission = tuple[str, str, str]  # group, resource, verb


def permission(kind: str, verb: str, part: str = "") -> Permission:
    base, plural = PATHS[kind]
    group = base.split("/")[2] if base.startswith("/apis/") else ""
    return group, plural + part, verb


class RecordingEnvironment(ClusterEnvironment):
    """A fake cluster that records the permission that each call needs."""

    permissions: set[Permission]

    async def get(self, kind: str, namespace: str, name: str) -> Object | None:
        self.permissions.add(permission(kind, "get"))
        return await super().get(kind, namespace, name)

    async def find(self, kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Object]:
        self.permissions.add(permission(kind, "list"))
        return await super().find(kind, namespace, labels)

    async def create(self, manifest: Object) -> Object:
        self.permissions.add(permission(manifest["kind"], "create"))
        return await super().create(manifest)

    async def patch(self, manifest: Object, *, apply: bool, status: bool = False) -> Object:
        self.permissions.add(permission(manifest["kind"], "patch", "/status" if status else ""))
        if (manifest["kind"], manifest["metadata"]["name"]) not in self.objects:
            self.permissions.add(permission(manifest["kind"], "create"))
        return await super().patch(manifest, apply=apply, status=status)

    async def replace_status(self, resource: Object) -> Object:
        self.permissions.add(permission(resource["kind"], "update", "/status"))
        return await super().replace_status(resource)

    async def delete(self, kind: str, namespace: str, name: str, *more: Any) -> None:
        self.permissions.add(permission(kind, "delete"))
        await super().delete(kind, namespace, name, *more)


@pytest.fixture(scope="module")
def granted() -> set[Permission]:
    found = render("rbac.userRoles=false")
    rules = [
        rule
        for kind in ("Role", "ClusterRole")
        for r in of_kind(found, kind)
        for rule in r["rules"]
    ]
    return {
        (group, resource, verb)
        for rule in rules
        for group in rule["apiGroups"]
        for resource in rule["resources"]
        for verb in rule["verbs"]
    }


def permissions_used() -> set[Permission]:
    """Return the permissions used to bootstrap, replace a member, scale down and delete old
    PVCs.
    """
    environment = RecordingEnvironment()
    environment.permissions = set()
    environment.objects = new_environment(replicas=3).objects
    cluster = ClusterReconciler(environment, environment, (NAMESPACE, NAME))
    asyncio.run(converge(environment, cluster))
    for kind, name in (("PersistentVolumeClaim", f"data-{NAME}-3"), ("Pod", f"{NAME}-3")):
        del environment.objects[kind, name]
    asyncio.run(converge(environment, cluster))
    environment.objects["FaunaCluster", NAME]["spec"]["replicas"] = 1
    asyncio.run(converge(environment, cluster))
    for (kind, _), item in environment.objects.items():
        if kind == "PersistentVolumeClaim" and "fauna.dev/delete-after" in item["metadata"].get(
            "annotations", {}
        ):
            item["metadata"]["annotations"]["fauna.dev/delete-after"] = "1"
    asyncio.run(converge(environment, cluster))
    return environment.permissions


def test_roles_grant_every_permission_that_the_operator_uses(granted: set[Permission]) -> None:
    needed = permissions_used()
    assert ("", "persistentvolumeclaims", "delete") in needed
    assert set() == needed - granted


def test_roles_allow_every_watch_and_list(granted: set[Permission]) -> None:
    needed = {permission(kind, verb) for kind in WATCHED_KINDS for verb in ("list", "watch")}
    needed |= {permission(kind, "list") for kind in (*CUSTOM_KINDS, *CHILD_KINDS)}
    assert set() == needed - granted


def test_nothing_dangerous_is_granted(granted: set[Permission]) -> None:
    """The roles have no wildcard, exec, eviction, cluster-wide Secret access or write to a spec."""
    assert not [each for each in granted if "*" in each]
    assert not [
        each for each in granted if each[1] in ("pods/exec", "pods/eviction", "serviceaccounts")
    ]
    assert not [each for each in granted if each[0] == "rbac.authorization.k8s.io"]
    spec = {verb for group, resource, verb in granted if resource == "faunaclusters"}
    assert not spec & {"update", "patch", "delete", "deletecollection"}
    cluster_wide = {
        resource
        for role in of_kind(render("rbac.userRoles=false"), "ClusterRole")
        for rule in role["rules"]
        for resource in rule["resources"]
    }
    assert {"nodes", "persistentvolumes"} == cluster_wide


def test_restricted_operator_can_see_that_a_watched_namespace_is_gone() -> None:
    found = render("rbac.userRoles=false", "watchNamespaces[0]=databases", "watchNamespaces[1]=web")

    rules = [rule for role in of_kind(found, "ClusterRole") for rule in role["rules"]]
    [rule] = [each for each in rules if "namespaces" in each["resources"]]
    assert (["get"], ["databases", "web"]) == (rule["verbs"], rule["resourceNames"])


@pytest.mark.parametrize("aggregate", [False, True])
def test_user_roles_cover_the_custom_resources_and_nothing_else(aggregate: bool) -> None:
    """Neither role reads Secrets or writes a status, and the chart binds neither."""
    found = render(f"rbac.aggregateClusterRoles={str(aggregate).lower()}")
    roles = {
        role["metadata"]["labels"].get("fauna.dev/user-role"): role
        for role in of_kind(found, "ClusterRole")
    }
    bound = {each["roleRef"]["name"] for each in found if "roleRef" in each}
    plurals = {crd["spec"]["names"]["plural"] for crd in of_kind(found, "CustomResourceDefinition")}
    read, write = {"get", "list", "watch"}, {"create", "update", "patch", "delete"}
    for name, built_in, verbs in (("viewer", "view", read), ("editor", "edit", read | write)):
        metadata, rules = roles[name]["metadata"], roles[name]["rules"]
        assert plurals | {"faunaclusters/scale"} == {r for rule in rules for r in rule["resources"]}
        assert verbs == {verb for rule in rules for verb in rule["verbs"]} - {"deletecollection"}
        assert metadata["name"] not in bound
        label = f"rbac.authorization.k8s.io/aggregate-to-{built_in}"
        assert aggregate == (label in metadata["labels"])
