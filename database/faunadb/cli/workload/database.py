"""The child database of the workloads.

Invariants:
- The database is marked in the transaction that creates it. One without the mark is never used.
- A run writes with a key of that database, which cannot reach any other.
"""

from contextlib import closing
from dataclasses import replace
from typing import Any

import msgspec

from faunadb.cli.cluster_client import ClusterClient, RequestFailed, RequestRefused
from faunadb.cli.connection import Connection
from faunadb.cli.schema.client import SchemaClient
from faunadb.cli.schema.directory import Files

MARK = "faunadb workload"
PATIENCE_S = 60.0
_FIND = """
let database = Database.byName(name)
if (database.exists() && database!.data?.created_by != mark) abort("not marked")
"""
_CREATE = "if (!database.exists()) Database.create({ name: name, data: { created_by: mark } })"
_REPLACE_KEY = """
Key.where(.database == name && .data?.created_by == mark).forEach(.delete())
Key.create({ role: "admin", database: name, data: { created_by: mark } }).secret
"""


def prepare_database(parent: Connection, name: str, schema: Files) -> str:
    """Create the database and its schema unless they exist, and return the secret of a new key.

    The key of the previous run is deleted, so that run cannot disturb the totals of this one.
    """
    _query(parent, name, _CREATE)
    secret: str = _query(parent, name, _REPLACE_KEY)
    with closing(SchemaClient(replace(parent, secret=secret, database=()), PATIENCE_S)) as client:
        listing = client.files(staged=False)
        if not listing.contents:
            client.update(schema, listing.version, staged=False)
    return secret


def find_database(parent: Connection, name: str) -> str:
    """Return a secret for the existing database, without writing."""
    if not _query(parent, name, "database.exists()"):
        raise RequestFailed(f"the database {name} does not exist. Run a workload to create it.")
    return parent.in_database((*parent.database, name)).scoped_secret


def delete_database(parent: Connection, name: str) -> bool:
    """Delete the database with its keys, and return whether it existed."""
    return bool(_query(parent, name, "if (database.exists()) { database!.delete(); true }"))


def _query(parent: Connection, name: str, text: str) -> Any:
    """Verify the mark and run `text`, in one transaction."""
    body = msgspec.json.encode({"query": _FIND + text, "arguments": {"name": name, "mark": MARK}})
    with closing(ClusterClient(parent, PATIENCE_S)) as client:
        try:
            return client.post_json("/query/1", body, dict[str, Any]).get("data")
        except RequestRefused as error:
            if error.code == "constraint_failure":
                advice = "Choose a --name of letters, digits and underscores."
                raise RequestFailed(f"cannot create the database {name!r}. {advice}") from None
            if error.code != "abort":
                raise
    raise RequestFailed(
        f"the database {name} was not created by this command, and was left unchanged. "
        "Choose another with --name."
    )
