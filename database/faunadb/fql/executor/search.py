"""The set that a call of a text index returns, and the validation of that call.

The store ranks the matches (`store/indexes/text_search.py`). A position is [[negated score],
document ID]. A score depends only on its document, so the results and cursors of a caller do not
depend on documents that it cannot read.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from types import NoneType
from typing import Any

from faunadb.fql.executor.scans import IndexScan, authorized_entries, is_unrestricted
from faunadb.fql.executor.sets import Elements, ReverseSet, read_time
from faunadb.fql.runtime.display import type_name
from faunadb.fql.runtime.errors import invalid_argument, invalid_cursor
from faunadb.fql.runtime.state import PAGE_SIZE, READ, Context, Runtime, SetValue
from faunadb.model.schema import CollectionDefinition, IndexDefinition
from faunadb.model.words import split_words

QUERY_CHARS_MAX = 1000
QUERY_WORDS_MAX = 100
CANDIDATE_STEPS = 4  # Reading a posting and scoring its document.


@dataclass(frozen=True, slots=True)
class SearchSet(SetValue):
    """The documents that contain all words of `text` in one text index, best first."""

    tag = "search"
    coll: int
    index: str
    text: str
    prefix: bool
    at: int | None
    size: int
    author: Context = field(compare=False)

    def elements(self, rt: Runtime, after: Any) -> Elements:
        rt.require_effect(READ, "Reading a set")
        definition = self.definition(rt)
        if definition is None or not definition.queryable:
            raise invalid_cursor()
        at, reader = read_time(rt, self.at), rt.context_for(self.author)

        def charge() -> None:
            rt.charge(CANDIDATE_STEPS)
            rt.charge_bytes_read()

        rt.charge(len(self.text))
        matches = rt.view.search(
            definition, self.coll, split_words(self.text),
            prefix=self.prefix, after=after and (after[0][0], after[1]), at=at, charge=charge,
        )  # fmt: skip
        rows = ((doc_id, [rank]) for rank, doc_id in matches)
        if is_unrestricted(rt, reader, self.coll, at):
            found = IndexScan(rt, reader, self.coll, at, definition, ()).elements(rt, rows, self.at)
        else:
            found = authorized_entries(rt, rows, self.coll, self.at, reader, at)
        return rt.report("text search", self, definition, found)

    def definition(self, rt: Runtime) -> IndexDefinition | None:
        coll = rt.schema.collections.get(self.coll)
        return None if coll is None else coll.index(self.index)

    def reverse(self) -> SetValue:
        return ReverseSet(self, self.at, self.size)


def search_call(
    rt: Runtime, coll: CollectionDefinition, index: IndexDefinition, args: Sequence[Any]
) -> SearchSet:
    """Return the lazy set for a call of a text index. `args` holds the text and any options."""
    text, options = args[0], args[1] if len(args) > 1 else {}
    if type(text) is not str:
        raise invalid_argument("text", f"expected String, received {type_name(text)}")
    rt.charge(len(text))
    if len(text) > QUERY_CHARS_MAX or len(split_words(text)) > QUERY_WORDS_MAX:
        limits = f"{QUERY_CHARS_MAX} characters and {QUERY_WORDS_MAX} words"
        raise invalid_argument("text", f"a search is limited to {limits}. Shorten the text.")
    is_valid = type(options) is dict and options.keys() <= {"prefix"}
    if not is_valid or type(options.get("prefix")) not in (bool, NoneType):
        raise invalid_argument("options", "expected `{ prefix: true }` or `{ prefix: false }`")
    prefix = options.get("prefix") is True
    return SearchSet(coll.id, index.name, text, prefix, rt.explicit_at, PAGE_SIZE, rt.context)
