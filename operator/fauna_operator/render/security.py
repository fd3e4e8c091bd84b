"""Security contexts that satisfy the "restricted" Pod Security Standard.

Every pod that the operator creates starts from them; see `customize.py`. They are part of the
member template hash, so a change here restarts the members of every cluster.
"""

from typing import Any

USER_ID = 65532  # the image's user, and the group that owns the volumes


def pod_security_context() -> dict[str, Any]:
    """Return the `securityContext` of a pod."""
    return {
        "runAsNonRoot": True,
        "runAsUser": USER_ID,
        "runAsGroup": USER_ID,
        "fsGroup": USER_ID,
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    }


def container_security_context() -> dict[str, Any]:
    """Return the `securityContext` of a container."""
    return {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }
