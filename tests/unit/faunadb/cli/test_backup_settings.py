"""The options of the backup commands: their fields in the settings, and their ranges."""

from dataclasses import MISSING, fields
from typing import Any
from unittest.mock import Mock

import click
import pytest

from faunadb.cli.backup import archive, find_cluster, restore, restore_database, run
from faunadb.cli.backup.commands import backup, replay
from faunadb.cli.serve import serve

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


@pytest.mark.parametrize("command", [backup.commands["restore"], serve], ids=["restore", "serve"])
@pytest.mark.parametrize(
    ("name", "value"),
    [("min_timestamp", 1_799_069_854_726_273_000), ("incarnation", 2**63), ("member_id", 2**63)],
)
def test_number_that_a_cluster_cannot_use_is_refused(
    command: click.Command, name: str, value: int
) -> None:
    (option,) = [each for each in command.params if each.name == name]

    assert value // 1000 == option.type.convert(str(value // 1000), option, None)
    with pytest.raises(click.BadParameter, match="too large"):
        option.type.convert(str(value), option, None)
