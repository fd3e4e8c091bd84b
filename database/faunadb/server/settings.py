"""The immutable startup settings of a member, as parsed from the command line."""

from dataclasses import dataclass
from pathlib import Path

from faunadb.node.tenants.audit_budget import KIB_PER_MINUTE
from faunadb.node.tenants.wrong_passwords import WRONG_PASSWORDS_DEFAULT
from faunadb.raft.entries import MemberId
from faunadb.server.process.log import Level

CLIENT_PORT = 8443
ADMIN_PORT = 8444


@dataclass(frozen=True)
class Address:
    """A listen address. An empty host means all IPv4 and IPv6 addresses, and port 0 a free port."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> Address:
        """Parse `host:port`, `[IPv6 address]:port` or `:port`. Raises ValueError."""
        host, colon, port = text.rpartition(":")
        if not colon or not port.isdigit() or int(port) > 65535:
            raise ValueError(f"expected HOST:PORT, got {text!r}")
        host.encode("idna")  # The resolver would raise the same `UnicodeError` at startup.
        return cls(host.strip("[]"), int(port))

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True)
class RecoverSingle:
    """A request to become the only voter of a new incarnation after a quorum loss.

    `from_incarnation` is the one that lost its quorum (safety rule 25 in
    `docs/internals/safety.md`). New timestamps start above `min_timestamp_us`, the highest
    timestamp known from the lost members.
    """

    from_incarnation: int
    min_timestamp_us: int = 0


@dataclass(frozen=True)
class FencingSettings:
    """The store of the fencing record, and the name of this cluster's site in that record."""

    store: str
    key_dir: Path
    credentials_dir: Path | None
    ca_file: Path | None
    site: str


@dataclass(frozen=True)
class Tuning:
    """The settings that `docs/reference/crds.md` explains."""

    query_timeout_s: int = 600
    slow_query_ms: int = 1000  # 0 turns the slow-query log off
    election_timeout_ms: int = 500  # the minimum
    idle_timeout_s: int = 75
    max_connection_age_s: int | None = None  # None: a client may keep its connection for ever
    no_load_balancing: bool = False
    shutdown_delay_s: int = 0
    shutdown_timeout_s: int = 3  # keeps a shutdown without a delay within 5 s
    query_cache_entries: int = 1_000_000
    change_cache_keys: int = 100_000
    log_retention_mib: int | None = None  # None derives it from the size of the volume
    jwks_allowed: tuple[str, ...] = ()
    pause_background_work: bool = False
    audit_kib_per_minute: int = KIB_PER_MINUTE
    wrong_passwords_max: int = WRONG_PASSWORDS_DEFAULT  # 0 turns the limit off


@dataclass(frozen=True)
class MemberSettings:
    """The settings of one member. A lone `faunadb dev` has no files, admin port or peer port."""

    data_dir: Path
    cluster_id: bytes
    incarnation: int
    member_id: MemberId
    name: str
    client_listen: Address
    root_secret_file: Path | None = None
    admin_listen: Address | None = None
    peer_listen: Address | None = None
    tls_dir: Path | None = None
    client_tls_dir: Path | None = None  # None: the client port is plain HTTP
    log_format: str = "text"
    log_level: Level = "info"
    tuning: Tuning = Tuning()
    recovery: RecoverSingle | None = None
    fencing: FencingSettings | None = None
    standby_since_us: int = 0  # as in `WritePermit`
    cors_origins: frozenset[str] = frozenset()
    has_console: bool = True
    allows_http2: bool = True
    typechecked: bool = True  # the setting of the root database, which has no definition
    # Set for `faunadb dev`, which accepts a weak root secret and therefore checks the Host header.
    is_development: bool = False
    allowed_hosts: frozenset[str] = frozenset()
