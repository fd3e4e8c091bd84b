"""The generation of calls of every built-in, from the product's own declarations."""

import re
from collections.abc import Iterator, Mapping, Sequence

from faunadb.fql.runtime.registry import DECLARATIONS, parse_signature

Slots = Sequence[Sequence[str]]  # the code of the samples for `v0`, `v1` and so on


def member_uses(owner: str, samples: Mapping[str, Sequence[str]]) -> Iterator[tuple[str, Slots]]:
    """Yield an expression and its slots for every overload of every member of `owner`.

    `samples` has an entry for each parameter type and for each owner of methods.
    """
    receivers = samples[owner.removesuffix("#")] if owner.endswith("#") else [owner or "FQL"]
    for name, declaration in DECLARATIONS[owner].items():
        for signature in declaration.types:
            if not signature.startswith("("):
                yield f"v0.{name}", [receivers]
                continue
            kinds = [parameter.type for parameter in parse_signature(signature).parameters]
            slots = [samples[re.sub(r"F\d", "Function", kind)] for kind in kinds]
            listed = ", ".join(f"v{n + 1}" for n in range(len(slots)))
            call = {"()": f"v0({listed})", "[]": f"v0[{listed}]"}.get(name, f"v0.{name}({listed})")
            yield call, [receivers, *slots]


def combinations(slots: Slots) -> list[list[str]]:
    """Combine each sample with the first ones of the other slots, and with those beside it."""
    rows = [[slot[n % len(slot)] for slot in slots] for n in range(max(map(len, slots), default=1))]
    for position, slot in enumerate(slots):
        rows += [[*rows[0][:position], sample, *rows[0][position + 1 :]] for sample in slot]
    return rows
