"""Storage of the fuzzing corpus: one file per decoder, one base64-encoded input per line.

The corpus holds inputs that reached code no other input did. The file name is derived from the
decoder's name, so rename the file when you rename a decoder.
"""

import base64
import re
from pathlib import Path

CORPUS_DIR = Path(__file__).parent / "corpus"
CORPUS_BYTES_MAX = 200_000  # total size of all corpus files


def corpus_path(name: str) -> Path:
    """Return the path of the corpus file for the decoder `name`."""
    return CORPUS_DIR / (re.sub(r"[^a-z0-9]+", "-", name.lower()) + ".txt")


def load_corpus(name: str) -> list[bytes]:
    """Return the corpus of a decoder, or an empty list if it has no corpus file."""
    path = corpus_path(name)
    if not path.exists():
        return []
    return [base64.b64decode(line) for line in path.read_text().splitlines()]


def save_corpus(name: str, blocks: list[bytes]) -> None:
    """Replace the corpus of a decoder with `blocks`."""
    lines = sorted(
        {base64.b64encode(block).decode() for block in blocks}, key=lambda x: (len(x), x)
    )
    CORPUS_DIR.mkdir(exist_ok=True)
    corpus_path(name).write_text("".join(f"{line}\n" for line in lines))
