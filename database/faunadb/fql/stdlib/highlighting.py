"""The extension that locates the matches of a text search in a string."""

from typing import Any

from faunadb.fql.executor.search import check_search_text, search_options
from faunadb.fql.runtime.errors import NotIndexable, invalid_argument
from faunadb.fql.runtime.registry import method
from faunadb.fql.runtime.state import Runtime
from faunadb.model.text_query import match_positions, parse_query
from faunadb.model.words import DEFAULT_LANGUAGE, LANGUAGES


@method(
    "String#",
    "highlights",
    "(search: String) => Array<{ start: Number, end: Number }>",
    "(search: String, options: Struct) => Array<{ start: Number, end: Number }>",
    extension=True,
)
def highlights(
    rt: Runtime, this: str, search: str, options: dict[str, Any] | None = None
) -> list[dict[str, int]]:
    """Return the positions of the words and phrases of a text search in the string.

    `start` and `end` count characters as `slice()` does. The options are `prefix` and `anyWord`, as
    in the search, and the `language` of its index, which is `"english"` by default.

    "Two printers jammed".highlights("printer") // => [{ start: 4, end: 12 }]
    """
    if rt.computing:
        raise NotIndexable(
            "calls `highlights`, whose results can change with an upgrade. Use a text index, or "
            "store the value in the document."
        )
    check_search_text(rt, "search", search)
    options = dict(options or {})
    if (language := options.pop("language", None)) is None:
        language = DEFAULT_LANGUAGE
    if type(language) is not str or language not in LANGUAGES:
        raise invalid_argument("options", f"`language` must be one of {', '.join(LANGUAGES)}")
    prefix, is_any = search_options(options)
    query = parse_query(search, language, prefix=prefix, is_any=is_any)
    rt.charge(len(this) * (1 + sum(1 for clause in query.clauses if clause.phrase)))
    return [{"start": start, "end": end} for start, end in match_positions(this, query, language)]
