"""Identification of the current boot, used to decide whether the page cache has survived.

The LMDB state is not synced on every commit, so after a process crash it is intact only if the page
cache is. Unsynced state is trusted only if two values are unchanged (safety rule 16,
docs/internals/safety.md): the kernel's boot ID, and either the pod UID or, outside a pod, a nonce
kept in shared memory. The pod UID is needed because the volume may have been attached to another
node and back in the meantime.

Note: outside a pod and without writable shared memory, every start counts as a new boot. That costs
a state rebuild but loses no data.
"""

import os
import secrets
import stat
from pathlib import Path

import msgspec

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
SHARED_MEMORY = Path("/dev/shm")  # noqa: S108 - a tmpfs is cleared on reboot, as required
NONCE_BYTES = 16


class Boot(msgspec.Struct, frozen=True, array_like=True):
    """The identity of one boot. `pod` is the pod UID or the shared-memory nonce."""

    boot_id: str
    pod: str


def current_boot(
    pod_uid: str | None, *, boot_id: Path = BOOT_ID, shared_memory: Path = SHARED_MEMORY
) -> Boot:
    """Return the current boot. `pod_uid` comes from the downward API and is None outside a pod."""
    try:
        boot = boot_id.read_text().strip()
    except OSError:
        boot = secrets.token_hex(NONCE_BYTES)
    return Boot(boot, pod_uid or _boot_nonce(shared_memory))


def _boot_nonce(shared_memory: Path) -> str:
    """Return the nonce of this boot, creating it if this is the first process to need it."""
    path = shared_memory / f"faunadb-boot-{os.geteuid()}"
    try:
        return _read_nonce(path) or _create_nonce(path)
    except OSError:
        return secrets.token_hex(NONCE_BYTES)


def _read_nonce(path: Path) -> str:
    try:
        fd = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    except FileNotFoundError:
        return ""
    try:
        info = os.fstat(fd)
        if not stat.S_ISREG(info.st_mode) or info.st_uid != os.geteuid():
            raise PermissionError(f"{path} is not a regular file owned by this user")
        text = os.read(fd, 2 * NONCE_BYTES + 1).decode("ascii", "replace")
    finally:
        os.close(fd)
    return text if len(text) == 2 * NONCE_BYTES else ""


def _create_nonce(path: Path) -> str:
    nonce = secrets.token_hex(NONCE_BYTES)
    temporary = path.with_name(f"{path.name}.{os.getpid()}")
    fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    try:
        os.write(fd, nonce.encode())
    finally:
        os.close(fd)
    temporary.rename(path)
    return nonce
