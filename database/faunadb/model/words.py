"""Text analysis for text indexes: tokenization, case and accent folding, and stemming.

A token is a word, or a run of characters in a script that is written without spaces. A word
consists of letters, digits and combining marks. A token is in lower case but keeps its accents,
which the stemmers need. A text is decomposed by single characters, which takes linear time, unlike
the normalization of a whole text.

Note: the results are stored. They depend on this module and on the pinned versions of Unicode and
the stemmer, so each text index records the `analyzer_version` that it was built with.
"""

import re
import unicodedata
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from functools import cache, lru_cache
from itertools import accumulate, pairwise
from typing import NamedTuple

import Stemmer

from faunadb import unicode

RULES_VERSION = 3  # Increase it with any change to the words or to the entries of a text index.
WORD_CHARS_MAX = 64  # A longer word is truncated.
DEFAULT_LANGUAGE = "english"
NO_LANGUAGE = "none"
# Two variants, and two that not every member of a rolling update has.
_NOT_OFFERED = {"porter", "dutch_porter", "earlymodernenglish", "ukrainian"}
LANGUAGES = (*[name for name in Stemmer.algorithms() if name not in _NOT_OFFERED], NO_LANGUAGE)
# The earliest version of the stemmer with the same stems, so that an upgrade rebuilds no index.
# Version 3.2 changes only French words with an apostrophe, which no token has.
_SAME_STEMS_SINCE = {"3.2.1": "3.1.0"}

_NORMALIZED_CHARS_MAX = 4 * WORD_CHARS_MAX  # Normalization takes quadratic time.
# Accents, and Hebrew and Arabic vowel marks.
_ACCENTS = "\u0300-\u036f\u0591-\u05bd\u05bf\u05c1\u05c2\u05c7\u064b-\u065f\u0670"
_ACCENT = re.compile(f"[{_ACCENTS}]")
# The Arabic elongation mark, the soft hyphen, word joiners and variation selectors.
_IGNORED = re.compile("[\u0640\u00ad\u200c\u200d\u2060\ufe00-\ufe0f\U000e0100-\U000e01ef]")
# Thai, Lao, Myanmar, Khmer, kana and Han.
_UNSPACED = (
    "\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u3005-\u30ff\u3400-\u9fff\uf900-\ufaff"
    "\U00020000-\U0003ffff"
)
_UNSPACED_LETTER = re.compile(f"[{_UNSPACED}]")
_START = "\x01"  # It precedes each character of a run. A character includes its combining marks.
_SIGNS = "#+\uff03\uff0b"  # They are part of names such as C# and C++.
_TOKEN = re.compile(
    rf"[a-z](?:#|\+\+)(?![a-z])"
    rf"|{_START}[{_START}{_UNSPACED}{_ACCENTS}]+"
    rf"|[^ #+{_START}{_ACCENTS}][^ #+{_START}]*"
)
# The Latin letters that Unicode does not decompose into a base letter and an accent.
_PLAIN_LETTERS = str.maketrans(
    {"æ": "ae", "œ": "oe", "ø": "o", "ł": "l", "đ": "d", "ħ": "h", "\u0131": "i"}
)
_SHORT_I = "\u0439"  # A Cyrillic letter of its own, which keeps its breve.


class LocatedWord(NamedTuple):
    """A word, or one character of a run, that comes from `text[start:end]`.

    `spelling` is its part of the `folded` form of its token.
    """

    token: str
    spelling: str
    start: int
    end: int


def analyzer_version(language: str) -> str:
    """Return the versions of everything that determines the words of a text in `language`."""
    version = f"rules {RULES_VERSION}, Unicode {unicode.VERSION}"
    stemmer = _SAME_STEMS_SINCE.get(Stemmer.version(), Stemmer.version())
    return version if language == NO_LANGUAGE else f"{version}, stemmer {stemmer}"


def split_tokens(text: str) -> list[str]:
    """Return the tokens of `text`, in order.

    >>> [*map(folded, split_tokens("Crème-BRÛLÉE, Straße 5, C#"))]
    ['creme', 'brulee', 'strasse', '5', 'c#']
    """
    return _TOKEN.findall(text.translate(_decompositions(text)))


def located_words(text: str) -> Iterator[LocatedWord]:
    """Yield the words of `text` and the characters of its runs, in order."""
    table = _decompositions(text)
    ends = array("Q", accumulate(len(table[ord(char)]) for char in text))
    for match in _TOKEN.finditer(text.translate(table)):
        token = match[0]
        offset = match.start()
        parts = [_START + one for one in token.split(_START)[1:]] if is_run(token) else [token]
        for number, part in enumerate(parts):
            start = bisect_right(ends, offset)
            offset = offset + len(part)
            spelling = folded(part).lstrip() if number else folded(part)
            yield LocatedWord(part, spelling, start, bisect_left(ends, offset) + 1)


def is_run(token: str) -> bool:
    """Return whether `token` is in a script that is written without spaces."""
    return token[0] == _START


def folded(token: str) -> str:
    """Return a word without its accents, or the characters of a run with a space before each.

    If folded tokens are joined with spaces, two spaces therefore mark the start of a run.

    >>> " ".join(map(folded, split_tokens("Café 上海、北京")))
    'cafe  上 海  北 京'
    """
    if token.isascii():
        return token[:WORD_CHARS_MAX]
    return " ".join(map(_without_accents, token.split(_START)))


def character_pairs(characters: list[str]) -> Iterator[str]:
    """Return each two neighbors among the characters of a folded run."""
    return map("".join, pairwise(characters))


def stems(word: str, language: str) -> tuple[str, ...]:
    """Return the folded stem of the folded `word`, and that of `word` itself if it differs.

    A stemmer recognizes a suffix only with its accents. The first stem lets the spellings with and
    without accents find each other.

    >>> stems("printers", "english"), stems("informações", "portuguese")
    (('printer',), ('informaco', 'inform'))
    """
    plain = folded(word)
    if language == NO_LANGUAGE:
        return (plain,)
    stem = _stemmer(language).stemWord
    first = folded(stem(plain)) or plain
    if word.isascii():
        return (first,)
    second = folded(stem(unicodedata.normalize("NFC", word[:_NORMALIZED_CHARS_MAX])))
    return (first,) if second in ("", first) else (first, second)


@cache
def _stemmer(language: str) -> Stemmer.Stemmer:
    return Stemmer.Stemmer(language, 0)  # Its cache would be shared by all tenants.


def _without_accents(word: str) -> str:
    decomposed = unicodedata.normalize("NFD", word[:_NORMALIZED_CHARS_MAX])
    letters = _ACCENT.sub("", decomposed.replace("\u0438\u0306", _SHORT_I))
    return letters.translate(_PLAIN_LETTERS)[:WORD_CHARS_MAX]


def _decompositions(text: str) -> dict[int, str]:
    return {ord(char): _decomposed(char) for char in set(text)}


@lru_cache(4096)
def _decomposed(char: str) -> str:
    """Return the replacement of a character, with a space wherever a token ends."""
    if _IGNORED.match(char):
        return ""
    if char in _SIGNS:
        return unicodedata.normalize("NFKD", char)
    if unicodedata.category(unicode.masked(char))[0] not in "LMN":
        return " "
    if char == "\u0130":  # The dot of the Turkish capital I is not an accent.
        return "i"
    letters = _IGNORED.sub("", unicodedata.normalize("NFKD", char.casefold()).casefold())
    return "".join(map(_marked, letters))


def _marked(char: str) -> str:
    kind = unicodedata.category(char)[0]
    if kind not in "LMN":
        return " "
    return _START + char if kind != "M" and _UNSPACED_LETTER.match(char) else char
