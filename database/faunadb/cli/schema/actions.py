"""The subcommands of `faunadb schema`. Their options are described in `command.py`."""

import sys
import time
from collections.abc import Sequence
from pathlib import Path

import click
import msgspec

from faunadb.api.endpoints.ansi import colored
from faunadb.cli.output import ProgressLine, show_result
from faunadb.cli.schema.client import Changes, SchemaChanged, SchemaClient, Staged
from faunadb.cli.schema.directory import Files, check_targets, read_files, read_schema, write_file

POLL_S = 0.1
POLL_MAX_S = 2.0
DIFFERENT = 2  # The exit code of `diff --exit-code` and `generate --check`. An error has 1.
_NEXT_STEPS = {
    "pending": "Its indexes are being built. `schema commit` waits for them and activates it.",
    "ready": "Activate it with `schema commit`, or discard it with `schema abandon`.",
    "failed": "Discard it with `schema abandon`, correct the cause, and push again.",
}
_DUPLICATES = (
    "Duplicate values at the last count. After removing them, count again with "
    "`COLLECTION.definition.update({})`:"
)


def pull(database: SchemaClient, directory: Path, *, staged: bool, is_confirmed: bool) -> None:
    if staged:
        _require_staged(database)
    listing = database.files(staged=staged)
    local = read_files(directory)
    if listing.omits_access_rules:
        raise click.ClickException(
            "pulling requires an admin secret. This secret cannot read roles and access providers, "
            "so a push of the pulled files would delete them."
        )
    remote = listing.contents
    changed = sorted(name for name in {*local, *remote} if local.get(name) != remote.get(name))
    check_targets(directory, remote, changed)
    losses = [
        f"{'overwrite' if name in remote else 'delete'} {directory / name}"
        for name in changed
        if name in local
    ]
    _confirm(losses, is_confirmed=is_confirmed)
    for name in sorted(changed, key=remote.__contains__):  # A new name may differ only in case.
        write_file(directory / name, remote.get(name))
        click.echo(f"{'Wrote' if name in remote else 'Deleted'} {directory / name}")
    if not changed:
        click.echo(f"{directory} is up to date." if remote else "The schema is empty.")
    written = [name for name in changed if name in remote]
    show_result({"written": written, "deleted": [name for name in changed if name not in remote]})


def diff(
    database: SchemaClient, directory: Path, *, text: bool, exit_code: bool, fail_on_warnings: bool
) -> None:
    files = read_schema(directory)
    style = "textual" if text else "semantic"
    preview = database.preview(files, style)
    click.echo(colored(preview.diff, style) or "No differences.\n", nl=False)
    _show_warnings(preview, shown=preview.diff)
    _list("A push needs confirmation, because it would:", preview.destructive)
    _list("A push would build in the background:", preview.builds)
    if fail_on_warnings:
        _reject_warnings(preview)
    differs = bool((preview if text else database.preview(files, "summary")).diff)
    show_result({"differs": differs, **_changes(preview), "builds": preview.builds})
    if exit_code and differs:
        sys.exit(DIFFERENT)


def push(
    database: SchemaClient,
    directory: Path,
    *,
    only_stage: bool,
    is_confirmed: bool,
    fail_on_warnings: bool,
) -> None:
    files = read_schema(directory)
    preview = database.preview(files)
    staged = database.staged()
    is_resumed = staged.status != "none"
    if is_resumed and database.preview(files, "summary", staged=True).diff:
        raise click.ClickException(
            "a different schema is staged, and this push would discard it. Inspect it with "
            "`schema status`, and then run `schema commit` or `schema abandon`."
        )
    click.echo(colored(preview.diff, "semantic"), nl=False)
    if fail_on_warnings:
        _reject_warnings(preview)
    _confirm(preview.destructive, is_confirmed=is_confirmed)
    if not (only_stage or is_resumed or preview.builds):
        is_changed = database.update(files, preview.version, staged=False) != preview.version
        click.echo("The schema was pushed." if is_changed else "The schema is up to date.")
        outcome = "pushed" if is_changed else "unchanged"
    else:
        database.update(files, preview.version, staged=True)
        if only_stage:
            _show_status(database.staged(), database.builds())
        else:
            staged = _finish_push(database, files, preview, fail_on_warnings=fail_on_warnings)
            preview = msgspec.structs.replace(preview, warnings=staged.warnings)
        outcome = "staged" if only_stage else "pushed"
    show_result({"outcome": outcome, **_changes(preview)})


def _finish_push(
    database: SchemaClient, files: Files, confirmed: Changes, *, fail_on_warnings: bool
) -> Staged:
    """Commit the staged `files` when they are ready, and return their last status.

    They are abandoned if a build fails, or if it leads to a fatal warning.
    """
    click.echo("The schema is staged, and will be committed when its indexes are built.")
    staged = _await_builds(database)
    current = database.preview(files, "summary", staged=True)
    is_ours = not current.diff and set(staged.destructive) <= set(confirmed.destructive)
    if not is_ours or current.version != staged.version:
        raise SchemaChanged
    if staged.status == "failed":
        database.abandon(staged.version)
        raise click.ClickException(
            "the staged schema failed and was abandoned. The active schema is unchanged. Correct "
            f"the cause and push again.\n{staged.pending_summary.rstrip()}"
        )
    _show_warnings(staged, shown=confirmed.diff)
    if fail_on_warnings and staged.warnings:
        database.abandon(staged.version)
        _reject_warnings(staged)
    if staged.status != "none":  # Otherwise another client has committed the same files.
        database.commit(staged.version)
    click.echo("The schema was pushed.")
    return staged


def status(database: SchemaClient) -> None:
    staged = database.staged()
    click.echo(colored(staged.diff, "semantic"), nl=False)
    _show_warnings(staged)
    _list("A commit needs confirmation, because it would:", staged.destructive)
    _show_status(staged, builds := database.builds())
    failure = staged.pending_summary if staged.status == "failed" else None
    result = {
        "status": staged.status,
        **_changes(staged),
        "builds": builds,
        "failure": failure,
        "duplicates": msgspec.to_builtins(staged.duplicates),
    }
    show_result(result)


def commit(database: SchemaClient, *, is_confirmed: bool, fail_on_warnings: bool) -> None:
    shown = _require_staged(database)
    click.echo(colored(shown.diff, "semantic"), nl=False)
    _show_warnings(shown)
    _confirm(shown.destructive, is_confirmed=is_confirmed)
    staged = _await_builds(database) if shown.status == "pending" else shown
    if (staged.diff, staged.destructive) != (shown.diff, shown.destructive):
        raise SchemaChanged
    if staged.status == "failed":
        reason = staged.pending_summary.rstrip()
        raise click.ClickException(f"the staged schema failed. {_NEXT_STEPS['failed']}\n{reason}")
    _show_warnings(staged, shown="\n".join(shown.warnings))
    if fail_on_warnings:
        _reject_warnings(staged)
    database.commit(staged.version)
    show_result({"outcome": "committed", **_changes(staged)}, "The staged schema was committed.")


def abandon(database: SchemaClient) -> None:
    staged = _require_staged(database)
    database.abandon(staged.version)
    click.echo(colored(staged.diff, "semantic"), nl=False)
    text = "The staged schema was abandoned. The active schema is unchanged."
    show_result({"outcome": "abandoned", **_changes(staged)}, text)


def _changes(source: Changes) -> dict[str, object]:
    return {"diff": source.diff, "destructive": source.destructive, "warnings": source.warnings}


def _show_warnings(source: Changes, *, shown: str = "") -> None:
    """Print the warnings that are not part of the text `shown`, such as a semantic diff."""
    for warning in source.warnings:
        if warning not in shown:
            click.echo(f"warning: {warning}")


def _reject_warnings(source: Changes) -> None:
    """Raise `ClickException` if the change has warnings."""
    if source.warnings:
        raise click.ClickException(
            "the change has warnings, and the active schema is unchanged. Correct their causes, or "
            "omit --fail-on-warnings to accept them.\n" + "\n".join(source.warnings)
        )


def _require_staged(database: SchemaClient) -> Staged:
    staged = database.staged()
    if staged.status == "none":
        raise click.ClickException("no schema is staged. Stage one with `schema push --stage`.")
    return staged


def _show_status(staged: Staged, builds: Sequence[str]) -> None:
    if staged.status == "none":
        click.echo("No schema is staged.")
    else:
        click.echo(f"Staged schema: {staged.status}. {_NEXT_STEPS[staged.status]}")
    if staged.status == "failed":
        click.echo(staged.pending_summary, nl=False)
    _list("Index builds:", builds)
    _list(_DUPLICATES, [*map(str, staged.duplicates)])


def _await_builds(database: SchemaClient) -> Staged:
    """Show the progress of the staged schema, and return it when it is no longer pending."""
    progress = ProgressLine()
    pause_s = POLL_S
    try:
        while (staged := database.staged()).status == "pending":
            if builds := database.builds():
                more = f" (and {len(builds) - 1} more)" if len(builds) > 1 else ""
                progress.show(f"Building {builds[0]}{more}")
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, POLL_MAX_S)
    except KeyboardInterrupt:
        progress.show(
            "The schema remains staged. Run the same command again to resume, or discard it with "
            "`schema abandon`.",
            is_final=True,
        )
        raise
    finally:
        progress.close()
    return staged


def _list(title: str, items: Sequence[str], *, err: bool = False) -> None:
    if items:
        click.echo("\n".join([title, *(f"  - {item}" for item in items)]), err=err)


def _confirm(losses: Sequence[str], *, is_confirmed: bool) -> None:
    """List the losses, and raise `ClickException` unless there are none or they are confirmed."""
    _list("This command will:", losses, err=True)
    if not losses or is_confirmed:
        return
    if not sys.stdin.isatty():
        raise click.ClickException("nothing was changed. To confirm, run the command with --yes.")
    if not click.confirm("Continue?", err=True):
        raise click.ClickException("nothing was changed.")
