"""The laws of strings, against Python's `str`, `unicodedata` and `re`."""

import math
import operator
import re
import string
import unicodedata

import pytest

from support.fql.value_laws import (
    INT_MAX,
    INT_MIN,
    LONG_MAX,
    LONG_MIN,
    Law,
    Long,
    each_law,
    require,
)
from support.fql.value_samples import POSITIONS, STRINGS, drawn, position

PATTERNS = ["", "a", "b", "aa", "an", ",", "😀"]
REPLACEMENTS = ["", "a", "<😀>", "$0\\1"]
AMOUNTS = [1, 2, 3, INT_MAX, 0, -1]
CASED = ["", "Emma", "Straße", "ΟΔΟΣ Σ", "İıǅ", "ﬁ Å e\u0301", "𐐀𐐨", "①Ａ\xad", "ᾈ", "한"]
PADDED = ["", " ", "a b", " \ta\r\n", "\xa0\u2003a\u3000\ufeff", "\x1fa\u200b", "\x85😀\u2028"]
NUMERALS = [
    *("", "-", "+", "0", "-0", "+7", "007", "12", "z", "Ff", "-101", "0x1f", "0b1", "1_0", "--1"),
    *(" 1", "1\n", "١٢", "²", "1.", ".5", ".", "-2.5", "1e3", "1E-400", "1e999", "1e", "1,5"),
    *("30d", "12F", "1L", "NaN", "-Infinity", "nan", "inf", "0x1.8p1", "-0x1p5000", "0x1p1f"),
    *(str(limit + step) for limit in (INT_MAX, LONG_MAX) for step in (0, 1)),
    *(str(limit - step) for limit in (INT_MIN, LONG_MIN) for step in (0, 1)),
    *drawn(20, lambda rng: "".join(rng.choices("0123456789-.ef", k=rng.randint(1, 5)))),
]
RADIXES = [2, 8, 10, 16, 36, 1, 37, -2]
WORDS = [
    "",
    "a",
    "A",
    "á",
    "ab",
    "b",
    "B",
    "É",
    "e",
    "ez",
    "Z",
    "zebra",
    "Äpfel",
    "apfel",
    "10",
    "9",
]
FORMS = ["NFC", "NFD", "NFKC", "NFKD", "NFKCCaseFold", "nfc"]
SENTENCES = ["", "cat", "😀 Cat, dog and CAT.", "a catalog of dogs"]


def occurrences(text, pattern):
    return [index for index in range(len(text) + 1) if text.startswith(pattern, index)]


def index_of(a, b, c=None):
    start = 0 if c is None else position(c, a)
    return min((index for index in occurrences(a, b) if index >= start), default=None)


def last_index_of(a, b, c=None):
    end = len(a) if c is None else position(c, a)
    return max((index for index in occurrences(a, b) if index <= end), default=None)


def replace(a, b, c, d=1):
    require(d > 0, "invalid_argument")
    return re.sub(re.escape(b), lambda _: c, a, count=d)


def sliced(a, b, c=math.inf):
    return "".join(char for index, char in enumerate(a) if b <= index < c)


def split_at(a, b):
    return [a[: position(b, a, or_end=True)], a[b:]]


def casefold(a, b="NFKCCaseFold"):
    require(b in FORMS[:-1], "invalid_argument")
    if b != "NFKCCaseFold":
        return unicodedata.normalize(b, a)
    return unicodedata.normalize("NFKC", unicodedata.normalize("NFKD", a).casefold()).replace(
        "\xad", ""
    )


def padding(a, b, c=" "):
    return (c * 20)[: max(0, b - len(a))]


def trimmed(pattern):
    space = r"(?:[^\S\x1c-\x1f]|\ufeff)+"  # Python also counts four separators as whitespace.
    return lambda a: re.sub(pattern.format(space), "", a)


def parse_integer(a, b=10, *, bits=32):
    require(2 <= b <= 36, "invalid_argument")
    alphabet = (string.digits + string.ascii_lowercase)[:b]
    digits = [str(unicodedata.decimal(char, char)).lower() for char in re.sub(r"\A[+-]", "", a)]
    if not digits or not set(digits) <= set(alphabet):
        return None
    value = sum(alphabet.index(digit) * b**place for place, digit in enumerate(reversed(digits)))
    value *= -1 if a[0] == "-" else 1
    return value if -(2 ** (bits - 1)) <= value < 2 ** (bits - 1) else None


def parse_long(a, b=10):
    return None if (value := parse_integer(a, b, bits=64)) is None else Long(value)


def parse_double(a):
    special = {"nan": None, "inf": None, "0x1.8p1": 3.0, "-0x1p5000": -math.inf}
    try:
        return special[a] if a in special else float(a) if a.isascii() and "_" not in a else None
    except ValueError:
        return None


def parse_number(a):
    return parse_double(a) if (value := parse_integer(a, bits=64)) is None else value


def dictionary_key(word):
    """Compare the letters first, then their accents, and then their case."""
    decomposed = unicodedata.normalize("NFD", word)
    letters = "".join(char for char in decomposed if not unicodedata.combining(char))
    return letters.lower(), decomposed.lower(), decomposed.swapcase()


def highlights(a, b, c=None):
    pattern = rf"(?i)\b{b}\w*" if c and c["prefix"] else rf"(?i)\b{b}s?\b"
    return [{"start": found.start(), "end": found.end()} for found in re.finditer(pattern, a)]


LAWS = [
    Law("a.length", len, STRINGS),
    Law("a.toString()", str, STRINGS),
    Law("a[b]", lambda a, b: a[position(b, a)], STRINGS, POSITIONS),
    Law("a.at(b)", lambda a, b: a[position(b, a)], STRINGS, POSITIONS),
    Law("a + b", operator.add, STRINGS, STRINGS),
    Law("a.concat(b)", operator.add, STRINGS, STRINGS),
    Law("a.startsWith(b)", lambda a, b: 0 in occurrences(a, b), STRINGS, PATTERNS),
    Law("a.endsWith(b)", lambda a, b: len(a) - len(b) in occurrences(a, b), STRINGS, PATTERNS),
    Law("a.includes(b)", lambda a, b: bool(occurrences(a, b)), STRINGS, PATTERNS),
    Law("a.indexOf(b)", index_of, STRINGS, PATTERNS),
    Law("a.indexOf(b, c)", index_of, STRINGS, PATTERNS, POSITIONS),
    Law("a.lastIndexOf(b)", last_index_of, STRINGS, PATTERNS),
    Law("a.lastIndexOf(b, c)", last_index_of, STRINGS, PATTERNS, POSITIONS),
    Law("a.insert(b, c)", lambda a, b, c: c.join(split_at(a, b)), STRINGS, POSITIONS, PATTERNS),
    Law("a.replace(b, c)", replace, STRINGS, PATTERNS, REPLACEMENTS),
    Law("a.replace(b, c, d)", replace, STRINGS, PATTERNS, REPLACEMENTS, AMOUNTS),
    Law("a.replaceAll(b, c)", lambda *abc: replace(*abc, INT_MAX), STRINGS, PATTERNS, REPLACEMENTS),
    Law("a.slice(b)", sliced, STRINGS, POSITIONS),
    Law("a.slice(b, c)", sliced, STRINGS, POSITIONS, POSITIONS),
    Law("a.split(b)", lambda a, b: re.split(b, a) if b else list(a), STRINGS, PATTERNS),
    Law("a.split(b).join(b)", lambda a, _: a, STRINGS, PATTERNS),
    Law("a.splitAt(b)", split_at, STRINGS, POSITIONS),
    Law("a.toLowerCase()", str.lower, CASED),
    Law("a.toUpperCase()", str.upper, CASED),
    Law("a.casefold()", casefold, CASED),
    Law("a.casefold(b)", casefold, CASED, FORMS),
    Law("a.trim()", trimmed(r"\A{0}|{0}\Z"), PADDED),
    Law("a.trimStart()", trimmed(r"\A{0}"), PADDED),
    Law("a.trimEnd()", trimmed(r"{0}\Z"), PADDED),
    Law("a.padStart(b)", str.rjust, STRINGS, range(-1, 9)),
    Law("a.padEnd(b)", str.ljust, STRINGS, range(-1, 9)),
    Law(
        "a.padStart(b, c)", lambda a, *bc: padding(a, *bc) + a, STRINGS, range(-1, 9), REPLACEMENTS
    ),
    Law("a.padEnd(b, c)", lambda a, *bc: a + padding(a, *bc), STRINGS, range(-1, 9), REPLACEMENTS),
    Law("a.parseInt()", parse_integer, NUMERALS),
    Law("a.parseInt(b)", parse_integer, NUMERALS, RADIXES),
    Law("a.parseLong()", parse_long, NUMERALS),
    Law("a.parseLong(b)", parse_long, NUMERALS, RADIXES),
    Law("a.parseDouble()", parse_double, NUMERALS),
    Law("a.parseNumber()", parse_number, NUMERALS),
    Law(
        "a.collationKey() < b.collationKey()",
        lambda a, b: dictionary_key(a) < dictionary_key(b),
        WORDS,
        WORDS,
    ),
    Law("a.highlights(b)", highlights, SENTENCES, ["cat", "dog"]),
    Law(
        "a.highlights(b, c)", highlights, SENTENCES, ["cat"], [{"prefix": True}, {"prefix": False}]
    ),
]


@pytest.mark.sampled(11)
@each_law(LAWS)
def test_result_equals_that_of_the_model(law):
    law.check()
