"""Every extension of the standard library is offered for completion."""

import pytest

import faunadb.fql.stdlib  # noqa: F401 - importing it fills the registry
from faunadb.fql.runtime.registry import DECLARATIONS
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore

EXTENSIONS = [
    (owner, name)
    for owner, members in DECLARATIONS.items()
    for name, member in members.items()
    if member.extension
]


@pytest.fixture(name="store", scope="module")
def _store() -> EngineStore:
    store = EngineStore()
    store.data("Collection.create({ name: 'Order' })")
    return store


@pytest.mark.sampled(13)
@pytest.mark.parametrize(("owner", "name"), EXTENSIONS)
def test_editors_receive_the_name(store: EngineStore, owner: str, name: str) -> None:
    types = store.schema(SchemaRequest("environment"))["data"]["types"]
    kind = owner.removesuffix("#") if owner.endswith("#") else f"{owner}Module"

    assert name in types["OrderCollection" if kind == "Collection" else kind]["fields"]
