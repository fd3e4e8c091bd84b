"""The exceptions of the development cluster tools.

An `Unavailable` message gives the remedy. `CommandFailed` reports the command and its output.
"""


class Unavailable(Exception):
    """A cluster, or a feature of one, is not available on this machine."""


class CommandFailed(Exception):
    """A command exited with a non-zero status. It holds the exit code and the output."""

    def __init__(self, command: list[str], code: int, output: str) -> None:
        super().__init__(f"`{' '.join(command)}` exited {code}:\n{output.strip()[-4000:]}")
        self.command = command
        self.code = code
        self.output = output


class WaitTimeout(Exception):
    """A command or a wait exceeded its time limit."""
