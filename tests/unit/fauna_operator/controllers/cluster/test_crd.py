"""Tests that the FaunaCluster CRD and the operator's model of it agree."""

import asyncio
from pathlib import Path
from typing import Any, get_args

import msgspec

from fauna_operator.controllers.cluster.reconciler import ClusterReconciler
from fauna_operator.model import Desired, Spec
from fauna_operator.model.api.markers import RESOLVED
from support.k8s.fake_cluster import NAME, converge, new_environment
from support.yaml_text import load_yaml, load_yaml_documents

ROOT = Path(__file__).parents[5]
CRD = load_yaml((ROOT / "crds/faunaclusters.yaml").read_text())
SCHEMA = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]


def with_defaults(schema: dict[str, Any], value: Any) -> Any:
    """Apply schema defaults as the API server does, from the outermost object inward."""
    if schema.get("type") != "object" or "properties" not in schema:
        return value
    filled = dict(value)
    for key, inner in schema["properties"].items():
        if key not in filled and "default" in inner:
            filled[key] = inner["default"]
        if key in filled:
            filled[key] = with_defaults(inner, filled[key])
    return filled


def test_crd_and_model_have_same_defaults() -> None:
    minimal = {"storage": {"size": "1Gi"}}

    assert msgspec.convert(minimal, Spec) == msgspec.convert(
        with_defaults(SCHEMA["spec"], minimal), Spec
    )


def test_crd_and_model_have_same_spec_fields() -> None:
    assert fields(Spec) == properties(SCHEMA["spec"])


def fields(struct: Any, prefix: str = "") -> set[str]:
    found = set()
    for field in msgspec.structs.fields(struct):
        if RESOLVED in get_args(field.type):
            continue
        found.add(prefix + field.encode_name)
        for kind in structs(field.type):
            found |= fields(kind, f"{prefix}{field.encode_name}.")
    return found


def structs(annotation: Any) -> list[type]:
    """Return the Structs in a type, which may be optional, annotated or a map."""
    if isinstance(annotation, type) and issubclass(annotation, msgspec.Struct):
        return [annotation]
    return [each for inner in get_args(annotation) for each in structs(inner)]


def properties(schema: dict[str, Any], prefix: str = "") -> set[str]:
    found = set()
    element = schema.get("additionalProperties") or schema.get("items") or schema
    for key, inner in element.get("properties", {}).items():
        found |= {prefix + key, *properties(inner, f"{prefix}{key}.")}
    return found


def test_example_manifests_parse() -> None:
    for path in sorted((ROOT / "examples").glob("*.yaml")):
        for document in load_yaml_documents(path.read_text()):
            if document["kind"] == "FaunaCluster":
                metadata = {"namespace": "default", "uid": "u", **document["metadata"]}
                assert Desired.from_resource({**document, "metadata": metadata}).spec.storage.size


def test_crd_declares_every_status_field() -> None:
    """The API server prunes undeclared fields."""
    env = new_environment()
    asyncio.run(converge(env, ClusterReconciler(env, env, ("default", NAME))))
    written = env.objects["FaunaCluster", NAME]["status"]

    assert set() == set(written) - set(SCHEMA["status"]["properties"])
