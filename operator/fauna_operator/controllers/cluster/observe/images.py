"""The parsing of the pods that check new images, and of the images of the archiver and replayer."""

from collections.abc import Iterable
from contextlib import suppress

import msgspec

from fauna_operator.controllers.cluster.observe.parse import annotation
from fauna_operator.model import names
from fauna_operator.model.api.units import epoch
from fauna_operator.model.images import CheckResult, ImageCheck
from fauna_operator.model.objects import CONTAINER, Object, container_spec, termination
from fauna_operator.model.problems import PERSISTENT_REASONS, may_be_running, pod_problem
from fauna_operator.model.results.jobs import decode_result
from fauna_operator.render.images import START_CONTAINER


def image_check(pod: Object) -> ImageCheck:
    """Parse the pod of a check. A sidecar passes once it has started, whatever its exit code."""
    metadata, status = pod["metadata"], pod.get("status", {})
    level = 0
    if termination(pod).get("exitCode") == 0:
        with suppress(msgspec.ValidationError):
            level = decode_result(termination(pod).get("message", ""), CheckResult).feature_level
    unproven = [
        each
        for each in status.get("containerStatuses", ())
        if each["name"] == CONTAINER or "waiting" in each.get("state", {})
    ]
    problem = pod_problem({**pod, "status": {**status, "containerStatuses": unproven}})
    has_crashed = not status.get("reason") and any(  # The kubelet gives a reason for an eviction.
        each["name"] == START_CONTAINER and each["state"].get("terminated", {}).get("exitCode")
        for each in status.get("initContainerStatuses", ())
    )
    return ImageCheck(
        metadata["name"],
        metadata["uid"],
        metadata["resourceVersion"],
        template_hash=annotation(pod, names.TEMPLATE_HASH),
        image=annotation(pod, names.IMAGE),
        restart_requested_at=annotation(pod, names.RESTARTED_AT),
        created=epoch(metadata["creationTimestamp"]),
        deleting="deletionTimestamp" in metadata,
        is_finalizing=metadata.get("deletionGracePeriodSeconds") == 0,
        has_ended=status.get("phase") == "Failed" or (bool(termination(pod)) and not level),
        feature_level=level,
        has_passed=level > 0 and len(unproven) == 1,
        has_failed=problem is not None and (has_crashed or problem.reason in PERSISTENT_REASONS),
        problem=problem,
    )


def log_reader_images(pods: Iterable[Object]) -> dict[str, str]:
    """Return the image of each pod of the archiver and the replayer, by the pod's name."""
    return {
        pod["metadata"]["name"]: container_spec(pod).get("image", "")
        for pod in pods
        if pod["metadata"]["labels"].get(names.COMPONENT) in ("archive", "replay")
        if "deletionTimestamp" not in pod["metadata"] and may_be_running(pod)
    }
