"""The driver of the Python client (see `driver.py`). Its argument is `sync` or `asyncio`.

It runs in an environment that has only the client and its dependencies.
"""

import asyncio
import inspect
import json
import sys
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import fauna_client
from fauna_client import AsyncClient, Client, Event, QueryError, Template, fql

Json = dict[str, Any]
CONNECT_TIMEOUT_S = 60.0
ERRORS = {
    fauna_client.Unauthorized: "unauthorized",
    fauna_client.Unavailable: "unavailable",
    fauna_client.ResponseNotStored: "response_not_stored",
    fauna_client.OutcomeUnknown: "outcome_unknown",
}


class Operations:
    """One method for each operation, for either interface of the client."""

    def __init__(self, client_class: type[Client | AsyncClient]) -> None:
        self._client_class = client_class
        self._origin: Any = None
        self._client: Any = None
        self._saved: dict[str, Any] = {}
        self._subscriptions: dict[str, Any] = {}

    async def connect(self, endpoints: list[str], secret_file: str, timeout_ms: int) -> Json:
        await self.close()
        self._origin = self._client = self._client_class(
            endpoints,
            secret_file=secret_file,
            connect_timeout=CONNECT_TIMEOUT_S,
            query_timeout=timeout_ms / 1000,
        )
        if isinstance(self._client, AsyncClient):
            await self._client.open()
        return {}

    async def close(self) -> None:
        if self._origin is not None:
            await _resolved(self._origin.close())

    async def derive(self, secret: str) -> Json:
        self._client = self._client.with_secret(secret)
        return {}

    async def together(self, query: Json, count: int) -> Json:
        run = self._client.query
        if isinstance(self._client, Client):
            run = partial(asyncio.to_thread, run)
        return {"value": await asyncio.gather(*(run(self._template(query)) for _ in range(count)))}

    async def query(self, query: Json, save: str | None = None) -> Json:
        result = await _resolved(self._client.run(self._template(query)))
        if save is not None:
            self._saved[save] = result.value
        return {
            "value": None if save else result.value,
            "txn_ts": result.txn_ts,
            "attempts": result.attempts,
        }

    async def paginate(self, query: Json) -> Json:
        pages = await _listed(self._client.pages(self._template(query)))
        return {"value": [page.data for page in pages]}

    async def feed(self, source: str, **options: Any) -> Json:
        pages = await _listed(self._client.feed(self._saved[source], **options))
        events = [_event(event) for page in pages for event in page]
        return {"value": events, "cursor": pages[-1].cursor}

    async def stream(self, name: str, source: str) -> Json:
        self._subscriptions[name] = self._client.stream(self._saved[source])
        return {}

    async def live(self, name: str, query: Json) -> Json:
        self._subscriptions[name] = self._client.live(self._template(query))
        return {}

    async def next(self, name: str) -> Json:
        values = self._subscriptions[name]
        value = await anext(values) if isinstance(values, AsyncIterator) else next(values)
        if isinstance(value, Event):
            return {"value": _event(value)}
        return {"value": value.value, "txn_ts": value.txn_ts}

    def _template(self, query: Json) -> Template:
        values = {name: self._value(value) for name, value in query["values"].items()}
        return fql(query["text"], **values)

    def _value(self, value: Json) -> Any:
        if "saved" in value:
            return self._saved[value["saved"]]
        return self._template(value["query"]) if "query" in value else value["json"]


async def _resolved(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def _listed(values: Any) -> list[Any]:
    return [each async for each in values] if isinstance(values, AsyncIterator) else list(values)


def _event(event: Event) -> Json:
    return {"type": event.type, "data": event.data}


async def main(interface: str) -> None:
    operations = Operations(AsyncClient if interface == "asyncio" else Client)
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        request = json.loads(line)
        try:
            reply = await getattr(operations, request.pop("op"))(**request)
        except QueryError as error:
            reply = {"error": "query", "code": error.code, "abort": error.abort}
            reply["retry_after"] = error.retry_after
        except tuple(ERRORS) as error:
            reply = {"error": ERRORS[type(error)]}
        print(json.dumps(reply), flush=True)
    await operations.close()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
