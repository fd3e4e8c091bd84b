"""The manifest of a Kubernetes Event."""

import secrets
from collections.abc import Mapping
from datetime import UTC, datetime

from fauna_operator.model import (
    names,
)
from fauna_operator.model.actions import Event
from fauna_operator.model.objects import Manifest

CONTROLLER = "fauna.dev/fauna-operator"
MESSAGE_CHARS_MAX = 1000


def event_manifest(
    regarding: Mapping[str, str],
    namespace: str,
    labels: Mapping[str, str],
    event: Event,
    now: float,
) -> Manifest:
    """Return an Event manifest. `regarding` has the `kind`, `name` and `uid` of its subject."""
    timestamp = datetime.fromtimestamp(now, UTC).isoformat(timespec="microseconds")
    return {
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {
            "name": f"{regarding['name']}.{secrets.token_hex(8)}",
            "namespace": namespace,
            "labels": dict(labels),
        },
        "eventTime": timestamp.replace("+00:00", "Z"),
        "reportingController": CONTROLLER,
        "reportingInstance": CONTROLLER,
        "action": "Reconcile",
        "reason": event.reason,
        "type": "Warning" if event.warning else "Normal",
        "note": event.message[:MESSAGE_CHARS_MAX],
        "regarding": {"apiVersion": names.API_VERSION, "namespace": namespace, **regarding},
    }
