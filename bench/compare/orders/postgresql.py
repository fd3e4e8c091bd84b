"""The order entry on PostgreSQL, in which a transaction is one prepared call of a function."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import asyncpg
from bench.compare.orders.terminals import WAREHOUSES, Port, aborted
from bench.compare.systems import Postgres
from bench.compare.workloads import Document

SCHEMA = Path(__file__).with_suffix(".sql").read_text()
# A plan that is cached while a table is nearly empty must not scan it once it has grown.
SETTINGS = {"search_path": "orders", "enable_seqscan": "off", "jit": "off"}


class PostgresOrders(Port):
    def __init__(self, pool: Any) -> None:
        super().__init__()
        self._pool = pool

    async def load(self) -> None:
        await self._pool.execute(f"create schema orders; {SCHEMA}")
        await super().load()
        await self._pool.execute("vacuum analyze")

    async def insert(self, table: str, rows: list[Document]) -> None:
        records = [tuple(row.values()) for row in rows]
        await self._pool.copy_records_to_table(table, records=records, columns=list(rows[0]))

    async def rows(self, table: str) -> list[Document]:
        source = "whole_orders" if table == "orders" else table
        return [dict(row) for row in await self._pool.fetch(f"table {source}")]

    async def transact(self, name: str, *arguments: Any) -> Any:
        parameters = ", ".join(f"${number + 1}" for number in range(len(arguments)))
        try:
            return await self._pool.fetchval(f"select {name}({parameters})", *arguments)
        except asyncpg.RaiseError:
            raise aborted() from None


@asynccontextmanager
async def connect(system: Postgres) -> AsyncIterator[Port]:
    async with asyncpg.create_pool(
        system.url,
        min_size=WAREHOUSES,
        server_settings=SETTINGS,
        init=lambda connection: connection.set_type_codec(
            "json", schema="pg_catalog", encoder=json.dumps, decoder=json.loads
        ),
        reset=lambda _: asyncio.sleep(0),  # The default costs a second round trip.
    ) as pool:
        yield PostgresOrders(pool)
