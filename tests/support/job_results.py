"""The recorded results of `faunadb` commands, against which both programs are tested."""

import json
from pathlib import Path
from typing import Any

CONTRACT: dict[str, dict[str, Any]] = json.loads(
    (Path(__file__).parents[1] / "contracts/job_results.json").read_text()
)


def example(name: str, /, **values: object) -> dict[str, Any]:
    """Return a recorded result with other `values`, which must be for fields that it has."""
    assert values.keys() <= CONTRACT[name].keys(), f"{name} lacks some of {list(values)}"
    return CONTRACT[name] | values
