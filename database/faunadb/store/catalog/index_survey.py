"""The search for the indexes of all databases that need a check, or that cannot be used.

It reads every collection's definition, so it finds an index however that has arrived: by an
upgrade, a restore or a load. Nothing of it is stored, and a new leader starts again.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from faunadb.model.schema import ROOT, CollectionDefinition, IndexStatus, SystemCollection
from faunadb.store.catalog.databases import deleted_at, path_name, path_numbers
from faunadb.store.catalog.index_builds import CHECK, BuildStep, PendingBuild
from faunadb.store.keyspace import keys, mvcc
from faunadb.store.keyspace.ports import Reader
from faunadb.store.schema import collection_definition

LISTED_MAX = 1000  # The items of each list. A later survey lists the checks that remain.


class UnusableIndex(NamedTuple):
    """An index that is outdated or has failed. `name` is "" for a unique constraint."""

    database: str
    collection: str
    name: str
    is_outdated: bool
    failure: str


@dataclass(slots=True)
class Survey:
    """The result of one pass over all definitions. The counts are those of backing indexes."""

    unchecked: int = 0
    outdated: int = 0
    waiting: int = 0  # for disk space
    failed: int = 0
    checks: list[PendingBuild] = field(default_factory=list)
    unusable: list[UnusableIndex] = field(default_factory=list)


class SurveyScanner:
    """One pass, in slices."""

    def __init__(self) -> None:
        self._position = keys.DOCUMENTS
        self._survey = Survey()

    def next(self, reader: Reader, is_late: Callable[[], bool]) -> Survey | None:
        """Continue until `is_late` returns True, and return the result once the pass has ended."""
        while (pair := reader.first(self._position, keys.successor(keys.DOCUMENTS))) is not None:
            scope, number = keys.key_owner(pair[0])
            if number < SystemCollection.COLLECTION:
                self._position = keys.collection_prefix(scope, SystemCollection.COLLECTION)
            elif number > SystemCollection.COLLECTION or _is_deleted(reader, scope):
                self._position = keys.successor(pair[0][: keys.SCOPE_HEAD_BYTES])
            else:
                found = mvcc.as_version(pair)
                self._position = keys.after(found.prefix)
                if not found.deleted:
                    fields = mvcc.decode_fields(found.raw, found.ts)
                    coll = collection_definition(keys.entry_doc_id(found.prefix), fields)
                    self._add(reader, scope, coll)
            if is_late():
                return None
        return self._survey

    def _add(self, reader: Reader, scope: int, coll: CollectionDefinition) -> None:
        survey = self._survey
        for index in {one.id: one for one in coll.all_backing_indexes}.values():
            if index.needs_check or index.is_outdated:
                survey.unchecked += 1
                if len(survey.checks) < LISTED_MAX:
                    step = BuildStep(scope, index.id | CHECK)
                    survey.checks.append(PendingBuild(path_numbers(reader, scope), step))
            survey.waiting += index.status is IndexStatus.BUILDING and bool(index.failure)
            if index.is_outdated or index.status is IndexStatus.FAILED:
                survey.outdated += index.is_outdated
                survey.failed += not index.is_outdated
                if len(survey.unusable) < LISTED_MAX:
                    where = path_name(reader, scope), coll.name, index.name
                    survey.unusable.append(UnusableIndex(*where, index.is_outdated, index.failure))


def _is_deleted(reader: Reader, scope: int) -> bool:
    return scope != ROOT and deleted_at(reader, scope) is not None
