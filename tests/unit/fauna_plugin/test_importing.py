"""Tests of `kubectl fauna import`, with a query engine in place of the port forward."""

from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
from click.testing import CliRunner

from fauna_plugin import importing
from fauna_plugin.__main__ import commands
from fauna_plugin.kubectl import Refused
from support.importing import ImportHarness, InProcess


def test_import_continues_through_a_new_port_forward(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first forward breaks after a batch has committed, and the second finds no ready pod."""
    harness, targets, closed = ImportHarness(tmp_path), [], []

    def handle(request: httpx.Request) -> httpx.Response:
        is_first = request.url.host == "tunnel-1"
        response = None if is_first and harness.batches_count else harness.handle(request)
        if is_first and harness.batches_count:
            raise httpx.ReadError("the pod has stopped")
        return response

    @contextmanager
    def connect(_, *target):
        targets.append(target)
        if (number := len(targets)) == 2:
            raise Refused("no pod is ready")
        try:
            yield InProcess(f"http://tunnel-{number}", "root", is_forwarded=True, handle=handle)
        finally:
            closed.append(number)

    monkeypatch.setattr(importing, "connect", connect)
    (tmp_path / "a.csv").write_text("n\n1\n2\n")
    arguments = ["orders", str(tmp_path / "a.csv"), "--collection", "A", "--database", "shop/eu"]

    result = CliRunner().invoke(commands, ["import", *arguments])

    assert (0, [("orders", ("shop", "eu"))] * 3) == (result.exit_code, targets), result.output
    assert [1, 3] == closed
    assert [1, 2] == harness.store.data("A.all().map(.n).toArray()")
