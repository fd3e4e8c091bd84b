"""Tests that the collation table, which is parsed on demand, equals that of the library."""

from typing import Any

import pytest

from faunadb.model.collation import _Collator
from support.store.values import COLLATOR


def as_tuple(node: Any) -> tuple[object, ...]:
    return node.value, {code: as_tuple(child) for code, child in (node.children or {}).items()}


def test_only_the_rules_of_the_collated_characters_are_parsed() -> None:
    collator = _Collator()

    collator.collation_elements("al")

    assert {ord("a"), ord("l")} == set(collator.table.root.children)


@pytest.mark.slow
def test_every_rule_is_parsed_as_the_library_parses_it() -> None:
    collator = _Collator()

    for code in collator.rules:
        collator.collation_elements(chr(code))

    assert as_tuple(COLLATOR.table.root) == as_tuple(collator.table.root)
    assert COLLATOR.implicit_weights == collator.implicit_weights
