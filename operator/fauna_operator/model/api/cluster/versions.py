"""The versions of the members that the operator and the plugin support.

The policy is in `docs/reference/versioning.md`.
"""

import re

from fauna_operator.model.api.cluster.status import ClusterStatus

_RELEASE = re.compile(r"([0-9]{1,9})\.([0-9]{1,9})\.[0-9]{1,9}")
_FEATURE_LEVELS = {"0.1": 1, "0.2": 1, "0.3": 1, "0.4": 2, "0.5": 3, "0.6": 4}


def released_level(image: str) -> int:
    """Return the feature level of the earlier release that an image's tag names, or 0 if none.

    >>> [released_level(each) for each in ("faunadb:0.5.1", "r:5000/db:v0.6.0-eu", "faunadb:main")]
    [3, 4, 0]
    """
    found = _RELEASE.match(image.rpartition(":")[2].removeprefix("v"))
    return _FEATURE_LEVELS.get(f"{found[1]}.{found[2]}", 0) if found else 0


def unsupported_versions(status: ClusterStatus, own: str, minors_ahead: int = 0) -> list[str]:
    """Return the members' versions that a program of version `own` does not support, sorted.

    It supports the previous minor version, its own, and `minors_ahead` later ones. A version that
    is unknown, or is not of the form 1.2.3, counts as supported.
    """
    if (found := _RELEASE.match(own)) is None:
        return []
    major = int(found[1])
    minor = int(found[2])
    releases = (_RELEASE.match(each.get("version", "")) for each in status.get("members") or ())
    return sorted(
        {
            each[0]
            for each in filter(None, releases)
            if int(each[1]) != major or not -1 <= int(each[2]) - minor <= minors_ahead
        }
    )
