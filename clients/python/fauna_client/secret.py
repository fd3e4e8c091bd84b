"""The secret of a client, which is fixed or comes from a file that another program replaces.

The file is read at the start, and again each time that the cluster rejects a secret.
"""

import os
from pathlib import Path
from typing import Self

from fauna_client.errors import FaunaError, Unauthorized


class SecretSource:
    """The `current` secret. Raises `ValueError` if it is invalid. No error includes a secret."""

    def __init__(self, secret: object, file: Path | None = None) -> None:
        self.current = _header_value(secret)
        self._file = file
        if not self.current:
            raise ValueError(
                "the secret must be a non-empty string of printable ASCII characters; "
                "check that the key or token is present before you pass it"
            )

    @classmethod
    def from_file(cls, path: str | os.PathLike[str]) -> Self:
        """Read the secret from a file. Raises `ValueError` if the file is unusable."""
        file = Path(path).absolute()  # Not resolved, because Kubernetes replaces a symbolic link.
        return cls(_read_file(file), file)

    def renew(self, rejected: str, error: FaunaError) -> None:
        """Make `current` differ from the secret that has caused `error`, or else raise `error`.

        Raises `Unauthorized` if the file has become unusable. The next rejection reads it again.
        """
        if self._file is None:
            raise error
        try:
            self.current = _read_file(self._file)
        except ValueError as problem:
            raise Unauthorized(f"the cluster rejected the secret, and {problem}") from error
        if self.current == rejected:
            raise error


def _read_file(file: Path) -> str:
    try:
        secret = _header_value(file.read_text(encoding="ascii", errors="replace"))
    except OSError as error:
        raise ValueError(
            f"the secret file {file} cannot be read: {error.strerror}; "
            "check that it is mounted, and that this user may read it"
        ) from error
    if not secret:
        raise ValueError(
            f"the secret file {file} is empty or invalid; "
            "it must contain only the secret, as one line of printable ASCII characters"
        )
    return secret


def _header_value(text: object) -> str:
    """Return the secret as a valid header value, or "" if it cannot be one."""
    secret = text.strip() if isinstance(text, str) else ""  # A file usually ends with a newline.
    return secret if secret.isascii() and secret.isprintable() else ""
