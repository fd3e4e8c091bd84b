"""Splitting of JSON Lines and JSON files into records, in bounded memory.

JSON is not parsed here. Only strings and brackets are recognized, so that a malformed document is
rejected alone and with its line number, which a streaming parser would not allow.
"""

import re
from collections.abc import Callable, Iterator
from typing import BinaryIO

import msgspec

from faunadb.cli.importer.sources.files import DAMAGE

RECORD_BYTES_MAX = 64 * 1024 * 1024  # The rest of a file is not read after a longer record.
CHUNK_BYTES = 256 * 1024
_STRING = rb'"[^"\\\n]*(?:\\.[^"\\\n]*)*"'
_UP_TO_BRACKET = re.compile(rb'[^"\[\]{}]*(?:%b[^"\[\]{}]*)*' % _STRING)
_SCALAR = re.compile(rb'[^",\[\]{}\n]*(?:%b[^",\[\]{}\n]*)*' % _STRING)
_SEPARATORS = re.compile(rb"[\s,]*")
_PAGE = re.compile(rb'\{\s*"data"\s*:\s*\[')
_ARRAY = re.compile(rb"\s*\[\s*\{")
_LOOKAHEAD_BYTES = 1024
_CURSOR = re.compile(rb'"after"\s*:\s*["\[]')
_OPENING, _QUOTE = b"[{", ord('"')


class Line(msgspec.Struct, frozen=True, gc=False):
    """One record as a line of JSON, and the line on which it starts in its file.

    With a `problem`, `text` is whatever was found there, and the record must be rejected.
    `original` is the record in the file, if `text` is a translation of it.
    """

    number: int
    text: bytes
    problem: str = ""
    original: bytes = b""

    def rejected(self, problem: str) -> Line:
        return msgspec.structs.replace(self, problem=problem)


class Unreadable(Exception):
    """The rest of a file cannot be split into records."""


def split_records(
    content: BinaryIO,
    suffix: str,
    *,
    has_pages: bool,
    on_page: Callable[[bool], None] = lambda _: None,
) -> Iterator[Line]:
    """Yield the records of a file. With `has_pages`, `{"data": [...]}` stands for its elements.

    `on_page` is called after each page, with whether it has a cursor for another one.
    """
    splitter: _Lines | _Values = _Values(content, on_page, has_pages=has_pages)
    try:
        if suffix in ("jsonl", "ndjson") and not _ARRAY.match(content.peek(1)):  # type: ignore[attr-defined]
            splitter = _Lines(content)
        yield from splitter.records()
    except (Unreadable, *DAMAGE) as error:
        yield Line(splitter.line, splitter.unfinished(), damage_reason(error))


def damage_reason(error: Exception) -> str:
    return f"the file is damaged from here on, and the rest was not read: {error}"


def _read_line(content: BinaryIO) -> bytes:
    text = content.readline(RECORD_BYTES_MAX)
    if len(text) == RECORD_BYTES_MAX:
        raise Unreadable(f"a line is longer than {RECORD_BYTES_MAX >> 20} MiB")
    return text


class _Lines:
    def __init__(self, content: BinaryIO) -> None:
        self._content = content
        self.line = 1

    def records(self) -> Iterator[Line]:
        while text := _read_line(self._content):
            if text := text.strip():
                yield Line(self.line, text)
            self.line += 1

    def unfinished(self) -> bytes:
        return b""


class _Values:
    """The elements of JSON arrays, or a sequence of objects. `line` is that of `_start`."""

    def __init__(
        self, content: BinaryIO, on_page: Callable[[bool], None], *, has_pages: bool
    ) -> None:
        self._content = content
        self._on_page = on_page
        self._has_pages = has_pages
        self._buffer = b""
        self._start = 0
        self.line = 1
        self._damage: Exception | None = None

    def records(self) -> Iterator[Line]:
        while first := self._peek():
            if first == b"[":
                self._take(1)
                yield from self._elements(has_pages=self._has_pages)
            else:
                yield from self._value(has_pages=self._has_pages)

    def unfinished(self) -> bytes:
        return self._buffer[self._start :]

    def _elements(self, *, has_pages: bool) -> Iterator[Line]:
        while (first := self._peek()) != b"]":
            if not first:
                raise Unreadable("the file ends inside an array")
            yield from self._value(has_pages=has_pages)
        self._take(1)

    def _value(self, *, has_pages: bool) -> Iterator[Line]:
        if has_pages and (page := _PAGE.match(self._buffer, self._start)):
            self._take(page.end() - self._start)
            yield from self._elements(has_pages=False)
            self._on_page(bool(_CURSOR.search(self._take(self._container_length(depth=1)))))
            return
        is_container = self._buffer[self._start] in _OPENING
        length = self._container_length(depth=0) if is_container else self._scalar_length()
        line = self.line
        # Like a newline, a tab is white space between tokens and an error inside a string.
        yield Line(line, self._take(length).replace(b"\n", b"\t"))

    def _scalar_length(self) -> int:
        while True:
            found = _SCALAR.match(self._buffer, self._start)
            assert found is not None
            end = found.end()
            if self._buffer[end : end + 1] in (b"", b'"'):  # incomplete, or a string is not closed
                end = self._buffer.find(b"\n", end)
            if end >= 0:
                return max(end - self._start, 1)
            if not self._fill():
                return len(self._buffer)

    def _container_length(self, depth: int) -> int:
        """Return the distance to the end of the bracket that closes `depth` or the next opening."""
        offset = self._start
        while True:
            found = _UP_TO_BRACKET.match(self._buffer, offset)
            assert found is not None
            offset = found.end()
            buffer = self._buffer
            if offset < len(buffer) and buffer[offset] != _QUOTE:
                depth += 1 if buffer[offset] in _OPENING else -1
                offset += 1
                if not depth:
                    return offset - self._start
            elif (line_end := buffer.find(b"\n", offset)) >= 0:  # a string that is not closed
                if buffer.find(b"\n", self._start, offset) < 0:
                    return line_end - self._start
                offset = line_end
            else:
                offset -= self._start
                if not self._fill():
                    raise Unreadable("the file ends inside a document")

    def _peek(self) -> bytes:
        """Skip white space and commas, and return the next byte, or b"" at the end."""
        while True:
            found = _SEPARATORS.match(self._buffer, self._start)
            assert found is not None
            self._take(found.end() - self._start)
            left = len(self._buffer) - self._start
            if left >= _LOOKAHEAD_BYTES or (left and self._damage) or not self._fill():
                return self._buffer[self._start : self._start + 1]

    def _take(self, length: int) -> bytes:
        text = self._buffer[self._start : self._start + length]
        self._start += length
        self.line += text.count(b"\n")
        return text

    def _fill(self) -> bool:
        """Drop what was taken and read on. Return False at the end of the file."""
        if self._damage is not None:
            raise self._damage
        self._buffer = self._buffer[self._start :]
        self._start = 0
        if len(self._buffer) >= RECORD_BYTES_MAX:
            raise Unreadable(f"a document is longer than {RECORD_BYTES_MAX >> 20} MiB")
        parts = [self._buffer]
        wanted = max(CHUNK_BYTES, len(self._buffer))
        try:
            while wanted > 0 and (part := self._content.read1(wanted)):  # type: ignore[attr-defined]
                parts.append(part)
                wanted -= len(part)
        except DAMAGE as error:
            self._damage = error  # The records before it are still good.
        self._buffer = b"".join(parts)
        return len(parts) > 1 or self._damage is not None
