"""The layout of tables in the shell."""

from hypothesis import given
from hypothesis import strategies as st
from prompt_toolkit.utils import get_cwidth

from faunadb.cli.shell.table import format_table

TEXTS = st.text("a 日é\n\t\x1b\u202e", max_size=80)


@given(st.lists(st.fixed_dictionaries({"a": TEXTS, "b": TEXTS}), min_size=1), st.integers(30, 100))
def test_any_text_gives_aligned_lines_that_fit_the_terminal(rows, width):
    *lines, _ = format_table(rows, width).split("\n")

    assert len(rows) + 2 == len(lines)
    assert all(line.isprintable() and get_cwidth(line) <= width for line in lines)
    assert 1 == len({get_cwidth(line.replace("+", "|").partition("|")[0]) for line in lines})


def test_nothing_is_cut_without_a_terminal():
    assert "a" * 500 in format_table(["a" * 500])


def test_only_whole_documents_lose_their_metadata():
    assert "id | n" in format_table([{"id": "1", "coll": "A", "ts": "now", "n": 1}])
    assert "id | ts" in format_table([{"id": "1", "ts": "now"}])
