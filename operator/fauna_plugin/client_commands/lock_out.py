"""The command that removes all access of a former tenant to its databases.

The tenant may resist, so the requests ignore the limits that it has set. While a schema is staged,
a query neither lists nor deletes the active access providers.

Invariant: a database is done only after one query has found no access to it, at a schema version
without a staged schema. Its ancestors are done before it, so the tenant cannot regain access.
"""

from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace
from typing import Any

import click
import msgspec

from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.enums import TenantState
from fauna_plugin.arguments import cluster_argument
from fauna_plugin.connection import connect
from fauna_plugin.kubectl import CLUSTER, Kubectl, Refused
from faunadb.cli.cluster_client import ClusterClient, RequestRefused
from faunadb.cli.connection import Connection
from faunadb.cli.output import ProgressLine, output_option, show_result

BATCH_SIZE = 100
ATTEMPTS_MAX = 100  # for one database, without the full batches
PATIENCE_S = 60.0
DELETE_ACCESS = """
let batch = AccessProvider.all().concat(Key.all()).concat(Token.all()).take(size).toArray()
batch.forEach(.delete())
batch.length
"""
CHILDREN = f"Database.all().map(.name).paginate({BATCH_SIZE})"


@click.command("lock-out")
@cluster_argument
@click.argument("database")
@output_option
@click.pass_obj
def lock_out(kubectl: Kubectl, name: str, database: str) -> None:
    """Remove all access of a former tenant to its databases in cluster NAME.

    DATABASE is the tenant's top-level database in status.tenants, such as namespace_web. In it and
    in all databases below it, the command deletes every key, token and access provider, and
    abandons any staged schema. The documents stay. Withdraw the namespace's permission first.

    If the command does not end, the tenant keeps creating keys or tokens. Set
    limits.requests_per_second to 1 on the database that the progress names.
    """
    tenants = cluster_status(kubectl.get(CLUSTER, name)).get("tenants", [])
    states = {each["database"]: each["state"] for each in tenants}
    if database not in states:
        raise Refused(f"{name} has no tenant with the database {database}; see its status.tenants")
    if states[database] == TenantState.ACTIVE:
        raise Refused(
            f"{database} belongs to an active tenant; remove its namespace from spec.sharing, and "
            "wait until status.tenants reports that"
        )
    with connect(kubectl, name, (database,)) as connection:
        deleted = _lock_out(replace(connection, secret=f"{connection.secret}:@unlimited"))
    show_result({"deleted": deleted}, f"The tenant has no access to {database} any more.")


def _lock_out(connection: Connection) -> dict[str, int]:
    """Return the number of deleted keys, tokens and access providers, by the database's path."""
    path = "/".join(connection.database)
    with closing(ClusterClient(connection, PATIENCE_S)) as client:
        try:
            with closing(ProgressLine()) as progress:
                deleted = {path: _delete_access(client, path, progress)}
            children = list(_children(client))
        except RequestRefused as error:
            raise Refused(
                f"the tenant still has access to {path} or its children; run the command again, or "
                f"delete that database with its data. The cluster refused a request: {error}"
            ) from None
    click.echo(f"{path}: deleted {deleted[path]} keys, tokens and access providers")
    for child in children:
        deleted |= _lock_out(connection.in_database((*connection.database, child)))
    return deleted


def _delete_access(client: ClusterClient, path: str, progress: ProgressLine) -> int:
    """Delete the keys, tokens and access providers of one database, and return their number."""
    deleted = 0
    attempts = 0
    batch_size = BATCH_SIZE
    while attempts < ATTEMPTS_MAX:
        staged = client.request("GET", "/schema/1/staged/status", b"", {}).json()
        is_staged = staged["status"] != "none"
        if is_staged:
            with suppress(RequestRefused):  # The tenant may have abandoned it first.
                client.post("/schema/1/staged/abandon?force=true", b"")
        try:
            response = _query(client, DELETE_ACCESS, size=batch_size)
        except RequestRefused:
            if batch_size == 1:
                raise
            batch_size //= 2  # Large documents can exceed the memory limit of a query.
            continue
        if not (response["data"] or is_staged) and response["schema_version"] == staged["version"]:
            return deleted
        deleted += response["data"]
        attempts += response["data"] < batch_size
        progress.show(f"{path}: deleted {deleted} so far; see --help if this does not end")
    raise Refused(
        f"the tenant still has access to {path}, which it has restored {ATTEMPTS_MAX} times; set "
        "that database's limits.requests_per_second to 1, and run the command again"
    )


def _children(client: ClusterClient) -> Iterator[str]:
    page = _query(client, CHILDREN)["data"]
    yield from page["data"]
    while page.get("after"):
        page = _query(client, "Set.paginate(cursor)", cursor=page["after"])["data"]
        yield from page["data"]


def _query(client: ClusterClient, fql: str, **arguments: object) -> dict[str, Any]:
    body = msgspec.json.encode({"query": fql, "arguments": arguments})
    headers = {"x-format": "simple", "x-typecheck": "false", "x-query-timeout-ms": "60000"}
    return dict(client.request("POST", "/query/1", body, headers).json())
