"""The plugin's typed reads and changes of specs."""

from typing import Any, get_args, get_type_hints

from fauna_plugin.specs import SpecPatch, backup_spec
from support.k8s.fake_kubectl import schema


def assert_declared(fields: dict[str, Any], declared: Any) -> None:
    for name, kind in fields.items():
        field = declared["properties"][name]
        if field["type"] == "object":
            keys, value = get_args(kind)
            assert_declared(dict.fromkeys(get_args(keys), value), field)


def test_every_field_of_a_patch_is_in_the_crd() -> None:
    assert_declared(get_type_hints(SpecPatch), schema("cluster")["properties"]["spec"])


def test_value_from_a_newer_crd_does_not_hide_the_other_fields() -> None:
    spec = backup_spec({"spec": {"clusterRef": {"name": "a"}, "verify": "Later", "keep": True}})

    assert ("a", True) == (spec.cluster_ref.name, spec.keep)
