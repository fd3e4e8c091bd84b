"""The client of the `/schema/1` endpoints.

Note: every write names the schema version that it is based on. It is therefore safe to repeat, and
it cannot apply a change that differs from the one that the user saw.
"""

from http import HTTPStatus

import httpx
import msgspec

from faunadb.cli.cluster_client import ClusterClient, RequestFailed, RequestRefused, decode_response
from faunadb.cli.schema.directory import Files


class SchemaChanged(RequestFailed):
    """The schema no longer has the version that a request named."""

    def __init__(self) -> None:
        super().__init__(
            "the schema changed while this command was running. Run the command again to see "
            "what remains to be done."
        )


class Version(msgspec.Struct, frozen=True):
    """The schema version that a response describes."""

    version: int


class Listing(Version, frozen=True):
    """The files of a schema. Only those that an admin receives have roles and access providers."""

    contents: Files
    omits_access_rules: bool


class Duplicates(msgspec.Struct, frozen=True):
    """The `count` of values that several documents share in spite of a unique constraint."""

    collection: str
    constraint: str
    count: int
    staged: bool
    searching: bool
    examples: str = ""

    def __str__(self) -> str:
        staged = " (staged)" if self.staged else ""
        searching = " (being counted again)" if self.searching else ""
        examples = f" ({self.examples})" if self.examples else ""
        return (
            f"{self.constraint} of {self.collection}{staged}: {self.count:,}{searching}{examples}"
        )


class Changes(Version, frozen=True, kw_only=True):
    """The difference from the active schema, and the server's decision on it."""

    diff: str
    destructive: list[str]
    confirm: list[str]  # the effects that need consent
    duplicates: list[Duplicates] = []  # also those of the active schema
    warnings: list[str] = []


class Preview(Changes, frozen=True):
    """The effect of a push. `builds` names the indexes that would be built in the background."""

    builds: list[str]
    staged_schema: str  # none, same, or other if the push would discard it


class Staged(Changes, frozen=True):
    """The staged schema. `pending_summary` lists what blocks its commit.

    Its decision is complete only once it is ready.
    """

    status: str  # none, pending, ready or failed
    pending_summary: str


class Index(msgspec.Struct, frozen=True):
    """An index or a unique constraint. `documents_indexed` is None unless it is being built."""

    collection: str
    name: str
    definition: str
    staged: bool
    status: str
    documents_indexed: int | None
    failure: str  # why the build has failed, or why it waits
    searching: bool = False

    def __str__(self) -> str:
        return f"{self.name or self.definition} of {self.collection}"

    @property
    def progress(self) -> str:
        """The state of its build or of its search for duplicates, or "" if neither is running."""
        if self.searching:
            return "searching for duplicates"
        if (count := self.documents_indexed) is None:
            return ""
        return ". ".join(filter(None, (f"{count:,} documents indexed", self.failure)))


class _Committed(msgspec.Struct, frozen=True):
    warnings: list[str] = []


class _Indexes(msgspec.Struct, frozen=True):
    indexes: list[Index]


class SchemaClient(ClusterClient):
    """The schema of one database. Every method raises `RequestFailed`."""

    retried_statuses = ClusterClient.retried_statuses - {HTTPStatus.CONFLICT}

    def files(self, *, staged: bool) -> Listing:
        return self._call("GET", f"files?details=true&staged={staged}", Listing)

    def staged(self) -> Staged:
        return self._call("GET", "staged/status?details=true&diff=semantic", Staged)

    def builds(self) -> list[str]:
        """Describe the progress of each index that is being built, whether it is staged or not."""
        lines = (f"{index}: {index.progress}" for index in self._indexes() if index.progress)
        return list(dict.fromkeys(lines))  # Both schemas may have the same index.

    def failed_indexes(self) -> list[str]:
        """Describe each index of the active schema that has failed, with the cause."""
        failed = (each for each in self._indexes() if each.status == "failed" and not each.staged)
        return [f"{index}: {index.failure or 'its build has failed'}" for index in failed]

    def is_searching(self) -> bool:
        """Return whether any unique constraint is being searched for duplicates."""
        return any(index.searching for index in self._indexes())

    def _indexes(self) -> list[Index]:
        return self._call("GET", "indexes", _Indexes).indexes

    def preview(self, files: Files, style: str = "semantic") -> Preview:
        """Validate the files, and compare them with the active schema.

        Note: a semantic diff includes warnings, so it may have text although nothing differs.
        """
        return self._call("POST", f"diff?details=true&diff={style}", Preview, files)

    def update(self, files: Files, version: int, *, staged: bool) -> int:
        """Push the files, and return the new version. It is `version` if nothing changed."""
        path = f"update?version={version}&staged={staged}"
        return self._call("POST", path, Version, files).version

    def commit(self, version: int) -> list[str]:
        """Activate the staged schema, and return the warnings."""
        return self._call("POST", f"staged/commit?version={version}", _Committed).warnings

    def abandon(self, version: int) -> None:
        self._call("POST", f"staged/abandon?version={version}", Version)

    def _call[Result](
        self, method: str, path: str, result: type[Result], files: Files | None = None
    ) -> Result:
        parts = {name: (None, text) for name, text in (files or {}).items()}
        form = httpx.Request(method, "/", files=parts)
        try:
            response = self.request(method, f"/schema/1/{path}", form.read(), form.headers)
        except RequestRefused as error:
            if error.status == HTTPStatus.CONFLICT:
                raise SchemaChanged from None
            if error.status == HTTPStatus.FORBIDDEN:
                raise RequestFailed(
                    f"{error.message.rstrip('.')}. Changing the schema requires the role admin, "
                    "and reading it requires admin, server or server-readonly."
                ) from None
            raise
        return decode_response(response, result)
