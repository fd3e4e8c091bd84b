"""The export and the import of the `mode` of databases."""

import json
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from support.exporting import EngineHttp, export
from support.fql.engine_store import EngineStore
from support.importing import ImportHarness

MODES = {"a": "read_only", "a:b": "disabled", "a:b:c": "read_only", "a:d": None}


def admin(path: str) -> str:
    return f"{path}:admin".removeprefix(":")


def in_parent(store: EngineStore, path: str, text: str, **arguments: object) -> object:
    parent, _, name = path.rpartition(":")
    return store.data(text, admin(parent), name=name, **arguments)


def set_mode(store: EngineStore, path: str, mode: str | None) -> None:
    in_parent(store, path, "Database.byName(name)!.update({ mode: mode }).name", mode=mode)


def modes(store: EngineStore) -> dict[str, object]:
    return {path: in_parent(store, path, "Database.byName(name)!.mode") for path in MODES}


@pytest.fixture(scope="module")
def source() -> EngineStore:
    store = EngineStore()
    for path in MODES:
        in_parent(store, path, "Database.create({ name: name }).name")
        store.data("Collection.create({ name: 'Note' }).name", admin(path))
        store.data("Note.create({ id: '1' }).id", admin(path))
    for path, mode in reversed(MODES.items()):
        set_mode(store, path, mode)
    return store


class Strict(EngineStore):
    """Applies the modes to writes, as the leader does."""

    def _commit(self, view):
        if not view.effects((0, 0), 0).read_only:
            assert not any("mode" in each.data for each in view.ancestors), "the write is refused"
        super()._commit(view)


@dataclass
class Interrupted(ImportHarness):
    """Applies the request with the number `last`, and fails it and every later one."""

    last: float = float("inf")
    requests_count: int = 0

    def handle(self, request: httpx.Request) -> httpx.Response:
        self.requests_count += 1
        if self.requests_count <= self.last:
            response = super().handle(request)
        if self.requests_count >= self.last:
            raise SystemExit(130)
        return response


class IntoA(ImportHarness):
    """Passes `--database a` with the secret of the root database."""

    database = ("a",)

    def handle(self, request: httpx.Request) -> httpx.Response:
        return ImportHarness(self.folder, self.store).handle(request)


@pytest.fixture
def importer(tmp_path: Path) -> Interrupted:
    return Interrupted(tmp_path, Strict())


@pytest.mark.slow
def test_every_descendant_gets_its_own_mode(source, importer, folder):
    export(source, folder)

    assert "a/b would be created with the mode disabled" in importer.run(folder, "--dry-run").stdout
    importer.run(folder)

    assert MODES == modes(importer.store)
    assert [1] * 4 == [importer.store.data("Note.all().count()", admin(path)) for path in MODES]
    assert "not checked again" in importer.run(folder).stdout


@pytest.mark.slow
def test_import_that_is_interrupted_after_any_request_resumes(source, tmp_path, folder):
    export(source, folder)
    complete = Interrupted(tmp_path, Strict())
    complete.run(folder)

    for last in range(1, complete.requests_count + 1):
        store = Strict()
        Interrupted(tmp_path, store, last=last).run(folder, status=130)
        ImportHarness(tmp_path, store).run(folder)

        assert MODES == modes(store), last
        assert all(store.data("Note('1').exists()", admin(path)) for path in MODES), last


@pytest.mark.slow
def test_repeated_import_does_not_set_a_mode_that_was_removed(source, importer, folder):
    export(source, folder)
    importer.run(folder)
    set_mode(importer.store, "a", None)

    assert "keeps its own setting" in importer.run(folder).stdout
    assert MODES | {"a": None} == modes(importer.store)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("is_in_use", "mode"), [(False, "read_only"), (True, None)])
def test_topmost_database_gets_the_mode_only_if_it_was_empty(
    source, tmp_path, folder, is_in_use, mode
):
    export(EngineHttp(source, "a:admin"), folder)
    store = Strict()
    store.data("Database.create({ name: 'a', data: { owner: 'x' } }).name")
    if is_in_use:
        store.data("Collection.create({ name: 'Other' }).name", "a:admin")
    importer = IntoA(tmp_path, store)

    assert "had the mode read_only" in importer.run(folder, "--dry-run").stdout
    assert {"owner": "x"} == store.data("Database.byName('a')!.data")
    assert "had the mode read_only" in importer.run(folder).stdout

    assert MODES | {"a": mode} == modes(store)
    assert "x" == store.data("Database.byName('a')!.data.owner")


def test_secret_without_a_parent_is_told_how_to_set_the_mode(source, importer, folder):
    export(EngineHttp(source, "a:admin"), folder)

    assert '!.update({ mode: "read_only" })' in importer.run(folder).stdout


@pytest.mark.slow
def test_database_stays_writable_until_its_descendants_are_complete(source, importer, folder):
    export(source, folder)
    file = next(folder.glob("databases/a.1/databases/b.1/collections/Note/*"))
    text = file.read_text()
    file.write_text("{")

    assert "stays writable" in importer.run(folder, status=3).stdout
    assert MODES | {"a": None, "a:b": None} == modes(importer.store)
    file.write_text(text)
    importer.run(folder)

    assert MODES == modes(importer.store)


@pytest.mark.slow
def test_unfinished_import_does_not_let_another_export_close_the_database(source, importer, folder):
    export(source, folder)
    next(folder.glob("databases/a.1/collections/Note/*")).write_text("{")
    importer.run(folder, status=3)
    later = folder.parent / "later"
    later.mkdir()
    export(source, later)
    (later / "databases/a.1/databases/b.1").rename(folder.parent / "removed")

    assert "keeps its own setting" in importer.run(later, status=3).stdout


def test_mode_that_the_cluster_refuses_is_a_problem(source, tmp_path, folder):
    class Refusing(ImportHarness):
        def handle(self, request):
            if b"pending: false" in request.content:
                return httpx.Response(400, json={"error": {"message": "It needs level 2."}})
            return super().handle(request)

    export(source, folder)

    assert "could not be set: It needs level 2." in Refusing(tmp_path).run(folder, status=3).stdout


@pytest.mark.parametrize("mode", ["closed", 1, {}])
def test_unknown_mode_is_refused_before_any_write(source, importer, folder, mode):
    manifest = json.loads(export(source, folder)["databases/a.1/manifest.json"])
    (folder / "databases/a.1/manifest.json").write_text(json.dumps(manifest | {"mode": mode}))

    assert "`mode` in the manifest" in importer.run(folder, status=1).output
    assert 0 == importer.requests_count
