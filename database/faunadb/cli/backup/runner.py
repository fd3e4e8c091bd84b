"""The common frame of the backup commands: the store, the progress log and the exit codes.

Each command logs its progress to standard error and exits with one of these codes:

    0    success; the last line of standard output is the result as JSON, except for a table
    1    the request was rejected; the reason code identifies the cause
    64   invalid command line, a cluster name that matches no cluster or several, or missing consent
    74   a member, the object store or the disk failed; a retry may succeed
    78   corrupt data; an administrator must investigate

A scheduler can ask for one code for all permanent failures; see `exit_codes.fail`.

The result or the error is also written to the container's termination message.
"""

import asyncio
import os
import signal
import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Any, NoReturn

from msgspec import Struct

from faunadb.backup import manifest, verify
from faunadb.backup.archive_format import TargetUnreachable
from faunadb.backup.create import BackupContext
from faunadb.backup.encrypted_store import EncryptedStore, root_name_of
from faunadb.backup.progress import Progress
from faunadb.backup.restore import DirectoryTaken
from faunadb.backup.snapshot_source import MemberRefused, NoMemberAvailable
from faunadb.backup.space import NotReserved
from faunadb.backup.stores.cloud_store import open_store
from faunadb.backup.stores.object_store import InvalidStoreConfig, ObjectStore, StoreFailed
from faunadb.cli.backup.prune import PruneRefused
from faunadb.cli.backup.settings import StoreSettings
from faunadb.disk.files import DirectoryInUse
from faunadb.disk.stream.outrun import CopyOutrun
from faunadb.errors import Corrupt
from faunadb.server.process.exit_codes import IDENTITY_OR_CORRUPTION, IO_ERROR, USAGE, fail, finish
from faunadb.server.process.log import Logger
from faunadb.server.process.memory import configure_collector, configure_malloc
from faunadb.server.process.system import SystemRandom

USAGE_ERRORS = ("no_match", "ambiguous_cluster", "data_loss")
CLEANUP_TIMEOUT_S = 5  # shorter than the pod's termination grace period


def require_manifest(
    objects: ObjectStore, cluster_id: str, backup_id: str, sha256: str = ""
) -> manifest.Manifest:
    """Return the manifest of a complete backup, or exit."""
    manifest = verify.find_manifest(objects, cluster_id, backup_id, sha256.lower())
    if manifest is None:
        fail_without_backup(cluster_id, backup_id)
    return manifest


def fail_without_backup(cluster_id: str, backup_id: str) -> NoReturn:
    why = f"the object store has no complete backup {backup_id} of cluster {cluster_id}"
    fail(1, "no_backup", f"{why}; check both IDs with faunadb backup list", is_permanent=True)


def run_command[Result: Struct | dict[str, Any]](
    command: str,
    options: StoreSettings,
    work: Callable[[BackupContext], Result],
    report: Callable[[Result], None] = finish,
) -> None:
    """Run `work` with progress logging, map its errors to exit codes, and exit."""
    signal.signal(signal.SIGTERM, _on_sigterm)  # PID 1 in a container has no default handler
    logger = Logger(options.log_format, command)
    objects = open_objects(options, logger.event)
    configure_collector()
    configure_malloc()
    try:
        with Progress(logger.event, mib_s=options.bandwidth_mib_s) as progress:
            result = work(BackupContext(objects, progress, SystemRandom().bytes))
    except Corrupt as error:
        # Another attempt to take a backup copies the data anew, possibly from another member.
        fail(IDENTITY_OR_CORRUPTION, error.reason, error.detail, is_permanent=command != "backup")
    except (TargetUnreachable, PruneRefused) as error:
        code = USAGE if error.reason in USAGE_ERRORS else 1
        is_permanent = isinstance(error, TargetUnreachable) and not error.is_transient
        fail(code, error.reason, error.detail, is_permanent=is_permanent)
    except NotReserved as error:
        fail(1, "not_reserved", str(error), is_permanent=True, needed_bytes=error.needed_bytes)
    except DirectoryTaken as error:
        fail(1, "directory_taken", str(error), is_permanent=True)
    except (MemberRefused, CopyOutrun) as error:
        # The next attempt may reach another member, or have a renewed certificate.
        fail(1, error.code, str(error))
    except DirectoryInUse as error:
        fail(IO_ERROR, "in-use", str(error))
    except StoreFailed as error:
        fail(IO_ERROR, "store", str(error))
    except NoMemberAvailable as error:
        fail(IO_ERROR, "no_member", str(error))
    except (asyncio.CancelledError, OSError) as error:
        fail(IO_ERROR, "io", str(error))
    report(result)
    sys.exit(0)


def _on_sigterm(_number: int, _frame: object) -> None:
    """Raise SystemExit, and force an exit after a timeout in case a library swallows it."""
    signal.signal(signal.SIGALRM, lambda *_: os._exit(IO_ERROR))
    signal.alarm(CLEANUP_TIMEOUT_S)
    fail(IO_ERROR, "stopped", "received SIGTERM before the command finished; run it again")


def without_keys(options: StoreSettings) -> ObjectStore:
    """Open the store so that it shows the names of all clusters, whatever their keys."""
    logger = Logger(options.log_format, "store")
    return open_objects(replace(options, encryption_key_dir=None), logger.event)


def open_objects(options: StoreSettings, log: Callable[..., None]) -> ObjectStore:
    """Open the object store. Exit if an option is invalid."""
    try:
        objects = open_store(options.store, options.credentials_dir, options.store_ca_file, log)
        return EncryptedStore(objects, options.encryption_key_dir, root_name_of(options.store), log)
    except (InvalidStoreConfig, ValueError) as error:
        fail(USAGE, "usage", str(error))
    except OSError as error:
        fail(IO_ERROR, "io", str(error))
