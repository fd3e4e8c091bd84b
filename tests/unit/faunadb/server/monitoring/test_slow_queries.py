"""The slow-query log: the shape of a query, the fields of an entry and the rate limit."""

import asyncio
import json
import time
import timeit
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from faunadb.api.query_statistics import SlowQuery
from faunadb.errors import DeadlineExceeded
from faunadb.fql.syntax.unparse import quote
from faunadb.fql.wire.query_shape import FRAGMENTS_MAX, SHAPE_CHARACTERS_MAX, query_text, text_shape
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Caller
from faunadb.server.monitoring.slow_queries import BURST_ENTRIES_MAX, SlowQueryLog


def query_shape(body):
    text, is_complete = query_text(body)
    return text_shape(text, is_complete=is_complete)


def shape(query):
    return query_shape(json.dumps({"query": query, "arguments": {"a": "PRIVATE"}}).encode())


def nested(depth, inner):
    return {"fql": [nested(depth - 1, inner)]} if depth else inner


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ('A.by("PRIVATE", -4.5e3, true, a)\n  .take(0x1f)', "A.by(?, -?, ?, a) .take(?)"),
        ("a // PRIVATE\n/* PRIVATE /* */ PRIVATE */ b", "a b"),
        ('f("PRIVATE #{"PRIVATE #{PRIVATE}"} PRIVATE", { "PRIVATE": 1 })', "f(?, { ?: ? })"),
        ("f(<<-E\nPRIVATE\nE\n, <<+E\n#{1} PRIVATE\nE\n)", "f(? , ? )"),
        ('f("PRIVATE', "f(?..."),
        ('f("PRIVATE\\q PRIVATE")', "f(..."),
        ('f("' + "PRIVATE " * 1000 + '")', "f(?..."),
        ({"fql": ["f(", {"value": "PRIVATE"}, ", ", {"fql": ["g(1)"]}, ")"]}, "f(?, g(?))"),
        ({"fql": ["f(", {"object": {"PRIVATE": {"array": [{"value": 1}]}}}, ")"]}, "f(?)"),
        ({"fql": ['f("', {"value": 1}, ' PRIVATE")']}, "f(?..."),
        ({"fql": ["f(", nested(9, '"'), 'PRIVATE")']}, "f(..."),
        ({"fql": ["f(", 7, "PRIVATE"]}, "f(..."),
        ("f(" + " " * 2_000_000 + ")", "..."),
    ],
    ids=range(13),
)
def test_shape_has_no_values(query, expected):
    assert expected == shape(query)


@given(st.text(st.characters(codec="utf-8")))
def test_shape_does_not_depend_on_a_string(text):
    assert shape(f"f({quote(text)})") in ("f(?)", "f(?...")


def test_shape_is_bounded():
    assert len(shape("a." * 100_000)) == SHAPE_CHARACTERS_MAX + len("...")
    assert query_shape(b"\xff") == query_shape(b"[" * 100_000) == "..."


@pytest.mark.parametrize("depth", range(6))
@pytest.mark.parametrize("fragment", [1, "", {}])
def test_shape_does_not_decode_all_fragments_of_a_long_template(depth, fragment):
    body = json.dumps({"query": nested(depth, {"fql": [fragment] * 50_000})}).encode()
    tracemalloc.start()
    try:
        query_shape(body)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < len(body)


@pytest.mark.parametrize("key", [b"fql", b"\\u0066ql"])
def test_repeated_key_of_a_template_costs_no_more_than_an_unknown_key(key):
    def cpu_s(name):
        body = b'{"query":{%b"fql":["1"]}}' % (b'"%b":[],' % name * 20_000)
        return min(timeit.repeat(lambda: query_text(body), timer=time.thread_time, number=1))

    assert cpu_s(key) < 5 * cpu_s(key.replace(b"q", b"x"))


@pytest.mark.parametrize(("depth", "expected"), [(2, "?"), (3, "...")])
def test_large_template_is_scanned_at_fewer_levels(depth, expected):
    assert expected == shape(nested(depth, {"value": "x" * 600_000}))


@pytest.mark.parametrize("count", range(FRAGMENTS_MAX - 6, FRAGMENTS_MAX + 2))
def test_shape_never_skips_the_fragment_that_opens_a_string(count):
    assert "PRIVATE" not in shape({"fql": [{"fql": [""] * count + ['"']}, 'PRIVATE"']})


def log_all(*timed_outcomes, body=b'{"query":"f(1)"}'):
    """Return the entries for slow queries, each given as (time, outcome)."""
    entries, clock = [], [0.0]

    async def run():
        log = SlowQueryLog(entries.append, lambda _: "/shop", lambda: clock[0])
        for clock[0], outcome in timed_outcomes:
            log.add(SlowQuery(1.5, Caller(), body, outcome, "a=b", "PRIVATE"))
        for iterations in range(len(timed_outcomes) + 1):
            assert len(entries) <= iterations
            await asyncio.sleep(0)

    asyncio.run(run())
    return entries


def test_error_is_logged_by_its_code_only():
    error = b'{"code":"abort","message":"PRIVATE","abort":"PRIVATE"}'
    entries = log_all(
        (0, QueryResponse(400, error, "PRIVATE", 1, 1)), (0, DeadlineExceeded("PRIVATE"))
    )
    assert [(400, "abort"), (440, "time_out")] == [(e["status"], e["outcome"]) for e in entries]
    assert "PRIVATE" not in str(entries)


def test_entry_has_the_name_of_a_named_query():
    outcome = (0, QueryResponse(200, b"1", "", 1, 1))
    (named,) = log_all(outcome, body=b'{"query":"/* query listArticles */ f(1)"}')
    (unnamed,) = log_all(outcome)
    assert "listArticles" == named["query_name"]
    assert "f(?)" == named["query"]
    assert "query_name" not in unnamed


def test_entries_beyond_the_rate_are_counted_in_the_next_one():
    response = QueryResponse(200, b"1", "", 1, 1)
    entries = log_all(*[(0, response)] * 100, (0.5, response), (0.5, response))
    expected = [None] * BURST_ENTRIES_MAX + [100 - BURST_ENTRIES_MAX]
    assert expected == [entry.get("suppressed") for entry in entries]
