"""Print branch coverage for each package, and hold the cores to their goal.

Goal: 90 % in `raft`, `disk`, `store` and the operator's `plan`. The figures come from the file that
the unit stage left, which is the argument.
"""

import json
import sys
from collections import defaultdict
from pathlib import Path

GOAL_PERCENT = 90.0
_ALL = ("covered_lines", "missing_lines", "covered_branches", "missing_branches")
HELD = ("faunadb/raft", "faunadb/disk", "faunadb/store", "fauna_operator/controllers/cluster/plan")


def main() -> None:
    files = json.loads(Path(sys.argv[1]).read_text())["files"]
    covered: dict[str, list[int]] = defaultdict(lambda: [0, 0])
    for path, found in files.items():
        parts = Path(path).with_suffix("").parts
        if parts[0] not in {"database", "operator"}:
            continue
        summary = found["summary"]
        held = (each for each in HELD if Path(*parts[1:]).is_relative_to(each))
        package = next(held, "/".join(parts[1:3]))
        covered[package][0] += summary["covered_lines"] + summary["covered_branches"]
        covered[package][1] += sum(summary[key] for key in _ALL)
    low = [package for package in HELD if package not in covered]
    for package, (hit, all_) in sorted(covered.items()):
        percent = 100.0 * hit / all_ if all_ else 100.0
        print(f"{package:42} {percent:5.1f} %  of {all_} lines and branches")
        if package in HELD and percent < GOAL_PERCENT:
            low.append(package)
    if low:
        sys.exit(f"below {GOAL_PERCENT:.0f} %: {', '.join(low)}")


if __name__ == "__main__":
    main()
