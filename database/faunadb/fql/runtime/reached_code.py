"""An estimate of what some code can call, from the words in its text. It may include too much."""

import re

from faunadb.fql.runtime.budget import STEP_BYTES
from faunadb.fql.runtime.state import Runtime

_WORD = re.compile(r"\w+")


def reached_words(rt: Runtime, texts: list[str]) -> set[str]:
    """Return the words of `texts`, and of the functions and computed fields that they reach."""
    words = set[str]()
    while texts:
        rt.charge(len(texts) + sum(map(len, texts)) // STEP_BYTES)
        new = {word for text in texts for word in _WORD.findall(text)} - words
        words |= new
        texts = [body for word in new for body in rt.schema.bodies.get(word, ())]
    return words
