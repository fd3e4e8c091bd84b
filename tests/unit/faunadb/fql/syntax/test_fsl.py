"""The FSL parser: the cases in `cases/schema.yaml`, and the spans of items and comments."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.fql.fsl.parser import parse_schema
from faunadb.fql.syntax.diagnostics import InvalidQuery
from support.effort import examples
from support.yaml_text import load_yaml

GROUPS = load_yaml((Path(__file__).parent / "cases" / "schema.yaml").read_text())
CASES = [
    pytest.param(case, id=f"{case['text']!r} {group['fact']}")
    for group in GROUPS
    for case in group["cases"]
]
TEXTS = [case["text"] for group in GROUPS for case in group["cases"]]


@pytest.mark.sampled(34)
@pytest.mark.parametrize("case", CASES)
def test_schema_parses_to_expected_tree_or_errors(
    case: dict[str, Any], sexpr: Any, problems: Any
) -> None:
    try:
        actual: object = " ".join(sexpr(item) for item in parse_schema(case["text"]))
    except InvalidQuery as error:
        actual = problems(case["text"], error)

    assert case.get("tree", case.get("error")) == actual


@pytest.mark.parametrize(
    ("above", "attached"),
    [
        ("// a\n", "// a\n"),
        ("// a\n// b\n", "// a\n// b\n"),
        ("// a\n\n// b\n", "// b\n"),
        ("// a\n\n", ""),
        ("/* a /* b */\n*/ \n", "/* a /* b */\n*/ \n"),
        ("/* a */", "/* a */"),
        ("/* a */\n// b\n", "/* a */\n// b\n"),
        ("/* a */ \n \n", ""),
        ("role A { }\n// b\n", "// b\n"),
    ],
)
def test_item_span_includes_the_comment_directly_above(above: str, attached: str) -> None:
    """An empty line detaches a comment from the item."""
    text = f"{above}@alias(E) collection C {{ }}"

    start, end = parse_schema(text)[-1].span

    assert f"{attached}@alias(E) collection C {{ }}" == text[start:end]


@settings(max_examples=examples(200), deadline=None)
@given(st.sampled_from(TEXTS), st.data())
def test_truncated_or_spliced_file_raises_only_invalid_query(
    text: str, data: st.DataObject
) -> None:
    start = data.draw(st.integers(0, len(text)))
    end = data.draw(st.integers(start, len(text)))
    middle = data.draw(st.sampled_from(["", *TEXTS, "{", "}", ";", "@", "mva(", "asc(", "->"]))
    for damaged in (text[:end], text[:start] + middle + text[end:]):
        with suppress(InvalidQuery):
            parse_schema(damaged)
