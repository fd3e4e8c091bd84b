"""Tests for the built-in indexes that find tokens and credentials by their document."""

import pytest

from faunadb.errors import QueryError
from faunadb.model.codec import RemoveVersions
from faunadb.model.schema import CREDENTIALS, TOKENS, CollectionDefinition
from faunadb.model.values import Ref, Time
from faunadb.store.history.mvcc_gc import RemovalPlanner
from faunadb.store.horizon import DAY_US
from faunadb.store.keyspace import keys
from faunadb.store.transaction import QueryView
from support.store import LEADER_TERM, StoreHarness
from support.store.harness import Program

ADA, BOB = Ref(1024, 1), Ref(1024, 2)
BOTH = pytest.mark.parametrize("secrets", [TOKENS, CREDENTIALS])


def owned_ids(view: QueryView, secrets: CollectionDefinition, owner: Ref) -> list[int]:
    (index,) = secrets.indexes
    return [entry.id for entry in view.scan_index(index, secrets.id, [owner])]


def create_secret(secrets: CollectionDefinition, number: int, owner: Ref) -> Program:
    return lambda view: view.catalog.put_definition(secrets.id, number, {"document": owner})


def harness_with_secrets(secrets: CollectionDefinition) -> StoreHarness:
    """Return a harness with 100 secrets, of which number 7 belongs to ADA."""
    harness = StoreHarness()
    for number in range(100):
        harness.run(
            create_secret(secrets, number, ADA if number == 7 else Ref(1024, 1000 + number))
        )
    return harness


@BOTH
def test_lookup_by_document_does_not_scan_collection(secrets: CollectionDefinition) -> None:
    """A login therefore does not conflict with a concurrent sign-up."""
    harness = harness_with_secrets(secrets)
    view = harness.view()
    assert [7] == owned_ids(view, secrets, ADA)
    assert [] == owned_ids(view, secrets, BOB)
    reads = view.effects(harness.overlay.last, LEADER_TERM).reads
    prefix = keys.collection_prefix(0, secrets.id)
    assert not [start for start, _ in reads.ranges if start.startswith(prefix)]


@BOTH
def test_lookup_reflects_updates_expiry_and_deletion(secrets: CollectionDefinition) -> None:
    harness = harness_with_secrets(secrets)
    harness.run(lambda view: view.catalog.put_definition(secrets.id, 7, {"document": BOB}))
    assert [[], [7]] == [owned_ids(harness.view(), secrets, owner) for owner in (ADA, BOB)]
    until = Time.from_micros(harness.now_us + 1_000)
    harness.run(
        lambda view: view.catalog.put_definition(secrets.id, 7, {"document": BOB, "ttl": until})
    )
    assert [7] == owned_ids(harness.view(), secrets, BOB)
    harness.now_us += 2_000
    assert [] == owned_ids(harness.view(), secrets, BOB)
    harness.run(lambda view: view.catalog.delete_definition(secrets.id, 8))
    assert [] == owned_ids(harness.view(), secrets, Ref(1024, 1008))


def test_document_has_one_credential_and_many_tokens() -> None:
    harness = harness_with_secrets(CREDENTIALS)
    harness.run(lambda view: view.catalog.put_definition(CREDENTIALS.id, 7, {"document": ADA}))
    with pytest.raises(QueryError) as error:
        harness.view().catalog.put_definition(CREDENTIALS.id, 500, {"document": ADA})
    assert ((("document",),), "Failed unique constraint") == error.value.constraint_failures[0]
    harness.run(lambda view: view.catalog.put_definition(TOKENS.id, 1, {"document": ADA}))
    harness.run(lambda view: view.catalog.put_definition(TOKENS.id, 2, {"document": ADA}))
    assert [1, 2] == owned_ids(harness.view(), TOKENS, ADA)


@BOTH
def test_garbage_collection_keeps_secret_indexes(secrets: CollectionDefinition) -> None:
    """These indexes are in no schema, but must not be mistaken for dropped ones."""
    harness = harness_with_secrets(secrets)
    harness.run(lambda view: view.catalog.put_definition(secrets.id, 7, {"document": BOB}))
    harness.now_us += DAY_US
    planner = RemovalPlanner(harness.schemas.at)
    removed = 0
    for _ in range(20):
        with harness.kv.read() as reader:
            command = planner.next(reader, harness.now_us)
        if isinstance(command, RemoveVersions):
            removed += 1
            harness.append(command)
            harness.apply()
    assert removed, "the old index entry for ADA is removed"
    assert [7] == owned_ids(harness.view(), secrets, BOB)
    assert [8] == owned_ids(harness.view(), secrets, Ref(1024, 1008))
