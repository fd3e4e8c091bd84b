"""The typed options of the backup commands. Each field has the name of an option in `commands.py`.

A command's class inherits the groups of options that it shares with others.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec

from faunadb.backup.create import Verify
from faunadb.backup.manifest import Retention, check_backup_id, check_cluster_id
from faunadb.backup.replay import Target, parse_time
from faunadb.backup.snapshot_source import ADMIN_PORT, Prefer
from faunadb.net.addresses import is_ip_address
from faunadb.net.tls import split_name
from faunadb.server.process.exit_codes import USAGE, fail
from faunadb.server.settings import Address

LATEST = "latest"
Values = Mapping[str, Any]  # as click passes them


@dataclass(frozen=True, kw_only=True)
class StoreSettings:
    """The object store and the log. Only some commands have the options with a default."""

    store: str
    credentials_dir: Path | None
    store_ca_file: Path | None
    log_format: str
    encryption_key_dir: Path | None = None
    bandwidth_mib_s: float = 0


@dataclass(frozen=True, kw_only=True)
class ClusterSettings(StoreSettings):
    """The options of a command that concerns one cluster in a store, such as `mark-moved`."""

    cluster_id: str


@dataclass(frozen=True, kw_only=True)
class ConnectionSettings:
    """The connection to the members of a running cluster."""

    members: list[str]
    tls_dir: Path
    cluster_id: str


@dataclass(frozen=True, kw_only=True)
class BackupSettings(ClusterSettings):
    """The options of a command that concerns one backup."""

    backup_id: str

    def __post_init__(self) -> None:
        check_backup_id(self.backup_id)


@dataclass(frozen=True, kw_only=True)
class CreateSettings(BackupSettings, ConnectionSettings):
    """The options of `backup create`."""

    cluster_name: str
    scratch_dir: Path | None
    verify: Verify
    prefer: Prefer
    verify_archive_until_us: int | None
    retention: Retention | None
    keep: bool
    allow_existing: bool


@dataclass(frozen=True, kw_only=True)
class VerifySettings(BackupSettings):
    """The options of `backup verify`."""

    scratch_dir: Path | None
    restore: bool
    skip_archive: bool


@dataclass(frozen=True, kw_only=True)
class DeleteSettings(BackupSettings):
    """The options of `backup delete`."""

    only_incomplete: bool
    ignore_keep: bool


@dataclass(frozen=True, kw_only=True)
class KeepSettings(BackupSettings):
    """The options of `backup keep`."""

    release: bool


@dataclass(frozen=True, kw_only=True)
class ExpireSettings(ClusterSettings):
    """The options of `backup expire`."""

    spare: tuple[str, ...]


@dataclass(frozen=True, kw_only=True)
class ListSettings(StoreSettings):
    """The options of `backup list`."""

    cluster: str
    output: str


@dataclass(frozen=True, kw_only=True)
class FindSettings(StoreSettings):
    """The options of `backup find-cluster`. `watch` is in seconds."""

    cluster: str
    for_restore: bool
    role_only: bool
    watch: float


@dataclass(frozen=True, kw_only=True)
class PruneSettings(StoreSettings):
    """The options of `backup prune`. `min_idle` is in seconds."""

    folder: str
    accept_data_loss: bool
    min_idle: int


@dataclass(frozen=True, kw_only=True)
class PointSettings(ClusterSettings):
    """The point to restore. An empty or zero field matches every source. `delay` is in seconds."""

    from_cluster: str
    prefer_cluster: str
    from_cluster_id: str
    from_incarnation: int
    backup_id: str
    manifest_sha256: str
    target_index: int | None
    target_time: str | None
    accept_data_loss: bool
    standby: bool = False
    delay: int = 0

    def __post_init__(self) -> None:
        if self.target_index is not None and self.target_time is not None:
            raise ValueError("--target-index and --target-time are mutually exclusive")
        if self.standby and (self.target_index is not None or self.target_time is not None):
            raise ValueError("--standby takes no target; to stay behind the source, pass --delay")
        if self.delay and not self.standby:
            raise ValueError("--delay requires --standby")
        if self.backup_id:
            check_backup_id(self.backup_id)
        _target(self.target_index, self.target_time)

    @property
    def target(self) -> Target:
        return _target(self.target_index, self.target_time)


@dataclass(frozen=True, kw_only=True)
class RestoreSettings(PointSettings):
    """The options of `backup restore`. `min_timestamp` is in microseconds."""

    data_dir: Path
    cluster_name: str
    incarnation: int
    member_id: int
    name: str
    min_timestamp: int
    dry_run: bool


@dataclass(frozen=True, kw_only=True)
class LoadSettings(ConnectionSettings):
    """The load of one database into a running cluster, and the options of `abandon-restore`."""

    operation_id: str
    retry_s: int
    log_format: str


@dataclass(frozen=True, kw_only=True)
class DatabaseRestoreSettings(PointSettings, LoadSettings):
    """The options of `backup restore-database`."""

    from_database: str
    database: str
    scratch_dir: Path | None
    replace: str
    keep_as: str
    settings: dict[str, Any]
    expect_source: dict[str, dict[str, Any]]
    expect_target: dict[str, dict[str, Any]]
    keep_audiences: bool | None
    move_at_us: int | None
    dry_run: bool

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.keep_as and not self.replace:
            raise ValueError("--keep-as requires --replace")
        if self.move_at_us and (self.target_time or self.target_index or self.backup_id):
            raise ValueError("--move-at selects the point, so it takes no target or backup")


@dataclass(frozen=True, kw_only=True)
class LogCopySettings(ClusterSettings, ConnectionSettings):
    """The options of a process that copies a log between a cluster and a store."""

    def __post_init__(self) -> None:
        if not self.members:
            raise ValueError("--members must list at least one admin API address")


@dataclass(frozen=True, kw_only=True)
class ArchiveSettings(LogCopySettings):
    """The options of `backup archive`. `flush_interval` is in seconds."""

    segment_mib: int
    flush_interval: float
    listen: Address
    cluster_name: str
    check_only: bool


@dataclass(frozen=True, kw_only=True)
class ReplaySettings(LogCopySettings):
    """The options of `standby replay`. `delay` is in seconds."""

    from_cluster: str
    from_cluster_id: str
    delay: int


def parse_settings[Settings](kind: type[Settings], values: Values) -> Settings:
    """Convert the options of a command. Exit with the usage error code if one is invalid."""
    try:
        converted = {
            name: parse(values[name]) for name, parse in _PARSERS.items() if name in values
        }
        return kind(**{**values, **converted})
    except ValueError as error:
        fail(USAGE, "usage", str(error))


def _target(index: int | None, time: str | None) -> Target:
    return Target(index) if time is None or time == LATEST else Target.at(time)


def _optional_time_us(text: str | None) -> int | None:
    return parse_time(text) if text else None


def _optional_cluster_id(text: str) -> str:
    return check_cluster_id(text) if text else ""


def _members(addresses: list[str]) -> list[str]:
    for address in addresses:
        host, port = split_name(address.strip(), ADMIN_PORT)
        if not (is_ip_address(host) or re.fullmatch(r"[\w.-]+", host)) or not 0 < port <= 65535:
            raise ValueError(
                f"--members takes admin API addresses such as db-1:{ADMIN_PORT}, without a scheme"
                f" or a path, and not {address!r}"
            )
    return addresses


def _retention(text: str | None) -> Retention | None:
    try:
        return msgspec.json.decode(text or "null", type=Retention | None)
    except msgspec.DecodeError as error:
        raise ValueError(f"--retention is not a valid policy: {error}") from None


# The options that click passes as text. Each function raises ValueError.
_PARSERS: dict[str, Callable[[Any], object]] = {
    "cluster_id": check_cluster_id,
    "from_cluster_id": _optional_cluster_id,
    "listen": Address.parse,
    "members": _members,
    "move_at_us": _optional_time_us,
    "retention": _retention,
    "verify_archive_until_us": _optional_time_us,
}
