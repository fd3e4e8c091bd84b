"""The FQL parser: each text in `cases/` must yield the given tree, path or errors."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from faunadb.fql.syntax import parser
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.nodes import Literal, Node, ShortLambda
from faunadb.fql.syntax.unparse import unparse
from support.yaml_text import load_yaml

CASES = Path(__file__).parent / "cases"
PARSERS: dict[str, Callable[[str], Node]] = {
    "query": lambda text: parser.parse_query(text, placeholders=2),
    "type": parser.parse_type,
    "schema_type": parser.parse_schema_type,
    "lambda": parser.parse_lambda,
}


def cases(table: str) -> list[Any]:
    return [
        pytest.param(table, case, id=f"{table} {case['text']!r} {group['fact']}")
        for group in load_yaml((CASES / f"{table}.yaml").read_text())
        for case in group["cases"]
    ]


@pytest.mark.sampled(59)
@pytest.mark.parametrize(("table", "case"), [case for table in PARSERS for case in cases(table)])
def test_text_parses_to_expected_tree_or_errors(
    table: str, case: dict[str, Any], sexpr: Any, problems: Any
) -> None:
    try:
        actual: object = sexpr(PARSERS[table](case["text"]))
    except InvalidQuery as error:
        actual = problems(case["text"], error)

    assert case.get("tree", case.get("error")) == actual


@pytest.mark.parametrize(("table", "case"), cases("path"))
def test_path_parses_to_expected_parts_or_errors(
    table: str, case: dict[str, Any], problems: Any
) -> None:
    try:
        actual = list(parser.parse_path(case["text"]))
    except InvalidQuery as error:
        actual = problems(case["text"], error)

    assert case.get(table, case.get("error")) == actual


@pytest.mark.sampled(38)
@pytest.mark.parametrize(
    ("table", "case"),
    [case for table in ("query", "type", "schema_type") for case in cases(table)],
)
def test_unparse_round_trips(table: str, case: dict[str, Any], sexpr: Any) -> None:
    """`unparse` loses only the formatting. Cursors rely on this to serialize functions."""
    if "error" in case:
        return
    tree = PARSERS[table](case["text"])

    text = unparse(tree)
    reparsed = PARSERS["query" if table == "query" else table](text)

    if table == "query":  # `unparse` wraps a query in a block
        reparsed = reparsed.statements[0]  # type: ignore[attr-defined]
    assert sexpr(tree) == sexpr(reparsed)
    assert text == unparse(reparsed)


def test_short_lambda_is_accepted_only_when_enabled() -> None:
    """Index terms and method arguments are parsed with `short=True`."""
    assert isinstance(parser.parse_expression(".a == 1", short=True), ShortLambda)
    with pytest.raises(InvalidQuery):
        parser.parse_expression(".a == 1")


@pytest.mark.parametrize("text", ["9" * 400, "0x" + "F" * 400, "-0x" + "F" * 400])
def test_number_beyond_the_double_range_is_infinite(text: str) -> None:
    assert Literal(float("-inf" if text[0] == "-" else "inf"), (0, len(text))) == (
        parser.parse_expression(text)
    )
