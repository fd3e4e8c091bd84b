"""Tests of the objects that the chart fauna-cluster renders for different values."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from devcluster.tool_versions import KUBERNETES_VERSION
from generate_crds import RESOURCES, Schema, root_schema
from support.chart import ROOT, Object, helm, notes, of_kind, render
from support.manual import manifests
from support.yaml_text import load_yaml_documents

pytestmark = pytest.mark.tools

CHART = ROOT / "charts/fauna-cluster"
GUIDE = "docs/how-to/create-cluster.md"
STORE = {"s3": {"bucket": "backups", "credentials": {"secretName": "s3"}}}
SCHEMAS = {each.kind: root_schema(each)["properties"]["spec"] for each in RESOURCES}


def arguments(values: Object) -> list[str]:
    return [f"--set-json={name}={json.dumps(value)}" for name, value in values.items()]


def rendered(values: Object, *options: str, chart: Path = CHART) -> list[Object]:
    version = f"--kube-version={KUBERNETES_VERSION}"
    result = helm("template", "orders", str(chart), version, *arguments(values), *options)
    if result.returncode:
        raise ValueError(result.stderr)
    return load_yaml_documents(result.stdout)


def specs(**values: object) -> dict[str, Object]:
    """Return the spec of each kind, without the objects of the test."""
    return {each["kind"]: each.get("spec") for each in rendered(values, "--no-hooks")}


def fields(value: object, schema: Schema) -> Iterator[tuple[object, Schema]]:
    """Yield each value with its schema. Raises KeyError for a field that the CRD lacks."""
    yield value, schema
    if isinstance(value, dict) and "properties" in schema:
        assert set(schema.get("required", ())) <= value.keys()
        for name, inner in value.items():
            yield from fields(inner, schema["properties"][name])
    elif isinstance(value, list):
        for inner in value:
            yield from fields(inner, schema["items"])


def sample(schema: Schema, leaf: object) -> object:
    """Return a value that has every field of a schema, each set to `leaf`."""
    inner = schema.get("properties", {})
    return {name: sample(each, leaf) for name, each in inner.items()} or leaf


def test_bucket_and_secret_give_backups_an_archive_and_a_restore() -> None:
    assert {
        "FaunaCluster": {
            "storage": {"size": "20Gi"},
            "backup": {"storeRef": {"name": "orders"}, "archive": {"enabled": True}},
            "bootstrap": {"existingBackups": "Restore"},
        },
        "FaunaObjectStore": STORE,
        "FaunaScheduledBackup": {
            "schedule": "@daily",
            "template": {"spec": {"clusterRef": {"name": "orders"}}},
        },
    } == specs(objectStore=STORE)


def test_cluster_without_a_store_has_nothing_that_needs_one() -> None:
    assert {"FaunaCluster": {"storage": {"size": "20Gi"}}} == specs()


def test_existing_store_gets_the_schedule_and_the_archive() -> None:
    found = specs(cluster={"backup": {"storeRef": {"name": "shared"}}})

    assert {"FaunaCluster", "FaunaScheduledBackup"} == found.keys()
    expected = {"storeRef": {"name": "shared"}, "archive": {"enabled": True}}
    assert expected == found["FaunaCluster"]["backup"]


@pytest.mark.parametrize("leaf", [False, 0, "", 30_000_000, "no", "1e3", "{{ a }}\n---\n"])
def test_every_field_of_every_spec_passes_through_unchanged(leaf: object) -> None:
    kinds = "FaunaCluster", "FaunaObjectStore", "FaunaScheduledBackup", "FaunaDatabase"
    given = {kind: sample(SCHEMAS[kind], leaf) for kind in kinds}
    given["FaunaCluster"]["image"]["pullSecrets"] = []  # The test's pod iterates over them.
    cluster, store, schedule, database = given.values()

    assert given == specs(
        cluster=cluster, objectStore=store, scheduledBackup=schedule, databases={"a": database}
    )


def test_values_of_the_guide_match_the_crds_and_repeat_no_default() -> None:
    [fields_of_guide], [databases] = (
        manifests(GUIDE, heading) for heading in ("Set any field", "Add databases")
    )
    objects = rendered({"objectStore": STORE} | fields_of_guide | databases)

    for each in objects:
        if each["kind"] in SCHEMAS:
            for value, schema in fields(each["spec"], SCHEMAS[each["kind"]]):
                assert schema.get("default") != value, schema["description"]
    [files] = of_kind(objects, "ConfigMap")
    assert databases["schemas"]["store"] == files["data"]
    reference = of_kind(objects, "FaunaDatabase")[0]["spec"]["schema"]["configMapRef"]
    assert files["metadata"]["name"] == reference["name"]


def test_changed_schema_changes_its_database() -> None:
    first, second = (
        specs(databases={"my-shop": {}}, schemas={"my-shop": {"a.fsl": text}})["FaunaDatabase"]
        for text in ("collection A {}", "collection B {}")
    )

    assert "my_shop" == first["name"]
    assert first["schema"] != second["schema"]


@pytest.mark.parametrize(
    ("is_protected", "others"),
    [(False, set()), (True, {"FaunaCluster", "FaunaObjectStore", "FaunaScheduledBackup"})],
)
def test_helm_deletes_no_database_and_nothing_that_a_protected_cluster_needs(
    is_protected: bool, others: set[str]
) -> None:
    values = {
        "objectStore": STORE,
        "cluster": {"deletionProtection": is_protected},
        "databases": {"retained": {}, "deleted": {"deletionPolicy": "Delete"}},
    }

    kept = {
        (each["kind"], each["metadata"]["name"])
        for each in rendered(values, "--no-hooks")
        if each["metadata"].get("annotations", {}).get("helm.sh/resource-policy") == "keep"
    }

    assert {("FaunaDatabase", "deleted"), *((kind, "orders") for kind in others)} == kept


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"replicas": 5}, "replicas"),
        ({"schemas": {"shpo": {"a.fsl": ""}}}, "schemas.shpo belongs to no database"),
        ({"databases": {"a": {}}, "schemas": {"a": {"main": ""}}}, "main"),
        (
            {
                "databases": {"a": {"schema": {"configMapRef": {"name": "b"}}}},
                "schemas": {"a": {"a.fsl": ""}},
            },
            "has two schemas",
        ),
    ],
)
def test_mistake_is_refused(values: Object, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        rendered(values)


def test_helm_test_can_delete_only_its_own_database() -> None:
    given = {"name": "shop", "endpoint": "https://db.example.com"}
    members = {"repository": "r.example/faunadb", "tag": "1", "pullSecrets": ["pull"]}

    objects = rendered({"test": {"database": given}, "cluster": {"image": members}})

    [database], [pod] = of_kind(objects, "FaunaDatabase"), of_kind(objects, "Pod")
    assert "fauna_helm_test" == database["spec"]["name"]
    assert given["endpoint"] == database["spec"]["endpoint"]
    assert "r.example/faunadb:1" == pod["spec"]["containers"][0]["image"]
    assert [{"name": "pull"}] == pod["spec"]["imagePullSecrets"]


def test_operator_chart_records_the_image_in_each_watched_namespace() -> None:
    objects = render("crds.install=false", "watchNamespaces={a,b}", "memberImage.tag=v1")

    found = {each["metadata"]["namespace"]: each["data"] for each in of_kind(objects, "ConfigMap")}

    assert dict.fromkeys("ab", {"memberImage": "faunadb:v1"}) == found  # noqa: RUF024


def test_chart_works_as_a_subchart(tmp_path: Path) -> None:
    shutil.copytree(CHART, tmp_path / "charts/fauna-cluster")
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")

    objects = rendered({"fauna-cluster": {"name": "db"}, "global": {"a": 1}}, chart=tmp_path)

    assert ["db"] == [each["metadata"]["name"] for each in of_kind(objects, "FaunaCluster")]


NO_ARCHIVE = {"objectStore": STORE, "cluster": {"backup": {"archive": {"enabled": False}}}}


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, "is NOT PROTECTED: FaunaCluster fauna-operator has no backups"),
        ({"objectStore": STORE}, "is PROTECTED by"),
        ({"objectStore": STORE, "scheduledBackup": None}, "No backups are scheduled"),
        ({"objectStore": {"pvc": {"claimName": "nas"}}}, "is NOT PROTECTED against the loss"),
        (NO_ARCHIVE, "is PARTLY PROTECTED"),
        (NO_ARCHIVE | {"scheduledBackup": {"paused": True}}, "is NOT PROTECTED"),
        ({"cluster": {"replicas": 1}}, "tolerates no failure"),
    ],
)
def test_notes_state_whether_the_data_is_protected(
    values: Object, expected: str, tmp_path: Path
) -> None:
    assert expected in notes(CHART, tmp_path, *arguments(values))
