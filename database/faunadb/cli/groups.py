"""The command groups of `faunadb` and `kubectl fauna`: their help, and advice on unknown names."""

import inspect
from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Any

import click

from faunadb.cli.output import escape

HELP_SETTINGS = {"help_option_names": ["-h", "--help"], "max_content_width": 100}
SIMILARITY_MIN = 0.7  # of two words, from 0 to 1
SUGGESTIONS_MAX = 4


class Group(click.Group):
    """A group that lists its commands before its options, in the order in which they were added."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._headings: dict[click.Command, str] = {}

    def add_command(self, cmd: click.Command, name: str | None = None) -> None:
        # Click would otherwise cut the first sentence short, also in shell completion.
        cmd.short_help = " ".join(inspect.cleandoc(cmd.help or "").partition("\n\n")[0].split())
        super().add_command(cmd, name)

    def add_section(self, heading: str, *commands: click.Command) -> None:
        """Add commands that the help lists under `heading`."""
        for command in commands:
            self.add_command(command)
            self._headings[command] = heading

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        self.format_commands(ctx, formatter)
        click.Command.format_options(self, ctx, formatter)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        visible = {name: each for name, each in self.commands.items() if not each.hidden}
        width = max(map(len, visible))
        sections: dict[str, list[tuple[str, str]]] = {}
        for name, command in visible.items():
            heading = self._headings.get(command, "Commands")
            row = name.ljust(width), command.get_short_help_str()
            sections.setdefault(heading, []).append(row)
        for heading, rows in sections.items():
            with formatter.section(heading):
                formatter.write_dl(rows)

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        if self.epilog:  # Without indentation, a here-document can be pasted into a shell.
            formatter.write_paragraph()
            formatter.write_text(self.epilog)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        for argument in () if ctx.resilient_parsing else args:
            try:
                argument.encode()
            except UnicodeEncodeError:  # The message omits the value, which may be a secret.
                raise click.UsageError("the arguments must be valid UTF-8", ctx) from None
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except click.ClickException as error:  # It may quote a server's response or a user's file.
            error.message = escape(error.message)  # type: ignore[misc]
            raise

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name = args[0]
        if name not in self.commands and not ctx.resilient_parsing:
            raise click.UsageError(f"No such command {name!r}. {self._advice(ctx, name)}", ctx)
        return super().resolve_command(ctx, args)

    def _advice(self, context: click.Context, name: str) -> str:
        root = context.find_root()
        paths = _nearest(name, self, context.command_path) or _nearest(
            name, root.command, root.command_path
        )
        if paths:
            return "Did you mean:\n" + "\n".join(f"  {path}" for path in paths)
        names = ", ".join(name for name, each in self.commands.items() if not each.hidden)
        return f"The commands of {context.command_path} are: {names}."


def walk(
    command: click.Command, path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    """Yield every visible group and command below `command`, with the words that select it."""
    for name, child in command.commands.items() if isinstance(command, click.Group) else ():
        if not child.hidden:
            yield (*path, name), child
            yield from walk(child, (*path, name))


def examples(text: str) -> str:
    """Return an `epilog` that shows the lines of `text` without wrapping them."""
    paragraphs = f"Examples:\n\n{inspect.cleandoc(text)}".split("\n\n")
    return "\n\n".join(f"\b\n{paragraph}" for paragraph in paragraphs)


def _nearest(name: str, group: click.Command, prefix: str) -> list[str]:
    """Return the commands below `group` whose words best match those of `name`, in any order."""
    typed = name.lower().split("-")
    scores = {}
    for path, _ in walk(group):
        words = "-".join(path).split("-")
        matches = (max(SequenceMatcher(None, a, b).ratio() for b in words) for a in typed)
        scores[path] = sum(each for each in matches if each >= SIMILARITY_MIN) / len(typed)
    best = max(scores.values())
    found = [path for path, score in scores.items() if score == best > SIMILARITY_MIN / 2]
    outermost = [path for path in found if path[:-1] not in found]
    return [" ".join((prefix, *path)) for path in outermost[:SUGGESTIONS_MAX]]
