"""The observations and actions of the backup controller. `model/backups.py` has the resource."""

import msgspec

from fauna_operator.model import Job
from fauna_operator.model.actions import Blocked, Create, Delete
from fauna_operator.model.api.backup import Record, RecordedRetention
from fauna_operator.model.api.stores import BackupStore
from fauna_operator.model.backups import SourceCluster
from fauna_operator.model.objects import Object


class Observation(msgspec.Struct, frozen=True):
    """The objects related to a backup, as read by one reconcile."""

    cluster: SourceCluster | None = None  # None if it is missing or being deleted
    store: BackupStore | None = None  # that of `spec.storeRef`, if it exists
    job: Job | None = None  # the Job that takes the backup
    delete_job: Job | None = None  # the Job that deletes the data
    keep_job: Job | None = None  # the Job that records `spec.keep` in the store
    retention: RecordedRetention | None = None  # read only until the backup starts
    # Jobs of an earlier FaunaBackup of this name that the garbage collector will never delete.
    orphaned_jobs: tuple[Job, ...] = ()
    active_pods: tuple[Object, ...] = ()  # unfinished backup pods, and terminating keep pods
    running_backups: tuple[str, ...] = ()  # other running FaunaBackups of this cluster
    restores: tuple[str, ...] = ()  # "Kind name" of the resources that are restoring this backup
    missing: str = ""  # a message if a Secret or PVC that the Jobs need is missing
    namespace_terminating: bool = False


class AddFinalizer(msgspec.Struct, frozen=True, tag=True):
    """Add the finalizer, so that the resource is not removed before its data."""

    def __str__(self) -> str:
        return "add finalizer"


class RemoveFinalizer(msgspec.Struct, frozen=True, tag=True):
    """Remove the finalizer, so that Kubernetes can remove the resource."""

    why: str
    data_retained: bool = False  # True if backup data is left behind in the store

    def __str__(self) -> str:
        return f"remove finalizer ({self.why})"


class PersistRecord(msgspec.Struct, frozen=True, tag=True):
    """Write the record to the status, unless the resource has changed since it was read."""

    record: Record
    why: str

    def __str__(self) -> str:
        return self.why


Action = AddFinalizer | RemoveFinalizer | PersistRecord | Create | Delete


class BackupPlan(msgspec.Struct, frozen=True):
    """The actions of one reconcile or the reason that it waits, and the rule that decided."""

    actions: tuple[Action, ...] = ()
    rule: str = ""
    blocked: Blocked | None = None

    def __str__(self) -> str:
        lines = [f"{self.rule}: {action}" for action in self.actions]
        lines += [f"{self.rule}: blocked: {self.blocked}"] if self.blocked else []
        return "\n".join(lines) or "nothing to do"
