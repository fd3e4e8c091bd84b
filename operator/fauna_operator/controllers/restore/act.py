"""API writes for a FaunaRestore: its status, and the Job, backup or cluster that it creates."""

import logging
from dataclasses import dataclass

from fauna_operator.controllers.restore.plan import Step
from fauna_operator.errors import Stale
from fauna_operator.model.restores import RestoreRequest
from fauna_operator.render.customize import SUPERSEDED
from fauna_operator.runtime.writer import ResourceWriter

log = logging.getLogger(__name__)


@dataclass
class Actor:
    """Performs the writes of one reconcile."""

    writer: ResourceWriter
    request: RestoreRequest

    async def perform(self, step: Step) -> None:
        """Perform one step. Raises `Stale`, `Refused` or `Unreachable`."""
        key = self.request.namespace, self.request.name
        if step.create is not None:
            kind, name = step.create["kind"], step.create["metadata"]["name"]
            log.info("%s/%s: create %s %s", *key, kind, name)
            try:
                await self.writer.create(step.create)
            except Stale as error:
                raise Stale(f"{kind} {name}: {error}") from error
        if (job := step.delete) is not None:
            log.info("%s/%s: delete Job %s: %s", *key, job.name, SUPERSEDED)
            await self.writer.delete("Job", job)
        if step.status is not None:
            log.info("%s/%s: %s: %s", *key, step.status.phase, step.status.message)
            await self.writer.replace_status(step.status.as_dict)
