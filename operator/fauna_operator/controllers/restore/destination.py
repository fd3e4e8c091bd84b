"""The queries with which a restore of one database examines its target path."""

from collections.abc import Awaitable, Callable

import msgspec

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.clients.kube import KubernetesReader
from fauna_operator.controllers.database.observe import connect
from fauna_operator.controllers.database.parents import enter_parent, parse_owner
from fauna_operator.controllers.restore.model import Destination
from fauna_operator.model import Blocked, Desired, RestoreRequest
from fauna_operator.model.enums import RestorePhase
from fauna_operator.model.tenant_ownership import OWNER, namespace_of
from fauna_operator.runtime.tenant_gate import TenantGate

# Only a top-level database has an owner, and a tenant can write the `data` of lower ones.
DATABASE_QUERY = """
let database = Database.byName(name)
if (!database.exists()) null else ({
  id: database!.global_id,
  is_writable: database!.mode == null,
  operation: database!.restored?.operation ?? "",
  moved_at: database!.restored?.moved_at ?? "",
  owner: if (is_top_level) database!.data?.[field]
})
"""

ReadDestination = Callable[
    [KubernetesReader, RestoreRequest, Desired], Awaitable[Destination | Blocked]
]


async def read_destination(
    client: DatabaseClient,
    gate: TenantGate,
    kube: KubernetesReader,
    request: RestoreRequest,
    cluster: Desired,
) -> Destination | Blocked:
    """Return the state of the target path, or why the cluster is unavailable.

    While the restore is Pending, this creates the missing parent of an allowed namespace, as that
    namespace's first FaunaDatabase would. Raises `OperatorError`.
    """
    connected = await connect(kube, cluster)
    if isinstance(connected, Blocked):
        return connected
    root = connected[0]
    path = request.database_path
    found = await _walk(client, root, path.split("/"))
    tenant = namespace_of(found.missing_parent)
    if not tenant or request.status.phase != RestorePhase.PENDING:
        return found
    async with gate.enter(tenant, (cluster.namespace, cluster.name)) as grant:
        if grant is not None:
            await enter_parent(client, root, grant, is_standby=False, may_create=True)
    return await _walk(client, root, path.split("/"))


async def _walk(client: DatabaseClient, root: Connection, path: list[str]) -> Destination:
    tenant_uid = ""
    for depth, name in enumerate(path):
        arguments = {"name": name, "is_top_level": not depth, "field": OWNER}
        response = await client.query(root, "/".join(path[:depth]), DATABASE_QUERY, **arguments)
        if (fields := response["data"]) is None:
            is_parent = depth + 1 < len(path)
            return Destination("/".join(path[: depth + 1]) if is_parent else "", tenant_uid)
        if owner := parse_owner(fields.get("owner")):
            tenant_uid = owner.uid
    return msgspec.convert({**fields, "tenant_uid": tenant_uid}, Destination)
