"""Benchmark of reports and of exact vector search, beside PostgreSQL, pgvector and DuckDB.

    make bench NAME=reports ARGS="--baseline CHECKOUT --output bench/results/reports.json"
    make bench NAME=reports ARGS="--only reports --documents 50000 --rounds 3 --match Top"
    make bench NAME=reports ARGS="--only vectors --vectors 30000 --dimensions 1536 --callers large"

A figure is the CPU time of a server for one query, in milliseconds. It is the median of rounds in
which the systems take turns, after some rounds that fill their caches. Each query follows 25
writes that all systems get. The run fails unless all systems return the same rows.

Each query has three callers: a server key, and a user of a large and of a small tenant, whose role
admits a quarter and a 200th of the documents. In SQL, a condition selects the tenant.

The member has default settings and a memory limit, which needs root. The others have typed columns,
one thread for a query, and enough memory for their data and their sorts. The member and PostgreSQL
have the same indexes, which begin with the tenant.
With a baseline, both checkouts also run each report as the first one after a restart.
"""

import argparse
import base64
import csv
import json
import math
import signal
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from functools import partial
from itertools import count, islice
from pathlib import Path
from random import Random
from statistics import median
from typing import Any, NamedTuple

import numpy as np
from bench import report_queries as queries
from bench.compare import results
from bench.compare.measure import DEFERRED_WORK_S, Row, cpu_s, wait_until_idle
from bench.compare.other_load import recording_other_load
from bench.compare.programs import DUCKDB, POSTGRES, install
from bench.compare.systems import environment_of, postgres, run_in_shell, verify_checkout
from bench.report_queries import Report, Sale, random_org, random_sale

from faunadb.model.arrays.scalars import Array
from support.process.cluster import (
    DIE_WITH_PARENT,
    SECRET,
    MemberProcess,
    Response,
    cluster,
    wait_until,
)
from support.process.memory_limit import memory_limit

OURS = "faunadb"
PARTS = ("reports", "vectors", "cold")
MIB = 1024 * 1024
UPDATES, CREATES = 20, 5
LOAD_BATCH, VECTOR_BATCH = 2000, 250
TIMEOUT_S = 120
WARM_UP_ROUNDS = 3  # A member also samples the plans of the first runs of a query.
CACHE_BYTES = "faunadb_column_cache_bytes"
Rows = list[list[Any]]


class Peer(NamedTuple):
    """An SQL server, with the function that runs statements and returns their output."""

    pid: int
    sql: Callable[[str], str]

    def rows(self, text: str) -> Rows:
        return [list(map(_cell, line.split("|"))) for line in self.sql(f"{text};").splitlines()]


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=PARTS, help="repeat one part, and keep the others")
    parser.add_argument("--documents", type=int, nargs="+", default=[200_000, 1_000_000])
    parser.add_argument("--vectors", type=int, nargs="+", default=[50_000, 200_000])
    parser.add_argument("--dimensions", type=int, default=384)
    parser.add_argument("--callers", choices=queries.CALLERS, nargs="+", default=queries.CALLERS)
    parser.add_argument("--match", default="", help="run only the queries with this in their name")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--memory-mib", type=int, default=1024, help="0 sets no limit")
    parser.add_argument("--baseline", type=Path, help="another checkout of this database")
    parser.add_argument("--output", type=Path, help="a file for the results")
    options = parser.parse_args()
    if options.only == "cold" and not options.baseline:
        parser.error("the part `cold` needs --baseline")
    for name in [options.only] if options.only else PARTS[: 3 if options.baseline else 2]:
        part = run_part(name, options)
        if options.output:
            results.save(options.output, name, part)


def run_part(name: str, options: argparse.Namespace) -> results.Part:
    part: results.Part = {
        **results.origin(),
        "peers": [*POSTGRES.ingredients, *DUCKDB.ingredients],
        "memory_mib": options.memory_mib,
        "rounds": options.rounds,
    }
    with recording_other_load(part), member_of(results.ROOT, options.memory_mib) as member:
        if name == "reports":
            part["sizes"] = list(reports(member, options))
        elif name == "vectors":
            part["sizes"] = list(searches(member, options))
            part["dimensions"] = options.dimensions
        else:
            with member_of(options.baseline.resolve(), options.memory_mib) as baseline:
                part["sizes"] = [cold_reports(member, baseline, options.documents[0])]
            part |= {"baseline": results.commit_of(options.baseline), "rounds": 1}
    return part


# ---------------------------------------------------------------- systems


@contextmanager
def member_of(checkout: Path, memory_mib: int) -> Iterator[MemberProcess]:
    verify_checkout(checkout)
    with ExitStack() as stack:
        limit = stack.enter_context(memory_limit(memory_mib * MIB)) if memory_mib else None
        programs = {1: limit.program} if limit else {}
        members = cluster(1, programs=programs, environments={1: environment_of(checkout)})
        yield stack.enter_context(members).leader()


def send(member: MemberProcess, text: str, secret: str = SECRET, **arguments: Any) -> Response:
    body = json.dumps({"query": text, "arguments": arguments}).encode()
    headers = {"authorization": f"Bearer {secret}", "x-query-timeout-ms": str(TIMEOUT_S * 1000)}
    return member.post(body, TIMEOUT_S + 10, headers)


def fql(member: MemberProcess, text: str, secret: str = SECRET, **arguments: Any) -> Any:
    return send(member, text, secret, **arguments).data


def callers(member: MemberProcess, names: Iterable[str]) -> Iterator[tuple[str, int | None, str]]:
    """Yield the name, the tenant and the secret of each caller."""
    for name in names:
        org = queries.CALLERS[name]
        yield name, org, SECRET if org is None else fql(member, queries.FQL_TOKEN, org=org)


def matching(all_queries: Mapping[str, Report], part: str) -> dict[str, Report]:
    return {name: query for name, query in all_queries.items() if part in name}


@contextmanager
def postgresql() -> Iterator[Peer]:
    with postgres(1) as system:
        system.sql("set work_mem = '256MB';")
        yield Peer(system.pids[0], system.sql)


@contextmanager
def duckdb() -> Iterator[Peer]:
    command = [*DIE_WITH_PARENT, str(install(DUCKDB)), "-bail", "-list", "-noheader"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as shell:
        peer = Peer(shell.pid, partial(run_in_shell, shell, echo=".print"))
        peer.sql("set threads = 1;")
        yield peer


def _cell(text: str) -> float | str:
    with suppress(ValueError):
        return float(text)
    return text


# ---------------------------------------------------------------- measurement


def measured(sides: Mapping[str, tuple[int, Callable[[], Rows]]]) -> dict[str, float]:
    """Return the CPU milliseconds of each side's process for its query. Their rows must agree."""
    times_ms, answers = {}, {}
    for name, (pid, query) in sides.items():
        before_s = cpu_s(pid)
        answers[name] = query()
        times_ms[name] = (cpu_s(pid) - before_s) * 1000
    assert answers[OURS], "the query has no result"
    for name, rows in answers.items():
        assert are_equal(answers[OURS], rows), f"{name} has {rows}, and not {answers[OURS]}"
    return times_ms


def are_equal(ours: Any, theirs: Any) -> bool:
    """Compare rows. Only a fraction may differ, by its rounding."""
    if isinstance(ours, list):
        return len(ours) == len(theirs) and all(map(are_equal, ours, theirs))
    return math.isclose(ours, theirs, rel_tol=1e-12) if type(ours) is float else ours == theirs


def summary(name: str, rounds: Sequence[Mapping[str, float]]) -> Row:
    """Print and return the median time of each system, and our median ratio to each other one."""
    others = [system for system in rounds[0] if system != OURS]
    row = {
        "name": name,
        "cpu_ms": {one: round(median(each[one] for each in rounds), 1) for one in rounds[0]},
        "ratio": {
            one: round(median(each[OURS] / each[one] for each in rounds), 2) for one in others
        },
    }
    print(f"{name:32} {row['cpu_ms']} ratio {row['ratio']}", flush=True)
    return row


def overall(size: int, caller: str, rows: Sequence[Row], member: MemberProcess) -> Row:
    ratios = {one: round(median(row["ratio"][one] for row in rows), 2) for one in rows[0]["ratio"]}
    totals = {
        "size": size,
        "caller": caller,
        "median_ratio": ratios,
        "cache_mib": round(member.metric(CACHE_BYTES) / MIB),
        "cache_limit_mib": round(member.metric("faunadb_column_cache_limit_bytes") / MIB),
    }
    print(totals, end="\n\n", flush=True)
    return totals | {"queries": rows}


# ---------------------------------------------------------------- reports


def reports(member: MemberProcess, options: argparse.Namespace) -> Iterator[Row]:
    """Yield the measurements of each caller at each size, as the collection grows."""
    rng, loaded = Random(1), 0
    with postgresql() as postgres_peer, duckdb() as duckdb_peer:
        peers = {"postgresql": postgres_peer, "duckdb": duckdb_peer}
        for text in queries.FQL_SCHEMA:
            fql(member, text)
        for peer in peers.values():
            peer.sql(queries.SQL_SCHEMA)
        postgres_peer.sql(queries.SQL_INDEXES)
        new_ids = count(10**9)
        for size in sorted(options.documents):
            sales = [random_sale(rng, number) for number in range(loaded, size)]
            loaded = size
            load_member(member, sales)
            load_peers(peers.values(), sales)
            for caller, org, secret in callers(member, options.callers):
                rows = []
                for name, report in matching(queries.REPORTS, options.match).items():
                    sql = report.sql.format(rows=queries.sql_rows("sale", org))
                    sides = {OURS: (member.pid, partial(fql, member, report.fql, secret))}
                    sides |= {key: (it.pid, partial(it.rows, sql)) for key, it in peers.items()}
                    rounds = []
                    for _ in range(WARM_UP_ROUNDS + options.rounds):
                        ids = [*rng.sample(range(size), UPDATES), *islice(new_ids, CREATES)]
                        write(member, peers.values(), [random_sale(rng, number) for number in ids])
                        rounds.append(measured(sides))
                    rows.append(summary(name, rounds[WARM_UP_ROUNDS:]))
                yield overall(size, caller, rows, member)


def load_member(member: MemberProcess, sales: Sequence[Sale]) -> None:
    for start in range(0, len(sales), LOAD_BATCH):
        fql(member, queries.FQL_CREATE, sales=sales[start : start + LOAD_BATCH])


def load_peers(peers: Iterable[Peer], sales: Iterable[Sale]) -> None:
    with tempfile.NamedTemporaryFile("w", suffix=".csv", newline="") as file:
        csv.writer(file).writerows(map(_sql_cells, sales))
        file.flush()
        for peer in peers:
            peer.sql(f"copy sale from '{file.name}' (format csv, header false);")
            peer.sql("vacuum analyze; checkpoint;")


def write(member: MemberProcess, peers: Iterable[Peer], sales: Sequence[Sale]) -> None:
    """Update the first `UPDATES` sales and create the others, and let the systems store them."""
    for number, sale in enumerate(sales):
        fql(member, queries.FQL_UPDATE if number < UPDATES else queries.FQL_CREATE, sales=[sale])
    ids = tuple(sale.id for sale in sales)
    values = ", ".join(repr(_sql_cells(sale)).replace("None", "null") for sale in sales)
    for peer in peers:
        peer.sql(f"delete from sale where id in {ids}; insert into sale values {values};")
    time.sleep(DEFERRED_WORK_S)


def _sql_cells(sale: Sale) -> tuple[Any, ...]:
    return *sale[:-1], datetime.fromtimestamp(sale.sold, UTC).isoformat()[:19]


def cold_reports(member: MemberProcess, baseline: MemberProcess, size: int) -> Row:
    """Measure each report that the baseline supports, as the first one after a restart."""
    members = {OURS: member, "baseline": baseline}
    rng = Random(1)
    sales = [random_sale(rng, number) for number in range(size)]
    for one in members.values():
        for text in queries.FQL_SCHEMA:
            fql(one, text)
    supported = {
        name: report.fql
        for name, report in queries.REPORTS.items()
        if send(baseline, report.fql).status == 200
    }
    for one in members.values():
        load_member(one, sales)
    rows = []
    for name, text in supported.items():
        for one in members.values():
            restart(one)
        sides = {key: (one.pid, partial(fql, one, text)) for key, one in members.items()}
        rows.append(summary(name, [measured(sides)]))
    return overall(size, "server", rows, member)


def restart(member: MemberProcess) -> None:
    member.signal(signal.SIGTERM)
    member.exit_code()
    member.start()
    wait_until(member.is_leader, "the member leads again")
    fql(member, "Sale(0).units")
    wait_until_idle([member.pid])


# ---------------------------------------------------------------- vectors


class Passage(NamedTuple):
    number: int
    org: int
    vector: Array


def searches(member: MemberProcess, options: argparse.Namespace) -> Iterator[Row]:
    """Yield the measurements of each caller at each number of vectors, as the collection grows."""
    rng, loaded = Random(1), 0
    normal = np.random.default_rng(1)

    def random_vector() -> Array:
        return normal.standard_normal(size=int(options.dimensions), dtype=np.float32)

    def passages(numbers: Iterable[int]) -> list[Passage]:
        return [Passage(number, random_org(rng), random_vector()) for number in numbers]

    with postgresql() as peer:
        for text in queries.FQL_VECTOR_SCHEMA:
            fql(member, text)
        peer.sql(queries.SQL_VECTOR_SCHEMA.format(dimensions=options.dimensions))
        new_ids = count(10**9)
        for size in sorted(options.vectors):
            load_vectors(member, peer, passages(range(loaded, size)))
            loaded = size
            for caller, org, secret in callers(member, options.callers):
                rows = []
                for name, search in matching(queries.SEARCHES, options.match).items():
                    ours = partial(fql, member, search.fql, secret)
                    sql = partial(search.sql.format, rows=queries.sql_rows("passage", org))
                    filling_ms = fill_cache(member, partial(ours, vector=_base64(random_vector())))
                    rounds = []
                    for _ in range(options.rounds):
                        ids = [*rng.sample(range(size), UPDATES), *islice(new_ids, CREATES)]
                        write_vectors(member, peer, passages(ids))
                        vector = random_vector()
                        sides = {
                            OURS: (member.pid, partial(ours, vector=_base64(vector))),
                            "pgvector": (peer.pid, partial(peer.rows, sql(vector=vector.tolist()))),
                        }
                        rounds.append(measured(sides))
                    rows.append(summary(name, rounds) | {"filling_ms": filling_ms})
                    print(f"{'':32} the first runs took {filling_ms}")
                yield overall(size, caller, rows, member)


def fill_cache(member: MemberProcess, query: Callable[[], Any]) -> list[int]:
    """Repeat a query while the cache grows, and return the CPU milliseconds of each run."""
    times_ms: list[int] = []
    has_grown = True
    while has_grown or len(times_ms) < WARM_UP_ROUNDS:
        size_bytes, before_s = member.metric(CACHE_BYTES), cpu_s(member.pid)
        query()
        times_ms.append(round((cpu_s(member.pid) - before_s) * 1000))
        has_grown = member.metric(CACHE_BYTES) > size_bytes
    return times_ms


def load_vectors(member: MemberProcess, peer: Peer, passages: Sequence[Passage]) -> None:
    for start in range(0, len(passages), VECTOR_BATCH):
        _send_passages(member, queries.FQL_CREATE_VECTORS, passages[start : start + VECTOR_BATCH])
    _copy_passages(peer, passages)
    peer.sql("vacuum analyze; checkpoint;")
    wait_until_idle([member.pid, peer.pid])


def write_vectors(member: MemberProcess, peer: Peer, passages: Sequence[Passage]) -> None:
    """Do what `write` does for sales."""
    for number, passage in enumerate(passages):
        text = queries.FQL_UPDATE_VECTORS if number < UPDATES else queries.FQL_CREATE_VECTORS
        _send_passages(member, text, [passage])
    peer.sql(f"delete from passage where number in {tuple(one.number for one in passages)};")
    _copy_passages(peer, passages)
    time.sleep(DEFERRED_WORK_S)


def _send_passages(member: MemberProcess, text: str, passages: Iterable[Passage]) -> None:
    fql(member, text, passages=[(one.number, one.org, _base64(one.vector)) for one in passages])


def _copy_passages(peer: Peer, passages: Iterable[Passage]) -> None:
    with tempfile.NamedTemporaryFile() as file:  # in the binary format of `copy`
        file.write(b"PGCOPY\n\xff\r\n\0" + bytes(8))
        for number, org, vector in passages:
            cell = struct.pack(">hh", len(vector), 0) + vector.astype(">f4").tobytes()
            topic = number % queries.TOPICS
            file.write(struct.pack(">h7i", 4, 4, number, 4, org, 4, topic, len(cell)) + cell)
        file.write(struct.pack(">h", -1))
        file.flush()
        peer.sql(f"copy passage from '{file.name}' (format binary);")


def _base64(vector: Array) -> str:
    return base64.b64encode(vector.astype("<f4").tobytes()).decode()


if __name__ == "__main__":
    main()
