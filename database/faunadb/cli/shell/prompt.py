"""The interactive prompt, built on prompt_toolkit.

The text that Enter submits is one query, and therefore one transaction, even if it was pasted.
"""

import contextlib
from collections.abc import Callable
from pathlib import Path

from prompt_toolkit import PromptSession
from prompt_toolkit.document import Document
from prompt_toolkit.filters import is_searching
from prompt_toolkit.formatted_text import StyleAndTextTuples
from prompt_toolkit.formatted_text.utils import split_lines
from prompt_toolkit.key_binding import KeyBindings, KeyPressEvent
from prompt_toolkit.lexers import Lexer

from faunadb.cli.shell.completion import FqlCompleter
from faunadb.cli.shell.display import highlight, print_message, wants_colors
from faunadb.cli.shell.history import open_history
from faunadb.cli.shell.script import continues_query, is_blank, is_command, is_incomplete
from faunadb.cli.shell.session import Session

_WORD_COMMANDS = {"exit": "\\quit", "quit": "\\quit", "help": "\\help"}


class FqlLexer(Lexer):
    """Colors the input like results."""

    def lex_document(self, document: Document) -> Callable[[int], StyleAndTextTuples]:
        fragments: StyleAndTextTuples = [
            (f"ansi{color.replace('_', '')}" if color else "", piece)
            for color, piece in highlight(document.text)
        ]
        lines = list(split_lines(fragments))
        return lambda number: lines[number] if number < len(lines) else []


def run_prompt(session: Session, history_path: Path | None) -> None:
    """Read and run queries until the user exits. A `history_path` of None saves nothing."""
    editor = PromptSession[str](
        multiline=True,
        history=open_history(history_path, session.connection.secret),
        lexer=FqlLexer() if wants_colors() else None,
        completer=FqlCompleter(session.environment),
        complete_while_typing=False,
        key_bindings=_key_bindings(),
        prompt_continuation=lambda width, *_: "... ".rjust(width),
    )
    print_message("Connected. Type \\help for help, or press Ctrl-D to exit.")
    while not session.has_quit:
        with contextlib.suppress(KeyboardInterrupt):
            try:
                text = editor.prompt(f"{'/'.join(session.connection.database) or 'fql'}> ")
            except EOFError:
                return
            if is_blank(text):
                continue
            if session.run(_WORD_COMMANDS.get(text.strip(), text)) and session.cursor:
                print_message("The set has more elements. Type \\next for the next page.")


def _key_bindings() -> KeyBindings:
    bindings = KeyBindings()

    @bindings.add("enter", filter=~is_searching)
    def submit_if_complete(event: KeyPressEvent) -> None:
        buffer = event.current_buffer
        # A terminal without bracketed paste sends pasted lines as keys, which are waiting here.
        waiting = "".join(key.data for key in event.app.key_processor.input_queue)
        if buffer.complete_state and buffer.complete_state.current_completion:
            buffer.apply_completion(buffer.complete_state.current_completion)
        elif is_incomplete(buffer.text) or (
            not is_command(buffer.text) and continues_query(waiting.replace("\r", "\n"))
        ):
            buffer.newline(copy_margin=not waiting)
        else:
            buffer.validate_and_handle()

    @bindings.add("escape", "enter", filter=~is_searching)
    def new_line(event: KeyPressEvent) -> None:
        event.current_buffer.newline()

    @bindings.add("tab", filter=~is_searching)
    def indent_or_complete(event: KeyPressEvent) -> None:
        buffer = event.current_buffer
        if not buffer.document.current_line_before_cursor.strip():
            buffer.insert_text("  ")
        elif buffer.complete_state:
            buffer.complete_next()
        else:
            buffer.start_completion(insert_common_part=True)

    return bindings
