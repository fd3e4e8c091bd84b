"""The queries of the tenants controller.

A tenant must not be able to make one fail. They read only documents that the operator has written,
and delete one key at a time by its ID.
"""

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from itertools import count
from typing import Any

import msgspec

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.controllers.database.act import DELETE_KEY, UPDATE_DATABASE
from fauna_operator.controllers.database.model import RECORDS
from fauna_operator.controllers.database.parents import parse_owner
from fauna_operator.errors import Refused
from fauna_operator.runtime.tenant_ownership import OWNER, Owner

PAGE_SIZE = 100  # so many databases with the most keys fit in one response
PARENTS_QUERY = """
Database.all().where(parent => parent.data?.[field] != null).drop(offset).take(size)
  .map(parent => { name: parent.name, owner: parent.data[field], limits: parent.limits })
  .toArray()
"""
KEYS_QUERY = """
Database.all().drop(offset).take(size)
  .map(database => { name: database.name, ids: Object.keys(database.data?.[field] ?? {}) })
  .toArray()
"""


class Parent(msgspec.Struct, frozen=True):
    """The parent database of a tenant. `limits` has only those that are set."""

    name: str
    owner: Owner
    limits: dict[str, int] = {}


@dataclass
class TenantStore:
    """The parent databases of one cluster. Every method may raise `OperatorError`."""

    client: DatabaseClient
    root: Connection

    async def parents(self) -> list[Parent]:
        """Return the top-level databases that have an owner."""
        return [
            Parent(each["name"], owner, each["limits"] or {})
            async for each in self._rows("", PARENTS_QUERY, OWNER)
            if (owner := parse_owner(each["owner"]))
        ]

    async def set_limits(self, parent: Parent, limits: Mapping[str, int | None]) -> None:
        """Change the limits of a parent. None removes a limit."""
        await self._update("", parent.name, {"limits": limits})

    async def set_owner(self, parent: Parent, owner: Owner) -> None:
        """Replace the record of a parent's owner."""
        await self._update("", parent.name, {"data": {OWNER: owner}})

    async def revoke_keys(self, parent: Parent) -> int:
        """Delete every key that the operator has issued below a parent, and return their number.

        A tenant can exhaust its audit budget, which refuses the removal of a record but never that
        of a key. The first refusal is therefore raised only at the end.
        """
        revoked = 0
        refusals = []
        async for database in self._rows(parent.name, KEYS_QUERY, RECORDS):
            try:
                await self._revoke(parent, database["name"], database["ids"])
            except Refused as refused:
                refusals.append(refused)
            revoked += len(database["ids"])
        if refusals:
            raise refusals[0]
        return revoked

    async def _revoke(self, parent: Parent, database: str, ids: list[str]) -> None:
        for key_id in ids:
            await self.client.query(self.root, f"{parent.name}/{database}", DELETE_KEY, id=key_id)
        if ids:
            await self._update(parent.name, database, {"data": {RECORDS: dict.fromkeys(ids)}})

    async def _update(self, path: str, name: str, settings: Mapping[str, object]) -> None:
        await self.client.query(self.root, path, UPDATE_DATABASE, name=name, settings=settings)

    async def _rows(self, path: str, fql: str, field: str) -> AsyncIterator[dict[str, Any]]:
        for offset in count(step=PAGE_SIZE):
            page = {"offset": offset, "size": PAGE_SIZE}
            rows = (await self.client.query(self.root, path, fql, field=field, **page))["data"]
            for row in rows:
                yield row
            if len(rows) < PAGE_SIZE:
                return
