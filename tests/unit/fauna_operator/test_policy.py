"""Tests that the settings reach the controllers as a policy, and never through a global."""

import ast
import dataclasses
import importlib
import inspect
import pkgutil
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

import fauna_operator
from fauna_operator.manager.manager import _work_queue
from fauna_operator.policy import OperatorPolicy
from fauna_operator.render.restrictions import Restrictions
from fauna_operator.runtime.change_tracker import ChangeTracker
from fauna_operator.runtime.metrics import Metrics
from fauna_operator.settings import Settings

MODULES = [each.name for each in pkgutil.walk_packages(fauna_operator.__path__, "fauna_operator.")]


def test_settings_become_the_policy_and_the_member_image_is_allowed() -> None:
    settings = Settings(
        member_image="db:1",
        allowed_images=("r/*",),
        allowed_endpoints=("s3://b",),
        pod_namespace="ops",
    )

    restrictions = Restrictions(("db:1", "r/*"), ("s3://b",))
    release = "default/fauna-operator"
    assert OperatorPolicy("db:1", restrictions, "ops", release=release) == settings.policy


def test_every_image_is_allowed_without_patterns() -> None:
    assert Restrictions() == Settings(member_image="db:1").policy.restrictions


def test_every_controller_receives_the_policy() -> None:
    unused: Any = None
    policy = OperatorPolicy(namespace="ops")
    factories = _work_queue(unused, unused, Metrics(), ChangeTracker(), policy)._factories

    received = {kind: factory(("default", "orders"))._policy for kind, factory in factories.items()}

    assert dict.fromkeys(factories, policy) == received


@pytest.mark.slow
def test_no_module_has_a_mutable_record_or_assigns_to_a_global() -> None:
    found = []
    for module in map(importlib.import_module, MODULES):
        names = [name for name, value in vars(module).items() if is_mutable_record(value)]
        names += assignments_to_globals(inspect.getsource(module))
        found += [f"{module.__name__}: {name}" for name in names]

    assert [] == found


@pytest.mark.parametrize("line", ["global limit", "LIMITS.images = ()", "LIMITS['a'].count += 1"])
def test_each_form_of_assignment_to_a_global_is_detected(line: str) -> None:
    assert list(assignments_to_globals(line))


def is_mutable_record(value: Any) -> bool:
    if isinstance(value, msgspec.Struct):
        return not value.__struct_config__.frozen
    return dataclasses.is_dataclass(type(value)) and not value.__dataclass_params__.frozen


def assignments_to_globals(source: str) -> Iterator[str]:
    """Yield each `global` statement, and each assigned part of a name in capitals."""
    for node in ast.walk(ast.parse(source)):
        is_part = isinstance(node, ast.Attribute | ast.Subscript)
        if isinstance(node, ast.Global):
            yield ast.unparse(node)
        elif is_part and not isinstance(node.ctx, ast.Load):
            root = node.value
            while isinstance(root, ast.Attribute | ast.Subscript):
                root = root.value
            if isinstance(root, ast.Name) and root.id.isupper():
                yield ast.unparse(node)
