"""String collation for index keys, following the Unicode Collation Algorithm.

The weights come from the default table (DUCET 10.0.0, with variable elements not ignored), which is
close to ICU's root locale. A sort key has three levels and a tie-breaker:

    primary weights (2 bytes each) 01  secondary (2) 01  tertiary (1) 01  tie 01

Common weights at the end of a level are omitted. Every weight starts with a byte above 01, so a
shorter level sorts first and no key is a prefix of another. The tie-breaker is the string itself.
It is empty for printable ASCII, whose weights are unambiguous.

Invariants: only the first `COLLATED_CHARS_MAX` characters get weights, because index keys are
limited in size and the collator takes quadratic time on long strings.

Note: sort keys are stored. Any change to them requires a new `COLLATION_VERSION`, which disables
every index with values until it is rebuilt (safety rule 13 in `docs/internals/safety.md`).
"""

import re
import unicodedata
from codecs import charmap_decode, raw_unicode_escape_decode, utf_16_be_encode
from functools import cache
from itertools import groupby

from pyuca.collator import Collator_10_0_0

COLLATION_VERSION = 1
COLLATED_CHARS_MAX = 256

_END = b"\x01"
_SECONDARY_SHIFT = 0x0200  # Keeps both bytes of the common weight 0x20 above the separator.
_COMMON_SECONDARY = b"\x02\x20"
_COMMON_TERTIARY = b"\x02"
_IGNORED = [chr(code) for code in (*range(9), *range(14, 32), 127)]
_HANGUL = range(0xAC00, 0xD7A4)  # The table lists only the letters of these syllables.
_SUPPLEMENTARY = re.compile("[\U00010000-\U0010ffff]")
_IMPLICIT_WEIGHTS = re.compile("@implicitweights ([^#]*)")  # a range of code points and its base
_HEXADECIMAL = re.compile("[0-9A-F]+")


class StringKey(bytes):
    """A place among the strings of an index: a `string_key`, a `code_unit_key` or a gap."""

    __slots__ = ()


class _Collator(Collator_10_0_0):  # type: ignore[misc]
    """A collator that parses the table's rules for a character when it first meets it.

    Parsing the whole table would block the event loop for 0.3 s. `rules` holds the unparsed lines
    by their first code point.
    """

    def load(self, filename: str) -> None:
        self.rules: dict[int, str] = {}
        with open(filename, encoding="utf-8") as lines:  # noqa: PTH123 - a core imports no pathlib
            for line in lines:
                if line[0] not in "#@\n":
                    code = int(line[:5], 16)
                    self.rules[code] = self.rules.get(code, "") + line[: line.index("#") + 1]
                elif match := _IMPLICIT_WEIGHTS.match(line):
                    self.implicit_weights.append(_numbers(match[1]))

    def collation_elements(self, normalized_string: str) -> list[list[int]]:
        for code in map(ord, normalized_string):
            if rules := self.rules.get(code):
                for rule in rules.split("#")[:-1]:
                    codes, *elements = map(_numbers, rule.split("["))
                    self.table.add(codes, elements)
                self.rules[code] = ""
        found: list[list[int]] = super().collation_elements(normalized_string)
        return found


def _numbers(text: str) -> list[int]:
    return [int(digits, 16) for digits in _HEXADECIMAL.findall(text)]


@cache
def _collator() -> _Collator:
    return _Collator()


@cache
def _ascii_tables() -> tuple[str, bytes, bytes]:
    """Return the primary and tertiary weights by character code, and the codes without weights."""
    weights = [_collator().collation_elements(chr(code))[0] for code in range(128)]
    return (
        "".join([chr(first) for first, _, _ in weights]),
        bytes([third for _, _, third in weights]).ljust(256),
        "".join(_IGNORED).encode(),
    )


def string_key(text: str) -> bytes:
    """Return the sort key of `text`. Different strings have different keys."""
    if len(text) > COLLATED_CHARS_MAX:
        return _levels(text[:COLLATED_CHARS_MAX]) + escaped(text.encode("utf-8", "surrogatepass"))
    if text.isascii() and (text.isprintable() or not any(char in text for char in _IGNORED)):
        return _levels(text) + _END
    return _levels(text) + escaped(text.encode("utf-8", "surrogatepass"))


def _levels(text: str) -> bytes:
    if text.isascii():
        to_primary, to_tertiary, ignored = _ascii_tables()
        codes = text.encode().translate(None, ignored)
        primary = utf_16_be_encode(charmap_decode(codes, "strict", to_primary)[0])[0]
        tertiary = codes.translate(to_tertiary).rstrip(_COMMON_TERTIARY)
        return primary + b"\x01\x01" + tertiary + _END
    levels: list[bytearray] = [bytearray(), bytearray(), bytearray()]
    level = 0
    for weight in _weights(text):
        if weight == 0:
            level += 1
        elif level == 0:
            levels[0] += weight.to_bytes(2, "big")
        elif level == 1:
            levels[1] += (weight + _SECONDARY_SHIFT).to_bytes(2, "big")
        else:
            levels[2].append(weight)
    while levels[1].endswith(_COMMON_SECONDARY):
        del levels[1][-2:]
    return b"".join(
        (bytes(levels[0]), _END, bytes(levels[1]), _END, levels[2].rstrip(_COMMON_TERTIARY), _END)
    )


def _weights(text: str) -> tuple[int, ...]:
    """Return the weights of all levels, with 0 between two levels.

    Only the characters of the table's Unicode version are normalized. Unicode never changes their
    decomposition or combining class, so the result does not depend on Python's Unicode data.
    """
    collator = _collator()
    elements = []
    listed = collator.rules
    for is_known, codes in groupby(map(ord, text), lambda code: code in listed or code in _HANGUL):
        if is_known:
            part = unicodedata.normalize("NFD", "".join(map(chr, codes)))
            elements += collator.collation_elements(part)
        else:
            elements += [element for code in codes for element in collator.implicit_weight(code)]
    return tuple(collator.sort_key_from_collation_elements(elements))


def code_unit_key(text: str) -> StringKey:
    """Return a key that sorts as `<` and `order` sort strings, which is by UTF-16 code unit."""
    if not text.isascii() and _SUPPLEMENTARY.search(text):
        text = _with_surrogate_pairs(text)
    return StringKey(escaped(text.encode("utf-8", "surrogatepass")))


def after_prefix(prefix: str) -> StringKey:
    """Return the gap that follows the `code_unit_key` of every string that starts with `prefix`."""
    return StringKey(code_unit_key(prefix)[:-1] + b"\xff")


def _with_surrogate_pairs(text: str) -> str:
    """Return a string with one character for each UTF-16 code unit, without a loop in Python.

    The Unicode decoders join a pair, or call a slow error handler for each surrogate.
    """
    units = text.encode("utf-16-be", "surrogatepass").hex(" ", 2)
    return raw_unicode_escape_decode(f" {units}".replace(" ", "\\u"))[0]


def escaped(raw: bytes) -> bytes:
    """Escape and terminate `raw`, keeping order: bytes up to 02 get a 02 prefix, and 01 ends it."""
    for byte in (b"\x02", b"\x01", b"\x00"):
        raw = raw.replace(byte, b"\x02" + byte)
    return raw + _END
