"""The resolution of a FaunaCluster's references to FaunaObjectStores and to a FaunaBackup.

`resolve` fills in the `RESOLVED` fields of a spec, so that no planner sees a reference. The result
is stored in `Accepted`. While a store is missing or unsuitable, the cluster therefore continues
with the one that it had.

Invariant: a block that cannot be resolved is never half in effect. It is the earlier block, or
absent. Only the source of a bootstrap remains, without its `backup`, because the cluster would
otherwise start empty.
"""

from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec.structs import replace

from fauna_operator.model.api.cluster.data import Backups, Fencing
from fauna_operator.model.api.cluster.spec import Spec
from fauna_operator.model.api.cluster.status import Accepted
from fauna_operator.model.api.sources import BootstrapBackup, ExternalBackup, StandbySource
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.enums import Reason

STORE_KIND = "FaunaObjectStore"
STORE_USERS = (("backup",), ("fencing",), ("standby", "source"))  # the blocks with a `storeRef`


class Referents(msgspec.Struct, frozen=True):
    """The objects that a FaunaCluster refers to and that exist."""

    stores: Mapping[str, BackupStore] = {}  # by name
    backup: ExternalBackup | None = None  # that of `bootstrap.source.backupRef`, once completed


class Unresolved(msgspec.Struct, frozen=True):
    """Why a reference is not in effect."""

    reason: Reason
    message: str


NO_REFERENTS = Referents()


def referenced_name(fields: object, *path: str) -> str:
    """Return the name in the reference at `path` of an unvalidated spec, or "" if there is none.

    >>> referenced_name({"backup": {"storeRef": {"name": "a"}}}, "backup", "storeRef")
    'a'
    """
    for key in (*path, "name"):
        fields = fields.get(key) if isinstance(fields, Mapping) else None
    return fields if isinstance(fields, str) else ""


def store_not_found(field: str, name: str) -> str:
    """Return the message for the reference `field` to a store that does not exist."""
    return f"{STORE_KIND} {name} not found; create it, or correct {field}"


def resolve(
    spec: Spec, stores: Mapping[str, BackupStore], accepted: Accepted
) -> tuple[Spec, Mapping[str, Unresolved]]:
    """Return the spec with the stores of `STORE_USERS`, and the problems by a block's path."""
    problems = _problems(spec, stores)

    def in_effect[Block: (Backups, Fencing, StandbySource)](
        path: str, block: Block | None, earlier: Mapping[str, Any]
    ) -> Block | None:
        if block is None or block.store_ref is None:
            return None
        if path not in problems:
            return replace(block, storage=stores[block.store_ref.name])
        kept = msgspec.convert(earlier, type(block)) if "storage" in earlier else None
        if kept is not None and kept.store_ref == block.store_ref:
            return replace(block, storage=kept.storage)
        return kept

    source = in_effect("standby.source", spec.standby_source, accepted.standby)
    resolved = replace(
        spec,
        backup=in_effect("backup", spec.backup, accepted.backup) or Backups(),
        fencing=in_effect("fencing", spec.fencing, accepted.fencing),
        standby=spec.standby and replace(spec.standby, source=source),
    )
    return resolved, problems


def _problems(spec: Spec, stores: Mapping[str, BackupStore]) -> dict[str, Unresolved]:
    """Return why the store of a block cannot be used, by the path of the block."""
    blocks = {"backup": spec.backup, "fencing": spec.fencing, "standby.source": spec.standby_source}
    names = {path: each.store_ref.name for path, each in blocks.items() if each and each.store_ref}
    found = {path: stores[name] for path, name in names.items() if name in stores}
    problems = {
        path: Unresolved(Reason.STORE_NOT_FOUND, store_not_found(f"spec.{path}.storeRef", name))
        for path, name in names.items()
        if path not in found
    }
    own, record, source = map(found.get, blocks)
    if record is not None and (record.pvc is not None or record.encryption is None):
        problems["fencing"] = Unresolved(
            Reason.STORE_UNSUITABLE,
            f"{STORE_KIND} {names['fencing']} cannot hold a fencing record; use s3, gcs or azure "
            "for conditional writes, and set encryption to authenticate the record",
        )
    if own is not None and source is not None and source.encryption and not own.encryption:
        problems["backup"] = problems["standby.source"] = Unresolved(
            Reason.STORE_UNSUITABLE,
            f"the backups of this standby would hold the encrypted data of {STORE_KIND} "
            f"{names['standby.source']} unencrypted; set encryption in {names['backup']}",
        )
    return problems


def resolve_bootstrap(
    source: BootstrapBackup, referents: Referents, accepted: Accepted
) -> BootstrapBackup:
    """Return the source with its `backup`, which is None if it has never been resolved."""
    storage = referents.stores.get(source.store_ref.name) if source.store_ref else None
    if storage is not None:
        return replace(source, backup=source.in_store(storage))
    if referents.backup is not None:
        return replace(source, backup=source.in_backup(referents.backup))
    earlier = msgspec.convert(accepted.bootstrap, BootstrapBackup)
    given = replace(source, backup=None)
    return earlier if replace(earlier, backup=None) == given else given


def bootstrap_problem(source: BootstrapBackup) -> Unresolved:
    """Return what a source without a `backup` waits for."""
    if source.store_ref is not None:
        message = store_not_found("spec.bootstrap.source.storeRef", source.store_ref.name)
        return Unresolved(Reason.STORE_NOT_FOUND, message)
    return Unresolved(
        Reason.BACKUP_NOT_FOUND,
        f"FaunaBackup {source.backup_name} does not exist or has not completed; wait for it, or "
        "correct spec.bootstrap.source.backupRef",
    )
