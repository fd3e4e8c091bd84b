"""The FQL values without parts that need a class of their own."""

import uuid
from dataclasses import dataclass

from fauna_client.values.serialization import Serializable


@dataclass(frozen=True)
class Module(Serializable):
    """An FQL module, such as a collection. It can be passed as a query argument."""

    name: str


@dataclass(frozen=True)
class Moment(Serializable):
    """A time or date that `datetime` cannot represent (nanoseconds, a year after 9999), as text."""

    tag: str  # "@time" or "@date"
    text: str

    _JSON_TYPE = "string"

    def __str__(self) -> str:
        return self.text

    def _to_json(self) -> str:
        return self.text


class StoredUUID(uuid.UUID):
    """A value of the FQL type UUID, which only an import creates and no request can contain.

    Other UUIDs are sent as strings. This one is refused, because a string would not equal it in a
    filter, and would change the type of its field in a write.
    """

    __slots__ = ()
