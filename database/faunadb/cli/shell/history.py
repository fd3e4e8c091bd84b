"""The shell's history file, which only its owner can read and which omits likely credentials."""

import os
import re
from pathlib import Path

from prompt_toolkit.history import FileHistory, History, InMemoryHistory

from faunadb.cli.shell.display import print_message

FILE_BYTES_MAX = 1024 * 1024  # the older half of a larger file is dropped when the shell starts
_ENTRY_START = b"\n# "
_CREDENTIAL_NAME = re.compile(
    r"passw|pwd|secret|credential|token|api_?key|log_?in|sign_?(in|up)|register|verify",
    re.IGNORECASE,
)
_STRING = re.compile(r"""["']|<<[-+]""")
_SECRET = re.compile(r"\bfn[\w-]{30,}|\beyJ[\w-]+\.[\w-]+\.|\$(2[abxy]|argon2\w*)\$")


def is_sensitive(text: str, secret: str) -> bool:
    """Return whether an entry may contain a credential, or starts with a space."""
    return bool(
        text.startswith(" ")
        or secret.partition(":")[0] in text
        or _SECRET.search(text)
        or (_CREDENTIAL_NAME.search(text) and _STRING.search(text))
    )


class _PrivateHistory(FileHistory):
    """Keeps a sensitive entry in memory only."""

    def __init__(self, path: Path, secret: str) -> None:
        super().__init__(path)
        self._path = path
        self._secret = secret

    def store_string(self, string: str) -> None:
        if is_sensitive(string, self._secret):
            return
        try:
            _create_private(self._path)  # the user may have deleted it
            super().store_string(string)
        except OSError as error:
            _report(self._path, error)


def open_history(path: Path | None, secret: str) -> History:
    """Return the history in `path`, or one in memory if that is None or cannot be used."""
    if path is None:
        return InMemoryHistory()
    try:
        _create_private(path)
        if path.stat().st_size > FILE_BYTES_MAX:
            recent = path.read_bytes()[-FILE_BYTES_MAX // 2 :]
            path.write_bytes(b"".join(recent.partition(_ENTRY_START)[1:]))
    except OSError as error:
        _report(path, error)
        return InMemoryHistory()
    return _PrivateHistory(path, secret)


def _create_private(path: Path) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    os.close(os.open(path, os.O_RDWR | os.O_CREAT, 0o600))
    if path.is_file():  # not a link to /dev/null
        path.chmod(0o600)


def _report(path: Path, error: OSError) -> None:
    print_message(f"warning: cannot save the history in {path}: {error.strerror}", "yellow")
