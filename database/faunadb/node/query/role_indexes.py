"""The check that the indexes which a caller's roles use have entries for the time of its events."""

from collections.abc import Iterator

from faunadb.errors import InvalidRequest
from faunadb.fql.auth.access_providers import find_provider
from faunadb.fql.runtime.authorization import as_object_list, read_grant
from faunadb.fql.runtime.reached_code import reached_words
from faunadb.fql.runtime.state import Runtime
from faunadb.fql.runtime.view import View
from faunadb.model.schema import CollectionDefinition, IndexDefinition, IndexStatus
from faunadb.model.times import format_micros
from faunadb.store.horizon import HISTORY_MIN_US
from faunadb.store.indexes.history import VERSIONS_MAX, has_too_many_versions
from faunadb.store.keyspace.ports import Reader


def check_role_indexes(rt: Runtime, reader: Reader, source: int, ts: int, noun: str) -> None:
    """Raise `InvalidRequest` if a predicate on `source` may call an index that is unusable at `ts`.

    Its error would be a denial, which omits the event. This is decided before any change is read.
    An error for one change would reveal that a hidden document matches the source (safety rule 31).
    """
    read = read_grant(rt, source, None)
    history_read = read_grant(rt, source, ts)
    texts = [code.text() for code in (*read.predicates, *history_read.predicates)]
    of_privileges = list(_named_indexes(rt, texts))
    # The roles of the time `ts` read the former index, which is kept only for this long.
    is_too_old = not history_read.always and ts < rt.view.snapshot_ts - HISTORY_MIN_US
    for coll, index in of_privileges + list(_named_indexes(rt, _membership_texts(rt, source))):
        subject = (
            f"Error evaluating provided {noun}, a role of this secret uses the index "
            f"`{index.name}` of `{coll.name}`"
        )
        if index.status is IndexStatus.BUILDING:
            raise InvalidRequest(f"{subject}, which is being built. Retry when it is complete.")
        if index.status is IndexStatus.FAILED:
            raise InvalidRequest(
                f"{subject}, which has failed. Retry when an admin has repaired it."
            )
        if ts >= index.since_us:
            continue
        rt.charge(VERSIONS_MAX + (rt.schema.size_bytes >> 8))
        before = rt.view.with_schema_at(index.since_us - 1).schema.collections
        if source not in before:
            continue  # The source has no earlier events.
        former = before[coll.id].index(index.name) if coll.id in before else None
        was_unusable = former is not None and former.status is not IndexStatus.COMPLETE
        lacks_entries = (coll, index) in of_privileges and (
            is_too_old or index.text or has_too_many_versions(reader, rt.schema.scope, coll.id)
        )
        if lacks_entries or (was_unusable and not history_read.always):
            raise InvalidRequest(
                f"{subject}, which has no entries before {format_micros(index.since_us)}. "
                f"Resume with `start_ts` {index.since_us}. To get any earlier events, create "
                "the event source with a server key."
            )


def _membership_texts(rt: Runtime, source: int) -> list[str]:
    """Return the predicates that can give the caller a role with privileges on `source`."""
    names = rt.schema.collections[source].name, rt.schema.collections[source].alias
    rt.charge(len(rt.schema.roles))
    roles = [role for role in rt.schema.roles if rt.schema.privileges(role).keys() & names]
    if rt.context.payload is not None:
        provider = find_provider(rt.view, rt.context.payload["iss"])
        listed = as_object_list(provider.data.get("roles")) if provider else []
        entries = [entry for entry in listed if entry.get("role") in roles]
    elif rt.context.identity is not None:
        own = rt.schema.collections[rt.context.identity.coll]
        listed = [
            e for role in roles for e in as_object_list(rt.schema.roles[role].get("membership"))
        ]
        entries = [entry for entry in listed if entry.get("resource") in (own.name, own.alias)]
    else:
        return []
    return [text for entry in entries if isinstance(text := entry.get("predicate"), str)]


def is_older_than_index(view: View, coll: int, index: IndexDefinition) -> bool:
    """Return whether the collection `coll` existed before the build of `index` ended."""
    return coll in view.with_schema_at(index.since_us - 1).schema.collections


def _named_indexes(
    rt: Runtime, texts: list[str]
) -> Iterator[tuple[CollectionDefinition, IndexDefinition]]:
    """Yield the indexes that `texts` name, also through functions and computed fields."""
    words = reached_words(rt, texts, rt.schema.bodies)
    for coll in rt.schema.collections.values():
        if coll.name in words or coll.alias in words:
            yield from ((coll, index) for index in coll.indexes if index.name in words)
