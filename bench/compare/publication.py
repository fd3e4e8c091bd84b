"""The conditions under which results may appear in the README and the manual.

They must cover every part, each measured on an unmodified checkout and an otherwise idle machine.
"""

import statistics
from collections.abc import Iterator

from bench.compare.parts import BASELINE, PARTS
from bench.compare.results import MODIFIED, Part, Results

OTHER_CORES_MAX = 0.25  # as the mean of a part's measurements
RUN_S_MIN = 3.0  # shorter samples are dominated by checkpoints and other periodic work


def objections(parts: Results) -> dict[str, list[str]]:
    """Return the reasons against publishing the results, by the part that must run again."""
    found = {name: ["it has not run"] for name in PARTS}
    for name in found.keys() & parts.keys():
        found[name] = list(_objections(parts[name]))
    return {name: reasons for name, reasons in found.items() if reasons}


def explain(found: dict[str, list[str]]) -> str:
    """Return a message that lists the result of `objections`, and the command that resolves it."""
    lines = [f"  {name}: {reason}" for name, reasons in found.items() for reason in reasons]
    remedy = "Commit any changes, stop other programs, and repeat these parts:"
    command = f'  make bench ARGS="{" ".join(found)}"'
    return "\n".join(["The results cannot be published:", *lines, remedy, command])


def other_cores(part: Part) -> float:
    """Return the mean number of cores that other programs used during a part's measurements."""
    return statistics.fmean([run["other_cores"] for run in part["runs"]] or [0])


def _objections(part: Part) -> Iterator[str]:
    if part["versions"]["faunadb"].endswith(MODIFIED):
        yield "the checkout had uncommitted changes, or changed during the run"
    if not part["is_finished"]:
        yield "it was interrupted"
    for failure in part["failures"]:
        if failure["system"] != BASELINE:  # which the manual does not show
            yield f"the session of {failure['system']} failed: {failure['error']}"
    if part["seconds"] < RUN_S_MIN:
        yield f"each measurement took {part['seconds']} s, and the minimum is {RUN_S_MIN} s"
    if (cores := other_cores(part)) > OTHER_CORES_MAX:
        yield f"other programs used {cores:.2f} cores, and the limit is {OTHER_CORES_MAX}"
