"""The recoverable times of one cluster ID, and the reason if the promised point is not one."""

from typing import Literal

import msgspec

Reason = Literal[
    "",
    "NoBackup",
    "BackupDamaged",
    "ArchiveGap",
    "ArchiveDamaged",
    "ArchiveLagging",
    "StoreUnavailable",
    "NotChecked",
]


class Recovery(msgspec.Struct, frozen=True, kw_only=True):
    """The field `recovery` of `GET /status`. Times are microseconds since the Unix epoch."""

    checked_us: int = 0  # when the last complete check of the store began; 0 before the first
    windows: tuple[tuple[int, int], ...] = ()  # the recoverable time ranges, ascending
    reason: Reason = "NotChecked"  # "" if the promised recovery point can be restored
    message: str = "the object store has not been checked yet"
    needs_backup: bool = False  # a new backup would make the promised point recoverable
    stored_bytes: int = 0  # the size of all objects of the cluster ID
