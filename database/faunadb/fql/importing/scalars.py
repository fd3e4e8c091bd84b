"""The conversion of one value to a field's type, and the reason if there is none.

Every conversion of an import ends here, whatever the format of the file, and whether the type comes
from the schema, from `--type` or from a guess. A value is converted through its text, so `7` in
JSON gives the same result as the cell `7`. A conversion that would lose a digit fails.
"""

import hashlib
import math
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any, get_args

import msgspec

from faunadb.fql.importing.expected import Expected
from faunadb.fql.importing.messages import DateOrder, DecimalMark
from faunadb.fql.importing.notations import (
    BOOLEANS,
    MISSING,
    TimeReader,
    is_rounded,
    is_shortened,
    plain_number,
)
from faunadb.fql.wire.tagged import SCALAR_DECODERS, InvalidValue
from faunadb.model.times import format_date, format_time
from faunadb.model.values import LONG_MAX, Date, Ref, Time, Uuid, Value

KEEP_DIGITS = "To keep every digit, set the field's type to String, or quote the number in JSON."
CUT_OFF = "A spreadsheet may have cut off its digits. Format the column as text there."
_UUID = re.compile(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
# From here on, a spreadsheet shows and saves an integer with an exponent and only six digits.
_SHORTENED_MIN = 10**11


class Spelled(float):
    """A JSON number that `repr` would write differently, such as `1.10`. It is never stored."""

    text: str


def _json_number(text: str) -> float:
    if repr(number := float(text)) != text:
        number = Spelled(text)
        number.text = text
    return number


decode_json = msgspec.json.Decoder(float_hook=_json_number).decode


def _decode_long(text: str) -> int:
    """Return a plain integer, because the stored form does not mark a small Long."""
    value = SCALAR_DECODERS["@long"](text)
    assert isinstance(value, int)
    return int(value)


def _decode_uuid(text: str) -> Uuid:
    if _UUID.fullmatch(text) is None:
        raise InvalidValue("invalid UUID")
    return Uuid(bytes.fromhex(text.replace("-", "")))


TAGS: dict[str, Callable[[str], Any]] = {
    **{tag: decode for tag, decode in SCALAR_DECODERS.items() if tag != "@mod"},
    "@long": _decode_long,
    "@uuid": _decode_uuid,
}


def parse_tagged(tag: str, text: str) -> Value:
    """Return the value of a tagged scalar, or None if `text` is invalid."""
    try:
        value: Value = TAGS[tag](text)
    except InvalidValue:
        return None
    return value


def value_text(value: Value) -> str:
    """Return a value as a CSV file would have it."""
    match value:
        case str():
            return value
        case Spelled() | Uuid():
            return value.text
        case Time():
            return format_time(value)
        case Date():
            return format_date(value)
        case Ref():
            return str(value.id)
        case float() if not math.isfinite(value):
            return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    return msgspec.json.encode(value, enc_hook=_encodable).decode()


def _encodable(value: Value) -> str | msgspec.Raw:
    return msgspec.Raw(value.text) if isinstance(value, Spelled) else value_text(value)


def id_of_key(key: Value) -> int:
    """Return the document ID for a MongoDB `_id`: a whole number itself, and otherwise a hash.

    >>> id_of_key(17), id_of_key(17.0), id_of_key("17") == 17
    (17, 17, False)
    """
    if type(key) is float and key.is_integer():
        key = int(key)
    if type(key) is int and 0 <= key <= LONG_MAX:
        return key
    text = msgspec.json.encode(key, enc_hook=value_text)
    return int.from_bytes(hashlib.sha256(text).digest()[:8]) >> 1


class ScalarReader:
    """Reads text as a value of one type, in one notation."""

    def __init__(self, expected: Expected, decimal: DecimalMark, times: TimeReader) -> None:
        self._expected = expected
        self._decimal = decimal
        self._times = times
        self._literals = {value_text(each): each for each in expected.literals}
        # Bound methods would form a cycle, and keep the reader until a garbage collection.
        steps: dict[Callable[[ScalarReader, str], Value], object] = {
            ScalarReader._literal: expected.literals,
            ScalarReader._reference: len(expected.collections) == 1,
            ScalarReader._number: expected.has_numbers,
            ScalarReader._boolean: "Boolean" in expected.scalars,
            ScalarReader._time: expected.has_times,
            ScalarReader._uuid: "UUID" in expected.scalars,
            ScalarReader._bytes: "Bytes" in expected.scalars,
        }
        self._steps = [step for step, applies in steps.items() if applies]

    def read(self, text: str) -> Value:
        """Return the value of a text without surrounding spaces, or None if it has another type.

        The result is a string only if the type has that literal.
        """
        for step in self._steps:
            if (value := step(self, text)) is not None:
                return value
        return None

    def _literal(self, text: str) -> Value:
        return self._literals.get(text)

    def _boolean(self, text: str) -> bool | None:
        return BOOLEANS.get(text.lower())

    def _uuid(self, text: str) -> Value:
        return parse_tagged("@uuid", text)

    def _bytes(self, text: str) -> Value:
        is_missing = text and text.lower() in MISSING  # "NULL" is valid Base64.
        return None if is_missing else parse_tagged("@bytes", text)

    def _reference(self, text: str) -> Ref | None:
        plain = plain_number(text, self._decimal)
        doc_id = None if plain is None else _integer(plain, LONG_MAX)
        (coll,) = self._expected.collections
        return None if doc_id is None or doc_id < 0 else Ref(coll, doc_id)

    def _number(self, text: str) -> int | float | None:
        expected = self._expected
        if expected.integer_max and len(text) < 10 and text.isdecimal() and text.isascii():
            return int(text)  # Nine digits always fit.
        if (plain := plain_number(text, self._decimal)) is None:
            return None
        if expected.integer_max and (not expected.has_doubles or plain.lstrip("+-").isdecimal()):
            integer = _integer(plain, expected.integer_max)
            if integer is not None:
                return integer
        if expected.integer_max and "E" in plain and is_shortened(plain):
            return None
        return float(plain) if expected.has_doubles and not is_rounded(plain) else None

    def _time(self, text: str) -> Time | Date | None:
        if "Date" not in self._expected.scalars:
            return self._times.read_time(text)
        found = self._times.read(text)
        is_admitted = isinstance(found, Date) or "Time" in self._expected.scalars
        return found if is_admitted else self._times.read_midnight(text)

    def remedy(self, text: str) -> str:
        """Return why `read` has refused a text, and the option that would change that."""
        expected = self._expected
        if expected.has_numbers:
            return self._number_remedy(text)
        if expected.has_times:
            return self._time_remedy(text)
        remedies = {
            "Write true or false.": "Boolean" in expected.scalars,
            "Write a reference as the ID of its document.": len(expected.collections) == 1,
            "The field can refer to several collections. Pass --type.": expected.collections,
            "Write an array or an object as JSON.": expected.arrays or expected.objects,
        }
        return next(filter(remedies.get, remedies), "Correct the value, or the type of the field.")

    def _number_remedy(self, text: str) -> str:
        options = [
            f"If {value_text(number)} is meant, pass --decimal '{mark}'."
            for mark in get_args(DecimalMark)
            if mark and (number := ScalarReader(self._expected, mark, self._times).read(text))
        ]
        if (plain := plain_number(text, self._decimal)) is None:
            return " ".join(options) or (
                "Remove units and other text. If a cell means no value, pass it with --missing."
            )
        if self._expected.has_doubles and is_shortened(plain):
            return f"{CUT_OFF} If it is a measurement, set the field's type to Double."
        if self._expected.has_doubles:
            return f"A Double would round it. {KEEP_DIGITS}"
        if (exact := Decimal(plain)) != exact.to_integral_value():
            return " ".join(["It is not a whole number.", *options])
        if abs(exact) <= self._expected.integer_max:
            return CUT_OFF
        return "It is out of range. Set the field's type to Long or String."

    def _time_remedy(self, text: str) -> str:
        if self._times.read(text) is not None:
            return "It has a time of day. Set the field's type to Time, or check --time-zone."
        if orders := [each for each in get_args(DateOrder) if TimeReader(order=each).read(text)]:
            return f"Pass the order of its day, month and year: --date-order {' or '.join(orders)}."
        if plain_number(text, "."):
            return (
                "For a Unix time, pass --time-format seconds or milliseconds. For the day number "
                "of a spreadsheet, format the column as a date there."
            )
        return "If it is a valid date, pass its notation, as in --time-format '%d/%m/%Y %H:%M'."


def _integer(plain: str, maximum: int) -> int | None:
    """Return a number in Python's notation if it is whole and in range, as `12.0` is."""
    exact = Decimal(plain)
    if not -maximum - 1 <= exact <= maximum or (integer := int(exact)) != exact:
        return None
    lacks_digits = abs(integer) >= _SHORTENED_MIN and int(exact.as_tuple().exponent) > 0
    return None if lacks_digits else integer
