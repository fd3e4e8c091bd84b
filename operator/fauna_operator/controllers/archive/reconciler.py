"""The reconcile loop for a cluster's backup certificate, log archiver and backup status."""

import logging
import time
from collections.abc import Callable

import msgspec

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.controllers.archive.act import Actor
from fauna_operator.controllers.archive.observe import observe
from fauna_operator.controllers.archive.plan import IssueBackupCertificate, plan, updated_status
from fauna_operator.errors import Refused
from fauna_operator.model import Desired
from fauna_operator.model.objects import Key
from fauna_operator.model.problems import Problem
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.render.backups import tls_secret
from fauna_operator.runtime.change_tracker import CACHE_TTL_S, ChangeTracker
from fauna_operator.runtime.reconciler import Reconciler

log = logging.getLogger(__name__)

IDLE_S = 300.0  # changes to the cluster or its backups wake the loop sooner
ARCHIVING_S = 10.0  # the archiver's Deployment is not watched, so it has to be polled


class ArchiveReconciler(Reconciler):
    """Reconciles the backup-related objects of one FaunaCluster.

    A rejected archiver is reported in the condition ArchiveHealthy, and a rejected certificate also
    in BackupHealthy. Other errors are only logged.
    """

    def __init__(
        self,
        kube: Kubernetes,
        key: Key,
        clock: Callable[[], float] = time.time,
        changes: ChangeTracker | None = None,
        *,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        super().__init__(kube, key, policy=policy)
        self._clock = clock
        self._changes = changes
        # The change count and the time of the last reconcile, if that one had nothing to do.
        self._idle: tuple[int, float] | None = None

    async def reconcile(self) -> float | None:
        """Observe, act and write the status, and return the seconds until the next reconcile.

        Returns None if the cluster is gone. An idle cluster that has not changed is not read.
        """
        count = self._changes.count(self._key) if self._changes else None
        if self._idle and count == self._idle[0] and self._clock() < self._idle[1] + CACHE_TTL_S:
            return IDLE_S
        self._idle = None
        resource = await self._kube.get("FaunaCluster", self._namespace, self._name)
        if resource is None:
            return None
        desired = Desired.from_resource(resource, self._policy.member_image)
        if desired.deleting or desired.spec.paused:
            return IDLE_S
        now = self._clock()
        observed = await observe(self._kube, desired, resource, self._policy)
        actions = plan(observed, now)
        writer = self._writer_for(resource)
        actor = Actor(self._kube, writer, desired, now)
        for action in actions:
            log.info("%s/%s: %s", desired.namespace, desired.name, action)
            try:
                await actor.perform(action)
            except Refused as refused:
                for_certificate = isinstance(action, IssueBackupCertificate)
                if not observed.archive_enabled and not for_certificate:
                    raise
                log.warning("%s/%s: cannot %s: %s", *self._key, action, refused)
                reason = "CreateRefused" if refused.code else refused.reason
                name = tls_secret(desired.name) if for_certificate else f"{desired.name}-archive"
                problem = Problem(name, reason, f"({refused})")
                observed = msgspec.structs.replace(
                    observed,
                    archiver_problem=problem,
                    certificate_problem=problem if for_certificate else None,
                )
        status = updated_status(observed, writer.status, desired.generation, now)
        if status is not None:
            await writer.replace_status(status)
        idle = not actions and status is None and not observed.archive_enabled
        if count is not None and idle:
            self._idle = count, now
        return ARCHIVING_S if observed.archive_enabled or observed.certificate_problem else IDLE_S
