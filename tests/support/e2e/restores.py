"""Helpers that create FaunaRestores and wait on their status.

If a wait times out, the exception includes the restore's status.
"""

import contextlib
import json
import threading
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from devcluster.api import Json, Refused
from devcluster.commands import wait_for
from devcluster.deploy import API_PATH, Database
from devcluster.progress import say

TIMEOUT_S = 400.0
POLL_INTERVAL_S = 0.1


@dataclass(frozen=True)
class Restores:
    """The FaunaRestores in a database's namespace."""

    database: Database

    @property
    def path(self) -> str:
        return f"{API_PATH}/namespaces/{self.database.namespace}/faunarestores"

    def create(self, name: str, source: Json, target: Json | None = None, **spec: Any) -> None:
        """Create a FaunaRestore. Without `target`, it is in place, and a thread confirms it."""
        confirms = target is None and not spec.keys() & {"confirm", "dryRun"}
        target = target or {"inPlace": {"clusterRef": {"name": self.database.name}}}
        self.database.cluster.api.create(
            self.path,
            {
                "apiVersion": "fauna.dev/v1beta1",
                "kind": "FaunaRestore",
                "metadata": {"name": name},
                "spec": {"source": source, "target": target, **spec},
            },
        )
        if confirms:
            threading.Thread(target=self._confirm, args=(name,), daemon=True).start()

    def _confirm(self, name: str) -> None:
        """Confirm a restore once it offers a code. Give up if it ends or is deleted."""
        with contextlib.suppress(Refused, OSError):  # the test notices an unconfirmed restore
            while (status := self.status(name)).get("phase") not in ("Completed", "Failed"):
                if consent := status.get("consent"):
                    patch = {"spec": {"confirm": consent["code"]}}
                    self.database.cluster.api.merge(f"{self.path}/{name}", patch)
                    return
                time.sleep(POLL_INTERVAL_S)

    def status(self, name: str) -> Json:
        found: Json = self.database.cluster.api.get(f"{self.path}/{name}").get("status", {})
        return found

    def await_phase(self, name: str, *phases: str) -> Json:
        """Wait until a restore is in one of these phases; return its status."""
        last = ""

        def reached() -> Json | None:
            nonlocal last
            status = self.status(name)
            line = f"{status.get('phase')}: {status.get('message')}"
            if line != last:
                last = line
                say(f"FaunaRestore {name}: {line}")
            return status if status.get("phase") in phases else None

        try:
            what = f"FaunaRestore {name} to be {' or '.join(phases)}"
            return wait_for(
                what,
                reached,
                seconds_max=TIMEOUT_S,
                every=POLL_INTERVAL_S,
                progress=lambda: (self.status(name).get("phase"), self.database.progress()),
            )
        except Exception as error:
            error.add_note(json.dumps(self.status(name)))
            raise

    def await_message(self, name: str, fragment: str) -> Json:
        """Wait until `status.message` contains `fragment`, and return the status."""

        def matches() -> Json | None:
            status = self.status(name)
            return status if fragment in status.get("message", "") else None

        try:
            what = f"FaunaRestore {name} to report {fragment!r}"
            return wait_for(what, matches, seconds_max=TIMEOUT_S, every=POLL_INTERVAL_S)
        except Exception as error:
            error.add_note(json.dumps(self.status(name)))
            raise


def format_target_time(micros: int) -> str:
    """Format a transaction time (microseconds since 1970) for `source.targetTime`."""
    time = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=micros)
    return f"cluster:{time.isoformat()}"
