"""The types of raw Kubernetes objects, and the contents of Secrets."""

from base64 import b64decode
from collections.abc import Mapping
from typing import Any

Object = Mapping[str, Any]  # an object, or a part of one, that is only read
Manifest = dict[str, Any]  # an object, or a part of one, that is being built or sent
Key = tuple[str, str]  # the namespace and the name of an object
Labels = Mapping[str, str]
ANY_LABELS: Labels = {}  # selects every object


def secret_data(secret: Object) -> dict[str, bytes]:
    """Return the base64-decoded entries of a Secret, given as the API server returns it."""
    return {key: b64decode(value) for key, value in (secret.get("data") or {}).items()}


def decimal(text: str) -> int | None:
    """Return the number in a label, an annotation or a ConfigMap, or None unless it fits an int64.

    >>> decimal("12"), decimal("-1"), decimal("9" * 19)
    (12, None, None)
    """
    return int(text) if text.isdecimal() and len(text) <= 18 else None
