"""The results of string functions do not depend on Python's version of Unicode."""

import hashlib
import sys
import unicodedata
from collections.abc import Callable
from functools import partial

import pytest

from faunadb import unicode
from faunadb.errors import QueryError
from faunadb.fql.runtime.arithmetic import parse_integer
from faunadb.fql.runtime.comparison import as_id
from faunadb.fql.stdlib.regex import _find_all, compile_pattern
from faunadb.fql.wire.decorated import format_key
from faunadb.model import words
from faunadb.unicode import code_points_with, is_unassigned, later_word_characters, pinned
from support.fql.engine_store import EngineStore

MAPPINGS = {
    "lower": (str.lower, "608d5b1b5ee57490"),
    "upper": (str.upper, "7e75bb555826ede3"),
    "casefold": (str.casefold, "9da5e8fc00e1398f"),
    "NFKD": (partial(unicodedata.normalize, "NFKD"), "eedd9121a98ce4dd"),
}
CASED_PLANES = "".join(map(chr, (*range(0xD800), *range(0xE000, 0x20000))))


@pytest.mark.slow
@pytest.mark.parametrize("name", MAPPINGS)
def test_every_character_has_its_recorded_mapping(name: str) -> None:
    """Indexes store these results, so the digests must never change."""
    mapping, digest = MAPPINGS[name]

    assert digest == hashlib.sha256(pinned(mapping, CASED_PLANES).encode()).hexdigest()[:16]


def digest_of(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:16]


def spans(pattern: str, text: str) -> list[tuple[int, int]]:
    compiled = compile_pattern(pattern, later_word_characters())
    return [found.span() for found in _find_all(compiled, text)]


def case_pairs(text: str) -> list[str]:
    """Return each two letters that match under `(?iu)`, as a literal and in each other syntax."""
    pairs = [char + other for char in text if char != (other := char.swapcase()[0])]
    return [
        form % pair
        for pair in pairs
        for form in ("%s", "[%s]", r"\Q%s\E")
        if spans("(?iu)" + form % pair[0], pair[1])
    ]


# The digests come from a Python whose own Unicode is 14.0, and must never change.
OPERATIONS: dict[str, tuple[Callable[[str], object], str]] = {
    "words": (
        lambda text: [*map(words.folded, words.split_tokens(" a".join(text)))],
        "11bdca1607270316",
    ),
    "final sigma": (lambda text: pinned(str.lower, "Σ a".join(text)), "b95de5b8ef789bd2"),
    "integers": (lambda text: [parse_integer(char, 10, 0, 9) for char in text], "522af9d0c70a4083"),
    "IDs": (lambda text: [*map(as_id, text)], "522af9d0c70a4083"),
    "keys": (lambda text: [*map(format_key, text)], "e15ed68c63d3849e"),
    "case pairs": (case_pairs, "5d9d79afb0e84cbf"),
    "boundaries": (partial(spans, r"\b"), "2b5459ca5ad78ce0"),
    "non-boundaries": (partial(spans, r"(?!\B)"), "2b5459ca5ad78ce0"),
    "lower case": (partial(spans, r"\p{IsLowercase}+"), "d24994d413a220fb"),
    "upper case": (partial(spans, r"\p{IsUppercase}+"), "9c7a9cf64bcc0ed3"),
    "categories": (
        lambda text: [*map(unicodedata.category, unicode.masked(text))],
        "2cd008aceff63245",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", OPERATIONS)
def test_operation_has_its_recorded_result_for_all_code_points(name: str) -> None:
    operation, digest = OPERATIONS[name]

    assert digest == digest_of(operation("".join(map(chr, range(sys.maxunicode + 1)))))


def test_later_and_corrected_characters_have_their_former_properties() -> None:
    """A quick sample of the digests, with the cases that they cannot cover."""
    assert ["a", "b"] == words.split_tokens("a\u1c89b")
    assert parse_integer("\U00011f57", 10, 0, 9) is None
    assert "a\U0001171eς" == pinned(str.lower, "A\U0001171eΣ")
    assert "ʕς ʖς aʕς" == pinned(str.lower, "ʕΣ ʖΣ AʕΣ")
    assert [(0, 1)] == spans(r"\p{Ll}", "ʕ")
    assert [(0, 1)] == spans(r"a\b", "a\u1c89")
    assert [(1, 2)] == spans("(?iu)[\u0263-\u0264]", "\ua7cb\u0264")
    assert [(0, 0)] == spans(r"\B", "")
    with pytest.raises(QueryError, match="Unknown character name"):
        compile_pattern(r"\N{PINK HEART}", "")


@pytest.mark.parametrize("length", [4095, 4096, 4097, 10_000])
def test_last_character_of_a_long_key_decides_whether_it_is_quoted(length: int) -> None:
    start = "ä" * length

    assert f"{start}_1" == format_key(f"{start}_1")
    assert f'"{start}\u1c89"' == format_key(f"{start}\u1c89")
    assert f'"1{start}"' == format_key(f"1{start}")


def test_stemmers_have_their_recorded_results() -> None:
    text = (
        "generously universities evening skis häusern informações continuellement книгами evlerde"
    )
    stems = {name: [words.stems(word, name) for word in text.split()] for name in words.LANGUAGES}

    assert "rules 3, Unicode 14.0.0, stemmer 3.1.0" == words.analyzer_version("english")
    assert "8fd57a6c37b401e9" == digest_of(stems)


@pytest.mark.slow
def test_table_has_the_characters_of_its_version() -> None:
    unassigned = set(code_points_with(lambda char: unicodedata.category(char) == "Cn"))

    assert 144_697 + 137_468 + 2048 + 65 == sys.maxunicode + 1 - len(unassigned)  # with Co, Cs, Cc
    assert all(map(is_unassigned, map(chr, (0x378, 0x1C89, 0x1E030, sys.maxunicode))))


@pytest.mark.slow
def test_later_character_is_left_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    """Here the capital Ä counts as later, so that ä has no upper case either."""
    monkeypatch.setattr(unicode, "_RUN_ENDS", (ord("Ä"), ord("Ä") + 1))

    assert "ÄÄöbÄ" == pinned(str.lower, "ÄÄÖBÄ")
    assert "äÖB" == pinned(str.upper, "äöb")
    assert "ÖB" == pinned(str.upper, "öb")
    assert ord("Ä") not in code_points_with(lambda char: char in "AÄ")


def test_index_cannot_depend_on_the_text_analysis(monkeypatch: pytest.MonkeyPatch) -> None:
    """Only a text index records the versions of the Unicode data and of the stemmer."""
    # Only an earlier release has accepted the definition.
    monkeypatch.setattr("faunadb.fql.catalog.validate_schema.violations", lambda *_: set())
    store = EngineStore(typechecked=False)
    store.data("""Collection.create({
      name: "Note", computed_fields: { hits: { body: 'n => n.text.highlights("a").length' } },
      indexes: { byHits: { terms: [{ field: "hits" }] } } })""")

    assert "hits calls `highlights`" in str(store.query('Note.create({ text: "a" }).id')["data"])
