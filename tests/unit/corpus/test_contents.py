"""The completeness of the corpus, and the parts of it that need no running member."""

from pathlib import Path

import pytest

from corpus import __main__ as command
from corpus import census
from corpus.layout import ALL, CURRENT, REWRITE_HINT, Corpus, is_contained
from faunadb.backup.database.source import find_database
from faunadb.model.schema import Schema
from faunadb.node.query.engine import QueryEngine
from faunadb.node.query.load.definitions import DefinitionChecker, check_schema
from faunadb.store.catalog.databases import all_databases
from faunadb.store.keyspace import keys
from released_versions import ReleasedVersion, released_versions
from support.disk.history import in_memory

# The kinds that the data cannot contain, with the reason.
ABSENT = {
    "file FaunaPRT": "exists only during a transfer; encodings.json has samples",
    "file FaunaRSO": "exists only during a restore; encodings.json has samples",
    "schema IndexDefinition.checked_at_us": "exists only while an older index is checked",
    "schema IndexDefinition.fits": "exists only while a schema with a narrower type is staged",
}


def test_data_has_every_kind_of_record(tmp_path: Path) -> None:
    stored = census.stored_kinds(CURRENT.unpack("data", tmp_path), CURRENT.read("answers"))

    missing = census.declared_kinds() - stored

    unexpected = sorted(missing - ABSENT.keys())
    assert not unexpected, f"Write {unexpected} in tests/corpus/dataset.yaml. {REWRITE_HINT}"
    assert ABSENT.keys() <= missing


def test_every_release_and_this_version_have_a_corpus() -> None:
    versions = {CURRENT.version, *(each.version for each in released_versions())}

    assert versions == {corpus.version for corpus in ALL}, REWRITE_HINT


def test_corpus_of_a_release_is_not_overwritten(monkeypatch: pytest.MonkeyPatch) -> None:
    released = [ReleasedVersion(CURRENT.version, "0" * 40)]
    monkeypatch.setattr(command, "released_versions", lambda: released)
    monkeypatch.setattr(command, "PARTS", {"data": lambda _: pytest.fail("it was written")})

    with pytest.raises(SystemExit, match="must not change"):
        command.main([])


@pytest.mark.parametrize("corpus", ALL, ids=str)
def test_fencing_record_is_read(corpus: Corpus, tmp_path: Path) -> None:
    data = corpus.unpack("data", tmp_path)
    (path,) = (data / "fencing").iterdir()

    record = census.read_fencing_record(path, data / "keys")

    assert is_contained(corpus.read("answers")["fencing"], record), record


@pytest.mark.parametrize("corpus", ALL, ids=str)
def test_definitions_of_every_backup_can_be_loaded(corpus: Corpus, tmp_path: Path) -> None:
    objects = dict(census.stored_objects(corpus.unpack("data", tmp_path)))
    backups = list(census.backups(objects))

    for pairs in backups:
        engine = in_memory()
        with engine.write() as writer:
            writer.put_many(pairs)
        with engine.read() as reader:
            root = QueryEngine.view(reader, lambda scope: Schema(scope, 0, {}, {}, {}), 0, int)
            checker = DefinitionChecker(root)
            # The root database has most kinds of definition, but only it may bind audiences.
            checker.check_part([pair for pair in pairs if b"audiences" not in pair[1]])
            for number, path in all_databases(reader, keys.TS_MAX):
                check_schema(reader, number)
                if found := find_database(reader, path[:-1]):
                    checker.check_database(found[1])

    assert backups
