"""The field types that several kinds share, and the reading and writing of a stored status.

The operator's bookkeeping is stored in `status.internal`, so that it shares the compare-and-set of
the status without becoming a part of the API. A Struct marks such a field as `INTERNAL`. `as_json`
moves it there, and `decode_status` moves it back.
"""

from collections.abc import Mapping
from functools import cache
from typing import Annotated, Any, TypedDict, get_args

import msgspec

from fauna_operator.model.api.markers import INTERNAL, REQUIRED, Keywords, Length, Pattern, Rule
from fauna_operator.model.enums import AnyReason, ConditionStatus
from fauna_operator.model.objects import Manifest, Object

Int32 = Annotated[int, Keywords(format="int32")]
Int64 = Annotated[int, Keywords(format="int64")]
Time = Annotated[str, Keywords(format="date-time")]  # RFC 3339
_DURATION = "^([0-9]{1,6}(h|m|s|ms))+$"  # with more digits, `duration()` could overflow in CEL
Duration = Annotated[
    str,
    Length(max=20),
    Pattern(_DURATION),
    Rule(
        f"self.matches('{_DURATION}')",
        "use the units h, m, s and ms, such as 1h30m, or 168h for 7 days",
    ),
]
Quantity = Annotated[
    str, Length(max=32), Rule("isQuantity(self)", "must be a quantity, such as 512Mi or 20Gi")
]
CronExpression = Annotated[
    str,
    Length(max=128),
    Pattern(r"^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|\S+( +\S+){4})$"),
]
ObjectName = Annotated[str, Pattern("^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"), Length(max=253)]
ObjectNameOrEmpty = Annotated[str, Length(max=253), Pattern("^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$")]
DnsLabel = Annotated[str, Pattern("^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")]
ClusterId = Annotated[str, Pattern("^[0-9a-f]{32}$")]
NamespaceUid = Annotated[
    str, Length(max=36), Pattern("^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")
]
BackupId = Annotated[str, Length(min=1, max=100), Pattern("^[A-Za-z0-9][-A-Za-z0-9._]*$")]
Sha256 = Annotated[str, Length(max=64), Pattern("^[0-9a-f]{64}$")]
TargetTime = Annotated[
    str,
    Length(max=48),
    Pattern(r"^(latest|(cluster:)?\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d))$"),
]


def duration_range(least: str, most: str) -> Rule:
    """Return the inclusive bounds of a `Duration`."""
    return Rule(
        f"!self.matches('{_DURATION}')"
        f" || (duration(self) >= duration('{least}') && duration(self) <= duration('{most}'))",
        f"must be from {least} to {most}",
    )


def duration_min(least: str) -> Rule:
    """Return the inclusive lower bound of a `Duration`."""
    return Rule(
        f"!self.matches('{_DURATION}') || duration(self) >= duration('{least}')",
        f"must be at least {least}",
    )


def quantity_min(least: str, why: str = "") -> Rule:
    """Return the inclusive lower bound of a `Quantity`. `why` completes the message."""
    return Rule(
        f"!isQuantity(self) || !quantity(self).isLessThan(quantity('{least}'))",
        f"must be at least {least}" + (f", because {why}" if why else ""),
    )


class ClusterRef(msgspec.Struct, frozen=True):
    """A reference to a FaunaCluster in the same namespace."""

    name: Annotated[DnsLabel, Length(min=1, max=40)]
    """The name of a FaunaCluster in the same namespace."""


class Condition(TypedDict, total=False):
    """An entry of `status.conditions`."""

    type: Annotated[str, REQUIRED]
    """The type of the condition."""

    status: Annotated[ConditionStatus, REQUIRED]
    """Whether the condition holds."""

    reason: AnyReason
    """A machine-readable reason for the condition's status."""

    message: str
    """A human-readable explanation of the condition's status."""

    observedGeneration: Int64
    """The `metadata.generation` for which the condition was set."""

    lastTransitionTime: Time
    """The time when the condition's status last changed."""


def has_foreign_status(resource: Object) -> bool:
    """Return whether a resource's status was written for another UID, and then restored onto it.

    Such a status describes the original, which may still exist. Nothing must act on it.
    """
    observed_uid = _flattened(resource.get("status")).get("observedUID")
    return bool(observed_uid) and observed_uid != resource["metadata"]["uid"]


def decode_status[S: msgspec.Struct](status: Mapping[str, Any] | None, kind: type[S]) -> S:
    """Decode a stored status. Raises `msgspec.ValidationError` if it is malformed."""
    return msgspec.convert(_flattened(status), kind)


def stored_status[S: msgspec.Struct](resource: Object, kind: type[S]) -> S:
    """Decode the status of a resource, with the default in place of each malformed field.

    It is for code that reads the resources of another controller, and must not fail on one of them.
    """
    return decode_leniently(_flattened(resource.get("status")), kind, {})


def decode_leniently[S: msgspec.Struct](fields: Object, kind: type[S], fallback: Object) -> S:
    """Decode the well-formed `fields`. `fallback` has a value for each field without a default."""
    try:
        return msgspec.convert(fields, kind)
    except msgspec.ValidationError:
        valid = {k: value for k, value in fields.items() if _decodes({**fallback, k: value}, kind)}
        return msgspec.convert({**fallback, **valid}, kind)


def _flattened(status: Mapping[str, Any] | None) -> Object:
    return {**(status.get("internal") or {}), **status} if status else {}


def _decodes(fields: Object, kind: type[msgspec.Struct]) -> bool:
    try:
        msgspec.convert(fields, kind)
    except msgspec.ValidationError:
        return False
    return True


def as_json(status: msgspec.Struct) -> Manifest:
    """Return a status in its stored form, with lists for tuples so that the two compare equal."""
    fields = msgspec.json.decode(msgspec.json.encode(status), type=Manifest)
    internal = {key: fields.pop(key) for key in _internal_keys(type(status)) if key in fields}
    return {**fields, "internal": internal} if internal else fields


@cache
def _internal_keys(kind: type[msgspec.Struct]) -> tuple[str, ...]:
    fields = msgspec.structs.fields(kind)
    return tuple(field.encode_name for field in fields if INTERNAL in get_args(field.type))
