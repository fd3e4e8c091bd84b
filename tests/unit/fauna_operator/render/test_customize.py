"""Tests of `spec.podTemplates`: merging, protected fields, and what the controllers do with it."""

import asyncio
import re
from typing import Any

import pytest

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model.objects import container_spec
from fauna_operator.render import template_hash
from fauna_operator.render.customize import ID_FIELDS, KINDS, template_error
from fauna_operator.render.listing import listing_pod
from fauna_operator.render.workloads import with_early_eviction
from support.chart import ROOT
from support.k8s import fake_cluster
from support.k8s.rendered_pods import cluster, first_step, pods
from support.k8s.stores import desired_of
from support.yaml_text import load_yaml

Object = dict[str, Any]

PAGE = (ROOT / "docs/how-to/customize-pods.md").read_text()


def own(**fields: Any) -> Object:
    return {"spec": {"containers": [{"name": "faunadb", **fields}]}}


def test_template_for_all_reaches_every_pod_and_keeps_the_operators_fields() -> None:
    template = own(env=[{"name": "A", "value": "1"}], resources={"limits": {"memory": "3Gi"}})
    template["spec"]["containers"].insert(0, {"name": "agent", "image": "agent"})
    template["spec"] |= {"serviceAccountName": "mine", "volumes": [{"name": "tmp", "csi": {}}]}
    template["metadata"] = {"labels": {"team": "shop"}}
    plain = pods()

    for name, pod in pods(podTemplates={"all": template}).items():
        container, before = container_spec(pod), container_spec(plain[name])
        assert {**plain[name]["metadata"]["labels"], "team": "shop"} == pod["metadata"]["labels"]
        assert "mine" == pod["spec"]["serviceAccountName"]
        assert ["faunadb", "agent"] == [each["name"] for each in pod["spec"]["containers"]]
        assert [*before.get("env", ()), {"name": "A", "value": "1"}] == container["env"]
        assert {**before["resources"], "limits": {"memory": "3Gi"}} == container["resources"]
        assert before["args"] == container["args"]
        assert {"name": "tmp", "csi": {}} in pod["spec"]["volumes"]


def test_specific_template_overrides_all_and_only_members_affect_the_hash() -> None:
    templates = {kind: {"spec": {"serviceAccountName": kind}} for kind in ("all", *KINDS[1:])}
    accounts = [pod["spec"]["serviceAccountName"] for pod in pods(podTemplates=templates).values()]

    def digest(*kinds: str) -> str:
        chosen = {kind: {"metadata": {"labels": {"a": "b"}}} for kind in kinds}
        return template_hash(desired_of(cluster(podTemplates=chosen)))

    assert ["all", *["backup"] * 2, *["restore"] * 4, "archive"] == accounts
    assert digest() == digest(*KINDS[1:]) != digest("member")


@pytest.mark.parametrize(("security", "mode"), [({}, 0o444), ({"fsGroup": 7}, 0o440)])
def test_security_context_removes_the_fixed_ids(security: Object, mode: int) -> None:
    """Without a group that owns the Secrets, any user must be able to read them."""
    for pod in pods(podTemplates={"all": {"spec": {"securityContext": security}}}).values():
        context, volumes = pod["spec"]["securityContext"], pod["spec"]["volumes"]
        assert security == {key: value for key, value in context.items() if type(value) is int}
        assert context["runAsNonRoot"]
        assert {mode} >= {each["secret"]["defaultMode"] for each in volumes if "secret" in each}


@pytest.mark.parametrize(("limit", "inherited"), [(1, "1"), ("20m", "100m")])
def test_every_pod_has_a_cpu_limit_if_the_members_have_one(limit: object, inherited: str) -> None:
    found = pods(resources={"limits": {"cpu": limit}})
    limits = [container_spec(pod)["resources"]["limits"]["cpu"] for pod in found.values()]

    assert [limit, inherited, inherited, limit, limit, limit, limit, inherited] == limits


def test_every_pod_follows_the_scheduling_settings() -> None:
    scheduling = {
        "nodeSelector": {"disk": "fast"},
        "tolerations": [{"key": "database", "operator": "Exists"}],
        "priorityClassName": "high",
    }
    listing = listing_pod(desired_of(cluster(scheduling=scheduling)).spec, [], 60)
    brief = with_early_eviction({})["tolerations"]

    for name, pod in {**pods(scheduling=scheduling), "listing": listing}.items():
        own = [] if name in ("member", "restore", "inspect", "listing") else brief
        expected = {**scheduling, "tolerations": [*own, *scheduling["tolerations"]]}
        assert expected == {field: pod["spec"].get(field) for field in scheduling}, name


def test_null_group_counts_as_no_group() -> None:
    pod = pods(podTemplates={"all": {"spec": {"securityContext": {"fsGroup": None}}}})["member"]

    assert {0o444} == {v["secret"]["defaultMode"] for v in pod["spec"]["volumes"] if "secret" in v}


def test_sidecar_may_mount_a_volume_that_only_some_pods_have() -> None:
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("data", "tls", "scratch", "tmp")]
    sidecar = {"name": "agent", "volumeMounts": mounts}

    for pod in pods(podTemplates={"all": {"spec": {"initContainers": [sidecar]}}}).values():
        volumes = [each["name"] for each in pod["spec"]["volumes"]]
        assert [1, 1, 1, 1] == [volumes.count(mount["name"]) for mount in mounts]


def test_listing_needs_no_template_for_a_cpu_quota_or_an_assigned_user_id() -> None:
    pod = listing_pod(desired_of(cluster()).spec, [], 60)

    assert "cpu" in container_spec(pod)["resources"]["limits"]
    assert not set(ID_FIELDS) & set(pod["spec"]["securityContext"])


def test_probe_timings_apply_only_to_pods_that_have_the_probe() -> None:
    found = pods(podTemplates={"all": own(startupProbe={"failureThreshold": 900})})

    assert 900 == container_spec(found["member"])["startupProbe"]["failureThreshold"]
    assert "httpGet" in container_spec(found["member"])["startupProbe"]
    assert "startupProbe" not in container_spec(found["backup"])


@pytest.mark.parametrize(
    ("template", "message"),
    [
        ({"metadata": {"labels": {"fauna.dev/role": "x"}}}, "metadata.labels[fauna.dev/role]"),
        ({"spec": {"hostname": "x"}}, "spec.hostname"),
        ({"spec": {"volumes": [{"name": "data", "emptyDir": {}}]}}, "the volume data"),
        (own(args=["dev"]), "args of the container faunadb"),
        (own(livenessProbe={"exec": {}}), "livenessProbe.exec"),
        (own(volumeMounts=[{"name": "x", "mountPath": "/var/lib/faunadb/wal"}]), "a mount at"),
        *(
            (own(volumeMounts=[{"name": "x", "mountPath": path}]), "a mount at")
            for path in ("//etc/faunadb", "/tmp/../backups/", "var/./lib/faunadb", "/etc", "/")
        ),
        (own(volumeDevices=[{"name": "x", "devicePath": "/backups"}]), "volumeDevices of"),
        *(
            ({"spec": spec}, "a second container faunadb")
            for spec in (
                {"containers": [{"name": "faunadb"}, {"name": "faunadb", "command": ["sh"]}]},
                {"initContainers": [{"name": "faunadb"}]},
            )
        ),
        ({"spec": {"containers": {"name": "faunadb"}}}, "Expected `array`"),
        ({"spec": {"securityContext": None}}, "$.securityContext"),
        (own(env=[{"value": "1"}]), "missing required field `name`"),
    ],
)
def test_invalid_template_is_explained_and_delays_backups(template: Object, message: str) -> None:
    _, step = first_step(cluster(podTemplates={"all": template}))

    assert "InvalidPodTemplate" == step.blocked.reason
    assert "spec.podTemplates.all" in step.blocked.message
    assert message in step.blocked.message


@pytest.mark.parametrize("example", re.findall(r"```yaml\n(.*?)```", PAGE, re.DOTALL), ids=len)
def test_examples_in_the_manual_are_valid_and_change_a_pod(example: str) -> None:
    spec = load_yaml(example)["spec"]

    assert {""} == {template_error(desired_of(cluster(**spec)).spec, k) for k in KINDS}
    assert pods() != pods(**spec)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("field", "dry_run_error", "reason"),
    [
        ("hostname", "", "InvalidPodTemplate"),
        ("serviceAccountName", 'serviceaccount "x" not found', "InvalidPodTemplate"),
        (
            "serviceAccountName",
            "exceeded quota: q, requested: pods=1, used: pods=1, limited: pods=1",
            "AllMembersReady",
        ),
    ],
)
def test_invalid_template_restarts_no_member_and_a_lost_pod_uses_the_previous_one(
    field: str, dry_run_error: str, reason: str
) -> None:
    env = fake_cluster.new_environment(replicas=1)
    reconciler = ClusterReconciler(env, env, (fake_cluster.NAMESPACE, fake_cluster.NAME))
    asyncio.run(fake_cluster.converge(env, reconciler))
    key, valid = ("Pod", f"{fake_cluster.NAME}-1"), reason == "AllMembersReady"
    uid, resource = env.objects[key]["metadata"]["uid"], env.objects["FaunaCluster", key[1][:-2]]
    resource["spec"]["podTemplates"] = {"member": {"spec": {field: "x"}}}
    resource["metadata"]["generation"] += 1
    env.dry_run_error = dry_run_error

    asyncio.run(fake_cluster.converge(env, reconciler))
    assert reason == fake_cluster.conditions(env)["Ready"][1]
    assert valid == (uid != env.objects[key]["metadata"]["uid"])

    del env.objects[key]
    asyncio.run(fake_cluster.converge(env, reconciler))
    assert valid == ("x" == env.objects[key]["spec"].get(field))
