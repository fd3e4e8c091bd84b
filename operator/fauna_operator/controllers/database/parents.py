"""The admission of a tenant to its parent database. See `model/tenant_ownership.py`.

These are the only queries that run in the root database for a tenant, and it chooses none of their
arguments. All others use the connection that `enter_parent` returns, which cannot leave the parent.
"""

import msgspec

from fauna_operator.clients.database_api import Connection, DatabaseClient
from fauna_operator.model import Blocked
from fauna_operator.model.enums import Reason, TenantState
from fauna_operator.model.tenant_ownership import (
    DISABLED,
    OWNER,
    Owner,
    parent_name,
    sharing_of,
    tenant_state,
)
from fauna_operator.runtime.tenant_gate import Grant

OWNER_QUERY = """
let parent = Database.byName(name)
if (parent.exists()) ({ owner: parent!.data?.[field], mode: parent!.mode }) else null
"""
# A parent never exists without its owner and its limits.
CREATE_PARENT = """
if (!Database.byName(name).exists()) Database.create({ name: name, limits: limits, data: data })
{ owner: Database.byName(name)!.data?.[field] }
"""


async def enter_parent(
    client: DatabaseClient, root: Connection, grant: Grant, *, is_standby: bool, may_create: bool
) -> Connection | Blocked:
    """Return a connection that is confined to the tenant's parent, or why it may not be used.

    A primary creates a missing parent if it `may_create`. A standby is only checked for a missing
    approval, and its connection must not be used. Raises `OperatorError`.
    """
    tenant = grant.tenant
    sharing = sharing_of(grant.cluster)
    name = parent_name(tenant.name)
    confined = msgspec.structs.replace(root, parent=name)
    found = (await client.query(root, "", OWNER_QUERY, name=name, field=OWNER))["data"]
    if found is None:
        if is_standby:
            return confined
        if not may_create:
            return Blocked(Reason.APPLYING, f"database {name} does not exist yet")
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
    is_disabled = found.get("mode") == DISABLED
    return _obstacle(grant, owner, is_standby=is_standby, is_disabled=is_disabled) or confined


def _obstacle(grant: Grant, owner: Owner, *, is_standby: bool, is_disabled: bool) -> Blocked | None:
    """Return why a namespace may not use the parent that has its name, or None if it may."""
    tenant = grant.tenant
    match tenant_state(sharing_of(grant.cluster), owner, tenant):
        case TenantState.ACTIVE | TenantState.APPROVED if is_standby:
            return None
        case TenantState.ACTIVE if is_disabled and owner.withdrawal:
            return Blocked(Reason.APPLYING, "the databases of this namespace are being enabled")
        case TenantState.ACTIVE if is_disabled:
            message = "the cluster's owner has disabled the databases of this namespace"
            return Blocked(Reason.NAMESPACE_NOT_ALLOWED, message)
        case TenantState.ACTIVE:
            return None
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
