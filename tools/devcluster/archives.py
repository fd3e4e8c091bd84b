"""A writer of container images in the docker-archive format, which containerd and buildah load.

An archive is a tar file with layers, a configuration and a manifest, so no registry or daemon is
needed. The output is reproducible: the same content gives the same bytes.

Note: image references must be fully qualified (`docker.io/...`), or containerd stores the image
under a different name.
"""

import hashlib
import io
import json
import tarfile
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

PLATFORMS = {"x86_64": "amd64", "aarch64": "arm64"}
EPOCH = "1970-01-01T00:00:00Z"


@dataclass(frozen=True, slots=True)
class Entry:
    """A file added to a layer."""

    path: str
    content: bytes
    mode: int = 0o644


def layer_of(entries: Iterable[Entry]) -> bytes:
    """Make a layer that holds only these files."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for entry in entries:
            _add(tar, entry.path, entry.content, entry.mode)
    return packed.getvalue()


def rewrite_layer(
    source: Path,
    keep: Callable[[tarfile.TarInfo], bool],
    added: Iterable[Entry],
) -> bytes:
    """Return a layer with the entries of `source` that `keep` accepts, plus `added`.

    Modification times are reset to zero.
    """
    packed = io.BytesIO()
    with (
        tarfile.open(source) as old,
        tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as new,
    ):
        for member in sorted(old.getmembers(), key=_directories_then_links):
            if keep(member):
                member.mtime = 0
                new.addfile(member, old.extractfile(member) if member.isfile() else None)
        for entry in added:
            _add(new, entry.path, entry.content, entry.mode)
    return packed.getvalue()


def write_image(
    path: Path, *, name: str, layer: bytes, machine: str, settings: dict[str, object]
) -> None:
    """Write a docker-archive with one layer."""
    digest = hashlib.sha256(layer).hexdigest()
    configuration = json.dumps(
        {
            "architecture": PLATFORMS.get(machine, machine),
            "os": "linux",
            "created": EPOCH,
            "config": settings,
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
            "history": [{"created": EPOCH}],
        },
        sort_keys=True,
    ).encode()
    config_name = f"{hashlib.sha256(configuration).hexdigest()}.json"
    manifest = [{"Config": config_name, "RepoTags": [name], "Layers": [f"{digest}.tar"]}]
    with tarfile.open(path, "w", format=tarfile.GNU_FORMAT) as tar:
        _add(tar, config_name, configuration, 0o644)
        _add(tar, f"{digest}.tar", layer, 0o644)
        _add(tar, "manifest.json", json.dumps(manifest).encode(), 0o644)


def _add(tar: tarfile.TarFile, path: str, content: bytes, mode: int) -> None:
    member = tarfile.TarInfo(path)
    member.size = len(content)
    member.mode = mode
    tar.addfile(member, io.BytesIO(content))


def _directories_then_links(member: tarfile.TarInfo) -> tuple[bool, bool, str]:
    """Sort directories first and hard links last, because each must follow what it refers to."""
    return (not member.isdir(), member.islnk(), member.name)
