"""The completeness of the corpus, and the parts of it that need no running member."""

from pathlib import Path

import pytest

from corpus import __main__ as command
from corpus import census
from corpus.layout import ALL, CURRENT, REWRITE_HINT, Corpus, is_contained
from released_versions import ReleasedVersion, released_versions

# The kinds that the data cannot contain, with the reason.
ABSENT = {
    "file FaunaPRT": "exists only during a transfer; encodings.json has samples",
    "file FaunaRSO": "exists only during a restore; encodings.json has samples",
    "schema IndexDefinition.is_outdated": "needs another version of the collation",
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
