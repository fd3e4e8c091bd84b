"""The decision on a schema change: what it discards, and what a user must confirm.

A diff and the staged status return it with `details=true`. The `faunadb schema` command, the web
console and the operator only present it, so that all of them ask for the same consent. Removing an
index needs none, because an index can be built again.

Note: a change is listed even if the collection is empty, because documents can be written between
the diff and the push.
"""

from collections.abc import Iterator, Sequence

import msgspec

from faunadb.fql.catalog.protection import shortens_history, shortens_ttl
from faunadb.fql.fsl.files import KINDS, Change
from faunadb.fql.fsl.to_definition import Fields, path_text
from faunadb.fql.migrations.planner import trace_migration
from faunadb.fql.migrations.statements import parse_statements, unapplied
from faunadb.fql.runtime.authorization import ADMIN_ONLY_COLLECTIONS
from faunadb.fql.runtime.documents import lookup
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.values import Doc
from faunadb.fql.schema_api.field_readers import FieldReaders, indexes_of
from faunadb.fql.schema_api.step_losses import describe_steps
from faunadb.fql.schema_warnings.duplicates import Duplicates
from faunadb.model.schema import STAGED_NAME, CollectionDefinition, SystemCollection


class DataLoss(msgspec.Struct, frozen=True):
    """One change that discards data.

    Two fields distinguish it from an earlier change with the same description. `collection_id` is
    never reused for another collection. `pushed_us` is the time of the push that stored the active
    files, or 0 if there was none. Unlike the schema version, staging does not change it.
    """

    collection_id: int
    pushed_us: int
    description: str


def find_data_loss(rt: Runtime, changes: Sequence[Change]) -> list[DataLoss]:
    """Return those `changes` of the active schema that discard data."""
    sources = rt.view.scan(SystemCollection.SCHEMA_SOURCE)
    pushed_us = max(
        (each.ts or 0 for each in sources if each.data["name"] != STAGED_NAME), default=0
    )
    readers = FieldReaders(rt, changes)
    losses = []
    for change in changes:
        coll, name = change.key
        if coll != SystemCollection.COLLECTION or change.before is None:
            continue
        live = lookup(rt, Doc(coll, 0, name=name))
        assert live is not None, "the definition was read in this transaction"
        descriptions = _describe(rt, name, change.before, change.after, readers)
        losses += [DataLoss(live.id, pushed_us, text) for text in descriptions]
    return losses


def describe_destructive(rt: Runtime, changes: Sequence[Change]) -> list[str]:
    """Describe the changes that discard data or remove a definition that the caller can see."""
    readers = FieldReaders(rt, changes)
    descriptions: list[str] = []
    for change in changes:
        coll, name = change.key
        if change.before is None or (coll in ADMIN_ONLY_COLLECTIONS and rt.caller.role != "admin"):
            continue
        if coll == SystemCollection.COLLECTION:
            descriptions += _describe(rt, name, change.before, change.after, readers)
        elif change.after is None:
            descriptions.append(f"delete {KINDS[SystemCollection(coll)]} `{name}`")
    return descriptions


def list_confirmations(destructive: Sequence[str], added: Sequence[Duplicates]) -> list[str]:
    """Describe everything that needs consent. `added` are the duplicates under new constraints."""
    return [*destructive, *(f"activate {each}" for each in added)]


def _describe(
    rt: Runtime, name: str, before: Fields, after: Fields | None, readers: FieldReaders
) -> Iterator[str]:
    if after is None:
        yield f"delete collection `{name}` and its documents"
        return
    live = rt.schema.names[name]
    assert isinstance(live, CollectionDefinition)
    yield from describe_steps(live, trace_migration(rt, after, before))
    yield from _describe_renames(live, before, after, readers)
    yield from _describe_takeovers(live, before, after, readers)
    if shortens_history(before, after):
        yield f"shorten the history of collection `{name}`"
    if shortens_ttl(before, after):
        yield f"make documents of collection `{name}` expire sooner"


def _describe_renames(
    live: CollectionDefinition, before: Fields, after: Fields, readers: FieldReaders
) -> Iterator[str]:
    """Describe the fields that lose their values without a loss of data, and are still read."""
    statements = unapplied(parse_statements(after), parse_statements(before))
    moves = [each.paths for each in statements if each.kind in ("move", "split")]
    targets = {target for _, *targets in moves for target in targets}
    refilled = {target for source, *targets in moves for target in targets if target != source}
    computed = [(name,) for name in sorted(live.computed_field_names)]
    still_computed = {(name,) for name in after.get("computed_fields") or ()}
    for path in dict.fromkeys([*(paths[0] for paths in moves), *computed]):
        if path in still_computed:
            continue
        labels = readers.of(after, path) + ([] if path in targets else indexes_of(after, path))
        if labels:
            field = f"field `{path_text(path)}` from collection `{live.name}`"
            result = "with other values" if path in refilled else "as null"
            yield f"take {field}, which {' and '.join(labels)} may still read {result}"


def _describe_takeovers(
    live: CollectionDefinition, before: Fields, after: Fields, readers: FieldReaders
) -> Iterator[str]:
    """Describe the undefined fields that code already reads, and whose names get other values."""
    if live.fields and live.wildcard is None:
        return
    statements = unapplied(parse_statements(after), parse_statements(before))
    moves = [each.paths for each in statements if each.kind in ("move", "split")]
    names = {target[0] for _, *targets in moves for target in targets}
    names |= set(after.get("computed_fields") or ())
    for name in sorted(names - {field.name for field in live.fields} - live.computed_field_names):
        earlier = readers.earlier.of(before, (name,))
        earlier += indexes_of(before, (name,))
        later = readers.of(after, (name,)) + indexes_of(after, (name,))
        if labels := [each for each in later if each in earlier]:
            yield (
                f"replace the undefined field `{path_text((name,))}` of collection `{live.name}`, "
                f"which {' and '.join(labels)} may still read with other values"
            )
