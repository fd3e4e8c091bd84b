"""Volumes with a hard size limit, for tests that fill a disk.

Each is an ext4 image file, loop-mounted in the node's mount namespace.

Note: the volume must be mounted before a pod uses it, and again after the node restarts. It cannot
be expanded, because resizing ext4 needs CAP_SYS_RESOURCE, which some machines do not grant.
"""

from pathlib import Path

from devcluster.commands import run
from devcluster.providers.local.machine import Machine


def make_capped(folder: Path, size: int, machine: Machine) -> None:
    """Create a file system of `size` bytes in an image file, and mount it on the node."""
    image = image_of(folder)
    if not image.exists():
        unfinished = image.with_suffix(".tmp")
        with unfinished.open("wb") as file:
            file.truncate(size)
        run("mkfs.ext4", "-q", "-F", "-m", "0", "-E", "root_owner=0:0", unfinished)
        unfinished.rename(image)
    mount_capped(folder, machine)


def mount_capped(folder: Path, machine: Machine) -> None:
    """Mount a size-limited volume on its node, unless it is already mounted."""
    script = f"mountpoint -q {folder} || mount -o loop {image_of(folder)} {folder}"
    machine.run("sh", "-c", f"{script}; chmod 0777 {folder}; rm -rf {folder}/lost+found")


def image_of(folder: Path) -> Path:
    """Return the image file of a size-limited volume."""
    return folder.with_name(f"{folder.name}.ext4")
