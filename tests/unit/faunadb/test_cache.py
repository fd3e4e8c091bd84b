"""Tests that caches are bounded in bytes, and that their estimates are not too low."""

import gc
import json
import re
import tracemalloc
from collections.abc import Callable
from pathlib import Path

import pytest

import faunadb
from faunadb.cache import ENTRY_BYTES, MEMO, CacheTotal, LookupTable, SizedCache, code_bytes
from faunadb.fql.compile import compile_query
from faunadb.fql.documents.write_plan import parsed_type
from faunadb.fql.runtime.budget import Budget
from faunadb.node.query.program_cache import ProgramCache
from faunadb.node.requests import Fql
from support.fql.schemas import EMPTY_SCHEMA
from support.node.cluster import reraise

MIB = 1024 * 1024


def retained_bytes(build: Callable[[], object]) -> int:
    tracemalloc.start()
    try:
        kept = build()
        gc.collect(1)
        size_bytes = tracemalloc.get_traced_memory()[0]
        del kept
        return size_bytes
    finally:
        tracemalloc.stop()


def test_least_recently_used_entries_are_evicted_by_size() -> None:
    cache = SizedCache[str, int](3 * (1000 + ENTRY_BYTES))
    for key in "abc":
        cache.put(key, 1, 1000)
    cache.get("a")

    cache.put("d", 1, 2000)

    assert [1, None, None, 1] == [cache.get(key) for key in "abcd"]
    assert 3000 + 2 * ENTRY_BYTES == cache.size_bytes


@pytest.mark.parametrize(
    ("keys", "hit_rate_min"), [(1000, 1.0), (1010, 0.9), (1100, 0.7), (1500, 0.3)]
)
def test_hit_rate_falls_gradually_when_keys_that_are_used_in_turn_do_not_fit(
    keys: int, hit_rate_min: float
) -> None:
    cache, hits = SizedCache[int, int](1000 * ENTRY_BYTES), []
    for key in [*range(keys)] * 8:
        hits.append(cache.get(key) is not None)
        cache.put(key, key, 0)

    assert sum(hits[-4 * keys :]) >= hit_rate_min * 4 * keys


def test_busy_entry_survives_a_flood_of_others() -> None:
    cache = SizedCache[int, int](1000 * ENTRY_BYTES)
    cache.put(-1, 1, 0)
    for key in range(5000):
        cache.put(key, key, 0)
        assert key % 20 or 1 == cache.get(-1)


def test_memo_is_bounded_in_bytes() -> None:
    memo = LookupTable[str, str](str.upper, len, 3 * (ENTRY_BYTES + 1000))

    assert ["A", "B", "C", "D"] == [memo[letter * 1000][0] for letter in "abcd"]
    assert ["d" * 1000] == list(memo)


def test_oversized_entry_is_kept_only_until_the_next_one() -> None:
    cache = SizedCache[str, int](1000)
    cache.put("large", 1, 5000)
    assert 1 == cache.get("large")

    cache.put("small", 2, 1)

    assert cache.get("large") is None


def test_cache_without_entries_keeps_nothing() -> None:
    cache = SizedCache[str, int](1000, 0)
    cache.put("a", 1, 1)
    assert (0, 0) == (len(cache), cache.size_bytes)


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    "item",
    ["1", "a", "1+1", "[]", "a.b", "a()", "x=>x", ".a", "a{b}", '"#{a}"', "a?.b!", "{a:1}", "-a",
     "if (a) a else a", "a isa a", "'\U0001f600" + "a" * 300 + "'"],
)  # fmt: skip
def test_estimate_covers_compiled_code(item: str) -> None:
    text = "let a = 1\n[" + ",".join([item] * 100) + "].map(" + item + ")"
    if item == ".a":
        text = "[" + ",".join(["f(.a)"] * 100) + "]"
    compile_query(text, EMPTY_SCHEMA)

    # Any one compilation may also pay for the growth of a table that the whole process shares.
    sizes = [retained_bytes(lambda: compile_query(text, EMPTY_SCHEMA)) for _ in range(2)]

    assert min(sizes) <= code_bytes(text)


def test_estimate_covers_parsed_type() -> None:
    text = "{" + ",".join(f"a{n}:A|B?" for n in range(100)) + "}"
    assert retained_bytes(lambda: parsed_type(text)) <= code_bytes(text)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("as_template", [False, True])
def test_distinct_long_queries_do_not_accumulate(
    monkeypatch: pytest.MonkeyPatch, *, as_template: bool
) -> None:
    """Each query would keep half a MiB. They are routed, but never evaluated."""
    monkeypatch.setattr(MEMO, "bytes_max", 4 * MIB)
    programs = ProgramCache(reraise, bytes_max=4 * MIB)

    def prepare_all() -> None:
        for n in range(60):
            text = f'if (false) "\U0001f600{n}' + "a" * 64000 + '" else 1'
            body = {"query": {"fql": [text]} if as_template else text}
            query = Fql(json.dumps(body, ensure_ascii=False).encode())
            programs.keep(query, EMPTY_SCHEMA, programs.prepare(query, EMPTY_SCHEMA, Budget()))

    assert retained_bytes(prepare_all) < 8 * MIB


def test_language_has_no_cache_that_is_bounded_only_in_entries() -> None:
    """The exceptions have no argument, or one that a client cannot choose."""
    decorated = re.compile(r"^@(?:functools\.)?(?:lru_)?cache\b.*\ndef (\w+)", re.MULTILINE)
    sources = Path(faunadb.__file__).parent.glob("fql/**/*.py")

    found = {name for path in sources for name in decorated.findall(path.read_text())}

    of_the_library = {"definition_type", "_parsed"}  # system collections and built-in signatures
    assert {"_cipher", "type_names", "_unicode_ranges", "global_members", *of_the_library} == found


def test_largest_caches_shrink_to_the_limit_of_their_sum(monkeypatch: pytest.MonkeyPatch) -> None:
    total = CacheTotal()
    total.bytes_max = 4 * MIB
    monkeypatch.setattr("faunadb.cache.CACHES", total)
    quiet, *busy = (SizedCache[int, int](3 * MIB) for _ in range(5))
    for key in range(50):
        quiet.put(key, key, 1000)

    for key in range(4000):
        busy[key % 4].put(key, key, 10_000)
        assert total.size_bytes <= 4 * MIB * 65 // 64

    assert 50 == len(quiet)
    assert min(cache.size_bytes for cache in busy) > MIB // 2
