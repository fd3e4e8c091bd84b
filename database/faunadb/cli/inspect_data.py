"""Read-only inspection of a stopped member's data directory (`faunadb volume inspect`).

After a quorum loss, use it to find the survivor with the highest last (term, index), which is the
one to recover from. It also works on quarantined volumes.

Note: the directory is never modified, and no lock file is created. A corrupt log or checkpoint is
reported in the result instead of raising an error.
"""

from pathlib import Path
from typing import Any

from faunadb.cli.results import InspectionResult
from faunadb.disk.checkpoint import Checkpoint, read_checkpoint
from faunadb.disk.crash_marker import has_crashed
from faunadb.disk.files import DirectoryFiles
from faunadb.disk.identity import read_identity
from faunadb.disk.ports import Description
from faunadb.disk.state_dirs import state_path
from faunadb.disk.wal.scan import LogScan, scan_log
from faunadb.disk.wal.writer import WalLimits
from faunadb.errors import Corrupt, UnsupportedFormat
from faunadb.ports import Files, Identity
from faunadb.raft.entries import Configuration, EntryKind, decode_configuration


def inspect_directory(data_dir: Path) -> dict[str, Any]:
    """Describe the directory's identity, log and checkpoint, under its lock.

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


def summarize_directory(data_dir: Path) -> InspectionResult:
    """Return a description that fits into a container's termination message.

    `state` is "member" only if the directory has an intact log and a state to recover from.
    Otherwise it is "empty" or "corrupt". Raises `UnsupportedFormat`, `DirectoryInUse` or OSError.
    """
    try:
        found = inspect_directory(data_dir)
    except UnsupportedFormat:
        raise
    except Corrupt:
        return InspectionResult("corrupt")
    if found["state"] == "empty":
        return InspectionResult("empty")
    keys = ("cluster_id", "member_id", "incarnation", "incarnation_salt")
    identity = {key: found[key] for key in keys}
    log = found["log"]
    if "corrupt" in log or _lacks_state(found["checkpoint"]):
        return InspectionResult("corrupt", **identity)
    return InspectionResult(
        "member" if log["last"]["index"] else "empty",
        **identity,
        last_term=log["last"]["term"],
        last_index=log["last"]["index"],
        highest_member_id=(found["configuration"] or {}).get("highest_member_id", 0),
    )


def _lacks_state(checkpoint: dict[str, Any]) -> bool:
    return bool(checkpoint["damaged"] or (checkpoint["index"] and not checkpoint["state"]))


def _describe(files: Files, identity: Identity) -> dict[str, Any]:
    return {
        "state": "member",
        "cluster_id": identity.cluster_id.hex(),
        "member_id": identity.member_id,
        "nonce": identity.nonce.hex(),
        "incarnation": identity.incarnation,
        "incarnation_salt": identity.incarnation_salt.hex(),
        **_describe_log(files, identity),
        "segments": [name for name in files.list("wal") if name.endswith(".wal")],
        "states": [name for name in files.list("") if name.startswith("state-")],
    }


def _describe_log(files: Files, identity: Identity) -> dict[str, Any]:
    """Describe the log, the checkpoint and the latest configuration, or report the damage.

    A member cannot start without its checkpoint record, so damage to it counts as a corrupt log.
    """
    try:
        checkpoint = read_checkpoint(files)
        scan = scan_log(files, identity, WalLimits(), log_start=checkpoint.log_start)
    except UnsupportedFormat:
        raise
    except Corrupt as error:
        return {"log": {"corrupt": f"{error.reason}: {error.detail}"}, "configuration": None}
    newest = checkpoint.description
    configuration = _latest_configuration(scan, newest)
    return {
        "checkpoint": _describe_checkpoint(checkpoint, has_failed=has_crashed(files)),
        "log": {
            "incarnation": scan.incarnation,
            "first": scan.entries[0].index if scan.entries else scan.last_index + 1,
            "last": _last_entry_id(scan, newest),
            "commit": scan.hard_state.commit,
            "term": scan.hard_state.term,
            "vote": scan.hard_state.vote,
            "joined": scan.joined,
            **({"skipped": scan.skipped} if scan.skipped else {}),
        },
        "configuration": None if configuration is None else _describe_configuration(configuration),
    }


def _describe_checkpoint(checkpoint: Checkpoint, *, has_failed: bool) -> dict[str, Any]:
    return {
        "state": state_path(checkpoint.state) if checkpoint.state else None,
        "term": checkpoint.description.applied.term,
        "index": checkpoint.description.applied.index,
        "bytes": checkpoint.image.data_bytes,
        "damaged": checkpoint.is_damaged,
        "suspect": has_failed or checkpoint.is_suspect,
        "clean_shutdown": checkpoint.log_end is not None,
    }


def _last_entry_id(scan: LogScan, newest: Description) -> dict[str, int]:
    """Return the last entry of the log or state, as elections compare it (Raft paper 5.4.1)."""
    ends = [newest.applied, *(entry.id for entry in scan.entries[-1:])]
    term, index = max((end.term, end.index) for end in ends)
    return {"term": term, "index": index}


def _latest_configuration(scan: LogScan, newest: Description) -> Configuration | None:
    """Return the latest configuration in the directory, whether or not it is committed."""
    for entry in reversed(scan.entries):
        if entry.kind is EntryKind.CONFIGURATION:
            return decode_configuration(entry.payload)
    return newest.configuration


def _describe_configuration(configuration: Configuration) -> dict[str, Any]:
    return {
        "voters": [peer.id for peer in configuration.voters],
        "voters_outgoing": [peer.id for peer in configuration.voters_outgoing],
        "learners": [peer.id for peer in configuration.learners],
        "highest_member_id": configuration.highest_member_id,
    }
