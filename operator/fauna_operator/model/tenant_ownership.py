"""The ownership of databases in a shared FaunaCluster.

A tenant is a namespace that declares databases in the cluster of another namespace. All of them are
children of one top-level database, the tenant's parent. The parent has the tenant's limits and no
keys. Its `Database` document records the owner. That document belongs to the root database, so no
key of the tenant can change it, and it is restored and replayed together with the data.
"""

import re

import msgspec

from fauna_operator.model.api.cluster.sharing import Sharing
from fauna_operator.model.enums import TenantState
from fauna_operator.model.objects import Object

OWNER = "faunaOperatorOwner"  # the field of a parent's `data` that holds its `Owner`
FORMER_UIDS_MAX = 8
DISABLED = "disabled"  # the `mode` of a withdrawn tenant's parent


class Namespace(msgspec.Struct, frozen=True):
    """A Kubernetes namespace that exists and is not being deleted."""

    name: str
    uid: str
    labels: dict[str, str] = {}


class Withdrawal(msgspec.Struct, frozen=True):
    """The record that the operator has disabled a parent, which had `previous_mode` or ""."""

    previous_mode: str


class Owner(msgspec.Struct, frozen=True):
    """The namespace to which a parent's databases belong.

    `former_uids` owned them earlier, and need no approval to get them back after a switchover.
    """

    namespace: str
    uid: str
    former_uids: tuple[str, ...] = ()
    withdrawal: Withdrawal | None = None

    def transferred_to(self, uid: str) -> Owner:
        """Return the record with `uid` as the owner."""
        former = (self.uid, *(each for each in self.former_uids if each != uid))
        return Owner(self.namespace, uid, former[:FORMER_UIDS_MAX], self.withdrawal)


def parent_name(namespace: str) -> str:
    """Return the name of a tenant's parent. It is unique, as no namespace has an underscore.

    >>> parent_name("web-shop")
    'namespace_web_shop'
    """
    return f"namespace_{namespace.replace('-', '_')}"


def namespace_of(path: str) -> str:
    """Return the namespace whose parent has this path, or "" if no parent can have it.

    >>> namespace_of("namespace_web_shop"), namespace_of("namespace_web/shop")
    ('web-shop', '')
    """
    found = re.fullmatch("namespace_([a-z0-9_]{1,63})", path)
    return found[1].replace("_", "-") if found else ""


def sharing_of(cluster: Object) -> Sharing:
    """Return `spec.sharing` of a FaunaCluster, or one that allows no namespace."""
    return msgspec.convert(cluster["spec"].get("sharing") or {}, Sharing)


def tenant_state(sharing: Sharing, owner: Owner, namespace: Namespace | None) -> TenantState:
    """Return the access of the namespace that now has the owner's name, if there is one."""
    if namespace is None:
        return TenantState.NAMESPACE_DELETED
    if not sharing.allows(namespace.name, namespace.labels):
        return TenantState.NOT_ALLOWED
    if namespace.uid == owner.uid:
        return TenantState.ACTIVE
    if namespace.uid in (*sharing.approved_namespace_uids, *owner.former_uids):
        return TenantState.APPROVED
    return TenantState.NOT_APPROVED
