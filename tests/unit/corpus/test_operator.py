"""The Kubernetes objects and the results of Jobs that each release left, read by this operator."""

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml

from corpus import layout
from corpus.kubernetes import Moment, Replay, moments, write
from corpus.layout import ALL, CURRENT, REWRITE_HINT, ROOT, Corpus, is_contained
from fauna_operator.model import names
from fauna_operator.model.api.common import as_json, decode_status
from generate_crds import RESOURCES
from support.job_results import CONTRACT

KINDS = {resource.kind: resource for resource in RESOURCES}
DEFINITIONS = [
    yaml.load(path.read_text(), yaml.CSafeLoader)["spec"] for path in (ROOT / "crds").glob("*.yaml")
]
SCHEMAS = {
    (each["names"]["kind"], f"{each['group']}/{version['name']}"): version["schema"]
    for each in DEFINITIONS
    for version in each["versions"]
    if version["served"]
}


@pytest.fixture(params=ALL, ids=str)
def stored(request: pytest.FixtureRequest, tmp_path: Path) -> list[Moment]:
    return moments(request.param, tmp_path)


def custom_resources(stored: list[Moment]) -> list[dict[str, Any]]:
    objects = [each for moment in stored for each in moment["objects"]]
    return [each for each in objects if each.get("apiVersion", "").startswith(names.GROUP)]


def violations(value: Any, schema: dict[str, Any], path: str) -> Iterator[str]:
    """Yield the fields that the API server would drop, miss or refuse for their enum."""
    if value not in schema.get("enum", [value]):
        yield f"{path} cannot be {value}"
    if isinstance(value, list):
        for each in value:
            yield from violations(each, schema.get("items", {}), path)
    elif isinstance(value, dict) and "properties" in schema:
        yield from (f"{path}.{key} is required" for key in {*schema.get("required", ())} - {*value})
        for key, each in value.items():
            if key in schema["properties"]:
                yield from violations(each, schema["properties"][key], f"{path}.{key}")
            elif not schema.get("x-kubernetes-preserve-unknown-fields"):
                yield f"{path}.{key} is unknown"


def summary(status: dict[str, Any]) -> dict[str, Any]:
    conditions = {each["type"]: each["status"] for each in status["conditions"]}
    return conditions | {key: status[key] for key in ("clusterID", "incarnation", "role")}


def test_every_kind_is_stored_with_a_status(tmp_path: Path) -> None:
    found = custom_resources(moments(CURRENT, tmp_path))

    assert KINDS.keys() == {each["kind"] for each in found if each.get("status")}, REWRITE_HINT


@pytest.mark.slow
def test_objects_can_be_written_for_the_next_version(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(layout, "FOLDER", tmp_path / "corpus")
    CURRENT.folder.mkdir(parents=True)

    write(CURRENT)

    found = custom_resources(moments(CURRENT, tmp_path / "unpacked"))
    assert KINDS.keys() == {each["kind"] for each in found}


def test_objects_are_valid_for_the_present_definitions(stored: list[Moment]) -> None:
    for each in custom_resources(stored):
        schema = SCHEMAS[each["kind"], each["apiVersion"]]["openAPIV3Schema"]

        assert [] == list(violations(each, schema, each["kind"]))


def test_objects_are_decoded_without_losing_a_field(stored: list[Moment]) -> None:
    for each in custom_resources(stored):
        resource = KINDS[each["kind"]]

        msgspec.convert(each["spec"], resource.spec)
        status = decode_status(each["status"], resource.status)
        encoded = as_json(status) if isinstance(status, msgspec.Struct) else status
        given = {key: value for key, value in each["status"].items() if value}  # not the defaults
        assert is_contained(given, encoded), encoded


def test_new_operator_keeps_the_clusters_as_they_are(stored: list[Moment]) -> None:
    for moment in stored:
        site = Replay.of(moment)
        before = summary(site.status)

        asyncio.run(site.reconcile(rounds=3))

        assert site.reads > 0
        assert [] == [each for each in site.log if each.startswith(("create", "delete", "post"))]
        assert is_contained(before, summary(site.status)), site.status


def test_job_results_of_this_version_are_those_of_the_contract() -> None:
    assert CURRENT.read("job_results") == CONTRACT, REWRITE_HINT


@pytest.mark.parametrize("corpus", ALL, ids=str)
def test_job_results_keep_their_fields_and_types(corpus: Corpus) -> None:
    """The operator is tested against the contract, so it must describe every release."""
    for name, result in corpus.read("job_results").items():
        types = {key: type(each) for key, each in CONTRACT[name].items()}

        assert {key: type(each) for key, each in result.items()}.items() <= types.items(), name
