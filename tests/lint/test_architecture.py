"""The call stacks in ARCHITECTURE.md name methods that exist."""

import ast
import re

import pytest

from stage_runner import ROOT

STACKS = re.findall(r"```stack\n(.*?)```", (ROOT / "ARCHITECTURE.md").read_text(), re.DOTALL)
FRAMES = [tuple(line.split()) for stack in STACKS for line in stack.splitlines()]


def test_architecture_has_its_stacks() -> None:
    assert 5 == len(STACKS)


@pytest.mark.parametrize(("name", "path"), FRAMES)
def test_method_of_a_stack_is_defined_in_its_file(name: str, path: str) -> None:
    module = ast.parse((ROOT / "database/faunadb" / path).read_text())
    methods = [
        f"{owner.name}.{method.name}"
        for owner in module.body
        if isinstance(owner, ast.ClassDef)
        for method in owner.body
        if isinstance(method, ast.FunctionDef)
    ]

    assert name in methods
