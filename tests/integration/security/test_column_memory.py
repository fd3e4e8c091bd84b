"""The column cache of a member in a cgroup with the smallest supported memory limit."""

import base64
import json
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import numpy as np
import pytest

from faunadb.server.process.memory import LIMIT_BYTES_MIN, MIB
from support.process.cluster import MemberProcess, cluster
from support.process.markers import needs_root
from support.process.memory_limit import Limit, memory_limit

pytestmark = [pytest.mark.process, pytest.mark.alone, needs_root]
TIMEOUT_S = 120
DOCUMENTS, VECTORS, DIMENSIONS = 50_000, 20_000, 1536  # Either needs more than the cache has.
FILL = """Set.sequence(start, start + 5000).forEach(n => Sale.create({
  id: n, shop: n % 50, cents: n, a: "a#{n}".padEnd(200, "x"), b: "b#{n}".padEnd(200, "y"),
  c: "c#{n}".padEnd(200, "z") }))"""
REPORTS = {
    'Sale.where(.a != "" && .b != "" && .c != "").count()': DOCUMENTS,
    'Sale.where(.a.endsWith("x")).count()': DOCUMENTS,
    "Sale.all().groupBy(.shop, { n: Set.countDistinct(.cents) }).sum(.n)": DOCUMENTS,
    "Sale.all().percentile(0.5, .cents)": (DOCUMENTS - 1) / 2,
}
NEAREST = "let q = Bytes(b)\nPassage.all().order(desc(p => Math.similarity(p.v, q))).first()!.n"


def query(member: MemberProcess, text: str, **arguments: object) -> object:
    body = json.dumps({"query": text, "arguments": arguments}).encode()
    return member.post(body, TIMEOUT_S, {"x-query-timeout-ms": f"{TIMEOUT_S}000"}).data


def load_sales(member: MemberProcess) -> list[tuple[str, dict[str, str], object]]:
    """Return some queries, each with its arguments and its result."""
    query(member, 'Collection.create({ name: "Sale" }).name')
    for start in range(0, DOCUMENTS, 5000):
        query(member, FILL, start=start)
    return [(text, {}, result) for text, result in REPORTS.items()]


def load_passages(member: MemberProcess) -> list[tuple[str, dict[str, str], object]]:
    query(member, 'Collection.create({ name: "Passage" }).name')
    matrix = np.random.default_rng(0).standard_normal((VECTORS, DIMENSIONS)).astype("<f4")
    rows = [(number, base64.b64encode(row).decode()) for number, row in enumerate(matrix)]
    for start in range(0, VECTORS, 100):
        text = "rows.forEach(row => Passage.create({ n: row[0], v: Bytes(row[1]) }))"
        query(member, text, rows=rows[start : start + 100])
    return [(NEAREST, {"b": vector}, number) for number, vector in (rows[7], rows[-7])]


@contextmanager
def peak_of(limit: Limit) -> Iterator[list[int]]:
    """Yield a list whose element is the most memory that the kernel could not have reclaimed."""
    peak_bytes, stopped = [0], threading.Event()

    def measure() -> None:
        while not stopped.wait(0.01):
            peak_bytes[0] = max(peak_bytes[0], limit.anonymous_bytes())

    with ThreadPoolExecutor(1) as thread:
        task = thread.submit(measure)
        try:
            yield peak_bytes
        finally:
            stopped.set()
    task.result()


@pytest.mark.parametrize("load", [load_sales, load_passages])
def test_concurrent_reports_that_overfill_the_cache_stay_within_the_limit(load) -> None:
    with memory_limit(LIMIT_BYTES_MIN) as limit, cluster(1, programs={1: limit.program}) as members:
        member = members.leader()
        cases, sizes = load(member), []

        with peak_of(limit) as peak_bytes, ThreadPoolExecutor(3) as clients:
            # A report can move to a worker before it has filled the cache. The next one continues.
            while not member.metric("faunadb_column_cache_refusals_total"):
                results = clients.map(lambda case: query(member, case[0], **case[1]), cases)
                assert [result for _, _, result in cases] == list(results)
                sizes.append(member.metric("faunadb_column_cache_bytes"))
                assert sizes.count(sizes[-1]) < 5, "the cache has stopped growing"

        size_bytes = sizes[-1]
        limit_bytes = member.metric("faunadb_column_cache_limit_bytes")
        sys.stdout.write(
            f"\npeak {peak_bytes[0] // MIB} MiB, cache MiB {[n // MIB for n in sizes]}"
        )
        assert limit_bytes / 2 < size_bytes <= limit_bytes
        assert 0 == limit.counter("oom_kill")
        assert peak_bytes[0] < LIMIT_BYTES_MIN * 3 // 4  # The rest is for requests and the log.
