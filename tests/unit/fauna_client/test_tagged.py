"""Tests of the client's tagged value encoding and of query templates."""

import datetime as dt
import math
import uuid
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fauna_client import (
    Document,
    EventSource,
    Module,
    Moment,
    Page,
    Reference,
    SetCursor,
    fql,
)
from fauna_client.tagged import decode, encode, encode_query

NOON = dt.datetime(2026, 11, 23, 12, 0, 0, 5, tzinfo=dt.UTC)
ROUND_TRIP: list[tuple[Any, Any]] = [
    (None, None),
    (True, True),
    ("@text", "@text"),
    (0, {"@int": "0"}),
    (2**31 - 1, {"@int": "2147483647"}),
    (-(2**31), {"@int": "-2147483648"}),
    (2**31, {"@long": "2147483648"}),
    (-(2**63), {"@long": "-9223372036854775808"}),
    (1.0, {"@double": "1.0"}),
    (math.inf, {"@double": "Infinity"}),
    (-math.inf, {"@double": "-Infinity"}),
    (NOON, {"@time": "2026-11-23T12:00:00.000005Z"}),
    (dt.date(2026, 11, 23), {"@date": "2026-11-23"}),
    (b"\x00\xff", {"@bytes": "AP8="}),
    ([1, []], [{"@int": "1"}, []]),
    ({"a": {}}, {"a": {}}),
    ({"@int": "x"}, {"@object": {"@int": "x"}}),
    ({"@a": {"@b": 1}}, {"@object": {"@a": {"@object": {"@b": {"@int": "1"}}}}}),
    (Module("User"), {"@mod": "User"}),
    (Reference(coll="User", id="7"), {"@ref": {"id": "7", "coll": {"@mod": "User"}}}),
    (Reference(coll="Role", name="r"), {"@ref": {"name": "r", "coll": {"@mod": "Role"}}}),
    (Moment("@time", "+12026-01-01T00:00:00Z"), {"@time": "+12026-01-01T00:00:00Z"}),
    (Moment("@date", "-0001-01-01"), {"@date": "-0001-01-01"}),
]
DECODE_ONLY: list[tuple[Any, Any]] = [
    (
        {"@uuid": "12345678-1234-5678-1234-567812345678"},
        uuid.UUID("12345678-1234-5678-1234-567812345678"),
    ),
    (
        {"@time": "2026-01-01T00:00:00.000000001Z"},
        Moment("@time", "2026-01-01T00:00:00.000000001Z"),
    ),
    ({"@set": "cursor"}, SetCursor("cursor")),
    ({"@set": {"data": [{"@int": "1"}], "after": "x"}}, Page([1], "x")),
    ({"@set": {"data": []}}, Page([])),
    ({"@stream": "token"}, EventSource("token")),
    (
        {"@ref": {"id": "7", "coll": {"@mod": "U"}, "exists": False, "cause": "not found"}},
        Reference(coll="U", id="7", exists=False, cause="not found"),
    ),
]


@pytest.mark.parametrize(("value", "wire"), ROUND_TRIP)
def test_value_round_trips(value: Any, wire: Any) -> None:
    assert wire == encode(value)
    assert value == decode(wire)


@pytest.mark.parametrize(("wire", "value"), DECODE_ONLY)
def test_response_only_types_are_decoded(wire: Any, value: Any) -> None:
    """These are sets, streams, UUIDs, missing documents and times that `datetime` cannot hold."""
    assert value == decode(wire)


def test_nan_round_trips() -> None:
    """NaN needs its own test because it does not equal itself."""
    assert {"@double": "NaN"} == encode(math.nan)
    assert math.isnan(decode({"@double": "NaN"}))


@given(st.floats(allow_nan=False))
def test_double_round_trips_exactly(value: float) -> None:
    assert value == decode(encode(value))


@pytest.mark.parametrize(
    "value", [2**63, -(2**63) - 1, NOON.replace(tzinfo=None), object(), {1: 2}]
)
def test_unsupported_value_raises_value_error(value: Any) -> None:
    with pytest.raises(ValueError, match=r"bits|time zone|cannot be sent|keys"):
        encode(value)


def test_unknown_tag_raises_value_error() -> None:
    """A tag from a newer server must not be decoded as a plain object."""
    with pytest.raises(ValueError, match="@new"):
        decode({"@new": "x"})


def test_document_exposes_fields_and_encodes_as_reference() -> None:
    wire = {
        "@doc": {
            "id": "7",
            "coll": {"@mod": "User"},
            "ts": {"@time": "2026-11-23T12:00:00.000005Z"},
            "ttl": {"@time": "2026-11-23T12:00:00.000005Z"},
            "name": "Ada",
        }
    }
    document = decode(wire)

    assert Document(coll="User", id="7", ts=NOON, ttl=NOON, fields={"name": "Ada"}) == document
    assert ("Ada", None, True) == (document["name"], document.get("age"), "name" in document)
    assert {"@ref": {"id": "7", "coll": {"@mod": "User"}}} == encode(document)


def test_schema_document_has_name_instead_of_id() -> None:
    fields = {
        "name": "User",
        "coll": {"@mod": "Collection"},
        "ts": {"@time": "2026-01-01T00:00:00Z"},
    }
    document = decode({"@doc": fields})

    assert ("User", None, "Collection") == (document.name, document.id, document.coll)


def test_nested_templates_are_inlined_and_values_are_not() -> None:
    user = fql("User.byId(${id})", id="7")
    query = fql("let x = ${user}\n[${user}, ${list}, ${n}]", user=user, list=[user, 1], n=[1])

    inlined = {"fql": ["User.byId(", {"value": "7"}, ")"]}
    assert {
        "fql": [
            "let x = ",
            inlined,
            "\n[",
            inlined,
            ", ",
            {"array": [inlined, {"value": {"@int": "1"}}]},
            ", ",
            {"value": [{"@int": "1"}]},
            "]",
        ]
    } == encode_query(query)


def test_object_containing_template_is_encoded_field_by_field() -> None:
    query = fql("${o}", o={"a": fql("1 + 1"), "b": None})

    assert {"fql": [{"object": {"a": {"fql": ["1 + 1"]}, "b": {"value": None}}}]} == encode_query(
        query
    )


def test_placeholder_can_be_escaped() -> None:
    """`$${` produces a literal `${`. Other dollar signs are left unchanged."""
    assert {"fql": ['"${x} $1 $y"']} == encode_query(fql('"$${x} $1 $y"'))


@pytest.mark.parametrize(("text", "values"), [("${a}", {}), ("1", {"a": 1}), ("${a}", {"b": 1})])
def test_missing_or_unused_placeholder_value_is_rejected(text: str, values: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match="placeholder"):
        fql(text, **values)


def test_query_must_be_string_or_template() -> None:
    with pytest.raises(TypeError, match="a query must be a string"):
        encode_query(7)  # type: ignore[arg-type]
