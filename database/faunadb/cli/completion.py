"""Shell completion: the script for `faunadb`, and the answers that kubectl needs from a plugin."""

from collections.abc import Iterator, Sequence

import click
from click.shell_completion import BashComplete, FishComplete, ShellComplete, ZshComplete

from faunadb.cli.groups import examples
from faunadb.cli.output import echo

SCRIPTS = {"bash": BashComplete, "zsh": ZshComplete, "fish": FishComplete}
VARIABLE = "_FAUNADB_COMPLETE"  # Click derives this name from the program's.
# The last line of an answer to kubectl. It says whether the shell also offers file names.
WITH_FILES = ":0"
WITHOUT_FILES = ":4"

shell_argument = click.argument("shell", type=click.Choice(list(SCRIPTS)))


def completion_examples(program: str) -> str:
    """Return the `epilog` of the command `completion` of `program`."""
    return examples(f"""
        source <({program} completion bash)    # in ~/.bashrc
        source <({program} completion zsh)     # in ~/.zshrc, after compinit
        {program} completion fish | source     # in ~/.config/fish/config.fish
    """)


@click.command(epilog=completion_examples("faunadb"))
@shell_argument
@click.pass_context
def completion(context: click.Context, shell: str) -> None:
    """Print a script that makes the Tab key complete commands and options."""
    echo(SCRIPTS[shell](context.find_root().command, {}, "faunadb", VARIABLE).source())


def kubectl_completions(commands: click.Command, words: Sequence[str]) -> Iterator[str]:
    """Yield the lines that tell kubectl how to complete the last of `words`, which may be ""."""
    *arguments, incomplete = words or [""]
    items = ShellComplete(commands, {}, "", "").get_completions(arguments, incomplete)
    values = [item for item in items if item.type == "plain"]
    yield from (f"{item.value}\t{item.help}" if item.help else item.value for item in values)
    yield WITHOUT_FILES if values == items else WITH_FILES
