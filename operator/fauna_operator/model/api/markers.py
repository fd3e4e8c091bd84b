"""The markers that add validation to the generated CRDs, and the declaration of a kind.

A marker goes into the `Annotated` type of a field, or into `@marked` to apply wherever a class is
used. Only the API server enforces markers. Decoding ignores them, so a stricter rule never makes a
stored object unreadable.

Without a marker, a field that has no default is required. The default of a field in a spec is also
its default in the CRD, unless it is None. The fields of a status have no defaults in the CRD.
"""

from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto
from typing import Any, Literal


@dataclass(frozen=True)
class Length:
    """The inclusive bounds on the characters of a string, or the entries of a list or a map."""

    _: KW_ONLY
    min: int | None = None
    max: int | None = None


@dataclass(frozen=True)
class Range:
    """The inclusive bounds of an integer."""

    _: KW_ONLY
    min: int | None = None
    max: int | None = None


@dataclass(frozen=True)
class Pattern:
    """A regular expression, in RE2 syntax, that a string must match."""

    expression: str


@dataclass(frozen=True)
class Rule:
    """A CEL expression that must be true, and the message with which a violation is rejected."""

    expression: str
    message: str


@dataclass(frozen=True)
class DecodedAs:
    """The type that describes a value that is kept in its JSON form until it is needed."""

    type: type


class Keywords:
    """OpenAPI keywords, such as `format`, that are copied into the schema as they are."""

    def __init__(self, **keywords: Any) -> None:
        self.keywords = keywords


class OneOf(Keywords):
    """The values that a string may have. Unlike a `Literal`, it does not restrict decoding."""

    def __init__(self, *values: str) -> None:
        super().__init__(enum=list(values))


class KeyedBy(Keywords):
    """The field that identifies the entries of a list. It must be unique."""

    def __init__(self, key: str) -> None:
        super().__init__(**{"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [key]})


class Flag(Enum):
    """The markers that have no arguments."""

    REQUIRED = auto()  # the CRD requires the field, although the class does not
    OPTIONAL = auto()  # the CRD neither requires the field nor fills in a default
    UNIQUE = auto()  # the list has no duplicates
    UNVALIDATED = auto()  # the CRD accepts any fields for a class, or any string for an enum
    INTERNAL = auto()  # the field of a status is stored under `status.internal`
    RESOLVED = auto()  # the CRD lacks the field, which the operator fills in from a reference


REQUIRED, OPTIONAL, UNIQUE, UNVALIDATED, INTERNAL, RESOLVED = Flag

Marker = Length | Range | Pattern | Rule | DecodedAs | Keywords | Flag
_ATTRIBUTE = "__markers__"


def marked[T: type](*markers: Marker) -> Callable[[T], T]:
    """Return a class decorator that applies `markers` to every use of the class."""

    def register(cls: T) -> T:
        setattr(cls, _ATTRIBUTE, markers)
        return cls

    return register


def class_markers(annotation: object) -> tuple[Marker, ...]:
    """Return the markers of `@marked` if `annotation` is such a class. They are not inherited."""
    return vars(annotation).get(_ATTRIBUTE, ()) if isinstance(annotation, type) else ()


@dataclass(frozen=True)
class Column:
    """A column of `kubectl get`. A `wide` one is shown only with `-o wide`."""

    name: str
    json_path: str
    type: Literal["string", "integer", "boolean", "date"] = "string"
    wide: bool = False


@dataclass(frozen=True, kw_only=True)
class Scale:
    """The JSON paths of the fields that `kubectl scale` and autoscalers use."""

    spec_replicas: str
    status_replicas: str
    label_selector: str


@dataclass(frozen=True, kw_only=True)
class CustomResource:
    """A namespaced kind with a status subresource. `rules` apply to the whole object.

    The first paragraph of the docstring of `spec` and of `status` is the description of that field.
    """

    kind: str
    short_name: str
    description: str
    spec: object  # a type, possibly `Annotated`
    status: type
    rules: tuple[Rule, ...]
    columns: tuple[Column, ...]
    scale: Scale | None = None

    @property
    def plural(self) -> str:
        """The name of the resource in URLs and in RBAC rules."""
        return f"{self.kind.lower()}s"
