"""Reports from the column cache, while their documents are written, expire and are migrated.

Each change also creates an entry of a journal. At the end, the journal therefore shows which
changes have committed and when, even if their responses were lost. Each report must equal that of a
model with the changes up to its timestamp.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from random import Random
from typing import Any, NamedTuple
from unittest.mock import patch

import msgspec
from msgspec.structs import replace

from faunadb.errors import ReadOnlyStandby
from faunadb.model.codec import QueryResponse
from faunadb.raft.entries import MemberId
from faunadb.store import row_blocks
from faunadb.store.columns import cache, reading, segments
from faunadb_sim.clients import SLOW, ClientRequest, make_query
from faunadb_sim.host import Host
from faunadb_sim.scheduler import US_PER_MS, Scheduler, Violation

SALES = 40
SHOPS = 3
WRITERS, READERS = 2, 4
TIMEOUT_MS = 400
_REFUSALS = (ReadOnlyStandby,)
REPORT_SETUP = (
    'Collection.byName("Journal") ?? Collection.create({ name: "Journal" })',
    """Collection.byName("Sale") ?? Collection.create({ name: "Sale", history_days: 1,
        indexes: { byShop: { terms: [{ field: ".shop" }] } }, migrations: [],
        fields: { shop: { signature: "Int" }, cents: { signature: "Int" },
                  bonus: { signature: "Int" } } })""",
)
# A reverse scan does not use the cache.
JOURNAL = "Journal.all().reverse().map(e => [e.ts.toMicros(), e.number, e.now]).toArray()"
_RECORD = "\nJournal.create({ number: number, now: Time.now().toMicros() }).number"
_WRITE = """sales.forEach(sale => {
  let ttl = if (sale.ttl_us > 0) Time.now().add(sale.ttl_us, "microseconds")
  let fields = { shop: sale.shop, cents: sale.cents, bonus: 0, ttl: ttl }
  if (sale.cents == 0) Sale.byId(sale.id)?.delete()
  else Sale.byId(sale.id)?.replace(fields) ?? Sale.create(Object.assign({ id: sale.id }, fields))
})"""
_MIGRATE = """Sale.definition.update({ migrations: (Sale.definition.migrations ?? []).concat([
  { drop: { field: ".bonus" } }, { add: { field: ".bonus" } },
  { backfill: { field: ".bonus", value: number.toString() } }]) })"""


class Sale(msgspec.Struct, frozen=True):
    """A version of a document. It is a deletion if `cents` is 0, and has no TTL if `ttl_us` is."""

    id: int
    shop: int
    cents: int
    ttl_us: int  # in a change, from the time of its query; in the model, since the epoch
    bonus: int = 0


def _by_shop(sales: list[Sale]) -> list[list[int]]:
    totals = Counter[int]()
    for sale in sales:
        totals[sale.shop] += sale.cents + sale.bonus
    return sorted(map(list, totals.items()))


_REPORTS: dict[str, Callable[[list[Sale]], Any]] = {
    "Sale.all().count()": len,
    "Sale.where(.cents % 2 == 0).sum(.bonus)": lambda sales: sum(
        sale.bonus for sale in sales if sale.cents % 2 == 0
    ),
    """Sale.all().groupBy(.shop, { total: Set.sum(s => s.cents + s.bonus) })
         .map(g => [g.key, g.total]).toArray()""": _by_shop,
    "Sale.all().order(desc(.cents)).take(5).map(.cents).toArray()": lambda sales: sorted(
        (sale.cents for sale in sales), reverse=True
    )[:5],
    "Sale.byShop(1).sum(.cents)": lambda sales: sum(sale.cents for sale in sales if sale.shop == 1),
}


class _Answer(NamedTuple):
    """A report on the documents at `ts`. It has the migrations up to `schema_ts` even so."""

    ts: int
    schema_ts: int
    text: str
    data: bytes


@contextmanager
def small_column_cache(seed: int) -> Iterator[None]:
    """Let the caches of all members hold any collection, in segments of a few documents."""
    rng = Random(f"column cache {seed}")  # noqa: S311 - a run must be repeatable
    with ExitStack() as patches:
        for module, name, sizes in (
            (reading, "FIRST_BLOCK_ROWS", (2, 8)),
            (reading, "LARGE_ROWS", (2, 8)),
            (cache, "PATCHED_ROWS_MIN", (3, 1024)),
            (reading, "SCANNED_PER_LOOKUP", (4, 1000)),
            (segments, "ROWS_MAX", (6, 16, 1000)),
            (cache, "WRITES_MIN", (8, 64, 64)),
            (row_blocks, "CACHED_FROM_LOOKUPS", (0, 3)),
            (row_blocks, "RUN_WEIGHT_MIN", (0, 0, 3)),
        ):
            patches.enter_context(patch.object(module, name, rng.choice(sizes)))
        yield


class Reports:
    """Some writers and readers, and the check of the readers' answers."""

    def __init__(self, scheduler: Scheduler, hosts: dict[MemberId, Host]) -> None:
        self._scheduler = scheduler
        self._hosts = hosts
        self._changes: list[list[Sale]] = []  # by their numbers; a migration has no sales
        self._acknowledged: list[int] = []  # the timestamps of changes
        self._answers: list[_Answer] = []
        self._pause_us = 0
        self._generation = 0

    @contextmanager
    def running(self, pause_us: int) -> Iterator[None]:
        """Let each client send queries during the block, with up to `pause_us` between them."""
        self._pause_us = pause_us
        for start in [self._write] * WRITERS + [self._read] * READERS:
            start()
        yield
        self._generation += 1

    def check(self, journal: QueryResponse) -> None:
        """Raise `Violation` unless the model gives each answer up to the response to `JOURNAL`."""
        coverage = self._scheduler.coverage
        entries = deque(sorted(msgspec.json.decode(journal.data)))
        migrations = [(ts, number) for ts, number, _ in entries if not self._changes[number]]
        coverage["migration between reports"] += len(migrations)
        sales: dict[int, tuple[int, Sale]] = {}  # with the timestamps of their versions
        for answer in sorted(one for one in self._answers if one.schema_ts <= journal.txn_ts):
            while entries and entries[0][0] <= answer.ts:
                ts, number, now_us = entries.popleft()
                for sale in self._changes[number]:
                    sales[sale.id] = ts, replace(sale, ttl_us=sale.ttl_us and now_us + sale.ttl_us)
            migrated_ts, bonus = max([(0, 0), *(m for m in migrations if m[0] <= answer.schema_ts)])
            stored = [
                replace(sale, bonus=bonus * (ts < migrated_ts))
                for ts, sale in sales.values()
                if sale.cents
            ]
            live = [sale for sale in stored if not 0 < sale.ttl_us <= answer.ts]
            coverage["report after an expiry"] += len(live) < len(stored)
            if msgspec.json.decode(answer.data) != (expected := _REPORTS[answer.text](live)):
                raise Violation(f"a report differs from the model's {expected}: {answer}")

    def _write(self) -> None:
        scheduler, rng = self._scheduler, self._scheduler.rng
        # A migration replaces the cached table, which would hide the writes that it has missed.
        rare = [0, SALES // 2] if len(self._changes) % 500 < 100 else []
        count = rng.choice(rare + [1, 1, 3] * 6) if self._acknowledged else SALES
        sales = [
            Sale(
                number,
                shop=rng.randrange(SHOPS),
                cents=0 if scheduler.occurs(0.1) else rng.randrange(1, 10**6),
                ttl_us=scheduler.uniform_us(1, 20 * self._pause_us) * scheduler.occurs(0.2),
            )
            for number in rng.sample(range(SALES), count)
        ]
        text = (SLOW if scheduler.occurs(0.1) else "") + (_WRITE if sales else _MIGRATE) + _RECORD
        self._changes.append(sales)

        def on_response(response: QueryResponse) -> None:
            self._acknowledged.append(response.txn_ts)

        arguments = {"number": len(self._changes) - 1, "sales": sales}
        self._send(text, arguments, on_response, self._write)

    def _read(self) -> None:
        rng = self._scheduler.rng
        text = rng.choice(list(_REPORTS))
        is_past = self._acknowledged and self._scheduler.occurs(0.15)
        past_ts = rng.choice(self._acknowledged[-5:]) if is_past else 0

        def on_response(response: QueryResponse) -> None:
            self._scheduler.coverage["report from the column cache"] += (
                b'"column cache"' in response.stats
            )
            ts = response.txn_ts
            self._answers.append(_Answer(past_ts or ts, ts, text, response.data))

        query = f'at (Time.epoch(ts, "microseconds")) {{ {text} }}' if past_ts else text
        self._send(query, {"ts": past_ts}, on_response, self._read)

    def _send(
        self,
        text: str,
        arguments: dict[str, Any],
        record: Callable[[QueryResponse], None],
        repeat: Callable[[], None],
    ) -> None:
        scheduler, generation = self._scheduler, self._generation

        def on_response(response: QueryResponse) -> None:
            if response.http_status != 200:
                raise Violation(f"{text} failed with {response.data!r}")
            record(response)

        def proceed() -> None:
            if generation == self._generation:
                repeat()

        def done(*_: object, **__: object) -> None:
            scheduler.after(scheduler.uniform_us(US_PER_MS, self._pause_us), "client", proceed)

        query = make_query(text, arguments, timeout_ms=TIMEOUT_MS, explain=True)
        ClientRequest(
            scheduler, self._hosts, query, done=done, on_response=on_response, refusals=_REFUSALS
        )
