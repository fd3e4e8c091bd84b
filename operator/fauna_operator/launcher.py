"""The installed `fauna-operator` command, whose dependencies are an optional extra."""

import sys


def main() -> None:
    """Run the command, or exit with the instruction for installing a missing dependency."""
    try:
        from fauna_operator.__main__ import main as command  # noqa: PLC0415 - may fail
    except ModuleNotFoundError as error:
        sys.exit(
            f"fauna-operator needs the Python module {error.name}, which is not installed. Install "
            "this package with its extra `operator`: pip install -c constraints.txt '.[operator]'"
        )
    command()
