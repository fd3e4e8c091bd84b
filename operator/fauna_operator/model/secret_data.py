"""The contents of Kubernetes Secrets."""

from base64 import b64decode
from collections.abc import Mapping
from typing import Any


def secret_data(secret: Mapping[str, Any]) -> dict[str, bytes]:
    """Return the base64-decoded entries of a Secret, given as the API server returns it."""
    return {key: b64decode(value) for key, value in (secret.get("data") or {}).items()}
