"""Lookup of the operator's own container in a pod.

Pod templates and admission webhooks add other containers, and the kubelet sorts their statuses by
name. The operator's container is therefore always found by its name, never by its position.
"""

from collections.abc import Mapping
from typing import Any

Object = Mapping[str, Any]

CONTAINER = "faunadb"  # the name of the operator's container in members, Jobs and the archiver
STARTING_REASONS = frozenset({"", "ContainerCreating", "PodInitializing"})


def container_spec(pod: Object) -> dict[str, Any]:
    """Return the operator's container in a pod or pod template, or {} if there is none."""
    return _own(pod.get("spec", {}).get("containers"))


def container_status(pod: Object) -> dict[str, Any]:
    """Return the status of the operator's container, or {} if the kubelet has not reported it."""
    return _own(pod.get("status", {}).get("containerStatuses"))


def termination(pod: Object) -> Object:
    """Return the `terminated` state of the operator's container, or {} if it has not exited."""
    return container_status(pod).get("state", {}).get("terminated") or {}


def waiting_state(pod: Object) -> Object:
    """Return the `waiting` state that best explains why a pod does not run, or {}.

    A fault of the operator's container takes precedence. Otherwise a faulty init container or
    sidecar is reported, because it keeps the pod from starting or from becoming Ready.
    """
    status = pod.get("status", {})
    own = container_status(pod)
    others = (*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ()))
    states: list[Object] = [each.get("state", {}).get("waiting") or {} for each in (own, *others)]
    return next((s for s in states if s.get("reason", "") not in STARTING_REASONS), states[0])


def _own(containers: list[dict[str, Any]] | None) -> dict[str, Any]:
    return next((each for each in containers or () if each.get("name") == CONTAINER), {})
