"""The checks that compare the fields of one collection with the IDs of the others."""

from collections.abc import Iterator, Mapping
from functools import partial

from faunadb.cli.importer.fields import FieldSurvey
from faunadb.cli.importer.target import Target


def field_warnings(surveys: Mapping[str, FieldSurvey], target: Target) -> Iterator[str]:
    """Yield the warnings of every survey, and one for each field whose references dangle."""
    for _, survey in sorted(surveys.items()):
        yield from survey.warnings(partial(_owner, surveys))
        for field, name, ids in survey.references():
            unseen = ids - ids.intersection(surveys[name].ids if name in surveys else ())
            if unseen and (count := target.count_missing(name, unseen)):
                yield (
                    f"{field} refers to documents that {name} does not have: {count} of the first "
                    f"{len(ids)}. A reference names a document by its ID, or by its `_id` from "
                    "MongoDB. If the values match another field, keep them and use an index."
                )


def _owner(surveys: Mapping[str, FieldSurvey], ids: set[int]) -> str | None:
    counts = [(len(ids.intersection(each.ids)), name) for name, each in surveys.items() if ids]
    count, name = max(counts, default=(0, ""))
    return name if count else None
