"""The answers of `kubectl_complete-fauna`, which kubectl runs to complete the plugin's words."""

import sys
import tomllib
from collections.abc import Callable
from pathlib import Path
from pkgutil import resolve_name

import pytest
from click.testing import CliRunner

from fauna_plugin.__main__ import commands
from fauna_plugin.kubectl import Kubectl, Refused

PROJECT = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]
Complete = Callable[[str], list[str]]


def fake_kubectl(kubectl: Kubectl, *arguments: str) -> str:
    line = kubectl.command_line(*arguments)
    if "--context down" in line:
        raise Refused("connection refused")
    if "get pods -l fauna.dev/cluster=orders," in line:
        return "pod/orders-1\npod/orders-2\n"
    if "--namespace shop get faunaclusters" in line:
        return "faunacluster.fauna.dev/orders\nfaunacluster.fauna.dev/users\n"
    return "namespace/shop\n" if "get namespaces" in line else ""


@pytest.fixture
def complete(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Complete:
    monkeypatch.setattr(Kubectl, "text", fake_kubectl)

    def run(line: str) -> list[str]:
        monkeypatch.setattr(sys, "argv", ["kubectl_complete-fauna", *line.split(" ")])
        resolve_name(PROJECT["scripts"]["kubectl_complete-fauna"])()
        return capsys.readouterr().out.splitlines()

    return run


@pytest.mark.parametrize(
    ("line", "values"),
    [
        ("sta", ["standby", "status"]),
        ("backup re", ["restore", "restore-database"]),
        ("standby promote orders --to", ["--token"]),
        ("status -o ", ["text", "json"]),
        ("status --output=j", ["json"]),
        ("-n ", ["shop"]),
        ("-n shop status ", ["orders", "users"]),
        ("schema push --namespace=shop o", ["orders"]),
        ("backup restore -n shop first --in-place u", ["users"]),
        ("member replace orders ", ["orders-1", "orders-2"]),
        ("-n other status ", []),
        ("--context down -n shop status ", []),
        ("nothing at all", []),
    ],
)
def test_last_word_is_completed(complete: Complete, line: str, values: list[str]) -> None:
    assert [*values, ":4"] == [each.partition("\t")[0] for each in complete(line)]


def test_command_is_offered_with_its_whole_description(complete: Complete) -> None:
    assert complete("statu")[0].endswith("recoverable times and backups.")


def test_shell_completes_a_path(complete: Complete) -> None:
    assert [":0"] == complete("schema push orders ")


def test_completion_script_is_that_of_kubectl(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Kubectl, "text", Kubectl.command_line)

    assert "kubectl completion zsh" == CliRunner().invoke(commands, "completion zsh").stdout
