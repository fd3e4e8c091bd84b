"""Tests that the options of each backup command are the fields of its settings."""

from dataclasses import MISSING, fields
from typing import Any
from unittest.mock import Mock

import click
import pytest

from faunadb.cli.backup import archive, find_cluster, restore, restore_database, run
from faunadb.cli.backup.commands import backup, replay

COMMANDS = [*backup.commands.values(), replay]


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command.name)
def test_options_are_the_fields_of_the_settings(
    command: click.Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    parse = Mock(side_effect=StopIteration)
    for module in (archive, find_cluster, restore, restore_database, run):
        monkeypatch.setattr(module, "parse_settings", parse)
    callback: Any = command.callback
    with pytest.raises(StopIteration):
        callback()

    declared = fields(parse.call_args.args[0])
    options = {each.name for each in command.params if each.expose_value}
    assert options <= {each.name for each in declared}
    assert options >= {each.name for each in declared if each.default is MISSING}
