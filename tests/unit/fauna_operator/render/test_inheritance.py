"""Tests that `spec.inheritedMetadata` reaches every kind of object."""

import asyncio

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model import names
from fauna_operator.render.inheritance import inherited, with_inherited
from support.k8s.fake_cluster import NAME, NAMESPACE, converge, new_environment
from support.k8s.rendered_pods import cluster, workloads


@pytest.mark.slow
def test_entries_are_added_changed_and_removed_without_a_restart() -> None:
    env = new_environment(inheritedMetadata={"labels": {"team": "a"}, "annotations": {"n": "a"}})
    env.put(
        {"kind": "FaunaDatabase", "metadata": {"name": "d"}, "spec": {"clusterRef": {"name": NAME}}}
    )
    labels = {names.DATABASE: "d", names.MANAGED_BY: names.OPERATOR}
    metadata = {"name": "key", "namespace": NAMESPACE, "labels": labels}
    env.put({"apiVersion": "v1", "kind": "Secret", "metadata": metadata})
    uids = set()

    for value in ("a", "b", None):
        given = {"labels": {"team": value}, "annotations": {"n": value}} if value else {}
        env.objects[names.KIND, NAME]["spec"]["inheritedMetadata"] = given
        asyncio.run(converge(env, ClusterReconciler(env, env, (NAMESPACE, NAME))))

        found = {
            key: each["metadata"] for key, each in env.objects.items() if "Fauna" not in key[0]
        }
        assert len({kind for kind, _ in found}) == 7
        for key, each in found.items():
            assert (value, value) == (each["labels"].get("team"), each["annotations"].get("n")), key
        uids |= {each["uid"] for key, each in found.items() if key[0] == "Pod"}
    assert 3 == len(uids)


def test_every_workload_and_its_pods_inherit() -> None:
    resource = cluster(inheritedMetadata={"labels": {"team": "a"}})

    for name, manifest in workloads().items():
        result = with_inherited(manifest, resource)
        for each in (result, result["spec"]["template"]):
            assert "a" == each["metadata"]["labels"]["team"], name


def test_reserved_and_malformed_entries_are_ignored() -> None:
    keys = (names.QUARANTINED, names.MANAGED_BY, "volume.beta.kubernetes.io/storage-class", "a b")
    allowed = {"app.kubernetes.io/part-of": "shop"}
    labels = {**dict.fromkeys(keys, "true"), "team": "not a value", **allowed}

    assert allowed == inherited(cluster(inheritedMetadata={"labels": labels}))["labels"]
