"""Checks that every rule in docs/internals/safety.md names tests that exist."""

import re
from pathlib import Path

import pytest

from mutation import MUTATIONS

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/internals/safety.md").read_text()
RULE = re.compile(r"^### Rule (M?\d+): .*?^Tests:\n\n((?:- [^\n]*\n)*)", re.MULTILINE | re.DOTALL)
TESTS_BY_RULE = dict(RULE.findall(PAGE))


def _functions() -> frozenset[str]:
    found = set[str]()
    for path in (ROOT / "tests").rglob("test_*.py"):
        found.update(re.findall(r"^(?:async )?def (test_\w+)", path.read_text(), re.MULTILINE))
    return frozenset(found)


FUNCTIONS = _functions()
RULES = [*(str(number) for number in range(1, 55)), *(f"M{number}" for number in range(1, 19))]


def test_every_rule_is_listed_once() -> None:
    assert RULES == [number for number, *_ in RULE.findall(PAGE)]


@pytest.mark.parametrize("number", RULES)
def test_every_rule_names_existing_tests(number: str) -> None:
    names = re.findall(r"`([^`]+)`", TESTS_BY_RULE[number])

    assert [] != names
    assert [] == [name for name in names if not _exists(name)]


@pytest.mark.parametrize("number", RULES)
def test_every_rule_has_a_mutation_that_violates_it(number: str) -> None:
    """`make mutation` verifies that the rule's tests detect the mutation."""
    assert "`mutation:" in TESTS_BY_RULE[number]


def _exists(name: str) -> bool:
    kind, _, rest = name.partition(":")
    if kind == "script":
        return (ROOT / "tests/unit/faunadb/raft/scripts" / f"{rest}.txt").is_file()
    if kind == "mutation":
        return rest in {bug.name for bug in MUTATIONS}
    return name in FUNCTIONS
