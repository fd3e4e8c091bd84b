"""Tests of the ANSI colors in schema diffs, which the Fauna CLI prints unchanged."""

import re

import pytest

from faunadb.api.endpoints.ansi import colored

SEMANTIC = """\
* Modifying collection `A` at main.fsl:1:1:
  * Defined fields:
  + add field `.a` with backfill `1`
  - drop field `.b`
  ~ split field `.c` into fields `.c`,`.d`
    - if the value matches type `Int`, the value stays in field `.c`
    - else if the value matches type `Any`, the value moves to field `.d`
  + backfill field `.c` with value `0`

* Removing access provider `p` from main.fsl:9:1
"""
SEMANTIC_COLORED = """\
<1;34>* Modifying collection `A`<0> at main.fsl:1:1:
  * Defined fields:
<32>  + add field `.a` with backfill `1`<0>
<31>  - drop field `.b`<0>
<33>  ~ split field `.c` into fields `.c`,`.d`<0>
    - if the value matches type `Int`, the value stays in field `.c`
    - else if the value matches type `Any`, the value moves to field `.d`
<33>  + backfill field `.c` with value `0`<0>

<1;34>* Removing access provider `p`<0> from main.fsl:9:1
"""
TEXTUAL = """\
a.fsl
@ line 1 to 4
  role r {

-
- }
+ x

main.fsl
@ line 1 to 1
+ role s {}
"""
TEXTUAL_COLORED = """\
<1>a.fsl<22>
<36>@ line 1 to 4<0>
  role r {

<31>-<0>
<31>- }<0>
<32>+ x<0>

<1>main.fsl<22>
<36>@ line 1 to 1<0>
<32>+ role s {}<0>
"""


@pytest.mark.parametrize(
    ("style", "text", "expected"),
    [
        ("semantic", SEMANTIC, SEMANTIC_COLORED),
        (
            "summary",
            "* Adding role `r` to a.fsl:1:1\n",
            "<1;34>* Adding role `r`<0> to a.fsl:1:1\n",
        ),
        ("textual", TEXTUAL, TEXTUAL_COLORED),
        ("semantic", "", ""),
    ],
)
def test_diff_lines_are_colored_by_kind_of_change(style: str, text: str, expected: str) -> None:
    """Additions are green, removals red, changes yellow, and titles bold blue."""
    assert expected == re.sub(r"\x1b\[([0-9;]+)m", r"<\1>", colored(text, style))
