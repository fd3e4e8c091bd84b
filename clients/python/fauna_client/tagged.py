"""Conversion between Python values and the tagged JSON format of Fauna v10.

Note: integers and doubles are distinct FQL types, so 1 and 1.0 are encoded differently. An integer
that needs more than 64 bits is rejected, not rounded, and so is any other value whose conversion
would lose information.
"""

import base64
import enum
import math
import uuid
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any

from fauna_client.template import Template
from fauna_client.values import (
    Document,
    Event,
    EventSource,
    FeedPage,
    LiveResult,
    LiveSnapshot,
    Module,
    Moment,
    Page,
    Reference,
    Result,
    SetCursor,
    StoredUUID,
)
from fauna_client.values.serialization import dataclass_fields, is_dataclass_instance

_INT_BITS = 31
_LONG_BITS = 63
# The types that are refused although they resemble one that is sent, with what to do instead.
_REFUSED: dict[type | tuple[type, ...], str] = {
    Decimal: "FQL has no decimal type, so send an int of the smallest unit, a str or a float",
    (set, frozenset): "an array has an order, so send sorted(value)",
    StoredUUID: "send str(value), and compare it with the field's toString()",
    Template: "pass it to fql() as the value of a placeholder",
    (Page, Event): "send its data",
    (Result, LiveResult): "send its value",
    (FeedPage, LiveSnapshot): "send the values that it contains",
    SetCursor: "pass it to pages(), or send its cursor",
    EventSource: "pass it to feed() or stream(), or send its token",
}


def encode_request(query: str | Template, arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of a request body that describe a query."""
    return {"query": encode_query(query), "arguments": encode_arguments(arguments)}


def encode_query(query: str | Template) -> Any:
    """Return the "query" field of a request body."""
    if isinstance(query, str):
        return query
    if isinstance(query, Template):
        return {"fql": [_encode_piece(piece) for piece in query.pieces]}
    raise TypeError(f"a query must be a string or the result of fql(), not {type(query).__name__}")


def encode_arguments(arguments: Mapping[str, Any]) -> dict[str, Any]:
    """Return the "arguments" field of a request body."""
    return {name: encode(value) for name, value in arguments.items()}


def encode(value: Any) -> Any:  # noqa: C901, PLR0911 - one case for each type
    """Return the tagged form of a value. Raises `ValueError` if it has no FQL equivalent."""
    match value:
        case None | bool() | str():
            return value
        case int():
            return _encode_integer(value)
        case float():
            return {"@double": _encode_double(value)}
        case datetime():
            return {"@time": _encode_time(value)}
        case date():
            return {"@date": value.isoformat()}
        case bytes() | bytearray() | memoryview():
            return {"@bytes": base64.b64encode(value).decode()}
        case Document():
            return _encode_reference(value.reference)
        case Reference():
            return _encode_reference(value)
        case Mapping():
            return _encode_fields(value)
        case Sequence():
            return [encode(element) for element in value]
        case Module():
            return {"@mod": value.name}
        case Moment():
            return {value.tag: value.text}
    return encode(_convert(value))


def decode(value: Any) -> Any:
    """Return the Python value of a tagged form. Raises `ValueError` for an unknown tag."""
    if isinstance(value, list):
        return [decode(element) for element in value]
    if not isinstance(value, dict):
        return value
    if len(value) == 1:
        ((tag, content),) = value.items()
        if tag.startswith("@"):
            decoder = _DECODERS.get(tag)
            if decoder is None:
                raise ValueError(f"the response contains the unknown type tag {tag}")
            return decoder(content)
    return _decode_fields(value)


def _convert(value: Any) -> Any:
    """Return the equivalent of a value for which `encode` has no case, or raise `ValueError`."""
    problem = f"a value of type {type(value).__name__} cannot be sent"
    for kinds, advice in _REFUSED.items():
        if isinstance(value, kinds):
            raise ValueError(f"{problem}; {advice}")  # noqa: TRY004 - one class for all values
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, uuid.UUID):
        return str(value)
    if is_dataclass_instance(value):
        return dataclass_fields(value)
    if hasattr(type(value), "model_dump"):  # a Pydantic model
        return value.model_dump()
    raise ValueError(f"{problem}; convert it to a string, a number, a list or a dictionary")


def _encode_piece(piece: Any) -> Any:
    if isinstance(piece, str):
        return piece
    return _encode_interpolation(piece[0]) if isinstance(piece, tuple) else encode_query(piece)


def _encode_interpolation(value: Any) -> Any:
    """Encode a placeholder's value. A container that holds a template is encoded per element."""
    if isinstance(value, Template):
        return encode_query(value)
    if not _has_template(value):
        return {"value": encode(value)}
    if isinstance(value, Mapping):
        return {"object": {key: _encode_interpolation(element) for key, element in value.items()}}
    return {"array": [_encode_interpolation(element) for element in value]}


def _has_template(value: Any) -> bool:
    match value:
        case Template():
            return True
        case Mapping():
            return any(map(_has_template, value.values()))
        case list() | tuple():
            return any(map(_has_template, value))
    return False


def _encode_integer(value: int) -> dict[str, str]:
    bits = (value if value >= 0 else ~value).bit_length()
    if bits > _LONG_BITS:
        raise ValueError(f"{value} does not fit in 64 bits")
    return {"@int" if bits <= _INT_BITS else "@long": str(int(value))}


def _encode_double(value: float) -> str:
    if math.isfinite(value):
        return repr(float(value))
    return "NaN" if math.isnan(value) else ("Infinity" if value > 0 else "-Infinity")


def _encode_time(value: datetime) -> str:
    if value.utcoffset() is None:
        raise ValueError("a naive datetime cannot be sent; give it a time zone")
    return value.astimezone(UTC).replace(tzinfo=None).isoformat() + "Z"


def _encode_fields(value: Mapping[str, Any]) -> dict[str, Any]:
    if not all(isinstance(key, str) for key in value):
        raise ValueError("the keys of an object must be strings")
    encoded = {key: encode(element) for key, element in value.items()}
    return {"@object": encoded} if any(key.startswith("@") for key in encoded) else encoded


def _encode_reference(value: Reference[str, Any]) -> dict[str, Any]:
    key, text = ("name", value.name) if value.id is None else ("id", value.id)
    return {"@ref": {key: text, "coll": {"@mod": value.coll}}}


def _decode_fields(value: dict[str, Any]) -> dict[str, Any]:
    return {key: decode(element) for key, element in value.items()}


def _decode_time(text: str) -> datetime | Moment:
    fraction = text.partition(".")[2].rstrip("Z")
    try:
        if len(fraction) <= 6:
            return datetime.fromisoformat(text)
    except ValueError:
        pass
    return Moment("@time", text)


def _decode_date(text: str) -> date | Moment:
    try:
        return date.fromisoformat(text)
    except ValueError:
        return Moment("@date", text)


def _decode_document(content: dict[str, Any]) -> Document:
    fields = decode(content)  # `content` is an `@object` if the name of a field starts with @
    coll = fields.pop("coll")
    ttl = fields.get("ttl")
    if isinstance(ttl, datetime | Moment):
        del fields["ttl"]
    else:
        ttl = None
    key = "id" if "id" in fields else "name"
    identifier = {key: fields.pop(key)}
    return Document(coll=coll.name, ts=fields.pop("ts"), ttl=ttl, fields=fields, **identifier)


def _decode_reference(content: dict[str, Any]) -> Reference:
    return Reference(
        coll=decode(content["coll"]).name,
        id=content.get("id"),
        name=content.get("name"),
        exists=content.get("exists", True),
        cause=content.get("cause", ""),
    )


def _decode_set(content: Any) -> Page | SetCursor:
    if isinstance(content, str):
        return SetCursor(content)
    return Page(decode(content["data"]), content.get("after"))


_DECODERS: dict[str, Callable[[Any], Any]] = {
    "@int": int,
    "@long": int,
    "@double": float,
    "@time": _decode_time,
    "@date": _decode_date,
    "@bytes": base64.b64decode,
    "@uuid": StoredUUID,
    "@mod": Module,
    "@object": _decode_fields,
    "@doc": _decode_document,
    "@ref": _decode_reference,
    "@set": _decode_set,
    "@stream": EventSource,
}
