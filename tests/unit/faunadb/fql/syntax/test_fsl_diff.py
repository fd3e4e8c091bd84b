"""Semantic and textual schema diffs, in the format that Fauna's command-line tool shows."""

import pytest

from faunadb.fql.fsl.files import diff_definitions, parse_files
from faunadb.fql.migrations.steps import StepSummary
from faunadb.fql.schema_api.diff import semantic_diff
from faunadb.fql.schema_api.diff_text import textual_diff

BEFORE = """collection A {
  a: Int
  compute d = (.a)
  index i { terms [.a] }
  index gone { terms [.a] }
  unique [.b]
  check c (.a > 0)
  history_days 3
  ttl_days 4
}
function f(x) { x }
function g(x) { x }
@role(server) function h(x) { x }
role r {
  privileges A { read; write { predicate ((a, b) => true) } }
  membership A
}
collection Gone { x: Int }
access provider p { issuer "x"; jwks_uri "https://x"; role r }
"""
AFTER = """@alias(AA) collection A {
  a: String
  compute d = (.b)
  index i { terms [.b]; values [desc(.b)] }
  index j { terms [.b] }
  unique [.a, mva(.b)]
  check c (.a > 1)
  check e (.a > 0)
  history_days 5
  document_ttls true
}
function f(x) { x + 1 }
@alias(gg) function g(y) { x }
function h(x) { x }
role r {
  privileges A { read { predicate (a => true) }; write { predicate ((a, b) => false) }; create }
  membership A { predicate (.x) }
}
collection New { x: Int }
collection New2 { history_days 0 }
access provider p { issuer "y"; jwks_uri "https://x"; role r { predicate (j => true) } }
access provider q { issuer "y"; jwks_uri "https://x"; role r }
"""
DIFF = """* Adding collection `New` to m.fsl:19:1

* Adding collection `New2` to m.fsl:20:1

* Adding access provider `q` to m.fsl:22:1:
  + add role `r`

* Removing collection `Gone` from m.fsl:18:1

* Modifying collection `A` at m.fsl:1:1:
  * Defined fields:
  ~ change field `a`

  * Computed fields:
  ~ change computed field `d`

  * Indexes:
  + add index `j`
  - remove index `gone`
  ~ change index `i`
    + add values set to [desc(.b)]
    ~ change terms from [.a] to [.b]

  * Constraints:
  + add unique constraint on [.a, mva(.b)]
  + add check constraint `e`
  - remove unique constraint on [.b]
  ~ change check constraint `c` body

  * Configuration:
  + add alias set to AA
  + add document_ttls set to true
  - remove ttl_days set to 4
  ~ change history_days from 3 to 5

* Modifying function `f` at m.fsl:12:1:
  ~ change body

* Modifying function `g` at m.fsl:13:1:
  + add alias set to gg
  ~ change signature

* Modifying function `h` at m.fsl:14:1:
  - remove role set to server

* Modifying role `r` at m.fsl:15:1:
  ~ change privileges on `A`
    + add create
    ~ change read by adding a predicate
    ~ change write by modifying its predicate
  ~ change membership on `A` by adding a predicate

* Modifying access provider `p` at m.fsl:21:1:
  ~ change issuer from "x" to "y"
  ~ change role `r` by adding a predicate

"""
MOVED = """* Modifying collection `A` at x.fsl:1:1 (previously defined at m.fsl:1:1):
  * Configuration:
  - remove history_days set to 1

"""


def render_diff(before: str, after: str, *, titles_only: bool = False, file: str = "m.fsl") -> str:
    old, new = parse_files({"m.fsl": before}), parse_files({file: after})
    changes = list(diff_definitions(old.definitions, new.definitions))
    return semantic_diff(changes, old.locations, new.locations, {}, titles_only=titles_only)


def test_semantic_diff_lists_added_removed_and_modified_items() -> None:
    """The summary form contains only the titles."""
    assert DIFF == render_diff(BEFORE, AFTER)
    titles = [line.removesuffix(":") for line in DIFF.split("\n") if line.startswith("*")]
    assert titles == render_diff(BEFORE, AFTER, titles_only=True).splitlines()


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("collection A { }", "// nothing\ncollection A {\n}", ""),
        ("collection A { }", "collection A { *: Any }", ""),
        ("collection A { *: Any; compute b = (.a) }", "collection A { compute b = (.a) }", ""),
        (
            "collection A { history_days 1 }",
            "collection A { }",
            MOVED,
        ),
        (
            "",
            "@role(admin) function f() { 1 }",
            "* Adding function `f` to x.fsl:1:1:\n  + add role set to admin\n\n",
        ),
    ],
)
def test_semantic_diff_of_small_changes(before: str, after: str, expected: str) -> None:
    """An unchanged schema yields an empty string, which the command-line tool checks for."""
    assert expected == render_diff(before, after, file="x.fsl")


def test_semantic_diff_describes_migration_steps() -> None:
    old, new = parse_files({"m.fsl": BEFORE}), parse_files({"m.fsl": AFTER})
    changes = [
        change
        for change in diff_definitions(old.definitions, new.definitions)
        if change.key[1] == "A"
    ]
    steps = [
        StepSummary("drop", (("o",),)),
        StepSummary("move", (("a",), ("b", "c d"))),
        StepSummary("add", (("n",),), (None,)),
        StepSummary("add", (("m",),), ("1 + 2",)),
        StepSummary("split", (("a",), ("a",), ("s",)), (None, '"x"'), ("Int", "String")),
        StepSummary("move_conflicts", (("x",),)),
        StepSummary("move_wildcard", (("x",),), names=("a", "b")),
        StepSummary("add_wildcard"),
    ]
    lines = semantic_diff(changes, old.locations, new.locations, {changes[0].key: steps}).split(
        "\n"
    )
    assert [
        "  * Defined fields:",
        "  - drop field `.o`",
        '  ~ move field `.a` to field `.b["c d"]`',
        "  + add field `.m` with backfill `1 + 2`",
        "  ~ split field `.a` into fields `.a`,`.s`",
        "    - if the value matches type `Int`, the value stays in field `.a`",
        "    - else if the value matches type `String`, the value moves to field `.s`",
        '  + backfill field `.s` with value `"x"`',
        "  ~ move values with type conflicts into `.x`",
        "  ~ move all fields into the field `.x` except fields in the list `[.a, .b]`",
        "  + add a top-level wildcard",
        "",
    ] == lines[1:13]


def test_textual_diff_has_three_lines_of_context() -> None:
    """Changes that are far apart form separate hunks."""
    lines = [str(number) for number in range(20)]
    changed = [*lines[:2], "new", "", *lines[3:17], "x", *lines[17:]]
    before = {"a": "\n".join(lines), "b": "1", "c": "1\n", "d": "1\n\n2"}
    after = {"a": "\n".join(changed), "b": "1", "c": "1", "d": "1\n\n3"}
    assert [
        "a", "@ line 1 to 7", "  0", "  1", "- 2", "+ new", "+", "  3", "  4", "  5",
        "@ line 16 to 22", "  14", "  15", "  16", "+ x", "  17", "  18", "  19", "",
        "c", "",
        "d", "@ line 1 to 3", "  1", "", "- 2", "+ 3", "",
    ] == textual_diff(before, after).split("\n")  # fmt: skip


@pytest.mark.parametrize(
    ("before", "after", "expected_range"),
    [
        ("", "1", "1 to 1"),
        ("1", "2", "1 to 1"),
        ("1", "", "1 to 1"),
        ("1\n2\n3\n4\n5", "", "1 to 3"),
        ("1\n2\n3", "1", "1 to 3"),
    ],
)
def test_hunk_header_has_first_and_last_line(before: str, after: str, expected_range: str) -> None:
    """This includes empty and single-line files."""
    assert f"@ line {expected_range}" == textual_diff({"a": before}, {"a": after}).split("\n")[1]
