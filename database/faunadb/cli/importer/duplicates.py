"""The imported documents that share a value of a unique constraint with another document."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from faunadb.fql.importing.messages import BatchResult, NoteKind

PAIRS_KEPT_MAX = 10_000  # for each constraint
PAIRS_SHOWN_MAX = 20
_ADVICE = "Change or delete the documents that should not have the value."


class Duplicates:
    """The duplicates in one database, as pairs of document IDs."""

    def __init__(self) -> None:
        # By collection and constraint. The batches of both documents may report a pair.
        self._pairs = defaultdict[tuple[str, str], dict[tuple[str, str], None]](dict)
        self._unnamed = set[str]()  # the collections for which a member has reported no IDs

    def add(self, collection: str, result: BatchResult) -> None:
        for duplicate in result.duplicates or ():
            pairs = self._pairs[collection, duplicate.constraint]
            if len(pairs) < PAIRS_KEPT_MAX:
                pairs[duplicate.ids] = None
        if result.duplicates is None and any(
            note.kind == NoteKind.DUPLICATE for note in result.notes
        ):
            self._unnamed.add(collection)

    def result(self) -> list[dict[str, Any]]:
        """Return the pairs for JSON output."""
        return [
            {"collection": collection, "constraint": constraint, "ids": ids}
            for (collection, constraint), pairs in sorted(self._pairs.items())
            for ids in pairs
        ]

    def problems(self) -> Iterator[str]:
        """Yield a problem for each constraint that has duplicates."""
        for (collection, constraint), pairs in sorted(self._pairs.items()):
            shown = ", ".join(map(" and ".join, list(pairs)[:PAIRS_SHOWN_MAX]))
            if len(pairs) > PAIRS_SHOWN_MAX:
                shown += f", and more. `--output json` lists up to {PAIRS_KEPT_MAX:,} pairs"
            yield (
                f"{collection}: the documents with these IDs are duplicates in `{constraint}`: "
                f"{shown}. {_ADVICE}"
            )
        for collection in sorted(self._unnamed):
            yield (
                f"{collection}: the import has created duplicates in a unique constraint. The note "
                f"about them names their lines. {_ADVICE}"
            )
