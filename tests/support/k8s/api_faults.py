"""The in-memory object store and fault injection that all fake Kubernetes environments share.

Subclasses implement the write operations and call the hooks of this class around each one. A test
injects faults by setting `faults`: an operator crash, a lost response, stale reads or an
unavailable API server.
"""

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from fauna_operator.errors import Refused, Stale, Unreachable
from fauna_operator.model.objects import ANY_LABELS, Labels, Manifest
from support.k8s.copies import deep_copy
from support.k8s.stores import from_catalog


class Crash(BaseException):
    """A simulated crash of the operator process between two writes."""


class InvariantViolation(AssertionError):
    """The operator violated a safety invariant or failed to converge."""


@dataclass
class Faults:
    """The faults to inject into the next requests.

    `crash_after` is the number of writes that succeed before the operator crashes, or -1 for no
    crash. `refuse_reads` and `refuse_writes` are numbers of requests to fail.
    """

    crash_after: int = -1
    lose_response: bool = False
    stale: bool = False
    refuse_reads: int = 0
    refuse_writes: int = 0


@dataclass
class FaultyApiServer:
    """Kubernetes objects keyed by kind and name, with a `log` of attempted writes."""

    objects: dict[tuple[str, str], Manifest] = field(default_factory=dict)
    stale_view: dict[tuple[str, str], Manifest] = field(default_factory=dict)
    faults: Faults = field(default_factory=Faults)
    last_id: int = 0  # the last uid or resourceVersion
    log: list[str] = field(default_factory=list)
    dry_run_error: str = ""  # the message with which dry runs are rejected

    async def get(self, kind: str, namespace: str, name: str) -> Manifest | None:
        self._begin_read()
        found = self._visible_objects().get((kind, name))
        return deep_copy(found) if found else from_catalog(kind, name)

    async def find(self, kind: str, namespace: str, labels: Labels = ANY_LABELS) -> list[Manifest]:
        self._begin_read()
        return [
            deep_copy(item)
            for (item_kind, _), item in sorted(self._visible_objects().items())
            if item_kind == kind and labels.items() <= item["metadata"].get("labels", {}).items()
        ]

    async def scan(self, kind: str, namespace: str) -> AsyncIterator[Manifest]:
        for item in await self.find(kind, namespace):
            yield item

    async def dry_run(self, manifest: Manifest) -> None:
        self._begin_read()
        if self.dry_run_error:
            raise Refused(self.dry_run_error, code="403")

    async def find_events(self, namespace: str, uid: str) -> list[Manifest]:
        events = await self.find("Event", namespace)
        return [event for event in events if event["regarding"]["uid"] == uid]

    def save_stale_view(self) -> None:
        """Save the current objects as the state that reads return while `faults.stale` is set."""
        self.stale_view = deep_copy(self.objects)

    def _next_id(self) -> int:
        self.last_id += 1
        return self.last_id

    def _bump_version(self, item: Manifest) -> Manifest:
        item["metadata"]["resourceVersion"] = str(self._next_id())
        return item

    def _visible_objects(self) -> dict[tuple[str, str], Manifest]:
        return self.stale_view if self.faults.stale and self.stale_view else self.objects

    def _begin_read(self) -> None:
        if self.faults.refuse_reads > 0:
            self.faults.refuse_reads -= 1
            raise Unreachable("the API server is unavailable")

    def _begin_write(self, description: str) -> None:
        if self.faults.refuse_writes > 0:
            self.faults.refuse_writes -= 1
            raise Unreachable("the API server is unavailable")
        self.log.append(description)
        if self.faults.crash_after == 0:
            self.faults.crash_after = -1
            raise Crash
        self.faults.crash_after -= self.faults.crash_after > 0

    def _check_and_propose(self) -> None:
        if self.faults.lose_response:
            self.faults.lose_response = False
            raise Unreachable("the response was lost")

    def _check_preconditions(self, live: Manifest, preconditions: Mapping[str, Any]) -> None:
        for key in ("uid", "resourceVersion"):
            if key in preconditions and preconditions[key] != live["metadata"][key]:
                raise Stale(f"{live['metadata']['name']} changed")

    def _check_invariant(self, holds: bool, description: str) -> None:
        if not holds:
            raise InvariantViolation(description + "\n" + "\n".join(self.log[-20:]))
