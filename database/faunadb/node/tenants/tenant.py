"""The party that a request is charged to, and the limits that apply to it."""

from collections.abc import Sequence
from functools import lru_cache

import msgspec

from faunadb.model.limits import QUERY_TIMEOUT_MS, REQUESTS_PER_SECOND, limits_on_path
from faunadb.model.schema import ROOT, Document

# A position in the tree of tenants: database numbers from the top down, then a negative number for
# the secret. Resources are shared between the children of each node, so a tenant gains nothing by
# creating more keys or child databases.
TenantPath = tuple[int, ...]


class Tenant(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """A caller's position and limits. The default is the root secret, which has no limits.

    `rates` holds (database, requests per second) for each limited database on the path.
    `timeout_ms` is the lowest maximum timeout on the path, or 0 if there is none.
    """

    path: TenantPath = ()
    rates: tuple[tuple[int, int], ...] = ()
    timeout_ms: int = 0

    @property
    def database(self) -> int | None:
        """The number of the tenant's database, or None if its secret has not been verified."""
        if len(self.path) > 1:
            return self.path[-2]
        return None if self.path else ROOT


ROOT_TENANT = Tenant()
UNVERIFIED = Tenant((-1,))  # all requests whose secret this member has not verified


def tenant_of(databases: Sequence[Document], secret_id: int, *, is_limited: bool = True) -> Tenant:
    """Return the tenant of a secret. `databases` are the definitions from the top down."""
    path = (*([database.id for database in databases] or [ROOT]), -1 - secret_id)
    if not is_limited:
        return Tenant(path)
    timeouts = [value for _, value in limits_on_path(databases, QUERY_TIMEOUT_MS)]
    return Tenant(path, limits_on_path(databases, REQUESTS_PER_SECOND), min(timeouts, default=0))


@lru_cache(maxsize=1024)
def branches(path: TenantPath) -> tuple[TenantPath, ...]:
    """Return the nodes from the top of the tree down to `path`."""
    return tuple([path[:depth] for depth in range(1, len(path) + 1)])
