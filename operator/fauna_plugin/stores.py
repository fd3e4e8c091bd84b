"""The backup store and the cluster spec that a command uses, even if no FaunaCluster exists.

Each value comes from the first of these that has it: the command line, the manifest given with
`--filename`, the live FaunaCluster, the FaunaBackups that the cluster has left behind, and the
namespace's only FaunaObjectStore.
"""

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

import click
import msgspec

from fauna_operator.model import names
from fauna_operator.model.api.backup import BackupStatus
from fauna_operator.model.api.cluster.status import cluster_status
from fauna_operator.model.api.common import as_json, stored_status
from fauna_operator.model.api.sources import COPY_SUBPATH
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.desired import Desired
from fauna_operator.model.images import ImageRecord
from fauna_operator.model.objects import Manifest
from fauna_operator.model.references import STORE_KIND, Referents, referenced_name
from fauna_plugin.arguments import names_of
from fauna_plugin.kubectl import BACKUP, CLUSTER, STORE, Kubectl, Refused
from fauna_plugin.manifests import copied_spec, object_store
from fauna_plugin.specs import backup_spec
from faunadb.cli.output import echo

STYLE_FIELDS = {"true": "forcePathStyle", "false": "virtualHostedStyle"}  # by `path_style`
# For each URL scheme: the field of a store, the fields for the URL's host and path, and the
# fields for its query parameters.
URL_FIELDS = {
    "s3": ("s3", "bucket", "prefix", ("region", "endpoint", "path_style")),
    "gs": ("gcs", "bucket", "prefix", ("endpoint",)),
    "az": ("azure", "container", "prefix", ("account", "endpoint")),
    "pvc": ("pvc", "claimName", "subPath", ()),
}
URL_FORMS = (
    "s3://BUCKET/PREFIX?region=REGION&endpoint=URL, gs://BUCKET/PREFIX, "
    "az://CONTAINER/PREFIX?account=ACCOUNT or pvc://CLAIM/PATH"
)
OPTIONS = (
    (
        ("--store",),
        "NAME|URL",
        f"A FaunaObjectStore, or {URL_FORMS}. Default: the store of the cluster.",
    ),
    (
        ("--credentials-secret",),
        "SECRET",
        "The Secret with the credentials of --store. Default: the pod's workload identity.",
    ),
    (("--store-ca-secret",), "SECRET[/KEY]", "The Secret with the CA certificates of --store."),
    (
        ("--encryption-key-secret",),
        "SECRET",
        "The Secret with the encryption keys of --store, for a restore. Default: the cluster's.",
    ),
    (
        ("-f", "--filename"),
        "FILE",
        "The manifests of a FaunaCluster and its stores, to take the store and the spec from.",
    ),
    (("--image",), "IMAGE", "The faunadb image. Default: that of the cluster or the operator."),
)


def store_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options that `StoreOptions` holds."""
    for flags, metavar, help_text in reversed(OPTIONS):
        complete = names_of(STORE) if flags == ("--store",) else None
        command = click.option(
            *flags, default="", metavar=metavar, help=help_text, shell_complete=complete
        )(command)
    return command


@dataclass(frozen=True)
class StoreOptions:
    """The command-line options that describe a store and the pods that read it."""

    store: str = ""
    credentials_secret: str = ""
    store_ca_secret: str = ""
    filename: str = ""
    image: str = ""
    encryption_key_secret: str = ""

    def __post_init__(self) -> None:
        """Raise `click.UsageError` for invalid options, before anything is read."""
        if self._has_url:
            self._given_storage()
        elif self.credentials_secret or self.store_ca_secret:
            raise click.UsageError(
                "--credentials-secret and --store-ca-secret require --store with a URL"
            )
        elif self.encryption_key_secret:
            raise click.UsageError("--encryption-key-secret requires --store with a URL")

    @property
    def _has_url(self) -> bool:
        return not re.fullmatch("[-a-z0-9.]*", self.store)

    def spec(self, kubectl: Kubectl, name: str, *, for_job: bool = False) -> Manifest:
        """Return the spec in `filename`, or else that of the FaunaCluster `name`, or else {}.

        With `for_job`, a FaunaCluster supplies the images of its Jobs, which are proven.
        """
        spec: Manifest = {}
        if self.filename:
            spec = _spec_in_file(kubectl, self.filename, name)
        elif clusters := _clusters(kubectl, name):
            spec = copied_spec(clusters[0])
            proven = ImageRecord.from_status(cluster_status(clusters[0])).proven
            spec |= as_json(proven) if for_job and proven is not None else {}
        if self.image:
            kept = {key: value for key, value in spec.get("image", {}).items() if key != "digest"}
            spec["image"] = kept | parse_image(self.image)
        return spec

    def locate(self, kubectl: Kubectl, name: str) -> Manifest:
        """Return a spec whose resolved `backup.storage` holds the backups of the cluster `name`.

        Without a name, the namespace must use only one store. Raises `Refused` if none is known.
        """
        spec = self.spec(kubectl, name, for_job=True)
        if self._has_url:
            return {**spec, "backup": {"storage": self._given_storage()}}
        stores = live_stores(kubectl) | self._declared_stores(kubectl)
        chosen = self.store or (self.filename and referenced_name(spec, "backup", "storeRef"))
        if chosen and chosen not in stores:
            raise Refused(f"{STORE_KIND} {chosen} not found; create it, or pass --store URL")
        if chosen:
            return {**spec, "backup": {"storage": stores[chosen].as_dict}}
        found = (
            _cluster_stores(kubectl, name, stores)
            or _recorded_stores(kubectl, name)
            or [({"storage": each.as_dict}, {}) for each in stores.values()]
        )
        locations = {msgspec.convert(each["storage"], BackupStore).location for each, _ in found}
        if len(locations) > 1:
            raise Refused(
                f"several backup stores are in use: {', '.join(sorted(locations))}; "
                "choose one with --store, or pass a cluster's manifest with -f FILE"
            )
        if not found:
            raise Refused(
                f"no FaunaCluster or FaunaBackup {f'of {name} ' if name else ''}in this namespace "
                "names a backup store; create a FaunaObjectStore, pass --store URL and "
                "--credentials-secret SECRET, or pass the cluster's manifest with -f FILE"
            )
        backup, pod_settings = found[-1]
        return {**pod_settings, **spec, "backup": backup}

    def create_declared_stores(self, kubectl: Kubectl) -> None:
        """Create the FaunaObjectStores in `filename` that the namespace does not have."""
        declared = self._declared_stores(kubectl)
        for name in sorted(declared.keys() - live_stores(kubectl).keys()) if declared else ():
            _create_store(kubectl, name, declared[name])

    def _declared_stores(self, kubectl: Kubectl) -> dict[str, BackupStore]:
        documents = _read_file(kubectl, self.filename, STORE_KIND) if self.filename else []
        try:
            return _by_name(documents)
        except (msgspec.ValidationError, KeyError) as error:
            raise Refused(f"a {STORE_KIND} in {self.filename} is invalid: {error}") from None

    def _given_storage(self) -> Manifest:
        url = urlsplit(self.store)
        if url.scheme not in URL_FIELDS or not url.netloc:
            raise click.UsageError(f"--store must be a name, {URL_FORMS}, not {self.store!r}")
        kind, host, path, parameters = URL_FIELDS[url.scheme]
        fields: Manifest = dict(parse_qsl(url.query, keep_blank_values=True))
        if unknown := sorted(fields.keys() - parameters):
            known = ", ".join(parameters) or "none"
            raise click.UsageError(f"--store has the unknown option {unknown[0]}; known: {known}")
        if kind == "azure" and not fields.get("account"):
            raise click.UsageError("--store has no storage account: append ?account=NAME")
        if kind == "pvc" and (self.credentials_secret or self.store_ca_secret):
            raise click.UsageError(
                "--credentials-secret and --store-ca-secret do not apply to pvc://"
            )
        if style := STYLE_FIELDS.get(fields.pop("path_style", "")):
            fields[style] = True
        fields |= {host: url.netloc, path: unquote(url.path).strip("/")}
        if self.credentials_secret:
            fields["credentials"] = {"secretName": self.credentials_secret}
        if self.store_ca_secret:
            secret, _, key = self.store_ca_secret.partition("/")
            fields["endpointCA"] = {"name": secret, "key": key or "ca.crt"}
        if self.encryption_key_secret:
            return {kind: fields, "encryption": {"secretName": self.encryption_key_secret}}
        return {kind: fields}


def store_reference(kubectl: Kubectl, storage: Manifest) -> Manifest:
    """Return the fields with which a source refers to `storage`, creating its object if needed."""
    wanted = msgspec.convert(storage, BackupStore)
    folder = wanted.location.rpartition("/")[2]
    for name, store in live_stores(kubectl).items():
        if store == wanted:
            return {"storeRef": {"name": name}}
        if re.fullmatch(COPY_SUBPATH, folder) and store.below(folder) == wanted:
            return {"storeRef": {"name": name}, "subfolder": folder}
    name = f"store-{names.digest(wanted)}"
    _create_store(kubectl, name, wanted)
    return {"storeRef": {"name": name}}


def _create_store(kubectl: Kubectl, name: str, store: BackupStore) -> None:
    kubectl.create(object_store(name, store.as_dict))
    echo(f"created {STORE_KIND} {name} for {store.address}", err=True)


def live_stores(kubectl: Kubectl) -> dict[str, BackupStore]:
    """Return the FaunaObjectStores of the namespace by name."""
    return _by_name(kubectl.find(STORE))


def _by_name(items: list[Manifest]) -> dict[str, BackupStore]:
    return {each["metadata"]["name"]: msgspec.convert(each["spec"], BackupStore) for each in items}


def parse_image(reference: str) -> Manifest:
    """Return the `spec.image` fields of an image reference.

    >>> parse_image("registry:5000/faunadb:1.2"), parse_image("registry:5000/faunadb")
    ({'repository': 'registry:5000/faunadb', 'tag': '1.2'}, {'repository': 'registry:5000/faunadb'})
    """
    name, _, digest = reference.partition("@")
    repository, _, tag = name.rpartition(":")
    if not repository or "/" in tag:
        repository = name
        tag = ""
    fields = {"repository": repository, "tag": tag, "digest": digest}
    return {key: value for key, value in fields.items() if value}


def _clusters(kubectl: Kubectl, name: str) -> list[Manifest]:
    return [each for each in kubectl.find(CLUSTER) if each["metadata"]["name"] == name]


def _cluster_stores(
    kubectl: Kubectl, name: str, stores: dict[str, BackupStore]
) -> list[tuple[Manifest, Manifest]]:
    """Return `spec.backup` and the other spec fields of each cluster that has a store."""
    found = []
    for cluster in _clusters(kubectl, name) if name else kubectl.find(CLUSTER):
        own = Desired.from_resource(cluster, referents=Referents(stores)).spec.backup.storage
        if own is not None:
            found.append(({"storage": own.as_dict}, cluster["spec"]))
    return found


def _recorded_stores(kubectl: Kubectl, name: str) -> list[tuple[Manifest, Manifest]]:
    """Return the same as `_cluster_stores` from the status of FaunaBackups, oldest first."""
    records = [
        stored_status(each, BackupStatus)
        for each in kubectl.find(BACKUP)
        if name in ("", backup_spec(each).cluster_ref.name)
    ]
    return [
        (
            {"storage": each.storage.as_dict},
            {"podTemplates": {"backup": each.pod_template}} if each.pod_template else {},
        )
        for each in sorted(records, key=lambda each: each.started_at)
        if each.storage is not None
    ]


def _spec_in_file(kubectl: Kubectl, filename: str, name: str) -> Manifest:
    """Return the spec of the FaunaCluster `name`, or of the only one, without its source."""
    clusters = _read_file(kubectl, filename, names.KIND)
    chosen = [each for each in clusters if each["metadata"].get("name") == name] or clusters
    if len(chosen) != 1:
        raise Refused(f"{filename} must contain one FaunaCluster, but it has {len(chosen)}")
    spec: Manifest = chosen[0].get("spec") or {}
    bootstrap = spec.pop("bootstrap", None) or {}
    bootstrap.pop("source", None)
    return spec | ({"bootstrap": bootstrap} if bootstrap else {})


def _read_file(kubectl: Kubectl, filename: str, kind: str) -> list[Manifest]:
    convert = ("patch", "--local", "--type=merge", "--patch={}", "-o", "json", "-f", filename)
    text = kubectl.with_options(namespace="").text(*convert)  # the file may name any namespace
    return [each for each in _documents(text) if each.get("kind") == kind]


def _documents(text: str) -> Iterator[Manifest]:
    """Yield the JSON objects in `text`, which kubectl prints one after another."""
    decoder = json.JSONDecoder()
    while text := text.lstrip():
        document, end = decoder.raw_decode(text)
        yield document
        text = text[end:]
