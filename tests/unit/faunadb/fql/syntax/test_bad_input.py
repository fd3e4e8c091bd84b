"""Parser robustness: any input yields a tree or `InvalidQuery`, in linear time."""

from collections.abc import Callable
from pathlib import Path
from time import process_time
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.fql.syntax.error_summary import SourceText, summary
from faunadb.fql.syntax.nodes import DEPTH_MAX, Node
from faunadb.fql.syntax.parser import parse_query, parse_schema_type
from faunadb.fql.syntax.parser_base import NESTING_MAX, too_deep
from faunadb.fql.syntax.unparse import unparse
from support.effort import examples
from support.yaml_text import load_yaml

TEXTS = [
    case["text"]
    for table in ("query", "type")
    for group in load_yaml((Path(__file__).parent / "cases" / f"{table}.yaml").read_text())
    for case in group["cases"]
]
TOKENS = [
    *"()[]{}.,:;!?=<>+-*/%&|^~@#'\"\\ \n\t",
    *("=>", "->", "?.", "??", "&&", "||", "==", "**", "...", "<<-A\n", "<<+A\n", "\nA", "#{"),
    *("//", "/*", "*/", "\x000\x00", "\x00", "a", "b'", "1", "0x1", "1.5", '"s"', "é"),
    *("let ", "if ", "else ", "at ", "match ", "case ", "isa ", "null ", "true "),
]
NESTED = [
    "(",
    "[",
    "{",
    "{a:",
    "f(",
    "a[",
    "x=>",
    "(x)=>",
    "if(",
    "at(",
    '"#{',
    "a{b:",
]
REPEATED = [
    *("-", "!", "~", "1+", "1**", "a<", "a&b|", "if (a) b else ", "a??-", "let x: A|A&", "a."),
    *("a||", "a.b", "a!", "a;", "a\n", "'a'", "//\n", "/**/", "/*", "\\", '"', "'", "#{", "<<-A\n"),
    *("let x: A<B>= 1\n", "let x: A?", "0x_", "1_", "1e", "\x000\x00", "{a:1,", "match ", "}", ")"),
]


def parse(text: str) -> Node | InvalidQuery:
    try:
        return parse_query(text, placeholders=1)
    except InvalidQuery as error:
        summary(error, SourceText(text))
        return error


@settings(max_examples=examples(300), deadline=None)
@given(st.lists(st.sampled_from(TOKENS), max_size=40).map("".join))
def test_random_tokens_round_trip_or_are_rejected(text: str) -> None:
    result = parse(text)
    if isinstance(result, Node):
        reparsed = parse(unparse(result))
        assert isinstance(reparsed, Node)
        assert unparse(result) == unparse(reparsed).removeprefix("{ ").removesuffix(" }")


@settings(max_examples=examples(200), deadline=None)
@given(st.text(max_size=60))
def test_arbitrary_text_raises_only_invalid_query(text: str) -> None:
    parse(text)


@settings(max_examples=examples(300), deadline=None)
@given(st.sampled_from(TEXTS), st.data())
def test_truncated_or_spliced_query_raises_only_invalid_query(
    text: str, data: st.DataObject
) -> None:
    start = data.draw(st.integers(0, len(text)))
    end = data.draw(st.integers(start, len(text)))
    middle = data.draw(st.sampled_from(["", *TEXTS, *TOKENS]))
    parse(text[:start] + middle + text[end:])
    parse(text[:end])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("opening", NESTED)
def test_deep_nesting_is_rejected(opening: str) -> None:
    """100,000 levels cause a syntax error instead of a stack overflow."""
    result = parse(opening * 100_000)

    assert isinstance(result, InvalidQuery)
    assert too_deep(NESTING_MAX) == result.diagnostics[0].message


@pytest.mark.parametrize("text", ["1" + "+1" * DEPTH_MAX, "-" * DEPTH_MAX + "a"])
def test_long_operator_sequence_is_rejected(text: str) -> None:
    """Operators count towards the tree depth, so that later passes can recurse safely."""
    result = parse(text)

    assert isinstance(result, InvalidQuery)
    assert too_deep(DEPTH_MAX) == result.diagnostics[0].message


def test_depth_limit_spans_all_node_types() -> None:
    """Nested operator sequences are rejected even though each one is within the limit."""
    result = parse("(" * 50 + "1" + ("+1" * 20 + ")") * 50)

    assert isinstance(result, InvalidQuery)
    assert too_deep(DEPTH_MAX) == result.diagnostics[0].message


@pytest.mark.parametrize("text", ["a" + "||a" * 5000, "a" + ".b" * 5000, "a\n" * 5000])
def test_flat_sequences_do_not_count_as_depth(text: str) -> None:
    """Long `||` sequences, method chains and statement lists are accepted."""
    assert isinstance(parse(text), Node)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("piece", [*NESTED, *REPEATED])
def test_parse_time_is_linear(piece: str) -> None:
    """An input 16 times as long takes far less than 256 times as long to parse."""
    assert 100 * best_time_s(parse, piece * 1_000) + 0.5 > best_time_s(parse, piece * 16_000)


def best_time_s(work: Callable[[str], Any], text: str) -> float:
    times = []
    for _ in range(2):
        start = process_time()
        work(text)
        times.append(process_time() - start)
    return min(times)


@pytest.mark.parametrize("text", ["(", "{a:", "A<", "[", "A=>", "A|", "A?", "(a:"])
def test_deeply_nested_type_is_rejected(text: str) -> None:
    with pytest.raises(InvalidQuery):
        parse_schema_type(text * 10_000)
