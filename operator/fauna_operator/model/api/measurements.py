"""The measurements of a backup's verification, from which the recovery time is estimated."""

import msgspec

from fauna_operator.model.api.common import Int64


class Work(msgspec.Struct, frozen=True, omit_defaults=True):
    """An amount of data in a backup or in the log archive."""

    segments: Int64 = 0
    """The number of objects of the log archive."""

    entries: Int64 = 0
    """The number of log entries."""

    pairs: Int64 = 0
    """The number of document versions and index entries."""

    bytes: Int64 = 0
    """The uncompressed size."""


class Measurement(Work, frozen=True, omit_defaults=True):
    """The data that a step of a verification has processed, and the time that it took."""

    duration: str = ""
    """The time, such as `4s250ms`, without the waits for `spec.bandwidthLimit`."""


class Measurements(msgspec.Struct, frozen=True, omit_defaults=True):
    """The steps of a restore that a verification has carried out. Other steps are absent."""

    read: Measurement | None = None
    """Downloading the backup and comparing its checksums, with `verify: Checksum`."""

    restore: Measurement | None = None
    """Restoring the backup and recomputing its state hash, with `verify: Restore`."""

    load: Measurement | None = None
    """Loading the backups on which the verification of the log archive starts."""

    fetch: Measurement | None = None
    """Downloading the log archive that follows those backups."""

    replay: Measurement | None = None
    """Applying the downloaded log."""

    @property
    def own_backup(self) -> Work | None:
        """The size of the backup that was verified."""
        return self.restore or self.read

    @property
    def has_restore(self) -> bool:
        """Whether a backup was written into a state, and not only read."""
        return self.restore is not None or self.load is not None
