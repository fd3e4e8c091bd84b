"""The amounts of data that decide how long a restore takes, and the time that they took.

The operator estimates a cluster's recovery time from two inputs: the `Measurement` of each step of
a verification, and the `RestoreWork` that a restore would have to do now.
"""

from collections.abc import Sequence
from typing import Literal

import msgspec

from faunadb.backup.manifest import Manifest
from faunadb.model.codec import written_pairs_count
from faunadb.raft.entries import Entry, EntryKind

# `read` downloads a backup and compares its checksums. `load` downloads it into a state, and
# `restore` also syncs and hashes that state. `fetch` downloads segments, and `replay` applies them.
Step = Literal["read", "load", "restore", "fetch", "replay"]


class Work(msgspec.Struct, frozen=True):
    """An amount of data in a backup or in the log archive."""

    segments: int = 0
    entries: int = 0
    pairs: int = 0  # document versions and index entries
    bytes: int = 0  # uncompressed

    @classmethod
    def of_backup(cls, manifest: Manifest) -> Work:
        return cls(pairs=manifest.pairs, bytes=manifest.size_bytes())

    @classmethod
    def of_entries(cls, entries: Sequence[Entry], segments: int = 0) -> Work:
        payloads = (entry.payload for entry in entries if entry.kind is EntryKind.DATA)
        size_bytes = sum(len(entry.raw) for entry in entries)
        return cls(segments, len(entries), sum(map(written_pairs_count, payloads)), size_bytes)

    def plus(self, other: Work, factor: float = 1) -> Work:
        """Return the sum of this amount and `factor` times `other`.

        >>> Work(1, 10, 20, 300).plus(Work(0, 4, 8, 100), -0.5)
        Work(segments=1, entries=8, pairs=16, bytes=250)
        """
        return Work(
            self.segments + round(factor * other.segments),
            self.entries + round(factor * other.entries),
            self.pairs + round(factor * other.pairs),
            self.bytes + round(factor * other.bytes),
        )


class Measurement(Work, frozen=True):
    """The data that a step has processed, and its duration without the waits for a rate limit."""

    milliseconds: int = 0


class RestoreWork(msgspec.Struct, frozen=True):
    """The backup that a restore loads, and the log that it replays after that."""

    backup: Work
    log: Work
