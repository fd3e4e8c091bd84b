"""The subcommands of `faunadb schema`. Their options are described in `command.py`."""

import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import click
import msgspec

from faunadb.api.endpoints.ansi import colored
from faunadb.backoff import next_pause_s
from faunadb.cli.output import ProgressLine, echo, show_result
from faunadb.cli.schema.client import Changes, SchemaChanged, SchemaClient, Staged
from faunadb.cli.schema.directory import (
    Files,
    check_targets,
    read_files,
    read_schema,
    visible_name,
    write_file,
)

POLL_S = 0.1
POLL_MAX_S = 2.0
DIFFERENT = 2  # The exit code of `diff --exit-code` and `generate --check`. An error has 1.
_NEXT_STEPS = {
    "pending": "Its indexes are being built. `schema commit` waits for them and activates it.",
    "ready": "Activate it with `schema commit`, or discard it with `schema abandon`.",
    "failed": "Discard it with `schema abandon`, correct the cause, and push again.",
}
_OTHER_IS_STAGED = (
    "a different schema is staged, and this push would discard it. Inspect it with "
    "`schema status`, and then run `schema commit` or `schema abandon`."
)
_FAILED_INDEXES = (
    "These indexes have failed. They answer no query, and a failed constraint admits duplicates. "
    "Remove the cause, and then push the schema without the index and again with it:"
)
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
    remote = dict(listing.contents)
    for name in listing.contents:
        if (visible := visible_name(name, remote)) != name:
            remote[visible] = remote.pop(name)
            echo(f"{name} is hidden, so it is pulled as {visible}. A push renames it.")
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
        echo(f"{'Wrote' if name in remote else 'Deleted'} {directory / name}")
    if not changed:
        echo(f"{directory} is up to date." if remote else "The schema is empty.")
    written = [name for name in changed if name in remote]
    show_result({"written": written, "deleted": [name for name in changed if name not in remote]})


def diff(
    database: SchemaClient, directory: Path, *, text: bool, exit_code: bool, fail_on_warnings: bool
) -> None:
    files = read_schema(directory)
    style = "textual" if text else "semantic"
    preview = database.preview(files, style)
    if preview.diff:
        _show_diff(preview.diff, style)
    else:
        echo("No differences.")
    _show_warnings(preview.warnings, shown=preview.diff)
    _list("A push needs confirmation, because it would:", preview.confirm)
    if preview.staged_schema == "other":
        echo(f"A push would be refused: {_OTHER_IS_STAGED}")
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
    if preview.staged_schema == "other":
        raise click.ClickException(_OTHER_IS_STAGED)
    _show_diff(preview.diff)
    if fail_on_warnings:
        _reject_warnings(preview)
    _confirm(preview.confirm, is_confirmed=is_confirmed)
    if only_stage:
        database.update(files, preview.version, staged=True)
        _show_status(database.staged(), database.builds())
        show_result({"outcome": "staged", **_changes(preview)})
    elif preview.builds or preview.staged_schema == "same":
        database.update(files, preview.version, staged=True)
        echo("The schema is staged, and will be committed when its builds have finished.")
        staged = _await_push(database, files, preview)
        try:
            _approve(staged, preview, is_confirmed=is_confirmed, fail_on_warnings=fail_on_warnings)
        except click.ClickException, click.Abort:
            database.abandon(staged.version)
            raise
        if staged.status != "none":  # Otherwise another client has committed the same files.
            _commit(database, staged, is_confirmed=is_confirmed)
        result = {"outcome": "pushed", **_changes(staged), "diff": preview.diff}
        show_result(result, "The schema was pushed.")
    else:
        is_changed = database.update(files, preview.version, staged=False) != preview.version
        if is_changed:
            _check_duplicates(database, preview, is_confirmed=is_confirmed)
        result = {"outcome": "pushed" if is_changed else "unchanged", **_changes(preview)}
        show_result(result, "The schema was pushed." if is_changed else "The schema is up to date.")


def _await_push(database: SchemaClient, files: Files, shown: Changes) -> Staged:
    """Return the status of the staged `files` when they are ready. Abandon them if they fail."""
    staged = _await_builds(database)
    current = database.preview(files, "summary")
    is_ours = current.staged_schema == "same" or (staged.status == "none" and not current.diff)
    is_shown = set(staged.destructive) <= set(shown.destructive)
    if not (is_ours and is_shown and current.version == staged.version):
        raise SchemaChanged
    if staged.status == "failed":
        database.abandon(staged.version)
        raise click.ClickException(
            "the staged schema failed and was abandoned. The active schema is unchanged. Correct "
            f"the cause and push again.\n{staged.pending_summary.rstrip()}"
        )
    return staged


def _approve(staged: Staged, shown: Changes, *, is_confirmed: bool, fail_on_warnings: bool) -> None:
    """Present what the builds have added to `shown`. Raises `ClickException` if it is refused."""
    _show_warnings(staged.warnings, shown="\n".join(shown.warnings))
    if fail_on_warnings:
        _reject_warnings(staged)
    added = [each for each in staged.confirm if each not in shown.confirm]
    _confirm(added, is_confirmed=is_confirmed)


def _commit(database: SchemaClient, staged: Staged, *, is_confirmed: bool) -> None:
    _show_warnings(database.commit(staged.version), shown="\n".join(staged.warnings))
    _check_duplicates(database, staged, is_confirmed=is_confirmed)


def _check_duplicates(database: SchemaClient, shown: Changes, *, is_confirmed: bool) -> None:
    """Report the duplicates that were written between `shown` and the activation of its schema.

    Raises `ClickException` if there are any, unless they are confirmed.
    """
    advice = "The schema is active. `schema status` shows the result of the search for duplicates."
    _await(database, database.is_searching, advice)
    known = {(each.collection, each.constraint): each.count for each in shown.duplicates}
    found = [
        str(each)
        for each in database.staged().duplicates
        if each.count > known.get((each.collection, each.constraint), 0)
    ]
    _list(_DUPLICATES, found, err=True)
    if found and not is_confirmed:
        raise click.ClickException(
            "the schema is active, but the duplicates above were written before its constraints "
            "took effect. Change or delete those documents."
        )


def status(database: SchemaClient) -> None:
    staged = database.staged()
    _show_diff(staged.diff)
    _show_warnings(staged.warnings)
    _list("A commit needs confirmation, because it would:", staged.confirm)
    _show_status(staged, builds := database.builds())
    _list(_FAILED_INDEXES, failed_indexes := database.failed_indexes())
    failure = staged.pending_summary if staged.status == "failed" else None
    result = {
        "status": staged.status,
        **_changes(staged),
        "builds": builds,
        "failure": failure,
        "failed_indexes": failed_indexes,
        "duplicates": msgspec.to_builtins(staged.duplicates),
    }
    show_result(result)


def commit(database: SchemaClient, *, is_confirmed: bool, fail_on_warnings: bool) -> None:
    shown = _require_staged(database)
    _show_diff(shown.diff)
    _show_warnings(shown.warnings)
    _confirm(shown.confirm, is_confirmed=is_confirmed)
    staged = _await_builds(database) if shown.status == "pending" else shown
    if (staged.diff, staged.destructive) != (shown.diff, shown.destructive):
        raise SchemaChanged
    if staged.status == "failed":
        reason = staged.pending_summary.rstrip()
        raise click.ClickException(f"the staged schema failed. {_NEXT_STEPS['failed']}\n{reason}")
    _approve(staged, shown, is_confirmed=is_confirmed, fail_on_warnings=fail_on_warnings)
    _commit(database, staged, is_confirmed=is_confirmed)
    show_result({"outcome": "committed", **_changes(staged)}, "The staged schema was committed.")


def abandon(database: SchemaClient) -> None:
    staged = _require_staged(database)
    database.abandon(staged.version)
    _show_diff(staged.diff)
    text = "The staged schema was abandoned. The active schema is unchanged."
    show_result({"outcome": "abandoned", **_changes(staged)}, text)


def _changes(source: Changes) -> dict[str, object]:
    return {
        "diff": source.diff,
        "destructive": source.destructive,
        "confirm": source.confirm,
        "warnings": source.warnings,
    }


def _show_warnings(warnings: Sequence[str], *, shown: str = "") -> None:
    """Print the warnings that are not part of the text `shown`, such as a semantic diff."""
    for warning in warnings:
        if warning not in shown:
            echo(f"warning: {warning}")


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
        echo("No schema is staged.")
    else:
        echo(f"Staged schema: {staged.status}. {_NEXT_STEPS[staged.status]}")
    if staged.status == "failed":
        echo(staged.pending_summary, nl=False)
    _list("Index builds:", builds)
    _list(_DUPLICATES, [*map(str, staged.duplicates)])


def _await_builds(database: SchemaClient) -> Staged:
    """Return the status of the staged schema when it is no longer pending."""
    advice = (
        "The schema remains staged. Run the same command again to resume, or discard it with "
        "`schema abandon`."
    )
    _await(database, lambda: database.staged().status == "pending", advice)
    return database.staged()


def _await(database: SchemaClient, is_pending: Callable[[], bool], advice: str) -> None:
    """Show the progress of the builds while `is_pending`. `advice` follows an interruption."""
    progress = ProgressLine()
    pause_s = POLL_S
    try:
        while is_pending():
            if builds := database.builds():
                more = f" (and {len(builds) - 1} more)" if len(builds) > 1 else ""
                progress.show(f"Building {builds[0]}{more}")
            time.sleep(pause_s)
            pause_s = next_pause_s(pause_s, POLL_S, POLL_MAX_S)
    except KeyboardInterrupt:
        progress.show(advice, is_final=True)
        raise
    finally:
        progress.close()


def _list(title: str, items: Sequence[str], *, err: bool = False) -> None:
    if items:
        echo("\n".join([title, *(f"  - {item}" for item in items)]), err=err)


def _confirm(losses: Sequence[str], *, is_confirmed: bool) -> None:
    """List the losses, and raise `ClickException` unless there are none or they are confirmed."""
    _list("This command will:", losses, err=True)
    if not losses or is_confirmed:
        return
    if not sys.stdin.isatty():
        raise click.ClickException("nothing was changed. To confirm, run the command with --yes.")
    if not click.confirm("Continue?", err=True):
        raise click.ClickException("nothing was changed.")


def _show_diff(text: str, style: str = "semantic") -> None:
    echo(text.replace("\r\n", "\n"), nl=False, paint=lambda escaped: colored(escaped, style))
