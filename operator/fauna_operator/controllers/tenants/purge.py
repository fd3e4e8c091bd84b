"""The deletion of every key, token and access provider below a disabled parent.

The former tenant cannot interfere, but it has chosen the amount of work. A purge therefore advances
by a few steps in each reconcile, so that it does not delay the withdrawal of another tenant.
"""

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.errors import OperatorError

BATCH_SIZE = 256
STEPS_MAX = 32  # in one reconcile
DELETE_ACCESS = """
let batch = AccessProvider.all().concat(Key.all()).concat(Token.all()).take(size).toArray()
batch.forEach(.delete())
batch.length
"""
CHILDREN = "Database.all().drop(offset).take(size).map(.name).toArray()"


class Purge:
    """The progress below one parent. It is valid only while `version` describes the data."""

    def __init__(self, parent: str, version: object) -> None:
        self.version = version
        self._pending = [(parent, 0)]  # paths, each with the number of children that are listed
        self._size = BATCH_SIZE

    async def advance(self, client: DatabaseClient, root: Connection) -> bool:
        """Take the next steps, and return whether no access remains. Raises `OperatorError`."""
        for _ in range(STEPS_MAX):
            if not self._pending:
                break
            try:
                await self._step(client, root)
            except OperatorError:  # Large documents can exceed the limits of a query.
                self._size = max(self._size // 4, 1)
                raise
        return not self._pending

    async def _step(self, client: DatabaseClient, root: Connection) -> None:
        path, offset = self._pending[-1]
        size = self._size
        # While a schema is staged, a query cannot delete access providers.
        if (await client.get_schema(root, path, "staged/status"))["status"] != "none":
            await client.post_schema(root, path, "staged/abandon?force=true", {})
        if (await client.query(root, path, DELETE_ACCESS, size=size))["data"] == size:
            return
        children = (await client.query(root, path, CHILDREN, offset=offset, size=size))["data"]
        self._pending.pop()
        if len(children) == size:
            self._pending.append((path, offset + size))
        self._pending += [(f"{path}/{child}", 0) for child in children]
