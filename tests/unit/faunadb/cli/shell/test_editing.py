"""The parts of the shell that need no server: ends of queries, colors and the history."""

import stat

import pytest
from hypothesis import given
from hypothesis import strategies as st
from prompt_toolkit.document import Document

from faunadb.cli.output import escape
from faunadb.cli.shell import history
from faunadb.cli.shell.completion import FqlCompleter
from faunadb.cli.shell.display import highlight
from faunadb.cli.shell.script import is_incomplete, split_script

FRAGMENTS = [
    *"()[]{}.,;\"'\\\n !a1#é",
    "?.",
    "=>",
    "let a =",
    "Set",
    "/*",
    "//",
    "<<+E\n",
    "E",
    "#{",
]


@pytest.mark.parametrize(
    "text",
    [
        "Book.create({", "[1,", "1 +", "let a = 1", "let a = 1;", "a.", '"text', '"#{', "<<-END",
        "<<-END\ntext", "/* a", "if (a)", "if (a) 1 else", "f(x => {\nlet a = 1", "f( // )",
    ],
)  # fmt: skip
def test_beginning_of_a_query_is_incomplete(text):
    assert is_incomplete(text)


@pytest.mark.parametrize(
    "text", ["", "// (", "1", '"("', "let a = 1\na", "1 )", "f(1 2", "\\use ("]
)
def test_complete_or_hopeless_text_is_submitted(text):
    assert not is_incomplete(text)


@pytest.mark.parametrize(
    "pieces",
    [
        ["1", "(2)", "-3", "[4] // four", "(x => x)(5)", "{ a: 6 }"],
        ['Book.create({\n  title: "a"\n})', "Book.all()\n\n  // why\n  .map(.title)\n  ?.x"],
        ["if (a) 1\nelse 2", "a\n  ?? b"],
        ["let a = 1\nf(a)\n\ng()\n{ b: a }", "[1].map(a => a)", "{ let a = 2; a }", "x.a"],
        ["let a = 1\na", "let a = 2\nlet b = a\nb", "let unused = 3\n4"],
        ['let a = 1\na\nlet a = a + 1\n"#{a}"'],
        ["1; 2", "3;"],
        ["1", "\\use a", "<<-END\n\\use b\nEND", "\\next"],
        ["\\use a", "1\n2 )\n3"],
    ],
)
def test_script_is_split_into_queries(pieces):
    script = "\n".join(pieces)
    assert pieces == [piece.text for piece in split_script(script)]


def test_pieces_know_their_line():
    assert [2, 5, 7] == [piece.line for piece in split_script("\nf(\n)\n\n\\next\n\n  2")]


@given(st.lists(st.sampled_from(FRAGMENTS)).map("".join))
def test_any_input_can_be_highlighted_completed_and_split(text):
    assert text == "".join(piece for _, piece in highlight(text))
    list(FqlCompleter(lambda: None).get_completions(Document(text), None))
    list(split_script(text))


def test_unfinished_input_is_highlighted():
    colored = [pair for pair in highlight('let a = Book.f({ b: 1 }, /* c */ x, "d') if pair[0]]
    assert [
        ("magenta", "let"), ("blue", "Book"), ("cyan", "b"), ("yellow", "1"),
        ("bright_black", " /* c */ "), ("green", '"'), ("green", "d"),
    ] == colored  # fmt: skip


def test_control_characters_are_escaped():
    assert escape("\x1b[2J\r\x9b\u202e\té\n") == "\\u001b[2J\\u000d\\u009b\\u202e\té\n"


def test_history_is_private_and_omits_credentials(tmp_path):
    path = tmp_path / "history"
    path.touch(0o644)
    kept = ["Book.all()\n  .count()", "Token.all()"]
    omitted = [
        'Credential.create({ document: u, password: "a" })', 'c.login("a")', 'f("hunter2")',
        f'f("fn{"A" * 38}")', 'f("eyJhbGci.eyJzdWIi.c2ln")', " f(1)",
    ]  # fmt: skip
    first = history.open_history(path, "hunter2:shop:admin")
    for text in kept + omitted:
        first.append_string(text)

    assert kept[::-1] == list(history.open_history(path, "a").load_history_strings())
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_large_history_keeps_its_recent_entries(tmp_path, monkeypatch):
    monkeypatch.setattr(history, "FILE_BYTES_MAX", 500)
    first = history.open_history(tmp_path / "history", "secret")
    for number in range(100):
        first.append_string(f"f(\n{number})")

    loaded = list(history.open_history(tmp_path / "history", "secret").load_history_strings())

    assert 0 < len(loaded) < 10
    assert [f"f(\n{99 - age})" for age in range(len(loaded))] == loaded


def test_unusable_history_file_is_a_warning(tmp_path, capsys):
    history.open_history(tmp_path, "secret").append_string("1")
    assert "cannot save the history" in capsys.readouterr().err
