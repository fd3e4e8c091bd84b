"""The recorded costs of the operations, and their comparison with a new measurement."""

import re
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path

import msgspec
import yaml

from support.cost.measurement import Profile

TOLERANCE = 0.03
HOW_TO_UPDATE = (
    "If the change is intended, run `make costs REASON='why the cost has changed'` and commit the "
    "result. A fall must be recorded too, so that a later change cannot use it up."
)
_HEADER = """\
# The work that one operation causes, summed over all threads and processes. test_costs.py fails if
# a count differs by more than 3 %. Update this file with `make costs REASON='...'`.
"""
_PRODUCT_FILE = re.compile(r"(?:.*/)?(?:faunadb|fauna_operator)/(\w+).*")
_DETAILS_MAX = 8


class Cost(msgspec.Struct):
    """The cost of one operation. Only `counts` is compared; the rest explains a difference."""

    reason: str  # for the last change
    counts: dict[str, int | float]  # An integer stays one, so that a rewrite keeps its line.
    bytecodes_by_package: dict[str, int]


class Baseline(msgspec.Struct):
    """The recorded costs by operation."""

    operations: dict[str, Cost]


def read_baseline(path: Path) -> Baseline:
    return msgspec.yaml.decode(path.read_bytes(), type=Baseline)


def write_baseline(path: Path, baseline: Baseline) -> None:
    text = yaml.safe_dump(
        msgspec.to_builtins(baseline), sort_keys=False, default_flow_style=None, width=200
    )
    path.write_text(_HEADER + text)


def summarize(profile: Profile, reason: str = "") -> Cost:
    counts: dict[str, float] = defaultdict(float)
    packages: dict[str, float] = defaultdict(float)
    for key, count in profile.items():
        kind, _, detail = key.partition(" ")
        counts[kind] += count
        if kind == "bytecodes":
            packages[_package(detail)] += count
    return Cost(
        reason,
        {kind: round(n) if n >= 1000 else round(n, 3) for kind, n in sorted(counts.items())},
        {package: round(count) for package, count in sorted(packages.items()) if count >= 1},
    )


def updated(baseline: Baseline, profiles: Mapping[str, Profile], reason: str) -> Baseline:
    """Record the operations that are new or outside the tolerance, with `reason`.

    The others keep their counts, so that small rises add up until they need a reason of their own.
    """
    operations = {}
    for name, profile in profiles.items():
        old, new = baseline.operations.get(name), summarize(profile, reason)
        operations[name] = old if old and not _changed_kinds(old, new) else new
    return Baseline(operations)


def describe_change(old: Cost, profile: Profile) -> str:
    """Return a report of the counts that are outside the tolerance, or "" if there are none."""
    new, lines = summarize(profile), []
    for kind in _changed_kinds(old, new):
        before, after = old.counts.get(kind, 0), new.counts.get(kind, 0)
        share = f" ({after / before - 1:+.1%})" if before else ""
        lines.append(
            f"{kind} {'rose' if after > before else 'fell'} from {before} to {after}{share}"
        )
        details = {
            key.partition(" ")[2]: count
            for key, count in profile.items()
            if key.startswith(f"{kind} ")
        }
        if kind == "bytecodes":
            lines += _describe_bytecodes(old, new, details)
        else:
            lines += _largest(details)
    return "\n".join(lines)


def _changed_kinds(old: Cost, new: Cost) -> list[str]:
    return [
        kind
        for kind in sorted({*old.counts, *new.counts})
        if abs(new.counts.get(kind, 0) - old.counts.get(kind, 0))
        > TOLERANCE * old.counts.get(kind, 0)
    ]


def _describe_bytecodes(old: Cost, new: Cost, functions: Mapping[str, float]) -> list[str]:
    before, after = old.bytecodes_by_package, new.bytecodes_by_package
    changes = {name: after.get(name, 0) - before.get(name, 0) for name in sorted({*before, *after})}
    package = max(changes, key=lambda name: abs(changes[name]))
    return [
        "  by package: " + ", ".join(f"{name} {n:+}" for name, n in changes.items() if n),
        f"  the most expensive functions in {package}:",
        *_largest({name: n for name, n in functions.items() if _package(name) == package}),
    ]


def _largest(counts: Mapping[str, float]) -> list[str]:
    names = sorted(counts, key=counts.__getitem__, reverse=True)[:_DETAILS_MAX]
    return [f"{counts[name]:12.2f}  {name}" for name in names]


def _package(function: str) -> str:
    """Return the product's top-level package or module that contains "path:name", or "other"."""
    match = _PRODUCT_FILE.fullmatch(function)
    return match[1] if match else "other"
