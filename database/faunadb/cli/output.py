"""The output of commands: a result as text or JSON, and a line of progress on standard error."""

import functools
import json
import math
import re
import sys
import time
from collections.abc import Callable, Container, Sequence
from contextlib import redirect_stdout
from typing import Any

import click
lazy import tabulate

LIVE_INTERVAL_S = 0.1
LOG_INTERVAL_S = 5.0
_JSON_STREAM = "json_stream"  # the key in `click.Context.meta` of the real standard output
# Control characters except tab and newline, marks that reorder text, and lone surrogates.
_UNSAFE = re.compile(
    r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)

format_option = click.option(
    "-o",
    "--output",
    type=click.Choice(["text", "json"]),
    default="text",
    show_default=True,
    help="Format of the result. With json, all other output goes to standard error.",
)
# For a command whose result has no other format.
json_only_option = click.option(
    "-o",
    "--output",
    type=click.Choice(["json"]),
    expose_value=False,
    help="Format of the result, which is always JSON.",
)


def output_option(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add `--output` to a command, which must call `show_result` once if it succeeds."""

    @functools.wraps(command)
    def with_output(*arguments: Any, output: str, **options: Any) -> Any:
        if output == "text":
            return command(*arguments, **options)
        click.get_current_context().meta[_JSON_STREAM] = sys.stdout
        with redirect_stdout(sys.stderr):
            return command(*arguments, **options)

    return format_option(with_output)


def escape(text: str) -> str:
    r"""Replace the characters that could control a terminal with escapes such as `\u001b`."""
    return _UNSAFE.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def echo(
    text: str, *, err: bool = False, nl: bool = True, paint: Callable[[str], str] = str
) -> None:
    """Print text, which may come from users. `paint` adds colors after it has been escaped."""
    click.echo(paint(escape(text)), err=err, nl=nl)


def erase_line() -> None:
    """Erase the live line of progress, if standard error is a terminal."""
    if sys.stderr.isatty():
        click.echo("\r\x1b[K", nl=False, err=True)


def show_result(result: object, *lines: str) -> None:
    """Print `result` if JSON was requested, and otherwise `lines`."""
    context = click.get_current_context(silent=True)
    if context is not None and _JSON_STREAM in context.meta:
        click.echo(json.dumps(result, indent=2), file=context.meta[_JSON_STREAM])
    elif lines:
        echo("\n".join(lines))


def aligned(
    rows: Sequence[Sequence[str]], *, right: Container[int] = (), separator: str = "  "
) -> list[str]:
    """Return one line for each row. The columns at the positions in `right` align on the right.

    >>> aligned([("NAME", "SIZE"), ("日本", "007")], right=[1])
    ['NAME  SIZE', '日本   007']
    """
    table: str = tabulate.tabulate(
        [[*map(escape, row)] for row in rows],
        tablefmt=tabulate.simple_separated_format(separator),
        colalign=["right" if column in right else "left" for column in range(len(rows[0]))],
        disable_numparse=True,
        preserve_whitespace=True,
    )
    return table.split("\n")


def size_text(size_bytes: int) -> str:
    """Return a size with a binary unit.

    >>> size_text(1023), size_text(1536), size_text(2**30)
    ('1023B', '1.5Ki', '1.0Gi')
    """
    power = min(max(size_bytes.bit_length() - 1, 0) // 10, 4)
    return f"{size_bytes / 1024**power:.1f}{'KMGT'[power - 1]}i" if power else f"{size_bytes}B"


class ProgressLine:
    """A live line on a terminal, and otherwise a line every 5 s.

    `total` is the amount of work for `show_share`. If it is known, the first line appears at once.
    """

    def __init__(self, total: int = 0) -> None:
        self._is_live = sys.stderr.isatty()
        self._shown_s = -math.inf if total else time.monotonic()
        template = "[%(bar)s] %(info)s" if self._is_live else "%(info)s"
        self._bar = click.progressbar(length=total, bar_template=template, width=16, hidden=True)

    def show_share(self, label: str, done: int, details: str) -> None:
        """Show the percentage of the total that is `done`, and the remaining time."""
        self._bar.update(done - self._bar.pos)
        self.show(f"{label}: {self._bar.format_progress_line().strip()}, {details}")

    def show(self, line: str, *, is_final: bool = False) -> None:
        """Show `line` if it is time to. A final line is always shown, and stays."""
        interval_s = LIVE_INTERVAL_S if self._is_live else LOG_INTERVAL_S
        if is_final or time.monotonic() - self._shown_s >= interval_s:
            self._shown_s = time.monotonic()
            self.close()
            echo(line, nl=is_final or not self._is_live, err=True)

    def close(self) -> None:
        """Erase the live line."""
        erase_line()
