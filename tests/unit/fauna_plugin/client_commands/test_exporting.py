"""Tests of `kubectl fauna export`, with a query engine in place of the port forward."""

import json
from contextlib import nullcontext
from pathlib import Path

import pytest
from click.testing import CliRunner

from fauna_plugin.__main__ import commands
from fauna_plugin.client_commands import forwarded
from support.exporting import EngineHttp, documents, read_files
from support.fql.engine_store import EngineStore
from support.importing import InProcess


def test_export_uses_the_named_cluster_and_database(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    store, targets = EngineStore(), []
    store.data('Collection.create({ name: "Note" })')
    store.data('Note.create({ text: "a" })')
    connection = InProcess(
        "http://tunnel", "root", is_forwarded=True, handle=EngineHttp(store).handle
    )
    monkeypatch.setattr(
        forwarded, "connect", lambda _, *target: targets.append(target) or nullcontext(connection)
    )

    result = CliRunner().invoke(
        commands,
        ["export", "orders", str(tmp_path), "--database", "shop/eu", "--gzip", "-o", "json"],
    )

    assert (0, [("orders", ("shop", "eu"))]) == (result.exit_code, targets), result.output
    assert ["a"] == [line["text"] for line in documents(read_files(tmp_path), "Note")]
    assert {"Note": 1} == json.loads(result.stdout)["documents"]
