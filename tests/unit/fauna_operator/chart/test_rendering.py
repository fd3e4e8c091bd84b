"""Tests of the objects that the Helm chart renders for different values."""

import json
import re
import shutil
from pathlib import Path
from typing import Any

import pytest

from devcluster.release import VERSION
from devcluster.tool_versions import KUBERNETES_VERSION
from fauna_operator.render.workloads import with_early_eviction
from support.chart import (
    CHART,
    MONITORING,
    NAMESPACE,
    RELEASE,
    ROOT,
    Object,
    helm,
    names,
    notes,
    of_kind,
    render,
)
from support.yaml_text import load_yaml, load_yaml_documents

pytestmark = pytest.mark.tools

CRDS = sorted((ROOT / "crds").glob("*.yaml"))
SCHEMA = json.loads((CHART / "values.schema.json").read_text())


@pytest.fixture(scope="module")
def default() -> list[Object]:
    return render()


def test_helm_lint_passes() -> None:
    result = helm("lint", "--strict", "--kube-version", KUBERNETES_VERSION, str(CHART))
    assert (0, True) == (result.returncode, "0 chart(s) failed" in result.stdout), result.stdout


def test_startup_probe_allows_two_minutes(default: list[Object]) -> None:
    [deployment] = of_kind(default, "Deployment")
    [container] = deployment["spec"]["template"]["spec"]["containers"]
    startup, liveness = container["startupProbe"], container["livenessProbe"]
    assert liveness["httpGet"] == startup["httpGet"]
    assert 120 <= startup["periodSeconds"] * startup["failureThreshold"]


def test_operator_watches_its_own_namespace_by_default(default: list[Object]) -> None:
    assert {RELEASE, f"{RELEASE}-lease", f"{RELEASE}-lease-reader"} == names(default, "Role")
    assert {NAMESPACE} == {each["metadata"]["namespace"] for each in of_kind(default, "Role")}
    cluster_roles = {f"{NAMESPACE}-{RELEASE}-{each}" for each in ("nodes", "viewer", "editor")}
    assert cluster_roles == names(default, "ClusterRole")
    assert [f"--namespace={NAMESPACE}"] == namespace_arguments(default)
    assert not of_kind(render("rbac.nodes=false", "rbac.userRoles=false"), "ClusterRole")


def test_restrictions_become_arguments_of_the_operator() -> None:
    found = render("allowedImages[0]=registry.example/*", "allowedEndpoints[0]=s3://backups")

    [deployment] = of_kind(found, "Deployment")
    [container] = deployment["spec"]["template"]["spec"]["containers"]
    expected = {"--allowed-image=registry.example/*", "--allowed-endpoint=s3://backups"}
    assert expected <= set(container["args"])


def test_each_watched_namespace_gets_a_role() -> None:
    found = render("watchNamespaces[0]=shop", "watchNamespaces[1]=bank")

    roles = [each for each in of_kind(found, "Role") if each["metadata"]["name"] == RELEASE]
    assert ["shop", "bank"] == [each["metadata"]["namespace"] for each in roles]
    assert ["--namespace=shop", "--namespace=bank"] == namespace_arguments(found)
    subjects = [each["subjects"] for each in of_kind(found, "RoleBinding")]
    account = {"kind": "ServiceAccount", "name": RELEASE, "namespace": NAMESPACE}
    assert [[account]] * 3 == subjects[:-1]  # the last is for the readers of the Lease
    selectors = [
        each["spec"]["matchResources"]["namespaceSelector"]["matchExpressions"][0]["values"]
        for each in of_kind(found, "ValidatingAdmissionPolicyBinding")
    ]
    assert [["shop", "bank"]] * 3 == selectors


def test_users_can_read_only_the_operators_lease(default: list[Object]) -> None:
    [binding] = [e for e in default if any(s["kind"] == "Group" for s in e.get("subjects", ()))]
    name = binding["roleRef"]["name"]
    [[rule]] = [e["rules"] for e in of_kind(default, "Role") if e["metadata"]["name"] == name]

    assert ["system:authenticated"] == [each["name"] for each in binding["subjects"]]
    assert (["leases"], [RELEASE]) == (rule["resources"], rule["resourceNames"])
    assert ["get"] == rule["verbs"]


def test_watching_all_namespaces_uses_a_cluster_role() -> None:
    found = render("watchAllNamespaces=true")

    [role] = [each for each in of_kind(render(), "Role") if each["metadata"]["name"] == RELEASE]
    wide = {each["metadata"]["name"]: each["rules"] for each in of_kind(found, "ClusterRole")}
    assert role["rules"] == wide[f"{NAMESPACE}-{RELEASE}"]
    assert {f"{RELEASE}-lease", f"{RELEASE}-lease-reader"} == names(found, "Role")
    assert [] == namespace_arguments(found)
    bindings = of_kind(found, "ValidatingAdmissionPolicyBinding")
    assert ["matchResources" in each["spec"] for each in bindings] == [False] * 3


def namespace_arguments(objects: list[Object]) -> list[str]:
    [container] = pod(objects)["containers"]
    return [word for word in container["args"] if word.startswith("--namespace")]


def pod(objects: list[Object]) -> dict[str, Any]:
    [deployment] = of_kind(objects, "Deployment")
    spec: dict[str, Any] = deployment["spec"]["template"]["spec"]
    return spec


def test_pods_meet_the_restricted_pod_security_standard(default: list[Object]) -> None:
    spec = pod(default)
    [container] = spec["containers"]
    security = container["securityContext"]
    assert spec["securityContext"]["runAsNonRoot"]
    assert {"type": "RuntimeDefault"} == spec["securityContext"]["seccompProfile"]
    assert [False, True] == [
        security["allowPrivilegeEscalation"],
        security["readOnlyRootFilesystem"],
    ]
    assert {"drop": ["ALL"]} == security["capabilities"]
    assert {"cpu", "memory", "ephemeral-storage"} == set(container["resources"]["requests"])
    assert "memory" in container["resources"]["limits"]


def test_pods_have_no_fixed_user_unless_one_is_set(default: list[Object]) -> None:
    assert {"runAsNonRoot", "seccompProfile"} == set(pod(default)["securityContext"])
    security = pod(render("podSecurityContext.runAsUser=1000"))["securityContext"]
    assert (1000, True) == (security["runAsUser"], security["runAsNonRoot"])


def test_replicas_have_anti_affinity_and_a_disruption_budget(default: list[Object]) -> None:
    terms = pod(default)["affinity"]["podAntiAffinity"]
    terms = terms["preferredDuringSchedulingIgnoredDuringExecution"]
    keys = {each["podAffinityTerm"]["topologyKey"] for each in terms}
    assert {"kubernetes.io/hostname", "topology.kubernetes.io/zone"} == keys
    [budget] = of_kind(default, "PodDisruptionBudget")
    assert 1 == budget["spec"]["minAvailable"]
    assert not of_kind(render("replicas=1"), "PodDisruptionBudget")  # it would block every drain


def test_crds_match_the_source_and_are_kept_on_uninstall(default: list[Object]) -> None:
    found = {
        each["metadata"]["name"]: each for each in of_kind(default, "CustomResourceDefinition")
    }
    source = {each["metadata"]["name"]: each for p in CRDS for each in [load_yaml(p.read_text())]}
    assert set(source) == set(found)
    for name, crd in source.items():
        assert crd["spec"] == found[name]["spec"]
        annotations = found[name]["metadata"]["annotations"]
        assert "keep" == annotations["helm.sh/resource-policy"]
        assert "Prune=false" == annotations["argocd.argoproj.io/sync-options"]
    assert not of_kind(render("crds.install=false"), "CustomResourceDefinition")


def test_packaged_chart_includes_the_crds(tmp_path: Path) -> None:
    assert 0 == helm("package", str(CHART), "--destination", str(tmp_path)).returncode
    [package] = tmp_path.glob("fauna-operator-*.tgz")
    arguments = ("--namespace", NAMESPACE, "--kube-version", KUBERNETES_VERSION)
    result = [helm("template", RELEASE, str(of), *arguments).stdout for of in (CHART, package)]
    assert result[0] == result[1]
    assert "kind: CustomResourceDefinition" in result[1]


def test_chart_without_its_crds_fails(tmp_path: Path) -> None:
    copy = shutil.copytree(CHART, tmp_path / "chart", ignore=shutil.ignore_patterns("crds"))

    result = helm("template", RELEASE, str(copy), "--kube-version", KUBERNETES_VERSION)

    assert 1 == result.returncode
    assert "has no CRDs in files/crds" in result.stderr


def test_digest_overrides_tag_and_tag_defaults_to_app_version() -> None:
    digest = "sha256:" + 64 * "a"
    images = [
        pod(render(*settings))["containers"][0]["image"]
        for settings in (
            ["image.repository=r.example/op"],
            ["image.repository=r.example/op", "image.tag=v2"],
            ["image.repository=r.example/op", "image.tag=v2", f"image.digest={digest}"],
        )
    ]
    assert [f"r.example/op:{VERSION}", "r.example/op:v2", f"r.example/op@{digest}"] == images


def test_admission_policies_need_kubernetes_1_30_and_are_optional(default: list[Object]) -> None:
    protect = {
        f"{NAMESPACE}-{RELEASE}-protect-{what}" for what in ("clusters", "claims", "backups")
    }
    assert protect == names(default, "ValidatingAdmissionPolicy")
    assert not of_kind(render(kubernetes="1.29.5"), "ValidatingAdmissionPolicy")
    assert not of_kind(render("admissionPolicies.enabled=false"), "ValidatingAdmissionPolicy")
    one = render("admissionPolicies.protectClaims=false", "admissionPolicies.protectBackups=false")
    assert {f"{NAMESPACE}-{RELEASE}-protect-clusters"} == names(one, "ValidatingAdmissionPolicy")


def test_namespace_controller_can_be_exempted_from_policies() -> None:
    policies = of_kind(
        render("admissionPolicies.exemptNamespaceController=true"), "ValidatingAdmissionPolicy"
    )
    expression = (
        "request.userInfo.username != 'system:serviceaccount:kube-system:namespace-controller'"
    )
    condition = {"name": "not-with-its-namespace", "expression": expression}
    assert [[condition]] * 3 == [each["spec"]["matchConditions"] for each in policies]
    default = of_kind(render(), "ValidatingAdmissionPolicy")
    assert not [each for each in default if "matchConditions" in each["spec"]]


def test_pvc_policy_exempts_the_operator_and_quarantined_pvcs() -> None:
    policies = of_kind(render(), "ValidatingAdmissionPolicy")
    [claims] = [each["spec"] for each in policies if each["metadata"]["name"].endswith("claims")]
    [rule] = claims["matchConstraints"]["resourceRules"]
    assert [[""], ["DELETE"], ["persistentvolumeclaims"]] == [
        rule[key] for key in ("apiGroups", "operations", "resources")
    ]
    selector = [{"key": "fauna.dev/cluster", "operator": "Exists"}]
    assert selector == claims["matchConstraints"]["objectSelector"]["matchExpressions"]
    [validation] = claims["validations"]
    assert f"'system:serviceaccount:{NAMESPACE}:{RELEASE}'" in validation["expression"]
    assert "['fauna.dev/quarantined'] == 'true'" in validation["expression"]


def test_variables_volumes_and_sidecars_are_added_to_the_pod() -> None:
    kinds = ("Env", "Volumes", "VolumeMounts", "Containers", "InitContainers")
    found = render(*(f"extra{kind}[0].name=extra" for kind in kinds))

    pod = of_kind(found, "Deployment")[0]["spec"]["template"]["spec"]
    own = pod["containers"][0]
    lists = (own["env"], pod["containers"])
    assert [(True, "extra")] * 2 == [(len(each) > 1, each[-1]["name"]) for each in lists]
    assert [{"name": "extra"}] == pod["initContainers"] == pod["volumes"] == own["volumeMounts"]


def test_existing_service_account_gets_the_roles_and_passes_the_policies() -> None:
    found = render(
        "serviceAccount.create=false", "serviceAccount.name=mine", "rbac.leaseReaders=null"
    )

    pod = of_kind(found, "Deployment")[0]["spec"]["template"]["spec"]
    subjects = {subject["name"] for each in found for subject in each.get("subjects", ())}
    assert ("mine", {"mine"}) == (pod["serviceAccountName"], subjects)
    assert not of_kind(found, "ServiceAccount")
    assert f"system:serviceaccount:{NAMESPACE}:mine" in json.dumps(found)


def test_scheduling_values_and_metadata_reach_the_pod() -> None:
    found = render(
        *("nodeSelector.disk=fast", "tolerations[0].key=a", "tolerations[0].operator=Exists"),
        *("priorityClassName=high", "image.pullSecrets[0]=registry"),
        *("podLabels.team=data", "podAnnotations.note=x"),
        *("topologySpreadConstraints[0].maxSkew=1", "affinity.nodeAffinity.x=y"),
    )
    spec = pod(found)
    assert {"disk": "fast"} == spec["nodeSelector"]
    assert [{"key": "a", "operator": "Exists"}, *with_early_eviction({})["tolerations"]] == spec[
        "tolerations"
    ]
    assert ["high", [{"name": "registry"}]] == [
        spec["priorityClassName"],
        spec["imagePullSecrets"],
    ]
    assert [{"maxSkew": 1}] == spec["topologySpreadConstraints"]
    assert {"nodeAffinity": {"x": "y"}} == spec["affinity"]
    [deployment] = of_kind(found, "Deployment")
    metadata = deployment["spec"]["template"]["metadata"]
    assert ["data", "x"] == [metadata["labels"]["team"], metadata["annotations"]["note"]]
    assert deployment["spec"]["selector"]["matchLabels"].items() <= metadata["labels"].items()


def test_monitoring_objects_are_rendered_when_their_apis_exist(default: list[Object]) -> None:
    assert not of_kind(default, "PodMonitor")
    found = render(apis=MONITORING)
    assert {RELEASE, f"{RELEASE}-members", f"{RELEASE}-archivers"} == names(found, "PodMonitor")
    [operator] = of_kind(found, "PodMonitor")[0]["spec"]["podMetricsEndpoints"]
    assert operator["honorLabels"], "alerts must name the cluster's namespace, not the operator's"
    assert {RELEASE} == names(found, "PrometheusRule")
    labelled = of_kind(render("monitoring.labels.release=main", apis=MONITORING), "PodMonitor")
    assert ["main"] * 3 == [each["metadata"]["labels"]["release"] for each in labelled]
    never = render(
        "monitoring.podMonitor=false", "monitoring.prometheusRule=false", apis=MONITORING
    )
    assert not [*of_kind(never, "PodMonitor"), *of_kind(never, "PrometheusRule")]
    [rule] = of_kind(
        render("monitoring.runbooks=https://example.org/a", apis=MONITORING), "PrometheusRule"
    )
    urls = {each["annotations"]["runbook_url"] for each in rule["spec"]["groups"][0]["rules"]}
    assert all(url.startswith("https://example.org/a/Fauna") for url in urls)


def test_dashboard_config_map_has_the_grafana_label() -> None:
    _images, found = of_kind(render("monitoring.dashboard=true"), "ConfigMap")
    assert "1" == found["metadata"]["labels"]["grafana_dashboard"]
    assert {"cluster.json"} == set(found["data"])
    assert "FaunaCluster" == json.loads(found["data"]["cluster.json"])["title"]


REFUSED = [
    ("replicas=0", "at '/replicas': minimum: got 0, want 1"),
    ("replicas=many", "at '/replicas': got string, want integer"),
    ("replica=2", "additional properties 'replica' not allowed"),
    ("image.pullPolicy=Sometimes", "at '/image/pullPolicy'"),
    ("image.digest=sha256:1", "at '/image/digest'"),
    ("image.repository=r.example:5000/op:v2", "at '/image/repository'"),
    ("memberImage.repository=r.example/db:v2", "at '/memberImage/repository'"),
    ("watchNamespaces[0]=Shop", "at '/watchNamespaces/0'"),
    ("monitoring.podMonitor=Perhaps", "at '/monitoring/podMonitor'"),
    ("monitoring.scrapeInterval=often", "at '/monitoring/scrapeInterval'"),
    ("watchAllNamespaces=true,watchNamespaces[0]=a", "leave watchNamespaces empty"),
]


@pytest.mark.parametrize(("setting", "message"), REFUSED, ids=lambda given: str(given)[:30])
def test_invalid_values_are_rejected(setting: str, message: str) -> None:
    with pytest.raises(ValueError, match=message.replace("(", r"\(")):
        render(setting)


def test_names_that_look_like_numbers_or_booleans_stay_strings() -> None:
    """A namespace or release may be named `no`, `on` or `123`."""
    arguments = (*("template", "123", str(CHART), "--namespace", "no"), "--set", "enabled=true")
    settings = ("watchNamespaces={on,1e3}", "image.pullSecrets={123}", "priorityClassName=123")
    result = helm(
        *(*arguments, "--kube-version", KUBERNETES_VERSION, "--api-versions", MONITORING[0]),
        *(word for each in settings for word in ("--set-string", each)),
    )
    assert 0 == result.returncode, result.stderr
    objects = load_yaml_documents(result.stdout)
    [deployment] = of_kind(objects, "Deployment")
    pod = deployment["spec"]["template"]["spec"]
    assert ["123", "123", [{"name": "123"}]] == [
        *(pod["serviceAccountName"], pod["priorityClassName"], pod["imagePullSecrets"])
    ]
    assert {"no", "on", "1e3"} == {
        each["metadata"]["namespace"] for each in of_kind(objects, "Role")
    }
    for each in objects:
        metadata = each["metadata"]
        rendered_names = [
            metadata["name"],
            metadata.get("namespace", ""),
            *metadata.get("labels", {}).values(),
        ]
        assert {str} == {type(name) for name in rendered_names}, each
        for subject in each.get("subjects", ()):
            if subject["kind"] == "ServiceAccount":
                assert ["123", "no"] == [subject["name"], subject["namespace"]]


def test_every_value_is_described() -> None:
    values = load_yaml((CHART / "values.yaml").read_text())
    properties = SCHEMA["properties"]
    assert set(values) == set(properties) - {"enabled", "global"}  # for parent charts
    for name, given in values.items():
        assert properties[name]["description"].endswith(".")
        if isinstance(given, dict) and "properties" in properties[name]:
            inner = properties[name]["properties"]
            assert set(given) == set(inner), name
            assert all(each["description"].endswith(".") for each in inner.values()), name


@pytest.mark.parametrize(
    ("setting", "expected"),
    [
        ("replicas=2", f"watches {NAMESPACE}."),
        ("watchAllNamespaces=true", "watches all namespaces."),
        ("watchAllNamespaces=true", "manages its own namespace and others"),
        (f"watchNamespaces={{shop,{NAMESPACE}}}", "manages its own namespace and others"),
        ("crds.install=false", "apply the files in crds/ yourself"),
        ("rbac.nodes=false", "nodes cannot be listed"),
        ("replicas=1", "nothing is repaired"),
    ],
)
def test_install_notes_explain_the_chosen_values(
    setting: str, expected: str, tmp_path: Path
) -> None:
    assert expected in notes(CHART, tmp_path, "--set", setting)


@pytest.mark.parametrize(
    "version", ["0.2.0+4fda46fd8c4e", "1.0.0-rc-", f"1.0.0-{'a' * 41}.b+{'c' * 40}"]
)
def test_every_chart_version_gives_valid_labels(version: str, tmp_path: Path) -> None:
    """Flux appends a digest to the version. The last one has a dot where it is cut."""
    versions = (f"--version={version}", f"--app-version={version}")
    helm("package", str(CHART), *versions, f"--destination={tmp_path}").check_returncode()
    (package,) = tmp_path.glob("*.tgz")

    result = helm("template", RELEASE, str(package), "--kube-version", KUBERNETES_VERSION)

    objects = load_yaml_documents(result.stdout)
    values = {value for each in objects for value in each["metadata"].get("labels", {}).values()}
    assert any(value.startswith(f"fauna-operator-{version[:5]}") for value in values)
    for value in values:
        assert re.fullmatch(r"[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?", value)
