"""The interpretation of a ResourceQuota's refusal of a pod that is to replace another.

The API server checks quotas after all other admission, and counts the old pod as well. Its message
has the figures of each exceeded resource, so the operator needs no permission to read quotas.

Note: the message covers only the first quota that is exceeded, and does not give its scopes.
"""

import re
from fractions import Fraction

from fauna_operator.model.api.units import quantity
from fauna_operator.model.objects import Object
from fauna_operator.model.problems import QUOTA_EXCEEDED

FIGURES = re.compile(r"requested: (\S+), used: (\S+), limited: (\S+)")


def is_resolved_by_deleting(pod: Object, refusal: str) -> bool:
    """Return whether a refusal is that of a quota which has room once `pod` is gone."""
    if QUOTA_EXCEEDED not in refusal or (figures := FIGURES.search(refusal)) is None:
        return False
    requested, used, limited = (
        {name: quantity(amount) for name, amount in re.findall(r"([^,=]+)=([^,]+)", group)}
        for group in figures.groups()
    )
    return all(
        used.get(name, 0) - _usage(pod["spec"], name) + requested.get(name, 0) <= limit
        for name, limit in limited.items()
    )


def _usage(spec: Object, name: str) -> Fraction:
    """Return what a pod is charged for a quota's resource, such as `limits.cpu` or `memory`."""
    if name in ("pods", "count/pods"):
        return Fraction(1)
    part = "limits" if name.startswith("limits.") else "requests"
    resource = name.removeprefix(f"{part}.")

    def amount(holder: Object) -> Fraction:
        return quantity(str(holder.get("resources", {}).get(part, {}).get(resource, 0)))

    sidecars = peak = Fraction(0)
    for container in spec.get("initContainers", ()):
        peak = max(peak, sidecars + amount(container))
        if container.get("restartPolicy") == "Always":
            sidecars += amount(container)
    total = amount(spec) or max(peak, sidecars + sum(map(amount, spec["containers"])))
    return total + quantity(str(spec.get("overhead", {}).get(resource, 0)))
