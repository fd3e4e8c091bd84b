"""What the operator's commands say when they cannot begin: one sentence, and an exit code."""

import asyncio
from pathlib import Path

import pytest
from click.testing import CliRunner

from fauna_operator import __main__ as program
from fauna_operator.manager.leader_election import LeaseLost


@pytest.mark.parametrize("text", ["", "a: [", "a: 1", "[]"])
@pytest.mark.parametrize("command", [("plan", "orders"), ("run", "--health-port=0")])
def test_a_kubeconfig_that_is_none(tmp_path: Path, text: str, command: tuple[str, ...]) -> None:
    """Empty, torn, or some other file."""
    file = tmp_path / "kubeconfig"
    file.write_text(text)

    done = CliRunner().invoke(program.main, [*command, "--kubeconfig", str(file)])

    assert (program.UNAVAILABLE, True) == (done.exit_code, isinstance(done.exception, SystemExit))
    assert f"{file} is no kubeconfig" in done.output


def test_plan_outside_of_a_pod() -> None:
    """The sentence says which option helps."""
    done = CliRunner().invoke(program.main, ["plan", "orders"])

    assert program.UNAVAILABLE == done.exit_code
    assert "not in a pod; use --kubeconfig" in done.output


def test_a_lost_lease_is_a_sentence(capsys: pytest.CaptureFixture[str]) -> None:
    """It ends a group of tasks, and so comes in a group."""

    async def hold() -> None:
        raise LeaseLost("somebody else leads")

    async def lead() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(hold())

    with pytest.raises(SystemExit) as ended:
        program.run_program(lead())

    assert (1, "somebody else leads\n") == (ended.value.code, capsys.readouterr().err)
