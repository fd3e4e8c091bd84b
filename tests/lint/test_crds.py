"""Checks that the CRDs match the API types, and of the generator's rules."""

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any

import msgspec
import pytest

from fauna_operator.model.api.markers import OPTIONAL, REQUIRED, CustomResource, Length, Range
from generate_crds import CHART_CRDS, CRDS, RESOURCES, render, schema_of
from support.yaml_text import load_yaml


class Sample(msgspec.Struct, rename="camel"):
    plain_name: str
    """A description
    on two lines."""

    count: Annotated[int, Range(min=1)] = 3
    """A default."""

    tags: Annotated[tuple[str, ...], Length(max=1), OPTIONAL] = ()
    """A default that only the operator applies."""

    mode: Annotated[str, REQUIRED] = ""
    """A default that users cannot rely on."""


class Undescribed(msgspec.Struct):
    size: int


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda resource: resource.kind)
def test_generated_crd_is_up_to_date(resource: CustomResource) -> None:
    committed = {(folder / f"{resource.plural}.yaml").read_text() for folder in (CRDS, CHART_CRDS)}

    assert {render(resource)} == committed, "run `make references`"


@pytest.mark.parametrize("folder", [CRDS, CHART_CRDS], ids=["crds", "chart"])
def test_every_crd_is_generated(folder: Path) -> None:
    assert {each.plural for each in RESOURCES} == {path.stem for path in folder.iterdir()}


@pytest.mark.parametrize("resource", RESOURCES, ids=lambda resource: resource.kind)
def test_kind_is_neither_in_all_nor_in_a_category_that_hides_a_short_name(
    resource: CustomResource,
) -> None:
    """Kubectl expands a category before it resolves short names, also for `kubectl delete`."""
    names = load_yaml((CRDS / f"{resource.plural}.yaml").read_text())["spec"]["names"]
    forbidden = {"all", *(each.short_name for each in RESOURCES)}

    assert set() == forbidden.intersection(names.get("categories", ()))


def test_field_without_a_description_is_rejected() -> None:
    with pytest.raises(TypeError, match=r"Undescribed\.size has no description"):
        schema_of(Undescribed, defaults=True)


def test_docstring_default_and_markers_become_the_schema() -> None:
    schema = schema_of(Sample, defaults=True)

    assert ["plainName", "mode"] == schema["required"]
    assert "A description on two lines." == schema["properties"]["plainName"]["description"]
    assert {"type": "integer", "minimum": 1, "default": 3, "description": "A default."} == (
        schema["properties"]["count"]
    )
    assert "default" not in schema["properties"]["tags"]


def test_markers_do_not_restrict_decoding() -> None:
    stored = {"plainName": "a", "count": 0, "tags": ["b", "c"]}

    assert Sample("a", 0, ("b", "c")) == msgspec.convert(stored, Sample)


def undescribed_fields(schema: dict[str, Any], path: str = "") -> Iterator[str]:
    """Yield the path of each field of a CRD schema that has no description."""
    for name, field in schema.get("items", schema).get("properties", {}).items():
        # The API server does not allow a description of `metadata`.
        if not field.get("description") and f"{path}.{name}" != ".metadata":
            yield f"{path}.{name}"
        yield from undescribed_fields(field, f"{path}.{name}")


@pytest.mark.parametrize("path", sorted(CRDS.glob("*.yaml")), ids=lambda path: path.stem)
def test_every_crd_field_has_a_description(path: Path) -> None:
    for version in load_yaml(path.read_text())["spec"]["versions"]:
        assert [] == list(undescribed_fields(version["schema"]["openAPIV3Schema"]))


def test_nested_field_without_description_is_detected() -> None:
    members = {"description": "The members.", "items": {"properties": {"name": {}}}}

    assert [".members.name"] == list(undescribed_fields({"properties": {"members": members}}))
