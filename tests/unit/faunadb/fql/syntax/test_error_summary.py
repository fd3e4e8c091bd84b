"""Rendering of error summaries: the cases in `cases/summary.yaml` and errors from the parser."""

from pathlib import Path
from typing import Any

import pytest

from faunadb.errors import QueryError
from faunadb.fql.syntax.diagnostics import Diagnostic, Hint, InvalidQuery
from faunadb.fql.syntax.error_summary import Frame, SourceText, log_line, render_diagnostic, summary
from faunadb.fql.syntax.parser import parse_lambda, parse_query
from support.yaml_text import load_yaml

TABLE = load_yaml((Path(__file__).parent / "cases" / "summary.yaml").read_text())


@pytest.mark.parametrize("case", TABLE, ids=[case["fact"] for case in TABLE])
def test_summary_matches_table(case: dict[str, Any]) -> None:
    spec = case["error"]
    failures = spec.get("constraint_failures", [])
    error = QueryError(
        "code",
        spec["message"],
        span=tuple(spec["span"]),
        constraint_failures=tuple(
            (tuple(tuple(path) for path in paths), text) for paths, text in failures
        ),
    )
    hints = [Hint(text, (start, end)) for text, start, end in spec.get("hints", [])]
    frames = [
        Frame(SourceText(text, name), (start, end))
        for name, text, start, end in case.get("frames", [])
    ]

    assert case["summary"] == summary(error, SourceText(case["text"]), hints, frames)


def test_all_diagnostics_are_rendered() -> None:
    """Diagnostics are separated by an empty line."""
    text = "{ a: .b }\n{ c: .d }"
    with pytest.raises(InvalidQuery) as caught:
        parse_query(text)

    rendered = summary(caught.value, SourceText(text))

    assert "The query failed 2 validation checks" == caught.value.message
    assert [
        "error: Invalid anonymous field access",
        "at *query*:1:6",
        "  |",
        "1 | { a: .b }",
        "  |      ^^",
        "  |",
        "",
        "error: Invalid anonymous field access",
        "at *query*:2:6",
        "  |",
        "2 | { c: .d }",
        "  |      ^^",
        "  |",
    ] == rendered.split("\n")


def test_suggestion_shows_the_edited_source() -> None:
    """Inserted text is marked with `+`."""
    with pytest.raises(InvalidQuery) as caught:
        parse_lambda("1 + 1")

    assert [
        "error: Body must be a lambda expression.",
        "at main.fsl:1:1",
        "  |",
        "1 | 1 + 1",
        "  | ^^^^^ Expression is not a lambda.",
        "  |",
        "hint: Declare a lambda.",
        "  |",
        "1 | () => 1 + 1",
        "  | ++++++",
        "  |",
    ] == summary(caught.value, SourceText("1 + 1", "main.fsl")).split("\n")


@pytest.mark.parametrize(
    ("suggestion", "span", "shown", "marks"),
    [("", (0, 1), "ab", "-"), ("xyz", (0, 1), "xyzb", "~~~")],
)
def test_removal_and_replacement_markers(
    suggestion: str, span: tuple[int, int], shown: str, marks: str
) -> None:
    """Removed text is marked with `-` and replacement text with `~`."""
    hint = Hint("H", span, suggestion)

    rendered = render_diagnostic(
        Diagnostic("M", (1, 2), hints=(hint,)), SourceText("ab"), "warning"
    )

    assert ["hint: H", "  |", f"1 | {shown}", f"  | {marks}", "  |"] == rendered.split("\n")[6:]


def test_hint_without_a_span_uses_the_span_of_the_error() -> None:
    error = QueryError("code", "M", span=(0, 1), hints=("H",))

    assert ["hint: H", "  |", "1 | a", "  | ^", "  |"] == summary(error, SourceText("a")).split(
        "\n"
    )[6:]


def test_log_line_has_a_line_number_but_no_column() -> None:
    assert "info at *query*:2: n 3" == log_line("n 3", SourceText('\nlog("n", 3)'), (4, 12))
    assert "info at *udf:f*:0: n" == log_line("n", SourceText(None, "*udf:f*"), (4, 12))


@pytest.mark.parametrize(
    ("text", "code"),
    [("1 +\xa02", "U+00A0"), ("'a\u202fb'", "U+202F"), ("/* \u2003 */ 1", "U+2003"), ("1 § 2", "")],
)
def test_hint_names_a_special_space(text: str, code: str) -> None:
    with pytest.raises(InvalidQuery) as raised:
        parse_query(text)

    (diagnostic,) = raised.value.diagnostics
    assert [True] * bool(code) == [code in hint.message for hint in diagnostic.hints]
