"""Definitions become schema files and schema files definitions, and nothing is lost on the way."""

from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import yaml

from faunadb.fql.fsl.files import (
    GENERATED,
    BadFiles,
    Definitions,
    checked_names,
    parse_files,
    patched_files,
)
from faunadb.fql.fsl.parser import parse_schema
from faunadb.fql.fsl.printer import written
from faunadb.fql.fsl.to_definition import fields_of
from faunadb.fql.syntax.diagnostics import InvalidQuery
from faunadb.model.schema import SystemCollection
from faunadb.model.values import LONG_MAX

GROUPS = yaml.safe_load((Path(__file__).parent / "cases" / "schema.yaml").read_text())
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
    return [fields_of(item, text) for item in parse_schema(text)]


@pytest.mark.parametrize("text", [SHOP, *TEXTS])
def test_what_is_written_defines_the_same(text: str) -> None:
    """Once more gives the very same text."""
    for coll, fields in definitions(text):
        again = written(coll, fields)
        ((coll_again, fields_again),) = definitions(again)
        assert coll == coll_again
        assert fields == {**fields_again, "name": fields["name"]}
        assert again == written(coll_again, fields_again)


def test_fields_are_those_that_the_language_takes() -> None:
    """Paths with their dots, short lambdas with their parentheses, bodies as lambdas."""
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


def live(text: str) -> Definitions:
    return parse_files({"x.fsl": text}).definitions


def test_history_kept_for_ever_stays_so_when_it_is_pushed() -> None:
    """Without the line, a push would mean none."""
    fields = {"name": "A", "history_days": None}
    assert f"  history_days {LONG_MAX}\n" in written(SystemCollection.COLLECTION, fields)


def test_files_without_a_change_stay_as_they_were() -> None:
    """Comments and spelling are the user's."""
    files = {"main.fsl": SHOP, "b.fsl": "// nothing\ncollection B {}"}
    assert files == patched_files(files, live(SHOP + "collection B { }"))


def test_what_changed_beside_the_files_is_patched_in() -> None:
    """One item anew with its comment, one cut out, one at the end of main.fsl."""
    files = {"a.fsl": "// A\ncollection A {}\n// B\ncollection B {}\ncollection C {}\n"}
    changed = "collection A { history_days 3 }\ncollection C { }\ncollection D { }"
    assert {
        "a.fsl": "// A\ncollection A {\n  history_days 3\n}\n\ncollection C {}\n",
        "main.fsl": f"{GENERATED}\n\ncollection D {{\n}}\n".replace("\n\n\n", "\n\n"),
    } == patched_files(files, live(changed))


def test_a_file_of_which_nothing_is_left_is_gone() -> None:
    """An empty file is none."""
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
def test_files_that_cannot_be_a_schema(files: dict[str, str], message: str) -> None:
    """Every problem of every file, drawn like those of queries."""
    with pytest.raises(BadFiles) as refused:
        parse_files(files)
    assert message in refused.value.message


@pytest.mark.parametrize(
    ("names", "message"),
    [
        (["a.txt"], "Invalid filename `a.txt`"),
        (["*a.fsl"], "Invalid filename `*a.fsl`"),
        ([f"{n}.fsl" for n in range(1024)], "Too many files"),
        (["main.fsl", *(f"{n}.fsl" for n in range(1024))], "Too many files"),
    ],
)
def test_names_that_are_refused(names: list[str], message: str) -> None:
    """With `main.fsl` one more is accepted."""
    checked_names(dict.fromkeys(["main.fsl", *(f"{n}.fsl" for n in range(1023))]))
    with pytest.raises(BadFiles, match=message.replace("*", r"\*")):
        checked_names(dict.fromkeys(names))


@pytest.mark.parametrize("cut", range(0, len(SHOP), 7))
def test_files_cut_short(cut: int) -> None:
    """Refused, or what is left is a schema."""
    with suppress(BadFiles, InvalidQuery):
        for coll, fields in definitions(SHOP[:cut]):
            assert coll in set(SystemCollection)
            written(coll, fields)
