"""Tests of the operator's fatal errors: each prints one message and sets an exit code."""

import asyncio
import json
import sys
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from click.testing import CliRunner

from fauna_operator import __main__ as program
from fauna_operator.manager.watchdog import WatchStalled


@pytest.fixture(autouse=True)
def _restore_recursion_limit() -> Iterator[None]:
    limit = sys.getrecursionlimit()
    yield
    sys.setrecursionlimit(limit)


@pytest.mark.parametrize("text", ["", "a: [", "a: 1", "[]"])
@pytest.mark.parametrize("command", [("plan", "orders"), ("run", "--health-port=0")])
def test_invalid_kubeconfig_is_reported(
    tmp_path: Path, text: str, command: tuple[str, ...]
) -> None:
    """The file is empty, truncated or some other kind of YAML."""
    file = tmp_path / "kubeconfig"
    file.write_text(text)

    result = CliRunner().invoke(program.main, [*command, "--kubeconfig", str(file)])

    assert (program.UNAVAILABLE, True) == (
        result.exit_code,
        isinstance(result.exception, SystemExit),
    )
    assert f"{file} is not a valid kubeconfig" in result.output


@pytest.mark.parametrize("variable", ["KUBECONFIG", "HOME"])
def test_plan_finds_the_kubeconfig_as_kubectl_does(tmp_path: Path, variable: str) -> None:
    file = tmp_path / ".kube/config"
    file.parent.mkdir()
    file.write_text("[")
    environment = {"KUBECONFIG": None, variable: str(tmp_path if variable == "HOME" else file)}

    result = CliRunner().invoke(program.main, ["plan", "orders"], env=environment)

    assert f"{file} is not a valid kubeconfig" in result.output


def test_plan_outside_a_pod_suggests_kubeconfig_option(tmp_path: Path) -> None:
    environment = {"KUBECONFIG": None, "HOME": str(tmp_path)}
    result = CliRunner().invoke(program.main, ["plan", "orders"], env=environment)

    assert program.UNAVAILABLE == result.exit_code
    assert "not running in a pod; use --kubeconfig" in result.output


def test_stalled_watch_is_reported_without_traceback(capsys: pytest.CaptureFixture[str]) -> None:
    """The error is raised in a task group, so it arrives wrapped in an `ExceptionGroup`."""

    async def watch() -> None:
        raise WatchStalled("relist has had no response for 901 s")

    async def lead() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(watch())

    with pytest.raises(SystemExit) as raised:
        program.run_program(lead())

    assert (1, "relist has had no response for 901 s\n") == (
        raised.value.code,
        capsys.readouterr().err,
    )


def test_deepest_object_of_the_api_server_does_not_end_the_operator() -> None:
    """The watches decode with `json`, and the operator's own client with `msgspec`."""
    text = '{"items": [' + '{"a":' * 10_000 + "1" + "}" * 10_000 + "]}"

    async def decode() -> None:
        assert json.loads(text).keys() == msgspec.json.decode(text).keys()

    program.run_program(decode())
