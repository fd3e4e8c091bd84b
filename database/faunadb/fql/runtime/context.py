"""The identity and the privileges with which code runs."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple, Self

import msgspec

from faunadb.model.values import Ref

if TYPE_CHECKING:
    from faunadb.fql.auth.password_state import PasswordState

# The built-in roles that can read every user document and its history.
SERVER_ROLES = frozenset({"admin", "server", "server-readonly"})
# The claims that differ in each token or each login of one user. Some providers add the last four.
_RENEWED_CLAIMS = dict.fromkeys(
    ("iat", "nbf", "exp", "jti", "auth_time", "nonce", "sid", "at_hash", "c_hash",
     "session_state", "aio", "rh", "uti")
)  # fmt: skip


class ReadTime(int):
    """The time of an `at` expression in microseconds. Its `author` needs `history_read` too."""

    author: Context

    def __new__(cls, micros: int, author: Context) -> Self:
        time = super().__new__(cls, micros)
        time.author = author
        return time


class LiveClock(msgspec.Struct, eq=False):
    """The clock of one evaluation of a live query. Unless `frozen_us` is 0, it shows that time."""

    frozen_us: int = 0
    was_read: bool = False


class Context(msgspec.Struct, frozen=True):
    """The caller's identity and the inputs that the member provides to an evaluation.

    - `role` is a built-in role, or "" if the caller has only the user-defined `roles`. The module
      `authorization` interprets both.
    - `identity` is the identity document of the caller's token, and `token` is the token's ID.
    - `payload` holds the claims if the caller authenticated with a JWT.
    - `cursor_key` signs cursors. Each cursor contains `incarnation`, so that a restored cluster
      rejects older cursors (safety rule 25).
    - `random_bytes` generates the secrets of keys and tokens.
    - `passwords` collects the request's password checks, and may have a hash from another member.
    - `key_ts` is the time of the last write of the caller's key, or 0 without a key.
    - `is_run_as` means that an admin secret acts with the identity or role of its scope.
    - `roles_since_us` is a time since which neither the caller's roles nor the schema have changed.
    - `has_repeatable_roles` means that its roles follow from lookups of current documents alone.
    - `has_timed_roles` means that a predicate has read the clock to determine its roles.
    - `live` is set in a live query, whose result may depend only on the data and on this clock.

    Each change of privileges within a query creates a child context, so contexts form a tree whose
    root is the query's caller.

    - `parent` is None for the root, and `depth` is the number of ancestors.
    - `function_role` is the role that replaced the caller's roles, or "" if none has.
    - `capped` denies access to the collections that are reserved for admins.
    - `call` is the innermost call of a function with a role.
    - `called_at` is set if a limited caller made that call, or an outer one, inside its own `at`.
    """

    role: str = "admin"
    roles: tuple[str, ...] = ()
    identity: Ref | None = None
    token: int | None = None
    payload: dict[str, Any] | None = None
    cursor_key: bytes = bytes(32)
    incarnation: bytes = b""
    random_bytes: Callable[[int], bytes] | None = None
    passwords: PasswordState | None = None
    typechecked: bool = False
    protected: bool = False
    hints: bool = False  # Whether to report performance hints.
    key_ts: int = 0
    is_run_as: bool = False
    roles_since_us: int = 0
    has_repeatable_roles: bool = True
    has_timed_roles: bool = False
    live: LiveClock | None = None
    parent: Context | None = None
    depth: int = 0
    function_role: str = ""
    capped: bool = False
    call: RoleCall | None = None
    called_at: ReadTime | None = None

    @property
    def sees_schema(self) -> bool:
        """Whether the context may read the definitions of all collections and functions."""
        return self.role in SERVER_ROLES

    def child(self, **changes: Any) -> Context:
        """Return a child context with the given fields changed."""
        return msgspec.structs.replace(self, parent=self, depth=self.depth + 1, **changes)

    def with_cap(self) -> Context:
        """Return the context for code that a caller other than an admin may have written."""
        if self.capped:
            return self
        return self.child(role="server" if self.role == "admin" else self.role, capped=True)


class RoleCall(NamedTuple):
    """A call of a function with a role, by code with the context `caller`."""

    caller: Context
    signature: str | None


class Privileges(NamedTuple):
    """The fields of a `Context` that determine what a caller with limited privileges may do."""

    roles: tuple[str, ...] = ()
    token: int | None = None
    payload: dict[str, Any] | None = None

    def has_claims_of(self, caller: Context) -> bool:
        """Return whether the JWT of `caller`, if any, is at most a renewal of this one."""
        return (self.payload or {}) | _RENEWED_CLAIMS == (caller.payload or {}) | _RENEWED_CLAIMS
