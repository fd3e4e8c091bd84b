"""The entries of a text index. They follow the index's head, and have the TTL of their document.

    [terms] stem 00 rank  doc id   a posting for each distinct stem in the document
    [terms] word 01 rank  doc id   a posting for each other word, for prefix searches
    00 02                 doc id   the word list: the start of each of those postings, with FF
                                   before it, and then the keys of the document's terms
    00 03                 doc id   the folded text: the words in order, between spaces, with a line
                                   break after each string

`rank` is the byte `WEIGHT_MAX - weight`, so the postings of a stem begin with the best documents.
The word list gives the weight of any word in one document with a single lookup. The folded text is
read only to verify a phrase. In a script without spaces, each character and each pair of
neighboring characters counts as a stem.

Invariants: a weight depends only on its own document. A stored statistic of the collection would
reveal documents that the caller cannot read, and make all writes conflict. Each search therefore
counts the documents of its own words (`text_search.py`).
"""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import chain

from faunadb.model.values import Value, flattened
from faunadb.model.words import character_pairs, folded, is_run, split_tokens, stems
from faunadb.store.meter import Meter

WEIGHT_MAX = 254  # FF then occurs in neither a rank nor UTF-8.
STEM_END = b"\x00"
WORD_END = b"\x01"
SEPARATOR = b"\xff"
WORD_LIST = b"\x00\x02"
FOLDED_TEXT = b"\x00\x03"
POSTINGS_MAX = 100_000  # Per document and index.
FOLDED_TEXT_BYTES_MAX = 8 * 1024 * 1024  # Per document and index.
_CHARACTER_BYTES = 512  # Leaves the event loop about 8,000 characters to analyze.
_DISTINCT_CHARACTER_BYTES = 2048  # Folding one for the first time takes about 5 microseconds.
_PIECE = re.compile(r".{1,16384}\S*", re.DOTALL)  # It ends between two words.


def analyze(row: Sequence[Value], language: str, meter: Meter) -> tuple[list[bytes], bytes]:
    """Return the postings, without head and ID, and the folded text of a document's text fields.

    Only strings count, including those in arrays.
    """
    weights: dict[str, int] = {}
    spellings: dict[str, str] = {}  # The first stem of each folded word.
    text = bytearray()
    for value in row:
        items = flattened([value])
        strings = [item for item in items if type(item) is str]
        _charge(meter, len(items), " ".join(strings))
        tokens = Counter[str]()
        for string in strings:
            # A list of all words takes ten times the text's memory.
            for piece in _PIECE.finditer(string):
                found = split_tokens(piece[0])
                tokens.update(found)
                text += " ".join(["", *map(folded, found)]).encode()
            text += b" \n"
        counts, length = _count_stems(tokens, language, spellings)
        for stem, count in counts.items():
            weights[stem] = weights.get(stem, 0) + _weight(count, length)
    ranks = {stem: bytes((max(0, WEIGHT_MAX - weight),)) for stem, weight in weights.items()}
    postings = [stem.encode() + STEM_END + rank for stem, rank in ranks.items()] + [
        word.encode() + WORD_END + ranks[stem] for word, stem in spellings.items() if word != stem
    ]
    return postings, bytes(text)


def _charge(meter: Meter, item_count: int, text: str) -> None:
    meter.charge_memory(_CHARACTER_BYTES * (item_count + len(text)))
    if not text.isascii():
        meter.charge_memory(_DISTINCT_CHARACTER_BYTES * len(set(text)))


def _count_stems(
    tokens: Counter[str], language: str, spellings: dict[str, str]
) -> tuple[dict[str, int], int]:
    """Return the count of each stem and the number of words, and add the words to `spellings`."""
    counts: dict[str, int] = {}
    length = 0
    found: Iterable[str]
    for token, count in tokens.items():
        if is_run(token):
            characters = folded(token).split()
            found = chain(characters, character_pairs(characters))
            length += count * len(characters)
        else:
            found = stems(token, language)
            spellings[folded(token)] = found[0]
            length += count
        for stem in found:
            counts[stem] = counts.get(stem, 0) + count
    return counts, length


def _weight(count: int, length: int) -> int:
    """Return the weight, from 1 to 100, of a stem that is `count` of the `length` words of a field.

    As in BM25, each repetition adds less, and a word counts more in a short field. The length is
    rounded to a power of two, so that most edits leave the other postings of a document unchanged.

    >>> _weight(1, 5), _weight(1, 30), _weight(2, 30), _weight(1, 1500)
    (48, 25, 40, 7)
    """
    return 1 + 800 * count // (8 * count + length.bit_length() ** 2)
