"""Every extension of the standard library has a working example and is offered for completion."""

import json
import re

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
    store.data("Collection.create({ name: 'Order', constraints: [{ unique: ['.number'] }] })")
    store.data("Order.create({ number: 1, status: 'new', price: 3, created: Time.now() })")
    return store


@pytest.mark.parametrize(("owner", "name"), EXTENSIONS)
def test_example_in_the_reference_runs_with_type_checking(
    store: EngineStore, owner: str, name: str
) -> None:
    text = " ".join(DECLARATIONS[owner][name].doc.split())
    spans = re.findall(r"`([^`]*)`(?: is `([^`]*)`)?", text)
    [(example, result)] = [span for span in spans if f".{name}(" in span[0]]

    response = store.query(example, typecheck=True)

    assert 200 == response["status"], response
    if result:
        assert json.loads(result) == response["data"]


@pytest.mark.parametrize(("owner", "name"), EXTENSIONS)
def test_editors_receive_the_name(store: EngineStore, owner: str, name: str) -> None:
    types = store.schema(SchemaRequest("environment"))["data"]["types"]
    kind = owner.removesuffix("#") if owner.endswith("#") else f"{owner}Module"

    assert name in types["OrderCollection" if kind == "Collection" else kind]["fields"]
