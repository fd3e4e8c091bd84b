"""The `typechecked` setting on its way from an exported database to an imported one."""

import json
from pathlib import Path

import httpx
import pytest

from support.exporting import export
from support.fql.engine_store import EngineStore
from support.importing import ImportHarness


class ChildHarness(ImportHarness):
    """Imports into the child database `shop`, and answers queries to its parent too."""

    database = ("shop",)

    def handle(self, request: httpx.Request) -> httpx.Response:
        if b"Database.byName" not in request.read():
            return super().handle(request)
        body = json.loads(request.content)
        response = self.store.query(body["query"], **body["arguments"])
        key = "data" if response["status"] == 200 else "error"
        return httpx.Response(response["status"], json={key: response["data"]})


@pytest.mark.sampled(2)
@pytest.mark.parametrize("source", [True, False])
@pytest.mark.parametrize("inherited", [True, False])
@pytest.mark.parametrize("own", [True, False, None])
def test_import_keeps_the_setting_unless_the_database_has_its_own(
    tmp_path: Path, *, source: bool, inherited: bool, own: bool | None
) -> None:
    exported = EngineStore(typechecked=source)
    exported.data("Collection.create({ name: 'Lamp' }).name")
    export(exported, tmp_path / "export")
    harness = ChildHarness(tmp_path, EngineStore(typechecked=inherited), "shop:admin")
    harness.store.data("Database.create({ name: 'shop', typechecked: own }).name", own=own)
    before = inherited if own is None else own

    harness.run(tmp_path / "export", "--dry-run")
    assert before == harness.store.data("Query.isEnvTypechecked()", harness.who)
    output = harness.run(tmp_path / "export").output

    after = harness.store.data("Query.isEnvTypechecked()", harness.who)
    assert (source if own is None else own) == after
    assert (before != after) == ("and now is in this one too" in output)
    assert (source != after) == (f"update({{ typechecked: {str(source).lower()} }})" in output)


def test_import_into_the_root_explains_how_to_turn_type_checking_off(tmp_path: Path) -> None:
    exported = EngineStore(typechecked=False)
    exported.data("Function.create({ name: 'count', body: '() => Lamp.all().count()' }).name")
    export(exported, tmp_path / "export")

    output = ImportHarness(tmp_path).run(tmp_path / "export").output

    assert "to be fixed in the function count: Unbound variable `Lamp`" in output
    assert "Warning: Type checking was off in the exported database, but is not" in output
    assert "start the server with --no-typecheck" in output
