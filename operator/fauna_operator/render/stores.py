"""Translation of a `storage` block into the arguments, volumes and mounts of a Job.

Credentials are mounted as files from a Secret, never passed as arguments or environment variables.
A PVC is mounted at its root and `subPath` becomes part of the URL, so that directory need not exist
yet.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple
from urllib.parse import urlencode

Manifest = dict[str, Any]

CREDENTIALS_DIR = "/etc/faunadb/store"
BACKUPS_DIR = "/backups"


class StoreAccess(NamedTuple):
    """The arguments, volumes and mounts that a Job needs to access a backup store."""

    arguments: tuple[str, ...]
    volumes: tuple[Manifest, ...]
    mounts: tuple[Manifest, ...]


def store_access(storage: Mapping[str, Any], *, writes: bool) -> StoreAccess:
    """Return the access settings for `storage`. A PVC is mounted read-only unless `writes`.

    >>> store_access({"pvc": {"claimName": "nas", "subPath": "a"}}, writes=False).arguments
    ('--store=file:///backups/a',)
    >>> store_access({"s3": {"bucket": "b", "endpoint": "http://h:9000"}}, writes=False).arguments
    ('--store=s3://b?endpoint=http%3A%2F%2Fh%3A9000',)
    """
    if "pvc" in storage:
        return _volume(storage["pvc"], writes=writes)
    return _s3(storage["s3"])


def _volume(pvc: Mapping[str, Any], *, writes: bool) -> StoreAccess:
    path = pvc.get("subPath", "").strip("/")
    url = f"file://{BACKUPS_DIR}" + (f"/{path}" if path else "")
    volume = {"name": "backups", "persistentVolumeClaim": {"claimName": pvc["claimName"]}}
    mount: Manifest = {"name": "backups", "mountPath": BACKUPS_DIR}
    if not writes:
        mount["readOnly"] = True
    return StoreAccess((f"--store={url}",), (volume,), (mount,))


def _s3(s3: Mapping[str, Any]) -> StoreAccess:
    options = {key: s3[key] for key in ("region", "endpoint") if s3.get(key)}
    if s3.get("forcePathStyle"):
        options["path_style"] = "true"
    prefix = s3.get("prefix", "").strip("/")
    url = f"s3://{s3['bucket']}" + (f"/{prefix}" if prefix else "")
    url += f"?{urlencode(options)}" if options else ""
    name = s3.get("credentials", {}).get("secretName", "")
    if not name:
        return StoreAccess((f"--store={url}",), (), ())
    secret = {"name": "store", "secret": {"secretName": name, "defaultMode": 0o440}}
    mount = {"name": "store", "mountPath": CREDENTIALS_DIR, "readOnly": True}
    return StoreAccess(
        (f"--store={url}", f"--credentials-dir={CREDENTIALS_DIR}"), (secret,), (mount,)
    )
