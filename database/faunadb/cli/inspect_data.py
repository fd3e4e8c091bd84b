"""Read-only inspection of a stopped member's data directory (`faunadb inspect`).

After a quorum loss, use it to find the survivor with the highest last (term, index), which is the
one to recover from. It also works on quarantined volumes.

Note: the directory is never modified, and no lock file is created. A corrupt log is reported in the
result instead of raising an error.
"""

from pathlib import Path
from typing import Any

from faunadb.disk.files import DirectoryFiles
from faunadb.disk.identity import read_identity
from faunadb.disk.snapshots import Snapshot, list_snapshots
from faunadb.disk.wal.scan import LogScan, scan_log
from faunadb.disk.wal.writer import WalLimits
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.ports import Files, Identity
from faunadb.raft.entries import Configuration, EntryKind, decode_configuration


def inspect_directory(data_dir: Path) -> dict[str, Any]:
    """Describe the directory's identity, log and snapshots, holding its lock while reading.

    Raises `Corrupt` if the IDENTITY file is damaged, `DirectoryInUse` if a member is running, and
    OSError for I/O errors.
    """
    files = DirectoryFiles(data_dir, read_only=True)
    try:
        identity = read_identity(files)
        if identity is None:
            return {"state": "empty", "files": files.list("")}
        return _describe(files, identity)
    finally:
        files.close()


def summarize_directory(data_dir: Path) -> dict[str, Any]:
    """Return a description that fits into a container's termination message.

    `state` is "member" only if the directory has an intact log to recover from. Otherwise it is
    "empty" or "corrupt". Raises `UnsupportedFormat`, `DirectoryInUse` or OSError.
    """
    try:
        found = inspect_directory(data_dir)
    except UnsupportedFormat:
        raise
    except Corrupt:
        return {"state": "corrupt"}
    if found["state"] == "empty":
        return {"state": "empty"}
    keys = ("cluster_id", "member_id", "incarnation", "incarnation_salt")
    identity, log = {key: found[key] for key in keys}, found["log"]
    if "corrupt" in log:
        return {"state": "corrupt", **identity}
    return {
        "state": "member" if log["last"]["index"] else "empty",
        **identity,
        "last_term": log["last"]["term"],
        "last_index": log["last"]["index"],
        "highest_member_id": (found["configuration"] or {}).get("highest_member_id", 0),
    }


def _describe(files: Files, identity: Identity) -> dict[str, Any]:
    snapshots, broken = list_snapshots(files, identity)
    newest = snapshots[-1] if snapshots else None
    return {
        "state": "member",
        "cluster_id": identity.cluster_id.hex(),
        "member_id": identity.member_id,
        "nonce": identity.nonce.hex(),
        "incarnation": identity.incarnation,
        "incarnation_salt": identity.incarnation_salt.hex(),
        **_describe_log(files, identity, newest),
        "snapshots": [
            {
                "term": snapshot.id.term,
                "index": snapshot.id.index,
                "incarnation": snapshot.manifest.incarnation,
                "bytes": snapshot.manifest.data_bytes,
            }
            for snapshot in snapshots
        ],
        "broken_snapshots": broken,
        "segments": [name for name in files.list("wal") if name.endswith(".wal")],
        "states": [name for name in files.list("") if name.startswith("state-")],
    }


def _describe_log(files: Files, identity: Identity, newest: Snapshot | None) -> dict[str, Any]:
    """Describe the log's range and the latest configuration, or report the log as corrupt."""
    try:
        scan = scan_log(files, identity, WalLimits())
    except UnsupportedFormat:
        raise
    except Corrupt as error:
        return {"log": {"corrupt": f"{error.reason}: {error.detail}"}, "configuration": None}
    configuration = _latest_configuration(scan, newest)
    return {
        "log": {
            "incarnation": scan.incarnation,
            "first": scan.entries[0].index if scan.entries else scan.last_index + 1,
            "last": _last_entry_id(scan, newest),
            "commit": scan.hard_state.commit,
            "term": scan.hard_state.term,
            "vote": scan.hard_state.vote,
            "joined": scan.joined,
        },
        "configuration": None if configuration is None else _describe_configuration(configuration),
    }


def _last_entry_id(scan: LogScan, newest: Snapshot | None) -> dict[str, int]:
    """Return the last entry of the log or snapshot, as elections compare it (Raft paper 5.4.1)."""
    ends = [(entry.term, entry.index) for entry in scan.entries[-1:]]
    if newest is not None:
        ends.append((newest.id.term, newest.id.index))
    term, index = max(ends, default=(0, 0))
    return {"term": term, "index": index}


def _latest_configuration(scan: LogScan, newest: Snapshot | None) -> Configuration | None:
    """Return the latest configuration in the directory, whether or not it is committed."""
    for entry in reversed(scan.entries):
        if entry.kind is EntryKind.CONFIGURATION:
            return decode_configuration(entry.payload)
    return newest.manifest.configuration if newest is not None else None


def _describe_configuration(configuration: Configuration) -> dict[str, Any]:
    return {
        "voters": [peer.id for peer in configuration.voters],
        "voters_outgoing": [peer.id for peer in configuration.voters_outgoing],
        "learners": [peer.id for peer in configuration.learners],
        "highest_member_id": configuration.highest_member_id,
    }
