"""Decoding of the request body of `/query/1`."""

import json
from typing import Any

import pytest
from fauna import fql
from fauna.encoding import FaunaEncoder
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.errors import InvalidRequest
from faunadb.fql.wire.request_body import (
    DecodedQuery,
    InvalidTemplateValue,
    check_nesting,
    decode_request,
)
from faunadb.fql.wire.tagged import TOO_DEEP, Format
from faunadb.model.values import Long
from support.effort import fuzz_inputs

FUZZ = fuzz_inputs(300)


def decode(query: Any, arguments: Any = None, form: Format = Format.TAGGED) -> DecodedQuery:
    return decode_request(json.dumps({"query": query, "arguments": arguments}).encode(), form)


ONE = {"value": {"@int": "1"}}


@pytest.mark.parametrize(
    ("query", "text", "values"),
    [
        ("1 + 1", "1 + 1", ()),
        ({"fql": ["1 + ", "1"]}, "1 + 1", ()),
        ({"fql": ["1 + ", ONE]}, "1 + \0" + "0\0", (1,)),
        ({"fql": [{"fql": ["a"]}, ".b"]}, "a.b", ()),
        ({"fql": ['"n #{', ONE, '}!"']}, '"n #{\0' + '0\0}!"', (1,)),
        (ONE, "\0" + "0\0", (1,)),
        ({"array": [ONE, {"value": "x"}]}, "\0" + "0\0", ([1, "x"],)),
        ({"array": []}, "\0" + "0\0", ([],)),
        ({"array": [{"array": [ONE]}]}, "\0" + "0\0", ([[1]],)),
        ({"object": {"a": ONE}}, "\0" + "0\0", ({"a": 1},)),
        ({"array": [ONE, {"fql": ["a", ONE]}]}, "[\0" + "0\0, (a\0" + "1\0)]", (1, 1)),
        ({"object": {"a b": {"fql": ["x"]}, "c": ONE}}, '{ "a b": (x), "c": \0' + "0\0 }", (1,)),
        ({"object": {'#{"': "x"}}, '{ "\\#{\\"": (x) }', ()),
        ({"fql": []}, "", ()),
    ],
)
def test_template_decodes_to_text_and_values(
    query: Any, text: str, values: tuple[Any, ...]
) -> None:
    """Values become placeholders. A container that holds no fragment is a single value."""
    program = decode(query)

    assert (text, values) == (program.text, program.values)


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ("", "No request body provided"),
        ("{", "Invalid request body"),
        ("\xff", "Invalid request body"),
        ("{}", "Invalid request body"),
        ('{"query": 1e400}', "Invalid request body"),
        ('{"query": "\\ud800"}', "Invalid request body"),
        ("[]", "Invalid request body: Unexpected JSON Array Start. Expected Object."),
        ("null", "Invalid request body: Unexpected JSON Null. Expected Object."),
        (
            '{"query": 1}',
            "Invalid request body: Unexpected JSON Integer. Expected query template.",
        ),
        (
            '{"query": {"fql": {}}}',
            "Invalid request body: Unexpected JSON Object Start. Expected Array Start.",
        ),
        (
            '{"query": {"fql": [], "value": 1}}',
            (
                "Invalid request body: Unexpected JSON Object Field Name. Expected an object "
                "with a single key 'fql', 'value', 'array', or 'object'."
            ),
        ),
        (
            '{"query": {"x": []}}',
            (
                "Invalid request body: Unexpected JSON Object Field Name. Expected an object "
                "with a single key 'fql', 'value', 'array', or 'object'."
            ),
        ),
        (
            '{"query": {"fql": ["a\\u0000b"]}}',
            "Invalid request body: FQL strings cannot contain NUL characters",
        ),
        (
            '{"query": {"object": {"a": "1", "a": "2"}}}',
            "Invalid request body: Duplicate object field `a`",
        ),
        (
            '{"query": "1", "arguments": []}',
            "Invalid request body: Unexpected JSON Array Start. Expected Object.",
        ),
        ('{"query": "x", "arguments": {"x": 1}}', "Invalid argument 'x': numbers must be tagged"),
        ("[" * 100_000, f"Invalid request body: {TOO_DEEP}"),
        (
            '{"query": ' + '{"fql": [' * 260 + "]}" * 260 + "}",
            f"Invalid request body: {TOO_DEEP}",
        ),
        (
            '{"query": ' + '{"object": {"a": ' * 100_000,
            f"Invalid request body: {TOO_DEEP}",
        ),
    ],
)
def test_malformed_body_is_rejected(body: str, message: str) -> None:
    """The messages start with Fauna's."""
    with pytest.raises(InvalidRequest) as caught:
        decode_request(body.encode("latin-1"), Format.TAGGED)
    assert message == str(caught.value)


def test_invalid_value_is_reported_at_its_placeholder() -> None:
    with pytest.raises(InvalidTemplateValue) as caught:
        decode({"fql": ["ab + ", {"value": 1}, " + ", {"value": {"@int": ""}}]})

    assert "The query failed 2 validation checks" == caught.value.message
    assert [("numbers must be tagged", (5, 8)), ("invalid integer", (11, 14))] == [
        (diagnostic.message, diagnostic.span) for diagnostic in caught.value.diagnostics
    ]
    assert "ab + \0" + "0\0 + \0" + "1\0" == caught.value.text


def test_arguments_use_the_request_format() -> None:
    """Template values are always tagged, even if the arguments are in simple format."""
    program = decode({"fql": ["x + ", ONE]}, {"x": 2**40}, Format.SIMPLE)

    assert ({"x": 2**40}, (1,)) == (program.arguments, program.values)


def test_query_composed_by_the_official_driver_decodes() -> None:
    inner = fql("C.byId(${id})", id="7")
    query = fql("let d = ${q}\n{ a: ${v}, d: d }", q=inner, v={"n": [1, 2.5, 2**40]})
    program = decode(FaunaEncoder.encode(query))

    assert "let d = C.byId(\0" + "0\0)\n{ a: \0" + "1\0, d: d }" == program.text
    assert ("7", {"n": [1, 2.5, 2**40]}) == program.values
    assert not isinstance(program.values[1], Long)


TEMPLATES = st.recursive(
    st.none() | st.integers() | st.text() | st.just({"value": {"@int": "1"}}),
    lambda inner: (
        st.lists(inner)
        | st.dictionaries(
            st.sampled_from(["fql", "value", "array", "object", "@int", "x"]), inner, max_size=2
        )
    ),
    max_leaves=12,
)


@settings(max_examples=FUZZ)
@given(TEMPLATES, TEMPLATES)
def test_arbitrary_json_is_decoded_or_rejected(query: Any, arguments: Any) -> None:
    for form in Format:
        try:
            decode(query, arguments, form)
        except InvalidRequest, InvalidTemplateValue:
            continue


@settings(max_examples=FUZZ)
@given(st.binary())
def test_arbitrary_bytes_are_decoded_or_rejected(body: bytes) -> None:
    try:
        decode_request(body, Format.TAGGED)
    except InvalidRequest, InvalidTemplateValue:
        return


def test_duplicate_field_is_found_despite_escaped_quotes() -> None:
    """The escapes decode to as many quotes as the dropped field had."""
    body = rb'{"query":{"object":{"a":"1","a":{"value":"\u0022\u0022\u0022\u0022"}}}}'

    with pytest.raises(InvalidRequest, match="Duplicate object field `a`"):
        decode_request(body, Format.TAGGED)


@pytest.mark.parametrize("text", ["", "[", "]", '"[', "\\", '\\"]'])
def test_nesting_limit_counts_only_the_brackets_outside_strings(text: str) -> None:
    """The limit is the same on every Python, and also applies to a field that is ignored."""
    start = json.dumps({"query": "1", "a": [text * 9000, [[text]] * 3000]})[:-1].encode()

    assert "1" == decode_request(start + b"}", Format.SIMPLE).text
    with pytest.raises(InvalidRequest, match=TOO_DEEP):
        decode_request(start + b', "b": ' + b"[" * 1000 + b"]" * 1000 + b"}", Format.SIMPLE)
    with pytest.raises(InvalidRequest, match=TOO_DEEP):
        check_nesting(b"[" * 1001 + start)
