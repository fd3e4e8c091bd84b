"""Properties of field paths that follow from a collection's definition."""

from faunadb.fql.planner.constraints import TS
from faunadb.model.schema import SPECIAL_FIELDS, CollectionDefinition, Path


def is_derived(coll: CollectionDefinition, path: Path) -> bool:
    """Return whether `path` is the document, or in a computed or built-in field other than `ts`."""
    name = path.parts[0] if path.parts else "id"
    return (name in SPECIAL_FIELDS or name in coll.computed_field_names) and path != TS


def follows_reference(coll: CollectionDefinition, path: Path) -> bool:
    """Return whether `path` leads into the document of a top-level field of type `Ref`.

    Only hints depend on the result, so the signature, which can be large, is not parsed.
    """
    return path.parts[1:] not in ((), ("id",)) and any(
        one.name == path.parts[0] and one.signature.startswith("Ref<") for one in coll.fields
    )
