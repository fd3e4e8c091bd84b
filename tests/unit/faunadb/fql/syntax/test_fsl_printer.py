"""Lossless conversion between FSL files and schema definitions, and patching of FSL files."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from faunadb.fql.fsl.files import (
    GENERATED_HEADER,
    Definitions,
    InvalidSchemaFiles,
    check_file_names,
    parse_files,
    patched_files,
)
from faunadb.fql.fsl.parser import parse_schema
from faunadb.fql.fsl.printer import print_definition
from faunadb.fql.fsl.to_definition import item_to_definition
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.model.schema import SystemCollection
from faunadb.model.values import LONG_MAX
from support.yaml_text import load_yaml

GROUPS = load_yaml((Path(__file__).parent / "cases" / "schema.yaml").read_text())
TEXTS = [case["text"] for group in GROUPS for case in group["cases"] if "tree" in case]
SHOP = """// What we sell.
@alias(Goods) collection Product {
  name: String
  price: Int? = 0; tags: Array<String> = []
  compute short = (.name)
  compute twice: Int = (p) => p.price * 2
  *: Any
  index byName { terms [.name, mva(.tags)]; values [desc(.price), .a["b c"][0]] }
  unique [.name]
  check positive ((p) => p.price >= 0)
  check named (.name != "")
  history_days 3
}
@role(seller) function sell(a: Int, ...b: Int): Int { let x = a; x }
role seller { privileges Product { read; write { predicate ((a, b) => a.name == b.name) } }
  membership Product { predicate (.name == "boss") } }
access provider P {
  issuer "i"; jwks_uri "https://j"; role seller; role boss { predicate (j => j.ok) }
}
"""


def definitions(text: str) -> list[tuple[int, dict[str, Any]]]:
    return [item_to_definition(item, text) for item in parse_schema(text)]


@pytest.mark.parametrize("text", [SHOP, *TEXTS])
def test_printed_definition_round_trips(text: str) -> None:
    """Printing the reparsed definition yields identical text."""
    for coll, fields in definitions(text):
        printed = print_definition(coll, fields)
        ((reparsed_coll, reparsed_fields),) = definitions(printed)
        assert coll == reparsed_coll
        assert fields == {**reparsed_fields, "name": fields["name"]}
        assert printed == print_definition(reparsed_coll, reparsed_fields)


def test_definition_fields_use_the_fql_format() -> None:
    """Paths keep their dots, short lambdas keep their parentheses, and bodies become lambdas."""
    (_, shop), (_, sell), (_, seller), _ = definitions(SHOP)
    assert [
        {"field": ".price", "order": "desc", "mva": False},
        {"field": '.a["b c"][0]', "order": "asc", "mva": False},
    ] == shop["indexes"]["byName"]["values"]
    assert "(.name)" == shop["computed_fields"]["short"]["body"]
    assert {"name": "named", "body": '(.name != "")'} == shop["constraints"][2]["check"]
    assert "(a, ...b) => { let x = a; x }" == sell["body"]
    assert "(a: Int, b: ...Int) => Int" == sell["signature"]
    assert {"read": True, "write": "(a, b) => a.name == b.name"} == seller["privileges"][0][
        "actions"
    ]


def parse_definitions(text: str) -> Definitions:
    return parse_files({"x.fsl": text}).definitions


def test_unlimited_history_is_printed_explicitly() -> None:
    """Without a `history_days` line, pushing the file would disable history."""
    fields = {"name": "A", "history_days": None}
    assert f"  history_days {LONG_MAX}\n" in print_definition(SystemCollection.COLLECTION, fields)


def test_unchanged_files_are_not_reformatted() -> None:
    """The user's comments and formatting are preserved."""
    files = {"main.fsl": SHOP, "b.fsl": "// nothing\ncollection B {}"}
    assert files == patched_files(files, parse_definitions(SHOP + "collection B { }"))


def test_changes_made_by_queries_are_patched_into_the_files() -> None:
    """A changed item keeps its comment, a deleted one is removed, a new one goes to main.fsl."""
    files = {"a.fsl": "// A\ncollection A {}\n// B\ncollection B {}\ncollection C {}\n"}
    changed = "collection A { history_days 3 }\ncollection C { }\ncollection D { }"
    assert {
        "a.fsl": "// A\ncollection A {\n  history_days 3\n}\n\ncollection C {}\n",
        "main.fsl": f"{GENERATED_HEADER}\n\ncollection D {{\n}}\n".replace("\n\n\n", "\n\n"),
    } == patched_files(files, parse_definitions(changed))


def test_changed_item_keeps_the_comments_of_its_remaining_members() -> None:
    before = """/* Stock. */
collection A {
  // In cents.
  price: Int // never negative
  // Obsolete.
  old: String
  migrations {
    // Applied in May.
    add .price
  }
  // More to come.
}"""
    changed = "collection A { price: Long; migrations { add .price; drop .old } }"
    after = before.replace("Int", "Long").replace("  // Obsolete.\n  old: String\n", "")
    after = after.replace("add .price\n", "add .price\n    drop .old\n")
    assert {"a.fsl": after} == patched_files({"a.fsl": before}, parse_definitions(changed))


def test_file_without_remaining_items_is_removed() -> None:
    assert {} == patched_files({"a.fsl": "collection A {}\n"}, {})


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({"a.fsl": "collection { }"}, "error: Missing required name\nat a.fsl:1:1"),
        (
            {"a.fsl": "collection A {}", "b.fsl": "function A() { 1 }"},
            "Duplicate collection or function `A` in b.fsl (originally seen in a.fsl)",
        ),
        (
            {"a.fsl": "role A {}", "b.fsl": "role A {}"},
            "Duplicate role `A` in b.fsl (originally seen in a.fsl)",
        ),
    ],
)
def test_invalid_schema_files_are_rejected(files: dict[str, str], message: str) -> None:
    with pytest.raises(InvalidSchemaFiles) as caught:
        parse_files(files)
    assert message in caught.value.message


@pytest.mark.parametrize(
    ("names", "message"),
    [
        (["a.txt"], "Invalid filename `a.txt`"),
        (["*a.fsl"], "Invalid filename `*a.fsl`"),
        *(
            ([name], "Use a relative path")
            for name in ("../a.fsl", "a/../../b.fsl", "/a.fsl", "./a.fsl", "a//b.fsl", "C:a.fsl")
        ),
        *(([name], "start with a dot") for name in (".a.fsl", ".git/a.fsl", "a/.fsl", "..a.fsl")),
        (["..\\a.fsl"], "Use a relative path"),
        (["a\x00.fsl"], "Use a relative path"),
        ([f"{n}.fsl" for n in range(1024)], "Too many files"),
        (["main.fsl", *(f"{n}.fsl" for n in range(1024))], "Too many files"),
    ],
)
def test_invalid_or_too_many_file_names_are_rejected(names: list[str], message: str) -> None:
    """`main.fsl` does not count towards the limit on the number of files."""
    check_file_names(dict.fromkeys(["main.fsl", *(f"{n}.fsl" for n in range(1023))]))
    with pytest.raises(InvalidSchemaFiles, match=message.replace("*", r"\*")):
        check_file_names(dict.fromkeys(names))


@pytest.mark.sampled(29)
@pytest.mark.parametrize("cut", range(0, len(SHOP), 7))
def test_truncated_file_is_rejected_or_printable(cut: int) -> None:
    with suppress(InvalidSchemaFiles, InvalidQuery):
        for coll, fields in definitions(SHOP[:cut]):
            assert coll in set(SystemCollection)
            print_definition(coll, fields)
