"""The base class of the reconcilers.

The work queue creates one reconciler for each object and calls `reconcile` in a loop. Every
reconcile follows the same steps, each in a module of the controller's package: `observe` reads the
current state, the pure function `plan` decides what to do, and `ResourceWriter` applies it.
"""

import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial

from fauna_operator.clients.kube import Kubernetes, KubernetesReader
from fauna_operator.errors import OperatorError, Refused, TooLarge, WebhookDown, WriteTimedOut
from fauna_operator.model import Blocked
from fauna_operator.model.api.common import has_foreign_status
from fauna_operator.model.conditions import (
    ConditionStates,
    conditions,
    readiness,
    stored_conditions,
)
from fauna_operator.model.enums import ConditionType, Reason
from fauna_operator.model.objects import Key, Object
from fauna_operator.policy import DEFAULT_POLICY, OperatorPolicy
from fauna_operator.runtime.guard import NamespaceGuard
from fauna_operator.runtime.refusals import RefusalLog
from fauna_operator.runtime.writer import ResourceWriter

BACKOFF_S = (0.2, 0.5, 1.0, 2.0, 5.0, 15.0)


def backoff_s(retries: int) -> float:
    """Return the delay before retry number `retries`. The first attempt has no delay.

    >>> backoff_s(0), backoff_s(1), backoff_s(100)
    (0.0, 0.2, 15.0)
    """
    return BACKOFF_S[min(retries, len(BACKOFF_S)) - 1] if retries else 0.0


class Reconciler(ABC):
    """Moves one Kubernetes object towards its desired state, one step at a time."""

    def __init__(
        self,
        kube: Kubernetes,
        key: Key,
        clock: Callable[[], float] = time.time,
        *,
        policy: OperatorPolicy = DEFAULT_POLICY,
    ) -> None:
        self._key = self._namespace, self._name = key
        guarded = NamespaceGuard(kube, self._namespace)  # subclasses must not keep `kube`
        self._kube: KubernetesReader = guarded
        self._writer_for = partial(ResourceWriter, guarded, policy)
        self._clock = clock
        self._policy = policy
        self._last_error: Blocked | None = None  # subclasses clear it once it is in the status
        self._refusals = RefusalLog()
        self._last_plan: object = None
        self._repeats = 0

    @abstractmethod
    async def reconcile(self) -> float | None:
        """Observe, plan and act once, and return the seconds until the next reconcile.

        None means that the object is gone or finished. Its loop then stops until the next event.
        """

    def on_error(self, error: Blocked) -> None:
        """Keep the error of a failed reconcile, so that the next one can report it in status."""
        self._last_error = error

    async def report_oversized(self, outline: Object, message: str) -> None:
        """Report in its status that the resource is too large. Its other conditions are unknown.

        Raises `OperatorError`.
        """
        writer = self._writer_for(outline)
        reason = Reason.OBJECT_TOO_LARGE
        stored = stored_conditions(writer.status)
        kept = set(ConditionType).intersection(each["type"] for each in stored)
        states: ConditionStates = {
            ConditionType(each): ("Unknown", reason, "the resource is not reconciled")
            for each in sorted(kept - {ConditionType.RECONCILING, ConditionType.SUSPENDED})
        }
        subject = outline["kind"], *self._key
        states |= readiness(("False", reason, message), stalled=True, subject=subject)
        generation = outline["metadata"].get("generation", 1)
        reported = conditions(dict(sorted(states.items())), stored, generation, time.time())
        with suppress(TooLarge):  # the response is the resource again
            changes = {"conditions": reported, "observedGeneration": generation}
            await writer.set_status({**writer.status, **changes})

    def record_duration(self, seconds: float, error: str) -> None:  # noqa: B027 - optional hook
        """Record a reconcile's duration and error type ("" on success). The default is a no-op."""

    async def close(self) -> None:  # noqa: B027 - optional hook
        """Release per-object state when the loop stops. The default is a no-op."""

    async def _read(self, kind: str) -> Object | None:
        """Return the reconciler's object, after clearing a status that belongs to another UID.

        The clearing is a write of its own, because the CRDs forbid changing some fields once set.
        """
        resource = await self._kube.get(kind, self._namespace, self._name)
        if resource is not None and has_foreign_status(resource):
            writer = self._writer_for(resource)
            await writer.replace_status({})
            return writer.resource
        return resource

    async def _observe_generation(self, finished: Object) -> None:
        """Report that the final status of a request also applies to a later change of its spec.

        A confirmation can arrive after the request has failed. Health checks would otherwise wait
        for the operator forever.
        """
        writer = self._writer_for(finished)
        generation = finished["metadata"].get("generation", 1)
        if writer.status.get("observedGeneration", generation) != generation:
            observed = {"observedGeneration": generation}
            entries = [{**entry, **observed} for entry in stored_conditions(writer.status)]
            await writer.set_status({**writer.status, **observed, "conditions": entries})

    async def _perform_all[Step](
        self,
        actions: Iterable[Step],
        perform: Callable[[Step], Awaitable[None]],
        now_s: float,
        is_independent: Callable[[Step, Step], bool] = lambda _action, _refused: False,
    ) -> None:
        """Perform actions in order, record those that are refused, and raise the first refusal.

        An action follows a refused one only if `is_independent(action, refused)` is true.
        """
        refused: list[tuple[Step, OperatorError]] = []
        for action in actions:
            if all(is_independent(action, earlier) for earlier, _ in refused):
                try:
                    await perform(action)
                except (Refused, WebhookDown, WriteTimedOut) as error:
                    self._refusals.record(action, error, now_s)
                    refused.append((action, error))
                else:
                    self._refusals.forget(action)
        if refused:
            raise refused[0][1]

    def _repeat_backoff_s(self, plan: object) -> float:
        """Return 0 for a new plan, and a growing delay while the same plan repeats.

        A plan that repeats has had no effect, so retrying it at once would only load the API
        server. Call this exactly once for each plan, including plans without actions.
        """
        self._repeats = self._repeats + 1 if plan == self._last_plan else 0
        self._last_plan = plan
        return backoff_s(self._repeats)
