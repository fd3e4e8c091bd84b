"""The party that a request is charged to, and the limits that apply to it."""

from collections.abc import Sequence
from functools import lru_cache
from itertools import takewhile
from operator import eq

import msgspec

from faunadb.model.limits import QUERY_TIMEOUT_MS, REQUESTS_PER_SECOND, limits_on_path
from faunadb.model.schema import ROOT, Document

# A position in the tree of tenants: database numbers from the top down, then a negative number for
# the secret. Resources are shared between the children of each node, so a tenant gains nothing by
# creating more keys or child databases.
TenantPath = tuple[int, ...]
# The groups within a database. One of them precedes the last number of a path, except for the
# ordinary queries of a key with a server role.
USERS = -(2**63)  # tokens by identity, and JWTs by subject
ROLE_KEYS = USERS + 1  # keys with a user-defined role, which may be public
LOGINS = USERS + 2  # the logins of any key (`logins.py`)
LIMITED = (USERS, ROLE_KEYS)  # the groups in which a stranger can run code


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
            return self.path[-2] if self.path[-2] >= 0 else self.path[-3]
        return None if self.path else ROOT

    @property
    def is_trusted(self) -> bool:
        """Whether the request is known to have a built-in role, and not to be a login."""
        return self.database is not None and not group_of(self.path)


ROOT_TENANT = Tenant()
UNVERIFIED = Tenant((-1,))  # all requests whose secret this member has not verified


def tenant_of(
    databases: Sequence[Document], secret_id: int, group: int = 0, *, is_limited: bool = True
) -> Tenant:
    """Return the tenant of a secret. `databases` are the definitions from the top down."""
    path = (*([database.id for database in databases] or [ROOT]), -1 - secret_id)
    if group:
        path = in_group(path, group)
    if not is_limited:
        return Tenant(path)
    timeouts = [value for _, value in limits_on_path(databases, QUERY_TIMEOUT_MS)]
    return Tenant(path, limits_on_path(databases, REQUESTS_PER_SECOND), min(timeouts, default=0))


def common_depth(one: TenantPath, other: TenantPath) -> int:
    """Return the number of leading parts that two paths share.

    >>> common_depth((1, 2, 3), (1, 5, 3)), common_depth((1, 2), (1, 2)), common_depth((), (1,))
    (1, 2, 0)
    """
    return sum(takewhile(bool, map(eq, one, other)))


def group_of(path: TenantPath) -> int:
    """Return `USERS`, `ROLE_KEYS` or `LOGINS`, or 0 for a tenant in no group."""
    return path[-2] if len(path) > 2 and path[-2] < 0 else 0


def databases_of(path: TenantPath) -> TenantPath:
    """Return the part of a path that consists of databases."""
    return path[: -2 if group_of(path) else -1]


def in_group(path: TenantPath, group: int) -> TenantPath:
    """Return the path of the same secret in another group."""
    return (*databases_of(path), group, path[-1])


@lru_cache(maxsize=1024)
def branches(path: TenantPath) -> tuple[TenantPath, ...]:
    """Return the nodes from the top of the tree down to `path`."""
    return tuple([path[:depth] for depth in range(1, len(path) + 1)])
