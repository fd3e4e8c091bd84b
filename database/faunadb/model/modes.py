"""The `mode` of a `Database` document, which restricts the database and all its descendants.

See safety rule 47 in `docs/internals/safety.md`.
"""

from collections.abc import Sequence

from faunadb.model.schema import Document

READ_ONLY = "read_only"
DISABLED = "disabled"
MODES_FEATURE_LEVEL = 2


def mode_on_path(databases: Sequence[Document]) -> str | None:
    """Return the strictest mode of these definitions, or None if none has a mode."""
    strictest = None
    for database in databases:
        mode = database.data.get("mode")
        if mode == DISABLED:
            return DISABLED
        if mode is not None:
            strictest = READ_ONLY
    return strictest
