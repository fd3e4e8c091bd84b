"""Tests of `kubectl fauna import`, with a query engine in place of the port forward."""

import json
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
from click.testing import CliRunner

from fauna_plugin.__main__ import commands
from fauna_plugin.client_commands import forwarded
from support.importing import ImportHarness, InProcess


def test_import_retries_through_the_same_tunnel(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The connection breaks after a batch has committed. The members' addresses are not used."""
    harness, targets, urls = ImportHarness(tmp_path), [], []

    def handle(request: httpx.Request) -> httpx.Response:
        urls.append(request.url)
        before, response = harness.batches_count, harness.handle(request)
        if (before, harness.batches_count) == (0, 1):
            raise httpx.ReadError("the pod has stopped")
        return response

    @contextmanager
    def connect(_, *target):
        targets.append(target)
        yield InProcess("http://tunnel", "root", is_forwarded=True, handle=handle)

    monkeypatch.setattr(forwarded, "connect", connect)
    (tmp_path / "a.csv").write_text("n\n1\n2\n")
    arguments = ["orders", str(tmp_path / "a.csv"), "--collection", "A", "--database", "shop/eu"]

    result = CliRunner().invoke(commands, ["import", *arguments, "-o", "json"])

    assert (0, [("orders", ("shop", "eu"))]) == (result.exit_code, targets), result.output
    assert 2 == harness.batches_count
    assert "/cluster/1" not in {url.path for url in urls}
    assert [1, 2] == harness.store.data("A.all().map(.n).toArray()")
    assert 2 == json.loads(result.stdout)["collections"]["A"]["imported"]
