"""Generator of all tables of measured figures in the README, the manual and the detailed results.

    make bench NAME=tables

It replaces the text between `<!-- generated: NAME -->` and `<!-- end -->`. It refuses a comparison
or operations that are incomplete, of a modified checkout or from a loaded machine, except to write
a preview. A measurement that had an invalid response gives no figure.
"""

import argparse
import re
import sys
from collections.abc import Sequence
from pathlib import Path

from bench.compare import publication, results
from bench.tables import comparison, operations, overload, reports, scaling, sizing

PAGES = [
    results.ROOT / path
    for path in (
        "README.md",
        "docs/explanation/performance.md",
        "bench/results/README.md",
        "docs/how-to/size.md",
    )
]
SECTION = re.compile(r"(<!-- generated: ([\w-]+) -->\n).*?(<!-- end -->)", re.DOTALL)


def pages(compared: results.Results) -> dict[Path, str]:
    """Return the text that each page should have, with these results of the comparison."""
    sections = comparison.Comparison(compared).sections()
    for module in operations, overload, reports, scaling, sizing:
        sections |= module.sections()
    return {
        path: SECTION.sub(lambda m: f"{m[1]}\n{sections[m[2]]}\n\n{m[3]}", path.read_text())
        for path in PAGES
    }


def main(arguments: Sequence[str] | None = None) -> int:
    """Write the pages. Return 1, and write nothing, if the results cannot be published."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--results", type=Path, default=results.RESULTS, help="the comparison's result file")
    add("--preview", type=Path, metavar="FILE", help="write only this file, from any results")
    options = parser.parse_args(arguments)
    compared = results.read(options.results)
    if options.preview:
        options.preview.write_text("\n".join(pages(compared).values()))
        return 0
    if objections := publication.objections(compared):
        print(publication.explain(objections), file=sys.stderr)
        return 1
    if refused := list(operations.objections(results.read(operations.RESULTS))):
        print(*refused, f"Repeat them with: {operations.COMMAND}", sep="\n", file=sys.stderr)
        return 1
    for path, text in pages(compared).items():
        path.write_text(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
