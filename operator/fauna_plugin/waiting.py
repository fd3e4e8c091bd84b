"""The polling loop with which commands follow an operation and print its progress."""

import math
import sys
import time
from collections.abc import Callable

from fauna_operator.model.objects import Object
from fauna_plugin import output
from fauna_plugin.kubectl import NotFound, Refused
from faunadb.cli.output import echo, show_result

POLL_S = 1.0
# A short wait polls more often, so that it adds only about a tenth to the time of the operation.
POLL_S_MIN = 0.1
POLL_SHARE = 0.1
API_OUTAGE_S_MAX = 60.0
PROGRESS_INTERVAL_S = 10.0  # an unchanged progress line is repeated this often
UNSEEN_S_MAX = 5.0  # a running operator writes a status sooner


def is_observed(resource: Object) -> bool:
    """Return whether an operator has written a status for the current generation of the spec."""
    status = resource.get("status") or {}
    generation = resource["metadata"].get("generation")
    return bool(status) and status.get("observedGeneration", generation) == generation


def wait_with_progress(
    fetch: Callable[[], Object],
    is_done: Callable[[Object], bool],
    describe: Callable[[Object], str] = output.progress,
    is_seen: Callable[[Object], bool] = is_observed,
    timeout_s: float = math.inf,
) -> Object:
    """Poll a resource until `is_done`, printing its progress, and return its final version.

    API errors are tolerated for `API_OUTAGE_S_MAX`, because the operation continues meanwhile.
    While the resource does not satisfy `is_seen`, the progress explains what the operator needs.
    Raises `TimeoutError` with the last line of progress after `timeout_s`.
    """
    started_s = last_success_s = time.monotonic()
    printed = ""
    printed_at_s = started_s
    while True:
        try:
            resource = fetch()
        except NotFound:
            raise
        except Refused as refused:
            if time.monotonic() - last_success_s > API_OUTAGE_S_MAX:
                hint = "Stopped waiting. The operation continues; check its status later."
                raise Refused(f"{refused}\n{hint}") from None
            line = str(refused)
        else:
            last_success_s = time.monotonic()
            if is_done(resource):
                return resource
            is_unseen = last_success_s - started_s >= UNSEEN_S_MAX and not is_seen(resource)
            line = _unseen_advice(resource) if is_unseen else describe(resource)
        now = time.monotonic()
        if now - started_s >= timeout_s:
            raise TimeoutError(line)
        if line != printed or now - printed_at_s >= PROGRESS_INTERVAL_S:
            echo(f"[{now - started_s:5.0f} s] {line}", err=True)
            printed = line
            printed_at_s = now
        time.sleep(min(POLL_S, max(POLL_S_MIN, POLL_SHARE * (now - started_s))))


def follow_to_end(
    fetch: Callable[[], Object], describe: Callable[[Object], str] = output.progress
) -> None:
    """Wait until a backup or a restore has ended, and show it. Exits with 1 if it has failed."""
    finished = wait_with_progress(fetch, output.has_ended, describe)
    summary = f"{finished['metadata']['name']}: {output.progress(finished)}"
    show_result(finished, summary, *output.restore_point_lines(finished))
    if output.has_failed(finished):
        sys.exit(1)


def _unseen_advice(resource: Object) -> str:
    metadata = resource["metadata"]
    return (
        f"no operator has seen this change to {resource['kind']} {metadata['name']} yet. Check "
        "that one is running (kubectl get pods -A -l app.kubernetes.io/name=fauna-operator) and "
        f"watches namespace {metadata.get('namespace', '')}. If the namespace was created again, "
        "run helm upgrade to restore the operator's Role. Still waiting."
    )
