"""Conversion of the client's values to JSON, for the module `json` and for Pydantic.

The client does not depend on Pydantic. It imports `pydantic_core` only in methods that Pydantic
calls.
"""

import base64
import dataclasses
import functools
import uuid
from collections.abc import Callable
from datetime import date
from typing import Any


class Serializable:
    """A value that Pydantic converts only for JSON.

    `model_dump()` keeps the value itself, so that a query does not receive a plain object in place
    of a reference or a time.
    """

    _JSON_TYPE = "object"  # in JSON Schema

    def _to_json(self) -> Any:
        """Return the value as a string or a dictionary, whose values may need conversion too."""
        return dict(vars(self))

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: Any) -> Any:
        """Accept only instances, so that the body of a request cannot create one."""
        from pydantic_core import core_schema  # noqa: PLC0415

        return core_schema.is_instance_schema(cls)

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: Any, handler: Any) -> dict[str, Any]:
        return {"type": cls._JSON_TYPE}

    @property
    def __pydantic_serializer__(self) -> Any:
        """The serializer, which Pydantic finds even if the value is declared as `Any`."""
        try:
            return _pydantic_serializer()
        except ImportError as error:  # `inspect.getmembers` reads every attribute.
            raise AttributeError("Pydantic is not installed") from error


def json_default(value: Any) -> Any:
    """Convert the values in a result for `json.dumps(result, default=json_default)`.

    Times and dates become ISO 8601 strings, and bytes become Base64. Raises `TypeError` for a value
    that has no JSON form.
    """
    match value:
        case Serializable():
            return value._to_json()  # noqa: SLF001 - defined in this module
        case date():
            return value.isoformat()
        case uuid.UUID():
            return str(value)
        case bytes():
            return base64.b64encode(value).decode()
    if is_dataclass_instance(value):
        return dataclass_fields(value)
    raise TypeError(f"a value of type {type(value).__name__} cannot be converted to JSON")


def is_dataclass_instance(value: Any) -> bool:
    return dataclasses.is_dataclass(value) and not isinstance(value, type)


def dataclass_fields(value: Any) -> dict[str, Any]:
    """Return the fields of a dataclass. Unlike `asdict`, this leaves their values unchanged."""
    return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}


@functools.cache
def _pydantic_serializer() -> Any:
    from pydantic_core import SchemaSerializer, core_schema  # noqa: PLC0415

    def serialize(value: Serializable, serialize_parts: Callable[[Any], Any]) -> Any:
        return serialize_parts(json_default(value))  # This applies `include` and `exclude`.

    # Outside JSON, this schema returns the value itself. A plain `any_schema` would look up
    # `__pydantic_serializer__` again, and never end.
    unchanged = core_schema.any_schema(serialization=core_schema.to_string_ser_schema())
    for_json = core_schema.wrap_serializer_function_ser_schema(
        serialize, schema=core_schema.any_schema(), when_used="json"
    )
    return SchemaSerializer(core_schema.nullable_schema(unchanged, serialization=for_json))
