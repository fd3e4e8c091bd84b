"""Splitting of JSON files into records."""

import io
import json
import tracemalloc
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from faunadb.cli.importer.sources import splitting
from faunadb.cli.importer.sources.splitting import split_records

TEXT = st.text('[]{},"\\\n aé', max_size=6)
VALUES = st.recursive(
    st.none() | st.integers() | TEXT,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXT, inner, max_size=3),
    max_leaves=8,
)


def split(text):
    return list(split_records(io.BytesIO(text), "json", has_pages=True))


@settings(deadline=None)
@given(st.lists(VALUES, max_size=5), st.sampled_from([None, 1]), st.integers(1, 40))
def test_elements_and_their_lines_do_not_depend_on_the_chunks(values, indent, chunk_bytes):
    parts = [json.dumps(value, indent=indent, ensure_ascii=False) for value in values]
    text = "[" + ",\n".join(parts) + "]"

    with patch.multiple(splitting, CHUNK_BYTES=chunk_bytes, _LOOKAHEAD_BYTES=1):
        lines = split(text.encode())

    assert values == [json.loads(line.text) for line in lines]
    starts = [1 + sum(part.count("\n") + 1 for part in parts[:n]) for n in range(len(parts))]
    assert starts == [line.number for line in lines]


@settings(deadline=None)
@given(st.text('[]{},"\\\n :a', max_size=30), st.sampled_from(["", '[{"data":[']))
def test_splitting_ends_for_any_text_and_loses_no_content(text, start):
    lines = split((start + text).encode())

    if not start:
        assert text.count("a") == sum(line.text.count(b"a") for line in lines)


def test_malformed_element_does_not_take_its_neighbours_with_it():
    lines = split(b'[{"a": 1},\n{"a": oops},\n{"a": "open},\nnonsense,\n{"a": 2}]')

    assert [1, 2, 3, 4, 5] == [line.number for line in lines]
    assert [b'{"a": 1}', b'{"a": 2}'] == [lines[0].text, lines[-1].text]


@pytest.mark.slow
def test_memory_does_not_grow_with_an_array_on_one_line():
    element = json.dumps({"text": "x" * 4000}).encode()
    content = io.BytesIO(b'[{"data":[' + b",".join([element] * 5000) + b"]}]")

    tracemalloc.start()
    try:
        count = sum(1 for _ in split_records(content, "json", has_pages=True))
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()

    assert 5000 == count
    assert peak_bytes < 5000 * len(element) / 5
