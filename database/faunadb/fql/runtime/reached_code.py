"""An estimate of what some code can call, from the words in its text. It may include too much."""

import re
from collections.abc import Mapping, Sequence

from faunadb.fql.runtime.budget import STEP_BYTES
from faunadb.fql.runtime.state import Runtime

_WORD = re.compile(r"\w+")


def reached_words(rt: Runtime, texts: list[str], bodies: Mapping[str, Sequence[str]]) -> set[str]:
    """Return the words of `texts`, and of the `bodies` that they reach by name."""
    words = set[str]()
    while texts:
        rt.charge(len(texts) + sum(map(len, texts)) // STEP_BYTES)
        new = {word for text in texts for word in _WORD.findall(text)} - words
        if "Function" in new:  # Its argument can be any name.
            new |= bodies.keys() - words
        words |= new
        texts = [body for word in new for body in bodies.get(word, ())]
    return words
