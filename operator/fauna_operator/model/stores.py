"""The backup storage location, which is the `storage` block shared by several CRDs.

CRD validation guarantees that a block specifies exactly one kind of store.
"""

from typing import Any

import msgspec


class StoreCredentials(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A Secret with the credential files that `faunadb --credentials-dir` reads."""

    secret_name: str = ""  # "" uses the credentials of the pod's environment


class EndpointCa(msgspec.Struct, frozen=True, omit_defaults=True):
    """A key of a Secret with the CA certificates of a store's endpoint."""

    name: str
    key: str = "ca.crt"


class S3Store(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A bucket in an S3-compatible object store."""

    bucket: str
    prefix: str = ""
    region: str = "us-east-1"
    endpoint: str = ""
    force_path_style: bool = False
    credentials: StoreCredentials = StoreCredentials()
    endpoint_ca: EndpointCa | None = msgspec.field(name="endpointCA", default=None)


class GcsStore(msgspec.Struct, frozen=True, omit_defaults=True):
    """A bucket in Google Cloud Storage."""

    bucket: str
    prefix: str = ""
    endpoint: str = ""
    credentials: StoreCredentials = StoreCredentials()
    endpoint_ca: EndpointCa | None = msgspec.field(name="endpointCA", default=None)


class AzureStore(msgspec.Struct, frozen=True, omit_defaults=True):
    """A container in Azure Blob Storage."""

    account: str
    container: str
    prefix: str = ""
    endpoint: str = ""
    credentials: StoreCredentials = StoreCredentials()
    endpoint_ca: EndpointCa | None = msgspec.field(name="endpointCA", default=None)


class VolumeStore(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """An existing PVC that can be mounted on the nodes where Jobs run."""

    claim_name: str
    sub_path: str = ""


class Encryption(msgspec.Struct, frozen=True, rename="camel"):
    """A Secret with the keys that `faunadb --encryption-key-dir` reads. The user manages it."""

    secret_name: str


class BackupStore(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A backup location and its keys. Exactly one kind of store is set."""

    s3: S3Store | None = None
    pvc: VolumeStore | None = None
    gcs: GcsStore | None = None
    azure: AzureStore | None = None
    encryption: Encryption | None = None

    @property
    def as_dict(self) -> dict[str, Any]:
        """Return the block in its Kubernetes form, omitting default values."""
        fields: dict[str, Any] = msgspec.to_builtins(self)
        return fields

    @property
    def without_keys(self) -> "BackupStore":
        """Return the store for a pod that only lists or deletes, which needs no key."""
        return msgspec.structs.replace(self, encryption=None)

    def with_keys_of(self, default: "BackupStore | None") -> "BackupStore":
        """Return this store, with the keys of a cluster's store unless it names its own.

        A cluster that has keys thus never writes or restores a backup that is not authenticated.
        """
        if self.encryption is not None or default is None:
            return self
        return msgspec.structs.replace(self, encryption=default.encryption)

    def below(self, subpath: str) -> "BackupStore":
        """Return the store for a subfolder, or this one if it already ends with that folder.

        >>> BackupStore(s3=S3Store("b", prefix="a/")).below("c").below("c").location
        's3://b/a/c'
        """
        ((kind, fields),) = self.without_keys.as_dict.items()
        key = "subPath" if kind == "pvc" else "prefix"
        path = fields.get(key, "").strip("/")
        if not subpath or path.rpartition("/")[2] == subpath:
            return self
        moved = {kind: {**fields, key: f"{path}/{subpath}".lstrip("/")}}
        return msgspec.convert(moved, BackupStore).with_keys_of(self)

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
        if self.gcs is not None:
            return _joined(f"gs://{self.gcs.bucket}", self.gcs.prefix)
        if self.azure is not None:
            return _joined(f"az://{self.azure.container}", self.azure.prefix)
        assert self.s3 is not None, "the CRD requires exactly one"
        return _joined(f"s3://{self.s3.bucket}", self.s3.prefix)

    @property
    def secret_names(self) -> tuple[str, ...]:
        """Return the names of the Secrets that a Job must mount."""
        cloud = self.s3 or self.gcs or self.azure
        keys = (self.encryption.secret_name,) if self.encryption is not None else ()
        if cloud is None:
            return keys
        ca_name = cloud.endpoint_ca.name if cloud.endpoint_ca is not None else ""
        return tuple(name for name in (cloud.credentials.secret_name, ca_name, *keys) if name)

    @property
    def pvc_name(self) -> str:
        """Return the name of the PVC that a Job must mount, or "" if none."""
        return self.pvc.claim_name if self.pvc is not None else ""


class Archive(msgspec.Struct, frozen=True, rename="camel"):
    """The settings for continuous log archiving, which enables point-in-time recovery."""

    enabled: bool = False


class AutoRestore(msgspec.Struct, frozen=True):
    """The policy of restoring the latest recoverable point when every volume is gone."""

    enabled: bool = False


class Backups(msgspec.Struct, frozen=True, rename="camel"):
    """The `spec.backup` block of a FaunaCluster."""

    storage: BackupStore | None = None  # the default for backups that specify no storage
    allow_storage_override: bool = False  # whether a FaunaBackup may name any other storage
    archive: Archive = Archive()
    auto_restore: AutoRestore = AutoRestore()


def _joined(root: str, path: str) -> str:
    inner = path.strip("/")
    return f"{root}/{inner}" if inner else root
