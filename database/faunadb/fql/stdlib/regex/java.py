r"""Translation of Java regular expressions, the dialect of FQL, for Python's `re` module.

The translator reads the pattern once and preserves Java's defaults: character classes are ASCII,
`.` excludes every line terminator, and `^` and `$` match at the ends of the text.

- Java allows inline flags anywhere. The translator applies `d`, `m`, `s` and `x` itself, and turns
  `i` into a scoped group.
- A class intersection becomes a lookahead: `[a-z&&[^b]]` is `(?:(?=[a-z])[^b])`.
- Each alternative of a look-behind becomes its own look-behind, because `re` requires a fixed
  width.
- Word boundaries and `(?iu)` exclude the letters that are newer than `faunadb.unicode.VERSION`.
- A leading `\G` is reported to the caller as `Translation.contiguous`.

Constructs that `re` cannot express raise `disabled_feature`. Word boundaries and some Unicode
properties are approximated, as `docs/reference/fql-functions.md` describes.
"""

import re
import sys
import unicodedata
from collections.abc import Callable
from contextlib import suppress
from functools import lru_cache

import msgspec

from faunadb.errors import QueryError
from faunadb.fql.runtime.errors import not_supported
from faunadb.unicode import (
    class_ranges,
    code_points_with,
    is_unassigned,
    later_cased_characters,
    masked,
)

_LINE_END = r"\n\r\u0085\u2028\u2029"
_ANY = r"[\s\S]"
_FLAGS = "idmsuxU"
_POSIX = {
    "Lower": "a-z", "Upper": "A-Z", "Alpha": "a-zA-Z", "Digit": "0-9", "Alnum": "a-zA-Z0-9",
    "Punct": r"!-/:-@\[-`{-~", "Graph": "!-~", "Print": " -~", "Blank": r" \t",
    "XDigit": "0-9a-fA-F", "Space": r" \t\n\x0b\f\r", "ASCII": r"\x00-\x7f",
    "Cntrl": r"\x00-\x1f\x7f",
}  # fmt: skip
_CLASSES = {
    "d": "0-9",
    "w": "a-zA-Z_0-9",
    "s": r" \t\n\x0b\f\r",
    "h": r" \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000",
    "v": r"\n\x0b\f\r\x85\u2028\u2029",
}
_CONTROLS = {"t": 9, "n": 10, "r": 13, "f": 12, "a": 7, "e": 27}
_ANCHORS = {
    "A": r"(?:\A)",
    "z": r"(?:\Z)",
    "R": rf"(?:\r\n|[{_LINE_END}\x0b\f])",
}
# `.`, the multiline `^` and `$`, and `\Z`. The second pattern of each is for the flag `d`.
_LINE_PATTERNS = {
    ".": (f"[^{_LINE_END}]", r"[^\n]"),
    "^": (r"(?:(?!\Z)(?:\A|(?<=[\n\u0085\u2028\u2029])|(?<=\r)(?!\n)))", r"(?m:(?!\Z)^)"),
    "$": (r"(?:(?=[\r\u0085\u2028\u2029])|(?<!\r)(?=\n)|\Z)", r"(?m:$)"),
    "Z": (r"(?:(?=(?:\r\n?|[\n\u0085\u2028\u2029])?\Z)(?<!\r(?=\n)))", r"(?:$)"),
}
_BINARY: dict[str, Callable[[str], bool]] = {
    "Alphabetic": str.isalpha,
    "Letter": str.isalpha,
    "Digit": str.isdecimal,
    "Uppercase": str.isupper,
    "Lowercase": str.islower,
    "White_Space": lambda char: char.isspace() and not "\x1c" <= char <= "\x1f",
    "Punctuation": lambda char: unicodedata.category(char)[0] == "P",
    "javaAlphabetic": str.isalpha,
    "javaLetter": str.isalpha,
    "javaDigit": str.isdecimal,
    "javaLetterOrDigit": lambda char: char.isalpha() or char.isdecimal(),
    "javaUpperCase": str.isupper,
    "javaLowerCase": str.islower,
    "javaTitleCase": lambda char: unicodedata.category(char) == "Lt",
    "javaSpaceChar": lambda char: unicodedata.category(char)[0] == "Z",
}
_SCRIPTS = {"Han": "CJK", "Hangul": "HANGUL"} | {
    name: name.upper()
    for name in ("Latin", "Greek", "Cyrillic", "Hebrew", "Arabic", "Hiragana", "Katakana", "Thai",
                 "Devanagari", "Armenian", "Georgian")
}  # fmt: skip
_BLOCKS = {
    "basiclatin": (0x00, 0x7F), "latin-1supplement": (0x80, 0xFF),
    "latinextended-a": (0x100, 0x17F), "latinextended-b": (0x180, 0x24F),
    "ipaextensions": (0x250, 0x2AF), "combiningdiacriticalmarks": (0x300, 0x36F),
    "greek": (0x370, 0x3FF), "greekandcoptic": (0x370, 0x3FF), "cyrillic": (0x400, 0x4FF),
    "armenian": (0x530, 0x58F), "hebrew": (0x590, 0x5FF), "arabic": (0x600, 0x6FF),
    "devanagari": (0x900, 0x97F), "thai": (0xE00, 0xE7F), "georgian": (0x10A0, 0x10FF),
    "latinextendedadditional": (0x1E00, 0x1EFF), "greekextended": (0x1F00, 0x1FFF),
    "generalpunctuation": (0x2000, 0x206F), "currencysymbols": (0x20A0, 0x20CF),
    "arrows": (0x2190, 0x21FF), "mathematicaloperators": (0x2200, 0x22FF),
    "hiragana": (0x3040, 0x309F), "katakana": (0x30A0, 0x30FF),
    "cjkunifiedideographs": (0x4E00, 0x9FFF), "hangulsyllables": (0xAC00, 0xD7AF),
    "emoticons": (0x1F600, 0x1F64F),
}  # fmt: skip
_PROPERTY = re.compile(r"\\[pP](?:\{([\w-]+)(?:=(\w+))?\}|(\w))")
_COUNT = re.compile(r"\{(\d+)(,(\d*))?\}")
_NAMED = re.compile(r"\\N\{([^}]*)\}")
# The text that replaces `|` inside each kind of look-behind.
_LOOKBEHIND_SEPARATORS = {"(?<=": ")|(?<=", "(?<!": ")(?<!"}
_GROUP = re.compile(r"\((?:\?(?:[:=!>]|<[=!]|<([a-zA-Z][a-zA-Z0-9]*)>))?")
_CODES = {
    "x": (re.compile(r"\\x(?:([0-9a-fA-F]{2})|\{([0-9a-fA-F]+)\})"), 16, "hexadecimal escape"),
    "u": (re.compile(r"\\u([0-9a-fA-F]{4})()"), 16, "Unicode escape"),
    "0": (re.compile(r"\\0([0-3][0-7]{2}|[0-7]{1,2})()"), 8, "octal escape"),
}
_SURROGATE_PAIR = re.compile(r"\\u((?i:d[89ab][0-9a-f]{2}))\\u((?i:d[c-f][0-9a-f]{2}))")
_INLINE = re.compile(r"\(\?([a-zA-Z]*)(?:-([a-zA-Z]+))?([:)])")


def invalid_regex(description: str, at: int) -> QueryError:
    """Return the error for a syntax error at the index `at` of the pattern."""
    text = f"Invalid regular expression. {description} at index {max(0, at)}"
    return QueryError("invalid_regex", text)


class Translation(msgspec.Struct, frozen=True):
    """A pattern to compile with `re.ASCII`.

    If `contiguous` is true, each match must start exactly where the previous one ended.
    """

    text: str
    contiguous: bool = False


def translate(pattern: str, later_letters: str) -> Translation:
    """Translate a Java pattern, or raise `invalid_regex` or `disabled_feature`.

    `later_letters` are the `later_word_characters`, or "" if the searched text has none of them.
    """
    translator = _Translator(pattern, later_letters)
    return Translation(translator.run(), translator.contiguous)


def needs_unicode_tables(pattern: str) -> bool:
    """Return whether `translate` may have to examine every code point."""
    return any(
        (found[3] or found[2] or found[1]) not in _POSIX for found in _PROPERTY.finditer(pattern)
    )


class _Group(msgspec.Struct):
    """An open group, with the flags outside it and the groups that inline flags opened in it."""

    flags: frozenset[str]
    flag_groups: list[str]
    start: int = 0  # The index of the group's opening in the output.
    lookbehind: str = ""  # The opening of a look-behind, or "" for other groups.
    unbounded: bool = False  # Whether the content has no maximum length.


class _Translator:
    def __init__(self, pattern: str, later_letters: str) -> None:
        self.pattern = pattern
        self.boundary = _word_boundary(later_letters)
        self.masked = masked(pattern)  # Digits are recognized in this copy.
        self.at = 0
        self.out: list[str] = []
        self.flags: frozenset[str] = frozenset()
        self.groups = [_Group(self.flags, [])]
        self.captures = 0
        self.names: set[str] = set()
        self.repeatable = False  # Whether a quantifier may follow.
        self.atom = 0  # The index in `out` of the atom that a quantifier would repeat.
        self.contiguous = False
        self.caseless = ""  # The ranges that `re` must not fold, once `(?iu)` has appeared.

    def run(self) -> str:
        while self.at < len(self.pattern):
            self._step(self.pattern[self.at])
        if len(self.groups) > 1:
            raise invalid_regex("Unclosed group", len(self.pattern))
        return "".join([*self.out, ")" * len(self.groups[0].flag_groups)])

    def _emit(self, text: str, width: int, *, repeatable: bool = True) -> None:
        """Append `text` to the output and consume `width` characters of the pattern."""
        self.atom = len(self.out)
        self.out.append(text)
        self.at += width
        self.repeatable = repeatable

    def _step(self, char: str) -> None:
        if "x" in self.flags and (char.isspace() or char == "#"):
            end = self.pattern.find("\n", self.at) if char == "#" else self.at
            self.at = len(self.pattern) if end < 0 else end + 1
        elif char in "*+?":
            self._quantifier(char, 1)
        elif char == "{":
            self._count()
        elif char == "(":
            self._open()
        elif char == ")":
            self._close()
        elif char == "|":
            group = self.groups[-1]
            if self.contiguous and len(self.groups) == 1:
                raise not_supported("\\G in one alternative of a regular expression")
            between = _LOOKBEHIND_SEPARATORS.get(group.lookbehind, "|")
            text = f"{')' * len(group.flag_groups)}{between}{''.join(group.flag_groups)}"
            self._emit(text, 1, repeatable=False)
        elif char == "\\":
            self._escape()
        elif char == "[":
            self.at += 1
            self._emit(self._folded(self._class()), 0)
        else:
            self._emit(self._literal(char), 1)

    def _literal(self, char: str) -> str:
        multiline = "m" in self.flags
        match char:
            case "." if "s" in self.flags:
                return _ANY
            case "^" if not multiline:
                return _ANCHORS["A"]
            case "$" if not multiline:
                return self._line_pattern("Z")
            case "." | "^" | "$":
                return self._line_pattern(char)
        return self._quoted(char)

    def _line_pattern(self, name: str) -> str:
        return _LINE_PATTERNS[name]["d" in self.flags]

    def _quoted(self, text: str) -> str:
        return "".join(re.escape(char) if char.isascii() else self._folded(char) for char in text)

    def _folded(self, atom: str) -> str:
        """Make a pattern for one character compare the `caseless` letters exactly."""
        if not self.caseless:
            return atom
        return f"(?:(?-i:(?![{self.caseless}])){atom}|(?-i:(?=[{self.caseless}]){atom}))"

    # ------------------------------------------------------------ quantifiers and groups

    def _quantifier(self, text: str, width: int) -> None:
        if not self.repeatable:
            raise invalid_regex(f"Dangling meta character '{text[0]}'", self.at)
        if text in ("*", "+") or text.endswith(",}"):
            self.groups[-1].unbounded = True
        suffix = self.pattern[self.at + width : self.at + width + 1]
        if suffix == "+":  # possessive
            self.out.insert(self.atom, "(?>")
            text = f"{text})"
            width = width + 1
        elif suffix == "?":
            text = f"{text}?"
            width = width + 1
        self._emit(text, width, repeatable=False)

    def _count(self) -> None:
        found = _COUNT.match(self.masked, self.at)
        if found is None:
            digits = self.pattern[self.at + 1 : self.at + 2].isdigit()
            if digits:
                raise invalid_regex("Unclosed counted closure", len(self.pattern))
            raise invalid_regex("Illegal repetition", self.at + 1)
        counts = [int(count) for count in (found[1], found[3]) if count]
        if max(counts) >= 2**31 or counts[-1] < counts[0]:
            raise invalid_regex("Illegal repetition range", found.end() - 1)
        if not self.repeatable:  # A count after another quantifier repeats the empty string.
            suffix = self.pattern[found.end() : found.end() + 1]
            self._emit("", len(found[0]) + (suffix in ("?", "+")), repeatable=False)
            return
        self._quantifier(found[0], len(found[0]))

    def _open(self) -> None:
        found = _INLINE.match(self.pattern, self.at)
        if found is not None and (found[1] or found[2]):
            self._inline(found)
            return
        group = _GROUP.match(self.pattern, self.at)
        assert group is not None, "_open is called only at an opening parenthesis"
        text = group[0]
        if text == "(" and self.pattern.startswith("(?", self.at):
            raise self._bad_group()
        if text == "(" or group[1]:
            self.captures += 1
        if group[1] in self.names:
            raise invalid_regex(
                f"Named capturing group <{group[1]}> is already defined", group.end() - 1
            )
        self.names.update(filter(None, (group[1],)))
        lookbehind = text if text in _LOOKBEHIND_SEPARATORS else ""
        self.groups.append(_Group(self.flags, [], len(self.out), lookbehind))
        name = f"(?P<{group[1]}>" if group[1] else f"(?:{text}" if lookbehind else text
        self._emit(name, len(text), repeatable=False)

    def _bad_group(self) -> QueryError:
        """Return the error for invalid syntax after `(?`."""
        rest = self.pattern[self.at + 2 :]
        if not rest.startswith("<"):
            known = len(rest) - len(rest.lstrip(_FLAGS + "-"))
            return invalid_regex("Unknown inline modifier", self.at + 2 + known)
        if not rest[1:2].isalpha():
            text = "capturing group name does not start with a Latin letter"
            return invalid_regex(text, self.at + 3)
        text = "named capturing group is missing trailing '>'"
        return invalid_regex(text, min(len(self.pattern), self.at + 4))

    def _inline(self, found: re.Match[str]) -> None:
        added = set(found[1])
        removed = set(found[2] or "")
        if (added | removed) - set(_FLAGS):
            raise self._bad_group()
        before = self.flags
        after = (self.flags | added) - removed
        if "U" in added:
            raise not_supported("The regular expression flag U")
        change = "-i" if "i" not in after else "iu" if "u" in after else "i"
        if change == "iu":
            self.caseless = later_cased_characters()
        opening = "(?:" if before & {"i", "u"} == after & {"i", "u"} else f"(?{change}:"
        if found[3] == ":":
            self.groups.append(_Group(before, [], len(self.out)))
        else:
            self.groups[-1].flag_groups.append(opening)
        self.flags = frozenset(after)
        self._emit(opening, len(found[0]), repeatable=False)

    def _close(self) -> None:
        if len(self.groups) == 1:
            raise invalid_regex("Unmatched closing ')'", self.at - 1)
        group = self.groups.pop()
        if group.lookbehind and group.unbounded:
            text = "Look-behind group does not have an obvious maximum length"
            raise invalid_regex(text, self.at - 1)
        self.groups[-1].unbounded |= group.unbounded
        self.flags = group.flags
        self._emit(")" * (len(group.flag_groups) + 1 + bool(group.lookbehind)), 1)
        self.atom = group.start

    # ------------------------------------------------------------ escapes

    def _escape(self) -> None:
        following = self.pattern[self.at + 1 : self.at + 2]
        if not following:
            raise invalid_regex("Unexpected internal error", self.at + 1)
        if following == "Q":
            end = self.pattern.find("\\E", self.at + 2)
            end = len(self.pattern) if end < 0 else end
            self._emit(self._quoted(self.pattern[self.at + 2 : end]), end + 2 - self.at)
        elif following == "b":
            self._emit(self.boundary, 2)
        elif following == "B":
            self._emit(f"(?:(?!{self.boundary}))", 2)
        elif following == "Z":
            self._emit(self._line_pattern("Z"), 2)
        elif following in _ANCHORS:
            self._emit(_ANCHORS[following], 2)
        elif following == "G" and not self.out:
            self.contiguous = True
            self._emit("", 2, repeatable=False)
        elif following == "k":
            self.groups[-1].unbounded = True
            found = re.compile(r"\\k<(\w+)>").match(self.pattern, self.at)
            if found is None:
                raise invalid_regex(
                    "\\k is not followed by '<' for named capturing group", self.at + 2
                )
            if found[1] not in self.names:
                text = f"named capturing group <{found[1]}> does not exist"
                raise invalid_regex(text, found.end() - 1)
            self._emit(f"(?P={found[1]})", len(found[0]))
        elif following in "123456789":
            self._reference()
        else:
            inside, width, _ = self._character()
            self._emit(self._folded(inside if inside.startswith("(") else f"[{inside}]"), width)

    def _reference(self) -> None:
        """Translate a backreference, consuming digits while they form an existing group number."""
        self.groups[-1].unbounded = True
        end = self.at + 2
        while self.masked[end : end + 1].isdecimal() and (
            int(self.pattern[self.at + 1 : end + 1]) <= self.captures
        ):
            end += 1
        number = int(self.pattern[self.at + 1 : end])
        known = number <= self.captures
        self._emit(f"(?:\\{number})" if known else "(?!)", end - self.at)

    def _character(self) -> tuple[str, int, int | None]:
        """Translate an escape for use inside brackets.

        Returns the text, the escape's width in the pattern, and its code point or None for a class.
        A negated class is returned as a parenthesized group instead.
        """
        letter = self.pattern[self.at + 1 : self.at + 2]
        if letter in _CLASSES:
            return _CLASSES[letter], 2, None
        if letter.lower() in _CLASSES:
            return f"(?:[^{_CLASSES[letter.lower()]}])", 2, None
        if letter in ("p", "P"):
            return *self._property(), None
        if letter == "N":
            return self._named()
        if letter in ("X", "G"):
            raise not_supported(f"\\{letter} in a regular expression")
        code, width = self._code(letter)
        return re.escape(chr(code)), width, code

    def _named(self) -> tuple[str, int, int]:
        """Translate an escape that specifies a character by its Unicode name."""
        found = _NAMED.match(self.pattern, self.at)
        if found is None:
            if self.pattern[self.at + 2 : self.at + 3] == "{":
                raise invalid_regex("Unclosed character name escape sequence", len(self.pattern))
            raise invalid_regex("Illegal character name escape sequence", self.at + 1)
        with suppress(KeyError):
            char = unicodedata.lookup(found[1].strip())
            if len(char) == 1 and not is_unassigned(char):
                return re.escape(char), len(found[0]), ord(char)
        raise invalid_regex(f"Unknown character name [{found[1]}]", found.end() - 1)

    def _code(self, letter: str) -> tuple[int, int]:
        if letter in _CONTROLS:
            return _CONTROLS[letter], 2
        if pair := _SURROGATE_PAIR.match(self.pattern, self.at):
            return ord(bytes.fromhex(pair[1] + pair[2]).decode("utf-16-be")), len(pair[0])
        if letter in _CODES:
            form, radix, name = _CODES[letter]
            found = form.match(self.pattern, self.at)
            if found is None:
                digits = re.compile("[0-9a-fA-F]*").match(self.pattern, self.at + 2)
                end = self.at + 2 if radix == 8 or digits is None else digits.end()
                raise invalid_regex(f"Illegal {name} sequence", end)
            code = int(found[1] or found[2], radix)
            if code > sys.maxunicode:
                raise invalid_regex("Hexadecimal codepoint is too big", found.end() - 1)
            return code, len(found[0])
        control = self.pattern[self.at + 2 : self.at + 3]
        if letter == "c" and control:
            return ord(control) ^ 64, 3
        if letter == "c" or not letter:
            raise invalid_regex("Illegal control escape sequence", self.at + 1)
        if letter.isascii() and letter.isalnum():
            raise invalid_regex("Illegal/unsupported escape sequence", self.at + 1)
        return ord(letter), 2

    def _property(self) -> tuple[str, int]:
        found = _PROPERTY.match(self.pattern, self.at)
        if found is None:
            raise invalid_regex("Unclosed character family", len(self.pattern))
        name = found[3] or found[2] or found[1]
        inside = _POSIX.get(name) or _unicode_ranges(name.removeprefix("Is"))
        if inside is None:
            raise invalid_regex(f"Unknown character property name {{{name}}}", found.end() - 1)
        if self.pattern[self.at + 1] == "P":
            return f"(?:[^{inside}])", len(found[0])
        return inside, len(found[0])

    # ------------------------------------------------------------ classes

    def _class(self) -> str:
        """Translate the character class after `[` into a pattern that matches one character."""
        negated = self.pattern.startswith("^", self.at)
        self.at += negated
        parts: list[str] = []  # The operands of `&&`.
        plain = ""
        first = True
        others: list[str] = []
        while True:
            char = self.pattern[self.at : self.at + 1]
            if not char:
                raise invalid_regex("Unclosed character class", len(self.pattern) - 1)
            if char == "]" and not first:
                self.at += 1
                parts += _class_union(plain, others)
                if not parts:
                    raise invalid_regex("Bad class syntax", self.at - 2)
                return _class_intersection(parts, negated=negated)
            first = False
            if self.pattern.startswith("&&", self.at):
                self.at += 2
                parts += _class_union(plain, others)
                plain = ""
                others = []
            elif char == "[":
                self.at += 1
                others.append(self._class())
            elif "x" in self.flags and char.isspace():
                self.at += 1
            elif self.pattern.startswith("\\Q", self.at):
                end = self.pattern.find("\\E", self.at)
                end = len(self.pattern) if end < 0 else end
                plain += re.escape(self.pattern[self.at + 2 : end])
                self.at = end + 2
            else:
                one = self._range()
                if one.startswith("("):
                    others.append(one)
                else:
                    plain += one

    def _range(self) -> str:
        """Translate one character, predefined class or range such as `a-z` inside brackets."""
        low, low_code = self._member()
        following = self.pattern[self.at + 1 : self.at + 2]
        if low_code is None or self.pattern[self.at : self.at + 1] != "-" or following in "[]":
            return low
        self.at += 1
        high, high_code = self._member()
        if high_code is None or high_code < low_code:
            raise invalid_regex("Illegal character range", self.at - 1)
        return f"{low}-{high}"

    def _member(self) -> tuple[str, int | None]:
        char = self.pattern[self.at]
        inside, width, code = self._character() if char == "\\" else (re.escape(char), 1, ord(char))
        self.at += width
        return inside, code


def _word_boundary(later: str) -> str:
    """Return the pattern of a word boundary, which in Java is Unicode-aware by default."""
    if not later:
        return r"(?u:\b)"
    word = rf"[^\W{later}]"
    return f"(?u-i:(?<={word})(?!{word})|(?<!{word})(?={word}))"


def _class_union(plain: str, others: list[str]) -> list[str]:
    """Return a list with one pattern for the union, or an empty list if the union is empty."""
    every = ([f"[{plain}]"] if plain else []) + others
    if not every:
        return []
    return [every[0] if len(every) == 1 else f"(?:{'|'.join(every)})"]


def _class_intersection(parts: list[str], *, negated: bool) -> str:
    *first, last = parts
    if negated and not first and last.startswith("[") and not last.startswith("[^"):
        return f"[^{last[1:]}"
    found = "".join([*(f"(?={part})" for part in first), last])
    return f"(?:(?!{found}){_ANY})" if negated else f"(?:{found})" if first else found


@lru_cache(64)
def _unicode_ranges(name: str) -> str | None:
    """Return the ranges of a Unicode category, script, block or property, or None if unknown."""
    block = _BLOCKS.get(name[2:].replace("_", "").lower()) if name.startswith("In") else None
    if block is not None:
        return f"\\U{block[0]:08x}-\\U{block[1]:08x}"
    test = _BINARY.get(name)
    if test is None and name in _SCRIPTS:
        prefix = _SCRIPTS[name]
        test = lambda char: unicodedata.name(char, "").startswith(prefix)  # noqa: E731
    if test is None:
        if not re.fullmatch("[CLMNPSZ][a-z]?", name):
            return None
        test = lambda char: unicodedata.category(char).startswith(name)  # noqa: E731
    return class_ranges(code_points_with(test)) or None
