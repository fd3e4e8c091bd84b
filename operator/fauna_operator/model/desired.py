"""The desired state of a cluster: the FaunaCluster spec with all defaults applied."""

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Any

import msgspec

from fauna_operator.errors import Refused
from fauna_operator.model.api.cluster.data import Backups, Fencing, Standby
from fauna_operator.model.api.cluster.members import (
    DEFAULT_IMAGE,
)
from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.cluster.status import (
    Accepted,
    BootstrapSource,
    ClusterStatus,
    FencingStatus,
    LeftStore,
    RoleStatus,
    StoreMove,
    cluster_status,
    internal,
    recorded_role,
    stored_role,
)
from fauna_operator.model.api.sources import BootstrapBackup, ExternalBackup
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.limits import SPEC_DEPTH_MAX, SPEC_VALUES_MAX, is_oversized
from fauna_operator.model.references import (
    NO_REFERENTS,
    Referents,
    Unresolved,
    resolve,
    resolve_bootstrap,
)

LEFT_STORES_MAX = 4


def parse_spec(fields: Mapping[str, Any], default_image: str) -> Spec:
    """Parse a spec, taking the parts that `image` omits from `default_image` ("repository:tag").

    Raises `msgspec.ValidationError` if it violates the CRD schema, or `Refused` for its size.
    """
    if is_oversized(fields):
        raise Refused(
            f"the spec of the FaunaCluster has more than {SPEC_VALUES_MAX:,} values or "
            f"{SPEC_DEPTH_MAX} levels of nesting; make it smaller"
        )
    return _with_image(msgspec.convert(fields, Spec), fields.get("image", {}), default_image)


def _with_image(spec: Spec, given: Mapping[str, Any], default_image: str) -> Spec:
    repository, _, tag = default_image.rpartition(":")
    image = msgspec.structs.replace(
        spec.image, repository=given.get("repository", repository), tag=given.get("tag", tag)
    )
    return msgspec.structs.replace(spec, image=image)


def _with_bootstrap_source(
    spec: Spec, status: ClusterStatus, referents: Referents, accepted: Accepted
) -> Spec:
    """Resolve `bootstrap.source`, or replace it with `status.bootstrapSource` if that is set."""
    source = spec.bootstrap.source
    if (fields := status.get("bootstrapSource")) and spec.backup.storage is not None:
        found = msgspec.convert(fields, BootstrapSource)
        storage = spec.backup.storage.below(found.subfolder)
        backup = ExternalBackup(storage, found.cluster_id, found.backup_id)
        source = BootstrapBackup(target_index=found.index, backup=backup)
    elif source is None:
        return spec
    elif status.get("bootstrapped"):
        source = msgspec.structs.replace(source, backup=None)
    else:
        source = resolve_bootstrap(source, referents, accepted)
    bootstrap = msgspec.structs.replace(spec.bootstrap, source=source)
    return msgspec.structs.replace(spec, bootstrap=bootstrap)


def bootstrap_ids(cluster: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the fields of the source that a FaunaCluster has yet to restore, or {} if none.

    They include `clusterID` and `backupID` as far as those are known.
    """
    status = cluster_status(cluster)
    if status.get("bootstrapped"):
        return {}
    given = cluster["spec"].get("bootstrap", {}).get("source", {})
    resolved = _stored_accepted(status).bootstrap.get("backup", {})
    return status.get("bootstrapSource") or {**given, **resolved}


def _stored_accepted(status: ClusterStatus) -> Accepted:
    return msgspec.convert(internal(status).get("accepted", {}), Accepted)


def _fields(block: msgspec.Struct | None) -> Mapping[str, Any]:
    fields: Mapping[str, Any] = msgspec.to_builtins(block) if block is not None else {}
    return fields


def _accept(
    resource: Mapping[str, Any], spec: Spec, accepted: Accepted
) -> tuple[Spec, Accepted, str]:
    """Return the spec that is in effect, the new `Accepted`, and `Desired.role_conflict`.

    A spec that contradicts the role is probably the other site's manifest, whose `backup` would
    redirect the log archive into that site's store.
    """
    status = cluster_status(resource)
    source = spec.standby_source
    role = status.get("role") or _role_of_identity(status, accepted).role
    if role == "Primary" and spec.standby and (source is None or source.key != accepted.source):
        conflict = (
            "the spec has standby, but the cluster is a primary and stays writable; remove "
            "spec.standby, or run kubectl fauna standby demote"
        )
    elif role == "Standby" and spec.standby is None:
        conflict = (
            "the cluster is a read-only standby, but its spec has no standby; set "
            "spec.standby.source to the primary, or make this cluster writable with one of the "
            "commands in kubectl fauna standby --help"
        )
    elif role == "Standby" and _follows_itself(spec, resource, accepted):
        spec = msgspec.structs.replace(spec, standby=Standby())
        conflict = "spec.standby.source is this cluster itself; name the other site's cluster"
    else:
        followed = source.key if role == "Standby" and source is not None else accepted.source
        backup = _fields(spec.backup)
        if backup != accepted.backup and status.get("bootstrapped"):
            accepted = _after_move(accepted, spec.backup.storage)
        return spec, msgspec.structs.replace(accepted, backup=backup, source=followed), ""
    kept = msgspec.convert(accepted.backup, Backups)
    if spec.backup != kept:
        conflict += ". Until then, the previous spec.backup stays in effect"
    return msgspec.structs.replace(spec, backup=kept), accepted, conflict


def _role_of_identity(status: ClusterStatus, accepted: Accepted) -> RoleStatus:
    """Return the role of a cluster that has adopted its volumes, until a leader reports it."""
    if not (status.get("bootstrapped") and accepted.backup):
        return RoleStatus()
    role = recorded_role(status)
    if not role.is_primary:
        return RoleStatus("Standby")
    return RoleStatus("Primary", fencing=FencingStatus(required=role.fencing is not None))


def _after_move(accepted: Accepted, storage: BackupStore | None) -> Accepted:
    """Record that the accepted backup store was left, unless `storage` is the same place."""
    earlier = msgspec.convert(accepted.backup, Backups).storage
    left = (*accepted.left, LeftStore(earlier)) if earlier is not None else accepted.left
    others = [each for each in left if storage is None or each.storage.address != storage.address]
    move = accepted.move
    if move is None and earlier is not None and LeftStore(earlier) in others:
        move = StoreMove((earlier.address,))
    return msgspec.structs.replace(accepted, left=tuple(others[-LEFT_STORES_MAX:]), move=move)


def _accept_fencing(
    resource: Mapping[str, Any], spec: Spec, accepted: Accepted
) -> tuple[Spec, Accepted]:
    """Keep the store of a record that is in use, so that no earlier manifest removes the fence.

    A standby may change to another store, because a promotion checks that it has the right record.
    """
    status = cluster_status(resource)
    role = RoleStatus()
    if accepted.fencing:
        role = stored_role(status) if status.get("role") else _role_of_identity(status, accepted)
    if role.fencing is not None and role.fencing.required:
        kept = msgspec.convert(accepted.fencing, Fencing)
        is_moved = spec.fencing is not None and spec.fencing.storage.address != kept.storage.address
        if spec.fencing is None or (is_moved and role.standby is None):
            return msgspec.structs.replace(spec, fencing=kept), accepted
    return spec, msgspec.structs.replace(accepted, fencing=_fields(spec.fencing))


def _follows_itself(spec: Spec, resource: Mapping[str, Any], accepted: Accepted) -> bool:
    """Two sites may use the same name, so a name counts only together with the store.

    The store in the spec counts too. Once accepted, it would also contradict its own correction.
    """
    if (source := spec.standby_source) is None:
        return False
    if source.cluster_id:
        return source.cluster_id == cluster_status(resource).get("clusterID")
    name = "{namespace}/{name}".format_map(resource["metadata"])
    if source.cluster_name != name:
        return False
    own = msgspec.convert(accepted.backup, Backups).storage, spec.backup.storage
    return any(each is not None and each.address == source.storage.address for each in own)


class Desired(msgspec.Struct, frozen=True):
    """The metadata and spec of one FaunaCluster, and the object names derived from them."""

    name: str
    namespace: str
    uid: str
    generation: int
    spec: Spec
    deleting: bool = False
    annotations: Mapping[str, str] = {}
    given_image: Mapping[str, Any] = {}  # `spec.image` without the operator's default
    accepted: Accepted = Accepted()  # the next `status.internal.accepted`
    role_conflict: str = ""  # how `spec.standby` contradicts `status.role`, and what to do
    keeps_fencing: bool = False  # `spec.fencing` is an earlier one, which the manifest has dropped
    root_storage: BackupStore | None = None  # `spec.backup.storage` without the subpath
    unresolved: Unresolved | None = None  # the first store of the spec that is not in effect
    unresolved_source: Unresolved | None = None  # the same for `spec.standby.source` alone

    @classmethod
    def from_resource(
        cls,
        resource: Mapping[str, Any],
        default_image: str = DEFAULT_IMAGE,
        referents: Referents = NO_REFERENTS,
    ) -> Desired:
        """Parse a FaunaCluster. Raises `msgspec.ValidationError` if it violates the CRD schema.

        A caller that uses `spec.image` must pass `OperatorPolicy.member_image` as `default_image`.
        Without `referents`, the stores are those that the cluster controller last accepted.

        `spec.backup.storage` of the result includes `status.backupSubpath`, so that nothing that a
        copy of a cluster does can reach the original's backups and archive. The request for a
        restart defaults to the one in the status, so that removing it causes no further restart.
        `spec.bootstrap.source` describes `status.bootstrapSource`, if that is set.
        `spec.backup` is the accepted one while there is a `role_conflict`, and so is
        `spec.fencing` with `keeps_fencing`.
        """
        metadata = resource["metadata"]
        spec = parse_spec(resource.get("spec", {}), default_image)
        status = cluster_status(resource)
        accepted = _stored_accepted(status)
        spec, problems = resolve(spec, referents.stores, accepted)
        spec, accepted, role_conflict = _accept(resource, spec, accepted)
        given_fencing = spec.fencing
        spec, accepted = _accept_fencing(resource, spec, accepted)
        root_storage = spec.backup.storage
        if not spec.restart_requested_at:
            spec = msgspec.structs.replace(
                spec, restart_requested_at=status.get("restartRequestedAt", "")
            )
        spec = _with_bootstrap_source(spec, status, referents, accepted)
        accepted = msgspec.structs.replace(
            accepted,
            standby=_fields(spec.standby_source),
            bootstrap={} if status.get("bootstrapped") else _fields(spec.bootstrap.source),
        )
        subpath = status.get("backupSubpath", "")
        if subpath and spec.backup.storage is not None:
            backup = msgspec.structs.replace(
                spec.backup, storage=spec.backup.storage.below(subpath)
            )
            spec = msgspec.structs.replace(spec, backup=backup)
        return cls(
            name=metadata["name"],
            namespace=metadata["namespace"],
            uid=metadata["uid"],
            generation=int(metadata.get("generation", 1)),
            spec=spec,
            deleting="deletionTimestamp" in metadata,
            annotations=metadata.get("annotations") or {},
            given_image=resource.get("spec", {}).get("image", {}),
            accepted=accepted,
            role_conflict=role_conflict,
            keeps_fencing=spec.fencing != given_fencing,
            root_storage=root_storage,
            unresolved=next(iter(problems.values()), None),
            unresolved_source=problems.get("standby.source"),
        )

    def with_default_image(self, default_image: str) -> Desired:
        """Return the state that an operator with another default image would desire."""
        spec = _with_image(self.spec, self.given_image, default_image)
        return msgspec.structs.replace(self, spec=spec)

    @property
    def owner_spec(self) -> Spec:
        """The spec with a placeholder for the default image, which the owner does not control."""
        return _with_image(self.spec, self.given_image, "(default):(default)")

    def member(self, member_id: int) -> str:
        """Return the name of a member and of its pod."""
        return f"{self.name}-{member_id}"

    def fencing_site(self, backup_subpath: str = "") -> str:
        """Return the cluster's name in the fencing record, which differs for a copy."""
        return f"{self.namespace}/{self.name}/{backup_subpath}".rstrip("/")

    def pvc_name(self, member_id: int) -> str:
        """Return the name of a member's PVC."""
        return f"data-{self.name}-{member_id}"

    @property
    def service_host(self) -> str:
        """Return the DNS name of the Service for clients."""
        return f"{self.name}.{self.namespace}.svc"

    @property
    def members_host(self) -> str:
        """Return the DNS name of the headless Service, which resolves to every member's pod."""
        return f"{self.name}-members.{self.namespace}.svc"

    def host(self, member_id: int) -> str:
        """Return a member's DNS name, which is its address in the Raft configuration."""
        return f"{self.member(member_id)}.{self.members_host}"

    def certificate_hosts(self, member_id: int) -> tuple[str, ...]:
        """Return the DNS names, and then the IP addresses, for a member's certificate.

        In TLS mode SelfSigned, these include the Service names that clients connect to.
        """
        host = self.host(member_id)
        domain = self.spec.cluster_domain
        own = (host, f"{host}.{domain}", self.member(member_id), self.members_host)
        if self.spec.tls.mode != "SelfSigned":
            return own
        scopes = ("", f".{self.namespace}", f".{self.namespace}.svc")
        services = (self.name, f"{self.name}-read", f"{self.name}-leader")
        service_names = tuple(
            service + scope for service in services for scope in (*scopes, f"{scopes[-1]}.{domain}")
        )
        addresses = (str(ip_address(text)) for text in self.spec.tls.extra_ip_addresses)
        return (*own, *service_names, "localhost", *self.spec.tls.extra_dns_names, *addresses)

    @property
    def root_secret(self) -> str:
        """Return the name of the Secret that holds the root secret."""
        return self.spec.auth.root_secret.name or f"{self.name}-root"

    @property
    def member_auth_secret(self) -> str:
        """Return the name of the operator's copy of the root secrets, which the members mount."""
        return f"{self.name}-member-auth"


def quorum(voters: int) -> int:
    """Return the size of a majority of `voters`."""
    return voters // 2 + 1
