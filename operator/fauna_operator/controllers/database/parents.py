"""The admission of a tenant to its parent database. See `runtime/tenant_ownership.py`.

These are the only queries that run in the root database for a tenant, and it chooses none of their
arguments. All others use the connection that `enter_parent` returns, which cannot leave the parent.
"""

import msgspec

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.model import Blocked
from fauna_operator.model.enums import Reason, TenantState
from fauna_operator.runtime.tenant_gate import Grant
from fauna_operator.runtime.tenant_ownership import (
    OWNER,
    Owner,
    parent_name,
    sharing_of,
    tenant_state,
)

OWNER_QUERY = """
let parent = Database.byName(name)
if (parent.exists()) ({ owner: parent!.data?.[field] }) else null
"""
# A parent never exists without its owner and its limits.
CREATE_PARENT = """
if (!Database.byName(name).exists()) Database.create({ name: name, limits: limits, data: data })
{ owner: Database.byName(name)!.data?.[field] }
"""


async def enter_parent(
    client: DatabaseClient, root: Connection, grant: Grant, *, is_standby: bool
) -> Connection | Blocked:
    """Return a connection that is confined to the tenant's parent, or why it may not be used.

    A primary creates the parent if it is missing. A standby is only checked for a missing approval,
    and its connection must not be used. Raises `OperatorError`.
    """
    tenant = grant.tenant
    sharing = sharing_of(grant.cluster)
    name = parent_name(tenant.name)
    confined = msgspec.structs.replace(root, parent=name)
    found = (await client.query(root, "", OWNER_QUERY, name=name, field=OWNER))["data"]
    if found is None:
        if is_standby:
            return confined
        settings = {
            "limits": sharing.limits.fields,
            "data": {OWNER: Owner(tenant.name, tenant.uid)},
        }
        response = await client.query(root, "", CREATE_PARENT, name=name, field=OWNER, **settings)
        found = response["data"]
    owner = parse_owner(found["owner"])
    if owner is None or owner.namespace != tenant.name:
        message = (
            f"the cluster has a database {name} that does not belong to this namespace; ask the "
            "cluster's owner to rename it"
        )
        return Blocked(Reason.DUPLICATE_DATABASE, message)
    match tenant_state(sharing, owner, tenant):
        case TenantState.ACTIVE:
            return confined
        case TenantState.APPROVED if is_standby:
            return confined
        case TenantState.APPROVED:
            return Blocked(Reason.APPLYING, "the databases are being transferred to this namespace")
    message = (
        f"the cluster has the databases of another namespace named {tenant.name}; to get them, ask "
        f"the cluster's owner to add {tenant.uid} to spec.sharing.approvedNamespaceUIDs"
    )
    return Blocked(Reason.NAMESPACE_NOT_APPROVED, message)


def parse_owner(stored: object) -> Owner | None:
    """Return the record of a parent's owner, or None if it is missing or malformed."""
    try:
        return msgspec.convert(stored, Owner)
    except msgspec.ValidationError:
        return None
