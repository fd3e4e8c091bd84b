"""The division of an export into the files of each database.

Invariant: the files of a child database are never taken for those of its parent, even if a manifest
has been changed or removed.
"""

import re
from collections import defaultdict
from collections.abc import Sequence

from faunadb.cli.importer.errors import ImportFailed
from faunadb.cli.importer.sources.contents import Source, read_export
from faunadb.cli.importer.sources.files import SourceFile

_CHILD_FOLDER = re.compile(r"(?<![^/])(databases/[\w-]+\.[0-9]+)/")


def read_databases(files: Sequence[SourceFile], *, with_schema: bool, depth: int = 0) -> Source:
    """Classify the files of a database and its descendants. Raises `ImportFailed`.

    `depth` is the number of its ancestors in the source.
    """
    by_folder = defaultdict[str, list[SourceFile]](list)
    for file in files:
        folders = _CHILD_FOLDER.findall(file.name)[depth:]
        by_folder[folders[0] if folders else ""].append(file)
    source = read_export(by_folder.pop("", []), with_schema=with_schema)
    for folder, definition in source.databases.items():
        if found := by_folder.pop(folder, None):
            child = read_databases(found, with_schema=with_schema, depth=depth + 1)
            source.children.append((definition, child))
        else:
            source.problems.append(
                f"The child database {definition.name} was not imported, because its folder "
                f"{folder} is missing."
            )
    if by_folder:
        raise ImportFailed(
            f"no manifest lists the child database in {min(by_folder)}. Move that folder out of "
            "the source, and import it by itself with --database."
        )
    return source
