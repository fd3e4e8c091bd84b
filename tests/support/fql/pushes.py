"""Schema pushes to the root database of an `EngineStore`."""

from collections.abc import Mapping
from typing import Any

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.engine_store import EngineStore


def push(store: EngineStore, text: str, action: str = "update", **options: Any) -> dict[str, Any]:
    """Send `text` as `main.fsl`, and return the body of the response, which must be a success."""
    response = store.schema(SchemaRequest(action, (("main.fsl", text),), **options))
    assert 200 == response["status"], response["data"]["message"]
    return dict(response["data"])


def warnings_of(body: Mapping[str, Any]) -> list[str]:
    return list(body.get("warnings", ()))
