"""The backup storage location, which is the `storage` block shared by several CRDs.

CRD validation guarantees that a block specifies exactly one of S3 and a PVC.
"""

from typing import Any

import msgspec


class StoreCredentials(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A Secret with `access-key-id`, `secret-access-key` and optional `session-token`, `ca.crt`."""

    secret_name: str = ""  # "" uses the credentials of the pod's environment


class S3Store(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A bucket in an S3-compatible object store."""

    bucket: str
    prefix: str = ""
    region: str = "us-east-1"
    endpoint: str = ""
    force_path_style: bool = False
    credentials: StoreCredentials = StoreCredentials()


class VolumeStore(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """An existing PVC that can be mounted on the nodes where Jobs run."""

    claim_name: str
    sub_path: str = ""


class BackupStore(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A backup location. Exactly one field is set."""

    s3: S3Store | None = None
    pvc: VolumeStore | None = None

    @property
    def as_dict(self) -> dict[str, Any]:
        """Return the block in its Kubernetes form, omitting default values."""
        fields: dict[str, Any] = msgspec.to_builtins(self)
        return fields

    @property
    def location(self) -> str:
        """Return the location as a URL for display.

        >>> BackupStore(s3=S3Store("b", prefix="/orders/")).location
        's3://b/orders'
        >>> BackupStore(pvc=VolumeStore("nas")).location
        'pvc://nas'
        """
        if self.pvc is not None:
            return _joined(f"pvc://{self.pvc.claim_name}", self.pvc.sub_path)
        assert self.s3 is not None, "the CRD requires exactly one"
        return _joined(f"s3://{self.s3.bucket}", self.s3.prefix)

    @property
    def secret_name(self) -> str:
        """Return the name of the credentials Secret that a Job must mount, or "" if none."""
        return self.s3.credentials.secret_name if self.s3 is not None else ""

    @property
    def pvc_name(self) -> str:
        """Return the name of the PVC that a Job must mount, or "" if none."""
        return self.pvc.claim_name if self.pvc is not None else ""


class Archive(msgspec.Struct, frozen=True, rename="camel"):
    """The settings for continuous log archiving, which enables point-in-time recovery."""

    enabled: bool = False


class Backups(msgspec.Struct, frozen=True, rename="camel"):
    """The `spec.backup` block of a FaunaCluster."""

    storage: BackupStore | None = None  # the default for backups that specify no storage
    archive: Archive = Archive()


def _joined(root: str, path: str) -> str:
    inner = path.strip("/")
    return f"{root}/{inner}" if inner else root
