"""Leader election among operator replicas, by compare-and-set on a Kubernetes Lease.

Another replica's Lease expires when it has not changed for `lease_s` on the local monotonic clock,
so the clocks of two machines are never compared. The leader may act only for `renew_s`, which is
shorter, after it began its last successful renewal. Every write checks this with `require_held`,
so a process that was frozen cannot act on waking, before it has noticed that the Lease is lost.

`kubernetes.aio.leaderelection` is not used because, in version 37, it builds a request that its own
client rejects, propagates connection errors, and waits five minutes for a response.
"""

import asyncio
import logging
import math
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime

from fauna_operator.clients.kube import Kubernetes
from fauna_operator.errors import OperatorError, Stale, Unreachable
from fauna_operator.model import names
from fauna_operator.model.objects import Manifest, Object

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class LeaseTimings:
    """Leader election timings.

    The defaults are those of kube-controller-manager, except for a longer `retry_s`: renewals made
    up half of an idle operator's API calls.
    """

    lease_s: float = 15.0
    renew_s: float = 10.0
    retry_s: float = 3.0


class LeaseLost(Exception):
    """The Lease could not be renewed. Another replica may be the leader, so this one must stop."""


class Lease:
    """One replica's participation in the leader election."""

    def __init__(
        self,
        kube: Kubernetes,
        namespace: str,
        name: str,
        identity: str,
        timings: LeaseTimings = LeaseTimings(),
        *,
        watched: Iterable[str] = (),
    ) -> None:
        """`watched` names this operator's namespaces for the plugin, and is empty for all."""
        self._annotations = {names.WATCHED: ",".join(map(names.digest, watched))}
        self._timings = timings
        self._kube = kube
        self._namespace = namespace
        self._name = name
        self._identity = identity
        # The other holder's identity and renewTime, and the monotonic time they were first
        # observed.
        self._observed: tuple[object, float] = (None, 0.0)
        # The resourceVersion of this replica's last write, or "" if the Lease must be read first.
        self._written_version = ""
        self._last_error = ""  # the error of the last attempt, "" if it had none
        self._held_until_s = -math.inf

    @property
    def is_held(self) -> bool:
        """Whether the Lease was renewed so recently that no other replica can be the leader."""
        return time.monotonic() < self._held_until_s

    def require_held(self) -> None:
        """Raise `Unreachable` unless this replica may act as the leader now."""
        if not self.is_held:
            raise Unreachable(f"the operator has not renewed its Lease {self._name} in time")

    async def acquire(self) -> None:
        """Wait until this replica holds the Lease."""
        while not await self._attempt(time.monotonic()):  # noqa: ASYNC110 - not watched
            await asyncio.sleep(self._timings.retry_s)

    async def hold(self) -> None:
        """Keep renewing the Lease. Raises `LeaseLost` if a renewal fails after `renew_s`.

        A late renewal that succeeds continues the term, because no other replica holds the Lease.
        """
        while True:
            await asyncio.sleep(self._timings.retry_s)
            was_held = self.is_held
            if not await self._attempt(time.monotonic()) and not was_held:
                break
        raise LeaseLost(
            f"{self._identity} could not renew its Lease for {self._timings.renew_s:g} s"
            + (f": {self._last_error}" if self._last_error else "")
        )

    async def release(self) -> None:
        """Release the Lease if this replica still holds it. All work must have stopped."""
        try:
            lease = await self._kube.get("Lease", self._namespace, self._name)
            if lease and lease.get("spec", {}).get("holderIdentity") == self._identity:
                version = {"resourceVersion": lease["metadata"]["resourceVersion"]}
                spec = {"holderIdentity": ""}
                await self._kube.patch(self._manifest(version, spec, _timestamp()), apply=False)
        except OperatorError:
            return  # the Lease will expire instead

    async def _attempt(self, now_s: float) -> bool:
        """Try once to acquire or renew the Lease, and return whether that succeeded."""
        failure = ""
        held = False
        try:
            async with asyncio.timeout(self._timings.renew_s / 2):
                held = await self._acquire_or_renew(now_s)
        except Stale:
            log.debug("another replica updated the Lease first")
        except (OperatorError, TimeoutError) as error:
            failure = str(error) or "the request timed out"
        if failure and failure != self._last_error:  # log a repeated error only once
            log.warning("cannot acquire or renew Lease %s: %s", self._name, failure)
        self._last_error = failure
        if held:
            self._held_until_s = now_s + self._timings.renew_s
        return held

    async def _acquire_or_renew(self, now_s: float) -> bool:
        if self._written_version and await self._try_fast_renew():
            return True
        lease = await self._kube.get("Lease", self._namespace, self._name)
        timestamp = _timestamp()
        if lease is None:
            created = await self._kube.create(
                self._manifest({}, {"acquireTime": timestamp}, timestamp)
            )
            self._written_version = created["metadata"]["resourceVersion"]
            return True
        spec = lease.get("spec", {})
        is_holder = spec.get("holderIdentity") == self._identity
        # The time is read after the response, because a frozen process may receive it much later.
        if not is_holder and not self._expired(spec, now_s, time.monotonic()):
            return False
        acquired = {} if is_holder else {"acquireTime": timestamp}
        version = {"resourceVersion": lease["metadata"]["resourceVersion"]}
        stored = await self._kube.patch(self._manifest(version, acquired, timestamp), apply=False)
        self._written_version = stored["metadata"]["resourceVersion"]
        return True

    async def _try_fast_renew(self) -> bool:
        """Renew without reading first. This fails if another replica has written since."""
        version = {"resourceVersion": self._written_version}
        self._written_version = ""
        try:
            stored = await self._kube.patch(self._manifest(version, {}, _timestamp()), apply=False)
        except Stale:
            return False
        self._written_version = stored["metadata"]["resourceVersion"]
        return True

    def _expired(self, spec: Object, requested_at_s: float, received_at_s: float) -> bool:
        """Return whether the Lease has no holder or has not changed for `lease_s`."""
        if not spec.get("holderIdentity"):
            return True
        renewal = (spec.get("holderIdentity"), spec.get("renewTime"))
        if renewal != self._observed[0]:
            self._observed = (renewal, received_at_s)
        return requested_at_s - self._observed[1] > self._timings.lease_s

    def _manifest(self, metadata: Object, spec: Object, timestamp: str) -> Manifest:
        return {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {
                "name": self._name,
                "namespace": self._namespace,
                "annotations": self._annotations,
                **metadata,
            },
            "spec": {
                "holderIdentity": self._identity,
                "leaseDurationSeconds": max(1, int(self._timings.lease_s)),
                "renewTime": timestamp,
                **spec,
            },
        }


def _timestamp() -> str:
    now = datetime.fromtimestamp(time.time(), UTC)
    return now.isoformat(timespec="microseconds").replace("+00:00", "Z")
