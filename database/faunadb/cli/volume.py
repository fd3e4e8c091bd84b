"""The `faunadb volume` commands, which inspect and compact the data of members."""

import time
from contextlib import closing
from pathlib import Path
from typing import Any

import click

from faunadb.cli.admin import call, endpoint_options, leader_status, member_endpoint, print_json
from faunadb.cli.groups import Group
from faunadb.cli.output import (
    ProgressLine,
    echo,
    json_only_option,
    output_option,
    show_result,
    size_text,
)
from faunadb.cli.program import run_program
from faunadb.server.process.exit_codes import fail, finish
lazy from faunadb.cli import inspect_data

POLL_S = 0.25


@click.group(cls=Group)
def volume() -> None:
    """Inspect and compact the data directories of members."""


@volume.command()
@click.argument("data_dir", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option(
    "--summary",
    is_flag=True,
    help="Print only the identity and the last log entry, which are enough to compare directories.",
)
@json_only_option
def inspect(data_dir: Path, *, summary: bool) -> None:
    """Describe the data directory of a stopped member.

    Prints the identity, log range, configuration and checkpoint as JSON. DATA_DIR is not modified.
    """
    describe = inspect_data.summarize_directory if summary else inspect_data.inspect_directory
    run_program(lambda: (finish if summary else print_json)(describe(data_dir)))


@volume.command()
@endpoint_options
@click.option("--local", is_flag=True, help="Compact only the member at --endpoint.")
@output_option
def compact(*, local: bool, **connection: Any) -> None:
    """Return the free space in the state files to the volumes.

    Compacts one member at a time, the leader last, and prints the progress. The members keep
    serving reads and writes. A member does this by itself when its state file is mostly empty.
    """
    if local:
        connections = {call(**connection, path="/cluster")["member_id"]: connection}
    else:
        connections = _member_connections(connection)
    show_result({"members": [_compact_member(*each) for each in connections.items()]})


def _member_connections(connection: dict[str, Any]) -> dict[int, dict[str, Any]]:
    """Return the connection to each member by its ID, with the leader last."""
    status = leader_status(**connection)
    found = {}
    report = call(**connection, path="/cluster")
    for member in sorted(status["members"], key=lambda each: each["id"] == status["member_id"]):
        endpoint = member_endpoint(connection["endpoint"], report, member)
        found[member["id"]] = connection | {"endpoint": endpoint, "server_name": None}
    return found


def _compact_member(member_id: int, connection: dict[str, Any]) -> dict[str, int]:
    first = report = call(**connection, path="/compaction", body={})
    with closing(ProgressLine()) as line:
        while report["state"] != "idle":
            line.show(f"member {member_id}: {_progress(report)}")
            time.sleep(POLL_S)
            report = call(**connection, path="/compaction")
    if report["completed"] <= first["completed"]:
        reason = report["error"] or "the member has restarted; run the command again"
        fail(1, "compaction_failed", f"member {member_id} was not compacted: {reason}")
    before = first["state_bytes"]
    after = report["state_bytes"]
    echo(f"member {member_id}: compacted from {size_text(before)} to {size_text(after)}")
    return {"id": member_id, "bytes_before": before, "bytes_after": after}


def _progress(report: dict[str, Any]) -> str:
    if report["state"] == "queued":
        return "waiting for its turn"
    copied = size_text(report["copied_bytes"])
    return f"copied {copied} of about {size_text(report['expected_bytes'])}"
