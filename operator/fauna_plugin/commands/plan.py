"""The `kubectl fauna plan` command."""

import json
import math
import sys
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

import click
import msgspec

from fauna_operator.model import names
from fauna_operator.model.enums import Reason
from fauna_operator.model.objects import Object
from fauna_operator.model.references import STORE_KIND
from fauna_plugin import output
from fauna_plugin.kubectl import Kubectl, Refused
from faunadb.cli.groups import examples
from faunadb.cli.output import aligned, output_option, show_result
lazy from fauna_plugin.preview import Preview

if TYPE_CHECKING:
    from fauna_operator.controllers.cluster.forecast.summary import Forecast

INCOMPLETE, PAUSES_WRITES = 3, 4  # exit codes


@click.command(
    epilog=examples("""
        # Preview a change, and apply it only if it would complete without an outage.
        kubectl fauna plan -f orders.yaml --fail-on-pause && kubectl apply -f orders.yaml
    """)
)
@click.option(
    "-f",
    "--filename",
    "file",
    required=True,
    type=click.Path(exists=True, allow_dash=True),
    help="The manifest to preview, or - for standard input.",
)
@click.option("--server-side", is_flag=True, help="Merge as kubectl apply --server-side does.")
@click.option("--fail-on-pause", is_flag=True, help="Exit with 4 if writes would pause.")
@output_option
@click.pass_obj
def plan(kubectl: Kubectl, file: str, *, server_side: bool, fail_on_pause: bool) -> None:
    """Show what applying a manifest would do to its FaunaClusters, and change nothing.

    Lists the members that would be restarted, added, moved or removed, the data to copy or delete,
    the fault tolerance, and whether writes would pause. Exits with 1 if the API server rejects the
    manifest, and with 3 if a step would be refused or could not be scheduled.
    """
    items = _applied(kubectl, file, server_side=server_side)
    clusters = [each for each in items if each["kind"] == names.KIND]
    stores = [each for each in items if each["kind"] == STORE_KIND]
    if not clusters:
        raise Refused(f"{file} has no FaunaCluster, and no other kind can be previewed")
    others = [
        f"{e['kind']}/{e['metadata']['name']}" for e in items if e not in (*clusters, *stores)
    ]
    forecasts = [Preview(kubectl, each, time.time()).forecast(stores) for each in clusters]
    text = "\n\n".join("\n".join(_lines(each)) for each in forecasts)
    skipped = ["", f"Not previewed: {', '.join(others)}"] if others else []
    result = {"clusters": msgspec.to_builtins(forecasts), "notPreviewed": others}
    show_result(result, text, *skipped)
    if any(each.problems for each in forecasts):
        sys.exit(INCOMPLETE)
    if fail_on_pause and any(each.writes_pause for each in forecasts):
        sys.exit(PAUSES_WRITES)


def _applied(kubectl: Kubectl, file: str, *, server_side: bool) -> list[Object]:
    """Return the objects of a manifest as the API server would store them."""
    merge = ("--server-side", "--force-conflicts") if server_side else ()
    arguments = ("apply", "--dry-run=server", *merge, "-o", "json", "-f", file)
    found = json.loads(kubectl.text(*arguments, stdin=sys.stdin.read() if file == "-" else None))
    return list(found["items"]) if found["kind"] == "List" else [found]


def _lines(forecast: Forecast) -> Iterator[str]:
    is_idle = not (forecast.members or forecast.volumes)
    verdict = "changes no member and no volume" if is_idle else "would complete"
    if any(each.reason == Reason.IMAGE_UNPROVEN for each in forecast.notes):
        verdict += ", if its unproven image works"
    verdict = "would NOT complete" if forecast.problems else verdict
    yield f"{forecast.namespace}/{forecast.name}: the change {verdict}"
    members = [(m.action, m.name, m.successor and f"to {m.successor}") for m in forecast.members]
    volumes = [
        (v.action, v.name, f"to {v.to}" if v.to else v.delete_after and f"until {v.delete_after}")
        for v in forecast.volumes
    ]
    yield from output.block("Members", aligned(members) if members else [])
    yield from output.block("Volumes", aligned(volumes) if volumes else [])
    yield from output.block("Effect", aligned(list(_effects(forecast))))
    for title, findings in (("Problems", forecast.problems), ("Notes", forecast.notes)):
        yield from output.block(title, [f"{each.reason}: {each.message}" for each in findings])


def _effects(forecast: Forecast) -> Iterator[tuple[str, str]]:
    if forecast.copies:
        size = f" of up to {math.ceil(forecast.copy_bytes / 2**20)} MiB" * bool(forecast.copy_bytes)
        yield (
            "Data to copy:",
            f"{forecast.copies} {'copy' if forecast.copies == 1 else 'copies'}{size}",
        )
    tolerance = msgspec.structs.asdict(forecast.fault_tolerance).items()
    yield (
        "Fault tolerance:",
        ", ".join(f"{'no quorum' if n is None else n} {when}" for when, n in tolerance),
    )
    if forecast.fault_tolerance.after is None:
        writes = "stop" if forecast.writes_pause else "remain unavailable"
    elif forecast.fault_tolerance.before is None:
        writes = "begin"
    else:
        writes = "pause until the restarted voter is Ready" if forecast.writes_pause else "continue"
    yield "Writes:", writes
    if forecast.leader_transfers:
        yield "Leader transfers:", str(forecast.leader_transfers)
