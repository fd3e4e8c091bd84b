"""The FaunaObjectStore resource, whose spec is a `BackupStore`.

CRD validation guarantees that a spec has exactly one kind of store. `model/references.py` resolves
the references to a store.
"""

from typing import Annotated, Any

import msgspec

from fauna_operator.model.api.common import Condition, Int64, ObjectName, ObjectNameOrEmpty
from fauna_operator.model.api.markers import (
    Column,
    CustomResource,
    KeyedBy,
    Length,
    Pattern,
    Rule,
    marked,
)


class S3Credentials(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A Secret with the files for an S3 store that `--credentials-dir` reads."""

    secret_name: ObjectNameOrEmpty = ""
    """The name of a Secret with the keys `access-key-id` and `secret-access-key`, and optionally
    `session-token` and `ca.crt`. If empty, the pod uses the credentials that its environment
    provides."""


class GcsCredentials(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A Secret with the files for Google Cloud Storage that `--credentials-dir` reads."""

    secret_name: ObjectNameOrEmpty = ""
    """The name of a Secret with a service account key under `service-account.json`. If empty, the
    pod uses its workload identity."""


class AzureCredentials(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A Secret with the files for Azure Blob Storage that `--credentials-dir` reads."""

    secret_name: ObjectNameOrEmpty = ""
    """The name of a Secret with the key `account-key` or `sas-token`. If empty, the pod uses its
    workload identity."""


class EndpointCa(msgspec.Struct, frozen=True, omit_defaults=True):
    """A key of a Secret with the CA certificates of a store's endpoint."""

    name: Annotated[ObjectName, Length(min=1)]
    """The name of a Secret in the same namespace."""

    key: Annotated[str, Length(min=1, max=253), Pattern("^[-._a-zA-Z0-9]+$")] = "ca.crt"
    """The key in the Secret that holds the certificates in PEM format."""


@marked(
    Rule(
        "!(has(self.forcePathStyle) && self.forcePathStyle"
        " && has(self.virtualHostedStyle) && self.virtualHostedStyle)",
        "set only one of forcePathStyle and virtualHostedStyle",
    )
)
class S3Store(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """A bucket in an S3-compatible object store."""

    bucket: Annotated[str, Length(min=3, max=63), Pattern("^[A-Za-z0-9][-A-Za-z0-9._:]*$")]
    """The name of the bucket, which must already exist."""

    prefix: Annotated[str, Length(max=256)] = ""
    """The key prefix. A backup is stored under `<prefix>/<cluster ID>/<backup ID>/`."""

    region: Annotated[str, Length(min=1, max=64), Pattern("^[-A-Za-z0-9_.]*$")] = "us-east-1"
    """The region of the bucket. With the default, a pod that does not find the bucket there tries
    its `AWS_REGION`, which EKS sets for a workload identity."""

    endpoint: Annotated[
        str,
        Length(max=256),
        Rule(
            "self == '' || (isURL(self) && url(self).getScheme() in ['http', 'https'])",
            "endpoint must be a URL that begins with http:// or https://",
        ),
    ] = ""
    """The URL of an S3-compatible server, such as `http://minio.storage.svc:9000`. Leave it empty
    for Amazon S3."""

    force_path_style: bool = False
    """Put the bucket name in the URL path also for Amazon S3. With an `endpoint`, it is in the path
    unless you set `virtualHostedStyle`."""

    virtual_hosted_style: bool = False
    """Put the bucket name in front of the host name of the `endpoint`, as some services require."""

    credentials: S3Credentials = S3Credentials()
    """The credentials for the object store."""

    endpoint_ca: EndpointCa | None = msgspec.field(name="endpointCA", default=None)
    """CA certificates to trust for the endpoint, in addition to the system's."""


class GcsStore(msgspec.Struct, frozen=True, omit_defaults=True):
    """A bucket in Google Cloud Storage."""

    bucket: Annotated[str, Length(min=3, max=222), Pattern("^[A-Za-z0-9][-A-Za-z0-9._:]*$")]
    """The name of the bucket, which must already exist."""

    prefix: Annotated[str, Length(max=256)] = ""
    """The key prefix. A backup is stored under `<prefix>/<cluster ID>/<backup ID>/`."""

    endpoint: Annotated[str, Length(max=256), Pattern("^(https?://.+)?$")] = ""
    """The URL of a private endpoint or an emulator. Leave it empty for the public endpoint."""

    credentials: GcsCredentials = GcsCredentials()
    """The credentials for the object store."""

    endpoint_ca: EndpointCa | None = msgspec.field(name="endpointCA", default=None)
    """CA certificates to trust for the endpoint, in addition to the system's."""


class AzureStore(msgspec.Struct, frozen=True, omit_defaults=True):
    """A container in Azure Blob Storage."""

    account: Annotated[str, Length(min=3, max=24), Pattern("^[a-z0-9]+$")]
    """The name of the storage account."""

    container: Annotated[str, Length(min=3, max=63), Pattern("^[-$a-z0-9]+$")]
    """The name of the container, which must already exist."""

    prefix: Annotated[str, Length(max=256)] = ""
    """The key prefix. A backup is stored under `<prefix>/<cluster ID>/<backup ID>/`."""

    endpoint: Annotated[str, Length(max=256), Pattern("^(https?://.+)?$")] = ""
    """The URL of the account's blob service. If empty, it is
    `https://<account>.blob.core.windows.net`."""

    credentials: AzureCredentials = AzureCredentials()
    """The credentials for the object store."""

    endpoint_ca: EndpointCa | None = msgspec.field(name="endpointCA", default=None)
    """CA certificates to trust for the endpoint, in addition to the system's."""


class VolumeStore(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """An existing PVC that can be mounted on the nodes where Jobs run."""

    claim_name: Annotated[ObjectName, Length(min=1)]
    """The name of the PVC, in the same namespace."""

    sub_path: Annotated[
        str,
        Length(max=256),
        Rule(
            "!self.matches('(^|/)[.][.]?(/|$)') && !self.startsWith('/')",
            "subPath must be a relative path without . or .. components",
        ),
    ] = ""
    """A relative directory within the volume. If empty, the root of the volume is used."""


class Encryption(msgspec.Struct, frozen=True, rename="camel"):
    """A Secret with the keys that `--encryption-key-dir` reads. The user manages it."""

    secret_name: Annotated[
        str, Length(min=1, max=253), Pattern("^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$")
    ]
    """The name of a Secret in which every entry is a key of 64 hex digits. The entry `current`
    encrypts, and all entries decrypt. The operator never creates, changes or deletes it. Keep a
    copy outside Kubernetes."""


@marked(
    Rule(
        "[has(self.s3), has(self.gcs), has(self.azure), has(self.pvc)].exists_one(x, x)",
        "set exactly one of s3, gcs, azure and pvc",
    )
)
class BackupStore(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The location of the data and its keys. Set exactly one of `s3`, `gcs`, `azure` and `pvc`."""

    s3: S3Store | None = None
    """A bucket in Amazon S3 or in an S3-compatible object store."""

    pvc: VolumeStore | None = None
    """An existing PersistentVolumeClaim (PVC) that the backup and restore Jobs mount. Log archiving
    requires the access mode ReadWriteMany."""

    gcs: GcsStore | None = None
    """A bucket in Google Cloud Storage."""

    azure: AzureStore | None = None
    """A container in Azure Blob Storage."""

    encryption: Encryption | None = None
    """Encrypt and authenticate backups and archived log segments. Objects that none of the keys
    authenticates are refused. If this is omitted, a backup, a restore or a standby uses the keys of
    the store in its cluster's `spec.backup.storeRef`."""

    @property
    def as_dict(self) -> dict[str, Any]:
        """Return the spec in its Kubernetes form, omitting default values."""
        fields: dict[str, Any] = msgspec.to_builtins(self)
        return fields

    @property
    def without_keys(self) -> BackupStore:
        """Return the store for a pod that only lists or deletes, which needs no key."""
        return msgspec.structs.replace(self, encryption=None)

    def with_keys_of(self, default: BackupStore | None) -> BackupStore:
        """Return this store, with the keys of a cluster's store unless it names its own.

        A cluster that has keys thus never writes or restores a backup that is not authenticated.
        """
        if self.encryption is not None or default is None:
            return self
        return msgspec.structs.replace(self, encryption=default.encryption)

    def below(self, subpath: str) -> BackupStore:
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
    def address(self) -> str:
        """Return the location with any custom endpoint or account, which tells stores apart.

        >>> BackupStore(s3=S3Store("b", endpoint="http://minio/")).address
        's3://b at http://minio'
        """
        cloud = self.s3 or self.gcs or self.azure
        endpoint = cloud.endpoint.rstrip("/") if cloud is not None else ""
        if not endpoint and self.azure is not None:  # Only its account makes a container unique.
            return f"{self.location}?account={self.azure.account}"
        return f"{self.location} at {endpoint}" if endpoint else self.location

    @property
    def confidential_secret_names(self) -> frozenset[str]:
        """Return the names of the Secrets with the credentials and the keys."""
        cloud = self.s3 or self.gcs or self.azure
        sources = (cloud.credentials if cloud else None, self.encryption)
        return frozenset(each.secret_name for each in sources if each and each.secret_name)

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


class StoreRef(msgspec.Struct, frozen=True):
    """A reference to a FaunaObjectStore in the same namespace."""

    name: Annotated[ObjectName, Length(min=1)]
    """The name of a FaunaObjectStore in the same namespace."""


class StoreStatus(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The most recently observed state of the store."""

    observed_generation: Int64 = 0
    """The `metadata.generation` that this status describes."""

    location: str = ""
    """The URL of the store, with its endpoint if it has one."""

    previous_locations: tuple[str, ...] = ()
    """The last ten locations that the spec had before, the most recent first. Changing the location
    moves no data, so earlier backups and archived logs remain there."""

    conditions: Annotated[tuple[Condition, ...], KeyedBy("type")] = ()
    """The store's conditions. Ready is true if the operator allows the endpoint, and the Secrets
    and the PVC exist. A cluster's condition Recoverable reports whether the store works."""


FAUNA_OBJECT_STORE = CustomResource(
    kind="FaunaObjectStore",
    short_name="fstore",
    description=(
        "A FaunaObjectStore defines a bucket or a volume for backups, log archives and fencing "
        "records. Clusters, backups and restores in its namespace refer to it in `storeRef`. "
        "Changing or deleting it deletes no data: a running cluster keeps the last definition of "
        "a deleted store, and a backup keeps the definition that it was written with."
    ),
    spec=BackupStore,
    status=StoreStatus,
    rules=(),
    columns=(
        Column("Location", ".status.location"),
        Column("Ready", '.status.conditions[?(@.type=="Ready")].status'),
        Column("Age", ".metadata.creationTimestamp", "date"),
        Column("Message", '.status.conditions[?(@.type=="Ready")].message', wide=True),
    ),
)


def _joined(root: str, path: str) -> str:
    inner = path.strip("/")
    return f"{root}/{inner}" if inner else root
