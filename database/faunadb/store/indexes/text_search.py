"""Ranked search in a text index, for the documents that match all clauses of a query, or any.

The score of a document is the sum of weight times rarity for the distinct terms in the clauses that
it matches. Results are in order of descending score, and then of ID. The search is Fagin's
threshold algorithm: it reads each term's postings from the best one down, and scores each document
that it meets from its word list. A match is yielded as soon as no document that has not been met
can precede it. A page therefore scores few documents of a common word. If all clauses are required,
the search ends with the postings of the rarest term.

Note: the postings are those at the start of the search, but a word list is read when it is needed.
If a query changes a document before its search has met it, the new text can decide on the match.
"""

from array import array
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from heapq import heappop, heappush, heapreplace, merge, nsmallest
from itertools import groupby, islice
from math import log

from faunadb.model.text_query import Term, TextQuery
from faunadb.model.values import Value
from faunadb.store.indexes.text import FOLDED_TEXT, SEPARATOR, STEM_END, WEIGHT_MAX, WORD_LIST
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.mvcc import Pair

Starts = tuple[bytes, ...]  # A term, which matches the postings that begin with any of these.
Match = tuple[int, int]  # The negated score and the document ID, which sort in result order.

_RANK = -keys.SUFFIX_BYTES - keys.ID_BYTES - 1  # The position of the rank in a key.
_ID = slice(_RANK + 1, -keys.SUFFIX_BYTES)
_PASS_MATCHES = 16_000  # The matches that one pass over all word lists keeps.
_READ_AHEAD = 8  # Most words have fewer postings, and then need no open scan.
_FREE_SEARCH_BYTES = 4096  # The charge for a document includes searching this much.
_EXHAUSTED = (0, -1)  # It stands for the latest posting of a list that has ended.
# The documents that are counted for one term. If all terms are required, every match has the rare
# ones, so their rarity matters less. Such a search also has less other work.
COUNTED_FOR_ANY_MAX = 256
COUNTED_FOR_ALL_MAX = 128
COUNTED_IN_TOTAL_MAX = 8192

Scan = Callable[[bytes, bytes], Iterator[Pair]]
Count = Callable[[bytes, bytes, int], int]


class TextSearch:
    """One search for `query` in one snapshot. `index` holds the numbers of a database and an index.

    `scan` yields the live versions in a key range, and `count` counts them up to a limit. `get`
    returns the live version of a prefix, or None. `charge` is called before each scan and lookup,
    and with the number of bytes before they are searched for words or phrases. It implements
    `view.Search`.
    """

    def __init__(
        self,
        index: tuple[int, int],
        query: TextQuery,
        *,
        scan: Scan,
        count: Count,
        get: Callable[[bytes], bytes | None],
        charge: Callable[[int], None],
    ) -> None:
        self._index = index
        self._is_any = query.is_any
        self._commonest = query.commonest_stem
        # The terms of each clause, and the phrase that must be verified, if any.
        self._clauses = [
            ([*map(_starts, clause.terms)], clause.phrase.encode() if clause.needs_text else b"")
            for clause in query.clauses
        ]
        self._terms = [*dict.fromkeys(term for terms, _ in self._clauses for term in terms)]
        self._scan = scan
        self._count = count
        self._get = get
        self._charge = partial(charge, 0)
        self._charge_bytes = charge
        self._rarities = dict.fromkeys(self._terms, 1)
        self._head = keys.index_prefix(*index)
        self._word_lists = self._head + WORD_LIST
        has_phrases = any(phrase for _, phrase in self._clauses)
        self._is_one_term = len(self._terms) == 1 and not has_phrases  # Postings then suffice.

    def count_rarities(self, lookups: Sequence[Sequence[Value]] | None) -> Sequence[int]:
        if len(self._terms) < 2:
            return ()
        terms = self._terms + ([_starts(Term((self._commonest,)))] if self._commonest else [])
        limit = COUNTED_FOR_ANY_MAX if self._is_any else COUNTED_FOR_ALL_MAX
        limit = min(limit, COUNTED_IN_TOTAL_MAX // sum(map(len, terms)))
        if lookups is None:
            counts = self._count_in_word_lists(terms, limit)
        else:
            heads = dict.fromkeys(keys.terms_prefix(*self._index, one) for one in lookups)
            found = {}
            for term in sorted(terms, key=lambda term: -len(term[0])):  # Long words are rarer.
                found[term] = self._count_postings(heads, term, limit)
                if found[term] < 2 and not self._is_any:
                    return ()  # There are no two matches to rank.
            counts = [found[term] for term in terms]
        return _rarities(counts, limit)[: len(self._terms)]

    def weigh(self, rarities: Sequence[int]) -> None:
        self._rarities.update(zip(self._terms, rarities, strict=False))

    def _count_postings(self, heads: Iterable[bytes], term: Starts, limit: int) -> int:
        """Estimate the number of documents that have `term`, up to `limit`."""
        found = 0
        for head in heads:
            self._charge()
            starts = [head + start for start in term]  # Most documents have all of them or none.
            found += max(self._count(one, keys.successor(one), limit - found) for one in starts)
            if found == limit:
                break
        return found

    def _count_in_word_lists(self, terms: Sequence[Starts], limit: int) -> list[int]:
        """Return the number of documents with each term, among the first `limit` documents."""
        counts = [0] * len(terms)
        wanted = [(n, SEPARATOR + start) for n, term in enumerate(terms) for start in term]
        for _, word_list in islice(self._all_word_lists(), limit):
            self._charge_searches(word_list, len(wanted))
            for number in {number for number, start in wanted if start in word_list}:
                counts[number] += 1
        return counts

    def matches(self, index_terms: Sequence[Value] | None, after: Match | None) -> Iterator[Match]:
        if not self._terms:
            return iter(())
        if index_terms is None:
            return self._in_all_word_lists(after)
        head = keys.terms_prefix(*self._index, index_terms)
        postings = _Postings(head, self._scan, self._charge)
        match self._terms:
            case [(stem,)] if stem.endswith(STEM_END) and self._is_one_term:
                return postings.of_stem(stem, after)
        found = self._ranked([*map(postings.of_term, self._terms)])
        return found if after is None else filter(after.__lt__, found)

    def match(self, doc_id: int, index_terms: Sequence[Value] | None) -> Match | None:
        self._charge()
        raw = self._get(keys.entry_prefix(self._word_lists, b"", doc_id)) if self._terms else None
        if raw is None:
            return None
        word_list, *heads = mvcc.decode_values(raw, None)
        if (
            index_terms
            and keys.terms_prefix(*self._index, index_terms)[keys.HEAD_BYTES :] not in heads
        ):
            return None
        score = self._score(doc_id, word_list)
        return None if score is None else (-score, doc_id)

    def _all_word_lists(self) -> Iterator[tuple[int, bytes]]:
        """Yield the ID and the word list of each document."""
        for key, raw in self._scan(self._word_lists, keys.successor(self._word_lists)):
            self._charge()
            word_list = mvcc.decode_values(raw, None)[0]
            assert isinstance(word_list, bytes)
            yield int.from_bytes(key[_ID]), word_list

    def _in_all_word_lists(self, after: Match | None) -> Iterator[Match]:
        def unsorted() -> Iterator[Match]:
            for doc_id, word_list in self._all_word_lists():
                if (score := self._score(doc_id, word_list)) is not None:
                    yield -score, doc_id

        while True:
            later = unsorted() if after is None else filter(after.__lt__, unsorted())
            found = nsmallest(_PASS_MATCHES, later)
            yield from found
            if len(found) < _PASS_MATCHES:
                return
            after = found[-1]

    def _ranked(self, lists: Sequence[Iterator[Match]]) -> Iterator[Match]:
        """Yield the matches in order, given the postings of each term."""
        last = [(-WEIGHT_MAX, -1)] * len(lists)  # The latest posting of each list.
        rarities = [*self._rarities.values()]
        # A list is read in proportion to its rarity and to the share of its documents that match.
        # That favours the rarest term, whose end can end the search. A turn is (priority, list,
        # postings, matches).
        turns = [(0.0, number, 0, 0) for number in range(len(lists))]
        seen: set[int] = set()
        pending: list[Match] = []
        threshold = -WEIGHT_MAX * sum(rarities)  # The negated best score of a document not yet met.
        while turns:
            _, number, read, matched = turns[0]
            posting = next(lists[number], _EXHAUSTED)
            threshold += (posting[0] - last[number][0]) * rarities[number]
            last[number], doc_id = posting, posting[1]
            if posting is _EXHAUSTED:
                if not self._is_any:
                    break
                heappop(turns)
                continue
            self._charge()
            if doc_id not in seen:
                seen.add(doc_id)
                if (found := self._match_of(posting, self._terms[number])) is not None:
                    heappush(pending, found)
                    matched += 1
            priority = (read + 1) ** 2 / (matched + 1) / rarities[number]
            heapreplace(turns, (priority, number, read + 1, matched))
            # To reach the threshold, a document must follow the latest posting of every list.
            while pending and pending[0][0] <= threshold:
                if pending[0] > (threshold, max([latest for _, latest in last])):
                    break
                yield heappop(pending)
        yield from sorted(pending)

    def _match_of(self, posting: Match, term: Starts) -> Match | None:
        """Return the match of a document, given its best posting for `term`."""
        if self._is_one_term:
            return posting
        rank, doc_id = posting
        if (word_list := self._read(WORD_LIST, doc_id)) is None:
            return None
        score = self._score(doc_id, word_list, {term: -rank})
        return None if score is None else (-score, doc_id)

    def _score(
        self, doc_id: int, word_list: Value, known: dict[Starts, int] | None = None
    ) -> int | None:
        """Return the score of a document, or None if it does not match. `known` holds weights."""
        assert isinstance(word_list, bytes)
        weights = known or {}
        present = []
        self._charge_searches(word_list, len(self._terms))
        for terms, phrase in self._clauses:
            for term in terms:
                if term not in weights:
                    weights[term] = _best_weight(word_list, term, self._charge)
                if not weights[term]:
                    if not self._is_any:
                        return None
                    break
            else:
                present.append((terms, phrase))
        if any(phrase for _, phrase in present):
            self._charge()
            text = self._read(FOLDED_TEXT, doc_id) or b""
            self._charge_searches(text, len(present))
            present = [(terms, phrase) for terms, phrase in present if phrase in text]
        if len(present) < (1 if self._is_any else len(self._clauses)):
            return None
        scored = {term for terms, _ in present for term in terms}
        return sum([weights[term] * self._rarities[term] for term in scored])

    def _charge_searches(self, text: bytes, count: int) -> None:
        if (size_bytes := count * len(text)) > _FREE_SEARCH_BYTES:
            self._charge_bytes(size_bytes)

    def _read(self, kind: bytes, doc_id: int) -> bytes | None:
        """Return the `WORD_LIST` or the `FOLDED_TEXT` of a document, or None if it has none."""
        if (raw := self._get(keys.entry_prefix(self._head, kind, doc_id))) is None:
            return None
        value = mvcc.decode_values(raw, None)[0]
        assert isinstance(value, bytes)
        return value


class _Postings:
    """The postings whose keys begin with `head`."""

    def __init__(self, head: bytes, scan: Scan, charge: Callable[[], None]) -> None:
        self._head = head
        self._scan = scan
        self._charge = charge

    def of_stem(self, stem: bytes, after: Match | None) -> Iterator[Match]:
        """Return the postings of `stem` that follow `after`, or all if it is None."""
        head = start = self._head + stem
        if after is not None:
            rank = bytes((max(0, WEIGHT_MAX + after[0]),))
            start = keys.after(keys.entry_prefix(head, rank, after[1]))
        return map(_posting, self._scan(start, keys.successor(head)))

    def of_term(self, term: Starts) -> Iterator[Match]:
        """Return the postings of all words that match `term`, best first."""
        lists = [
            self.of_stem(start, None) if start.endswith(STEM_END) else self._prefixed(start)
            for start in term
        ]
        return merge(*lists)

    def _prefixed(self, prefix: bytes) -> Iterator[Match]:
        """Return the postings of all words that begin with `prefix`, best first.

        The first postings of each word are read at once. A word with more keeps its scan open,
        which takes kilobytes. Reading further ahead after each such word limits their number to
        about the square root of the number of postings.
        """
        start = self._head + prefix
        end = keys.successor(self._head + prefix)
        ids_by_rank: dict[int, array[int]] = defaultdict(partial(array, "Q"))
        open_scans: list[Iterator[Match]] = []
        while start < end:
            scan = self._scan(start, end)
            start = end
            count = _READ_AHEAD + len(open_scans) // 4
            for word, pairs in groupby(scan, lambda pair: pair[0][:_RANK]):
                self._charge()
                postings = map(_posting, pairs)
                ahead = [*islice(postings, count)]
                for rank, doc_id in ahead:
                    ids_by_rank[rank].append(doc_id)
                if len(ahead) == count:
                    open_scans.append(postings)
                    start = keys.successor(word)
                    break
        read = ((rank, each) for rank in sorted(ids_by_rank) for each in sorted(ids_by_rank[rank]))
        return merge(read, *open_scans)


def _rarities(counts: Sequence[int], limit: int) -> list[int]:
    """Return the inverse document frequency of each term, given the numbers of their documents.

    The size of the collection is not stored. Most documents are assumed to have the most common
    term, unless its count has stopped at `limit`. Each result is at least 1.

    >>> _rarities([1, 10, 40], 256), _rarities([1, 100, 256], 256)
    ([28, 12, 1], [47, 13, 6])
    """
    size = 2 * limit if limit in counts else 1.1 * max(counts) + 4
    return [round(8 * log(size / (count + 0.5))) for count in counts]


def _starts(term: Term) -> Starts:
    starts = [stem.encode() + STEM_END for stem in term.stems]
    if not (prefix := term.prefix.encode()):
        return tuple(starts)
    return prefix, *[start for start in starts if not start.startswith(prefix)]


def _posting(pair: Pair) -> Match:
    key = pair[0]
    return key[_RANK] - WEIGHT_MAX, int.from_bytes(key[_ID])


def _best_weight(word_list: bytes, term: Starts, charge: Callable[[], None]) -> int:
    """Return the highest weight of the words that match `term`, or 0 if there is none."""
    rank = WEIGHT_MAX
    for start in term:
        end = 0
        while (found := word_list.find(SEPARATOR + start, end)) >= 0:
            if end:  # A prefix can match every word.
                charge()
            end = word_list.index(SEPARATOR, found + 1)
            rank = min(rank, word_list[end - 1])
    return WEIGHT_MAX - rank
