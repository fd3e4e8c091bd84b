"""A line of progress on standard error."""

import sys
import time

import click

LIVE_INTERVAL_S, LOG_INTERVAL_S = 0.1, 5.0


class ProgressLine:
    """A live line on a terminal, and otherwise a line every 5 s."""

    def __init__(self) -> None:
        self._is_live = sys.stderr.isatty()
        self._shown_s = time.monotonic()

    def show(self, line: str, *, is_final: bool = False) -> None:
        """Show `line` if it is time to. A final line is always shown, and stays."""
        interval_s = LIVE_INTERVAL_S if self._is_live else LOG_INTERVAL_S
        if is_final or time.monotonic() - self._shown_s >= interval_s:
            self._shown_s = time.monotonic()
            self.close()
            click.echo(line, nl=is_final or not self._is_live, err=True)

    def close(self) -> None:
        """Erase the live line."""
        if self._is_live:
            click.echo("\r\x1b[K", nl=False, err=True)
