"""Texts of a given length for documents whose stored size matters."""

from base64 import b64encode
from functools import cache
from pathlib import Path
from random import Random

_MANUAL = Path(__file__).parents[2] / "docs"


def incompressible_text(length: int) -> str:
    """Return Base64 characters, which the database stores without compression."""
    return b64encode(Random(length).randbytes(length)).decode()[:length]


def english_text(length: int, seed: int) -> str:
    """Return words in random order, as frequent as in the manual. Real prose compresses better."""
    return " ".join(Random(seed).choices(_words(), k=length // 2))[:length]


@cache
def _words() -> list[str]:
    pages = [page.read_text() for page in sorted(_MANUAL.glob("*/*.md"))]
    return [word for word in " ".join(pages).split() if word.isascii() and word.isalpha()]
