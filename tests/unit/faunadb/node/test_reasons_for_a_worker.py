"""A query moves to a worker for its work, and not for its length or its language (safety rule 29).

Each generated kind of input is made as large as the event loop accepts. Its CPU time is then
compared with that of the longest code. Time stands still, so no time limit hides any work.
"""

import json
import math
import tracemalloc
from bisect import bisect_left
from collections.abc import Callable
from functools import cache
from itertools import product
from random import Random
from typing import Any

import pytest

from faunadb.fql.runtime.budget import Budget, OverBudget
from faunadb.fql.runtime.compile_budget import check_compilable
from faunadb.fql.wire.request_body import QUICK_BYTES_MAX, is_quick_to_decode
from faunadb.fql.wire.tagged import SCALAR_DECODERS
from faunadb.model.values import Date, Ref, Time, TransactionTime, Uuid
from faunadb.node.requests import Fql, Query
from faunadb.store.keyspace import mvcc
from faunadb.store.meter import decoded_bytes, overestimated_bytes
from support.effort import by_effort, seeds
from support.node import Cluster, Host
from support.node.costly_requests import clear_caches, stopwatch
from support.node.helpers import identified, run_workers, statuses, value

ALPHABETS = {
    "English": "etaoinshrdlu",
    "Russian": "".join(map(chr, range(0x430, 0x450))),
    "Hindi": "".join(map(chr, range(0x915, 0x94E))),
    "Chinese": "".join(map(chr, range(0x4E00, 0x5600))),
    "emoji": "ab\U0001f600\U0001f680",
}
MARKUP = (" ",) * 30 + (", ", ". ", '<a href="x">', "\n", "[1]", ": ")
WORK_RATIO_MAX = 2  # against `code_s`
ALLOCATED_BYTES_MAX = 32 * 1024 * 1024
ON_LOOP = Budget(check_time=lambda: None)


@cache
def article(language: str, size_bytes: int) -> str:
    rng = Random(0)
    words = ["".join(rng.choices(ALPHABETS[language], k=6)) for _ in range(500)]
    count = size_bytes // 6
    pieces = zip(rng.choices(words, k=count), rng.choices(MARKUP, k=count), strict=True)
    return "".join(map("".join, pieces)).encode()[:size_bytes].decode(errors="ignore")


def start(size: int) -> Host:
    cluster = Cluster(size)
    for host in cluster.hosts:
        host.state.run_queue.evaluations.memory_bytes = lambda: 0
    leader = cluster.elect()
    leader.data('Collection.create({name: "A", indexes: {byN: {terms: [{field: ".n"}]}}}).name')
    return leader


@pytest.fixture(scope="module")
def host() -> Host:
    return start(1)


def request(template: object, *, escapes: bool = False, **arguments: object) -> Query:
    body = json.dumps({"query": template, "arguments": arguments}, ensure_ascii=escapes)
    return Query(Fql(body.encode(), "simple", typecheck=True))


def without_worker(host: Host, query: Query) -> Any:
    outcomes = host.submit(query)
    host.cluster.pump()
    assert [200] == statuses([*outcomes])
    return value(outcomes[0])


# The ways to put a text between two pieces of code.
FORMS: dict[str, Callable[[str, str, str], Query]] = {
    "argument": lambda left, text, right: request(f"{left}text{right}", text=text),
    "driver": lambda left, text, right: request(
        {"fql": [left, {"object": {"text": {"value": text}}}, ".text", right]}, escapes=True
    ),
    "literal": lambda left, text, right: request(
        left + json.dumps(text, ensure_ascii=False) + right
    ),
    "paragraphs": lambda left, text, right: request(
        f"{left}blocks{right}",
        blocks=[{"type": "p", "text": text[at : at + 400]} for at in range(0, len(text), 400)],
    ),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("size_bytes", [300_000, 70_000])
@pytest.mark.parametrize("language", ALPHABETS)
@pytest.mark.parametrize("form", FORMS)
def test_article_is_saved_and_read_without_a_worker(
    form: str, language: str, size_bytes: int
) -> None:
    leader, text = start(2), article(language, size_bytes)
    (follower,) = leader.cluster.others(leader)
    ttl = 'ttl: Time.now().add(1, "days")'

    without_worker(follower, FORMS[form](f"A.create({{id: 1, {ttl}, body: ", text, "})"))
    saved = without_worker(leader, FORMS[form]("A.byId(1)!.update({n: 1, body: ", text, "})"))
    is_read = follower.member.reads.is_read_only  # It is not sent to the leader.
    assert is_read(identified(follower, FORMS[form]("A.byId(1)!.body == ", text, "")))

    assert [saved["body"]] == without_worker(leader, request("A.all().map(.body).toArray()"))
    assert text == (saved["body"] if form != "paragraphs" else joined(saved["body"]))


def joined(blocks: list[dict[str, str]]) -> str:
    return "".join(block["text"] for block in blocks)


@pytest.mark.parametrize("language", ALPHABETS)
def test_casefold_of_a_page_needs_no_worker(host: Host, language: str) -> None:
    without_worker(host, request("text.casefold()", text=article(language, 8000)))


def test_body_with_many_values_is_decoded_only_in_a_worker(host: Host) -> None:
    outcomes = host.submit(request("1", unused=[0] * QUICK_BYTES_MAX))
    host.cluster.pump()
    assert not outcomes

    run_workers(host)

    assert [1] == [*map(value, outcomes)]


def run_on_loop(host: Host, query: Query) -> None:
    """Run a query that no cache knows, until it ends or needs a worker."""
    clear_caches()
    host.submit(query)
    host.cluster.pump()
    for job, _ in list(host.workers.jobs):
        host.workers.cancel(job.query)


def work_s(host: Host, query: Query, expected_s: float = 0.0) -> float:
    """Return the lowest CPU time of three runs, or the first that is below `expected_s`."""
    times_s = [math.inf]
    while len(times_s) <= 3 and min(times_s) > expected_s:
        with stopwatch() as elapsed_s:
            run_on_loop(host, query)
            times_s.append(elapsed_s())
    return min(times_s)


@pytest.fixture(scope="module")
def code_s(host: Host) -> float:
    return work_s(host, request(largest("[%s1]", "1,", is_compiled_on_loop)))


def excess(host: Host, query: Query, unit_s: float) -> str:
    """Describe the limit that a query exceeds on the event loop, if any."""
    if (ratio := work_s(host, query, WORK_RATIO_MAX * unit_s) / unit_s) > WORK_RATIO_MAX:
        return f"{ratio:.1f} times the work"
    tracemalloc.start()
    try:
        run_on_loop(host, query)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    return f"{peak_bytes >> 20} MiB" if peak_bytes > ALLOCATED_BYTES_MAX else ""


def largest(pattern: str, filler: str, is_accepted: Callable[[str], bool]) -> str:
    """Replace `%s` with as many copies of `filler` as are accepted, to within a 64th."""
    counts = [round(1.015**power) for power in range(1000)]
    at = bisect_left(counts, 1, key=lambda n: not is_accepted(pattern.replace("%s", filler * n)))
    return pattern.replace("%s", filler * counts[at - 1])


# Each place in a body that can be long, and what can fill a string or a list there.
STRING_PLACES = [
    '{"query":"%s"}',
    '{"query":{"fql":["%s",{"value":1}]}}',
    '{"query":"1","unused":"%s"}',
    '{"query":"v","arguments":{"v":"%s"}}',
    '{"query":"1","arguments":{"%s":null}}',
    '{"query":{"object":{"%s":"1","b":{"value":"\\u0022"}}}}',
    '{"query":{"object":{"a":{"value":"\U0001f600%s"},"b":{"value":"\\u0022"}}}}',
    '{"query":{"fql":["A.create({a:",{"value":"%s"},"}).id"]}}',
    '{"query":{"fql":["A.byId(",{"value":"%s"},")!"]}}',
    '{"query":{"fql":["A[",{"value":"%s"},"]"]}}',
    *(
        '{"query":{"value":{"' + tag + '":"%s"}}}'
        for tag in (*SCALAR_DECODERS, "@ref", "\\u0040ref", "@object", "@other")
    ),
    *(
        '{"query":{"value":{"@ref":{"coll":{"@mod":"' + coll + '"},"' + field + '":"%s"}}}}'
        for coll, field in (("A", "id"), ("Role", "name"), ("A", "other"))
    ),
]
STRING_FILLERS = ["1", ":", "[", "\\\\", '\\"', "\\n", "\\u4e2d", "\u4e2d", "\\ud83d\\ude00"]
LIST_FILLERS = [
    "0,", "[],", "{},", '"",', f'"{"x" * 40}",', '{"a":"b"},', '{"@int":"1"},', '{"@bytes":""},',
    '{"@time":"2020-01-01T00:00:00Z"},', '{"value":""},', '{"array":[]},', '{"fql":[]},', " ",
]  # fmt: skip
LIST_PLACES = [
    '{"query":"1","arguments":{"v":[%s"a"]}}',
    '{"query":{"value":[%s"a"]}}',
    '{"query":{"array":[%s"1"]}}',
    '{"query":{"fql":[%s"1"]}}',
]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("place", STRING_PLACES + LIST_PLACES)
def test_work_for_the_largest_body_is_bounded(host: Host, code_s: float, place: str) -> None:
    found = {}
    fillers = STRING_FILLERS if place in STRING_PLACES else LIST_FILLERS
    for filler in Random(place).sample(fillers, by_effort(1, 2, len(fillers))):
        body = largest(place, filler, lambda text: is_quick_to_decode(text.encode())).encode()
        form = "simple" if filler in ("0,", "1") else "tagged"
        if problem := excess(host, Query(Fql(body, form, typecheck=True)), code_s):
            found[filler] = problem

    assert {} == found


LITERALS = ['"%s"', "'%s'", '"%s#{1}"', "<<-END\n%s\nEND\n", "<<+END\n%s\nEND\n", "/*%s*/1"]
LITERAL_FILLERS = ["a", ", ", "\u4e2d", "\U0001f600", "\\n", "\\u{1F600}", "a\n", "#", "/**/"]
USES = [
    "%s", "A.create({a: %s}).id", "let v = %s\n[v, v, v, v]", "let v = %s\nMath.abs([v, v])",
    "[%s].nothing", "let v = %s\n)", "let v = %s\nabort(1)", "let v = %s\ndbg(1)", "({%s: 1})",
    "let v: %s = 1", "A.where(.n == %s)", "Set.sequence(0, 99).map(_ => %s).map(_ => 1)",
    "let v = %s\nif (v == v) v else [v]", "({a: 1})[%s]",
]  # fmt: skip


def is_compiled_on_loop(text: str) -> bool:
    try:
        check_compilable(text, ON_LOOP)
    except OverBudget:
        return False
    return True


@pytest.mark.sampled(1)
@pytest.mark.parametrize("use", USES)
def test_work_for_the_longest_literal_is_bounded(host: Host, code_s: float, use: str) -> None:
    found = {}
    for literal, filler in Random(use).sample(
        [*product(LITERALS, LITERAL_FILLERS)], by_effort(1, 4, 54)
    ):
        text = largest(use.replace("%s", literal), filler, is_compiled_on_loop)
        if problem := excess(host, request(text), code_s):
            found[literal, filler] = problem

    assert {} == found


@pytest.mark.parametrize("prefix", ["", "1e1'", "a'", "// '\n", '/* " */', '"#{', "<<+E\n#{"])
def test_code_cannot_pass_for_a_literal(prefix: str) -> None:
    closing = "'" if prefix == "1e1'" else ""
    assert not is_compiled_on_loop(f"{prefix}{closing}[{'1,' * 5000}]'\"")


@pytest.mark.slow
@pytest.mark.parametrize(
    "filler", ["\u00df", "\ufdfa", "\u0316\u0301", "\u0316\u0301\u00ad", "a" + "\u0301\u0316" * 49]
)
def test_work_of_casefold_is_bounded(host: Host, code_s: float, filler: str) -> None:
    distinct = "".join(map(chr, range(0x4E00, 0x9000)))
    for count in (100, 1000, 4000, 16_000, 64_000):
        for text in ((filler * count)[:count], distinct[:count]):
            assert "" == excess(host, request("v.casefold().length", v=text), code_s)


def random_value(rng: Random, depth: int = 3) -> Any:
    count = rng.choice([0, 2, 20]) if depth else 0
    match rng.randrange(4):
        case 0:
            return [random_value(rng, depth - 1) for _ in range(count)]
        case 1:
            return {f"{n}": random_value(rng, depth - 1) for n in range(count)}
        case 2:
            return "\u4e2d" * rng.choice([1, 20, 2000, 30_000 if depth == 3 else 0])
    number = rng.choice([-1, 1]) << rng.randrange(63)
    others = Time(number), Date(1), Ref(1, 2), Uuid(b"\xdb" * 16), TransactionTime()
    return rng.choice([number, number, 0.5, None, True, *others])


@pytest.mark.parametrize("seed", seeds(5, 50))
def test_only_the_content_of_strings_is_refunded(seed: int) -> None:
    """The header of a version must not be mistaken for a string, which would hide its values."""
    rng = Random(seed)
    values = [[random_value(rng), "a" * 200_000] for _ in range(3)]
    ttls = [None, Time(int.from_bytes(b"\x7f\xff\xdb\xdb\x7f\xdb") * 10**9)]
    raw = b"".join(mvcc.encode_version(each, rng.choice(ttls)) for each in values)
    characters = repr(values).count("\u4e2d")

    text = "\u4e2d".encode() * characters
    assert decoded_bytes(text) - 8 * len(text) == overestimated_bytes(raw)
