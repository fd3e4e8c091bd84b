"""A view of an object store that includes the damage which could not be recorded in it."""

from collections.abc import Iterator

from faunadb.backup.stores.object_store import (
    DAMAGED,
    ObjectStore,
    StoredObject,
    Subfolder,
    record_damage,
)


class KnownDamage(Subfolder):
    """A store whose listings have a record for each reported object, even if it is read-only."""

    def __init__(self, objects: ObjectStore) -> None:
        super().__init__(objects, "")
        self.reasons: dict[str, str] = {}  # by the key of the damaged object
        self.write_errors: dict[str, str] = {}  # likewise, for those without a stored record

    def report(self, key: str, reason: str) -> None:
        """Remember that an object is damaged, and try to record that in the store."""
        self.reasons[key] = reason
        try:
            record_damage(self, key, reason)
        except OSError as error:
            self.write_errors[key] = str(error)

    def list(self, prefix: str, after: str = "") -> Iterator[StoredObject]:
        folder = f"{prefix}/".lstrip("/")
        records = (key + DAMAGED for key in self.reasons if key.startswith(folder))
        sizes = {key: 0 for key in records if key > after} | dict(super().list(prefix, after))
        return (StoredObject(*each) for each in sorted(sizes.items()))
