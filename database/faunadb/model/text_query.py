"""The query of a text search: its parsing, and the places where it matches in a string.

A query consists of clauses. Each is a word, a phrase in double quotes, or a run of characters in a
script that is written without spaces. The terms of a clause select the candidates from the index
and determine their score. Its phrase is then compared with the folded text of each candidate.
"""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import NamedTuple

from faunadb.model.words import (
    LocatedWord,
    character_pairs,
    folded,
    is_run,
    located_words,
    split_tokens,
    stems,
)

# A quotation mark after a digit stands for inches. One without a partner is punctuation.
_QUOTED = re.compile('(?<![0-9])["\u201c\u201d\u201e]([^"\u201c\u201d\u201e]*)["\u201c\u201d]')
# With these, a search for any word would find almost every document.
_ENGLISH_STOP_WORDS = """
    a about after all also am an and any are as at be because been before being between both but by
    can could d did do does each for from had has have he her here him his how i if in into is it
    its ll m may me might more most must my no nor not of on only or other our re s shall she should
    so some such t than that the their them then there these they this those through to too us ve
    very was we were what when where whether which while who whom whose why will with would you your
"""
_STOP_WORDS = {"english": frozenset(_ENGLISH_STOP_WORDS.split())}
_COMMONEST_STEMS = {"english": "the"}


class Term(NamedTuple):
    """The words that have one of `stems`, or whose spelling or stem begins with a `prefix`."""

    stems: tuple[str, ...]
    prefix: str = ""


class Clause(NamedTuple):
    """A part of a query. It matches a document that has all `terms` and the `phrase`.

    `phrase` is folded text between two spaces, or "" for a word. It lacks the second space if its
    last character may be incomplete. `needs_text` is false if the terms imply the phrase.
    """

    terms: tuple[Term, ...]
    phrase: str = ""
    needs_text: bool = False


class TextQuery(NamedTuple):
    """The distinct clauses of a search. A document must match all, or one if `is_any` is set.

    If stop words were left out, `commonest_stem` is one that most documents have, and otherwise "".
    """

    clauses: tuple[Clause, ...]
    is_any: bool
    commonest_stem: str = ""


def count_words(text: str) -> int:
    """Return the number of words in `text`. Each character of a run counts as one."""
    return sum(len(folded(token).split()) for token in split_tokens(text))


def parse_query(text: str, language: str, *, prefix: bool, is_any: bool) -> TextQuery:
    """Return the query for a user's `text`. With `prefix`, its last word may be incomplete."""
    parts = [*map(split_tokens, _QUOTED.split(text))]  # Every second part was in quotes.
    clauses = [_phrase(tokens, language) for tokens in parts[1::2] if tokens]
    incomplete = [parts[-1].pop()] if prefix and parts[-1] else []
    clauses += [_unquoted(token, language, prefix=True) for token in incomplete]
    complete = [token for tokens in parts[::2] for token in tokens]
    commonest_stem = ""
    if is_any:
        kept = [token for token in complete if token not in _STOP_WORDS.get(language, ())]
        commonest_stem = _COMMONEST_STEMS[language] if kept != complete else ""
        complete = kept if kept or clauses else complete
    clauses += [_unquoted(token, language, prefix=False) for token in complete]
    return TextQuery(tuple(dict.fromkeys(clauses)), is_any, commonest_stem)


def _phrase(tokens: list[str], language: str) -> Clause:
    terms = [
        Term((key,))
        for token in tokens
        for key in (_keys_of_run(token) if is_run(token) else stems(token, language)[:1])
    ]
    return Clause(tuple(terms), f" {' '.join(map(folded, tokens)).lstrip()} ", needs_text=True)


def _unquoted(token: str, language: str, *, prefix: bool) -> Clause:
    if not is_run(token):
        return Clause((Term(stems(token, language), folded(token) if prefix else ""),))
    *keys, last = _keys_of_run(token)
    terms = (*[Term((key,)) for key in keys], Term((last,), last if prefix else ""))
    return Clause(terms, folded(token) + ("" if prefix else " "), needs_text=bool(keys))


def _keys_of_run(run: str) -> list[str]:
    characters = folded(run).split()
    return [*character_pairs(characters)] or characters


def match_positions(text: str, query: TextQuery, language: str) -> list[tuple[int, int]]:
    """Return the start and end of each part of `text` that a clause matches, without overlaps.

    >>> query = parse_query('printers "on fire"', "english", prefix=False, is_any=False)
    >>> match_positions("On Monday the printer was on fire.", query, "english")
    [(14, 21), (26, 33)]
    """
    words = [*located_words(text)]
    terms = [clause.terms[0] for clause in query.clauses if not clause.phrase]
    phrases = [clause.phrase for clause in query.clauses if clause.phrase]
    found = [*_word_positions(words, terms, language), *_phrase_positions(words, phrases)]
    merged: list[tuple[int, int]] = []
    for start, end in sorted(found):
        if merged and start < merged[-1][1]:
            merged[-1] = merged[-1][0], max(end, merged[-1][1])
        else:
            merged.append((start, end))
    return merged


def _word_positions(
    words: Sequence[LocatedWord], terms: Sequence[Term], language: str
) -> list[tuple[int, int]]:
    wanted = {stem for term in terms for stem in term.stems}
    prefixes = tuple([term.prefix for term in terms if term.prefix])

    def is_match(token: str) -> bool:
        found = stems(token, language)
        is_begun = any(form.startswith(prefixes) for form in (folded(token), *found))
        return is_begun or not wanted.isdisjoint(found)

    matching = {one for one in {word.token for word in words} if not is_run(one) and is_match(one)}
    return [(word.start, word.end) for word in words if word.token in matching]


def _phrase_positions(
    words: Sequence[LocatedWord], phrases: Sequence[str]
) -> Iterator[tuple[int, int]]:
    text = f" {' '.join([word.spelling for word in words])} "
    ends = [*accumulate(len(word.spelling) + 1 for word in words)]  # Of each word in `text`.
    for phrase in phrases:
        offset = -1
        length = len(phrase.rstrip())
        while (offset := text.find(phrase, offset + 1)) >= 0:
            first = bisect_right(ends, offset)
            last = bisect_left(ends, offset + length)
            yield words[first].start, words[last].end
