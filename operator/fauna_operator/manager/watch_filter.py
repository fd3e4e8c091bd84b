"""The filter between the API server and kopf, which would decode and queue whole objects.

- A list returns only its resourceVersion, from which kopf starts to watch. The resync, which reads
  in pages of bounded size, then reports the objects that exist.
- A watch event is reduced to the outline of its object. The kinds that need no more than their
  labels are also requested as metadata only.
"""

from collections.abc import AsyncIterator, Callable, Mapping
from http import HTTPStatus
from typing import Any, cast

import aiohttp
import msgspec

from fauna_operator.clients.decoding import decode_page, outline_event
from fauna_operator.clients.kube import LARGE_BYTES_MAX, METADATA_ONLY

METADATA_EVENTS = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
NO_OBJECT = "metadata.name=-"  # a field selector for a name that is invalid


class WatchFilter:
    """An aiohttp middleware. `paths` says for each watched path whether metadata is enough.

    `on_gap` is called if the objects have to be listed, because events before now are not sent.
    """

    def __init__(self, paths: Mapping[str, bool], on_gap: Callable[[], None]) -> None:
        self._paths = paths
        self._on_gap = on_gap

    async def __call__(
        self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        """Send a request, and replace the body of a list or a watch."""
        if (needs_only_metadata := self._paths.get(request.url.path)) is None:
            return await send(request)
        if "watch" not in request.url.query:
            request.url = request.url.update_query(fieldSelector=NO_OBJECT, limit="1")
            request.headers["Accept"] = METADATA_ONLY
        elif needs_only_metadata:
            request.headers["Accept"] = METADATA_EVENTS
        response = await send(request)
        if response.status == HTTPStatus.OK:
            response.content = cast("aiohttp.StreamReader", _Body(response.content, self._on_gap))
        return response


class _Body:
    """A response body with the two methods through which kopf reads lists and watches."""

    def __init__(self, content: aiohttp.StreamReader, on_gap: Callable[[], None]) -> None:
        self._content = content
        self._on_gap = on_gap

    def __getattr__(self, name: str) -> Any:
        return getattr(self._content, name)

    async def read(self) -> bytes:
        version = decode_page(await self._content.read()).metadata.resource_version
        self._on_gap()
        return msgspec.json.encode({"metadata": {"resourceVersion": version}, "items": []})

    async def iter_chunked(self, _size: int) -> AsyncIterator[bytes]:
        line = bytearray()  # one that is too long stops growing, and is skipped
        async for chunk in self._content.iter_any():
            for piece in chunk.splitlines(keepends=True):
                if len(line) <= LARGE_BYTES_MAX:
                    line += piece
                if not piece.endswith(b"\n"):
                    continue
                if len(line) > LARGE_BYTES_MAX:
                    self._on_gap()
                elif not line.isspace():
                    yield outline_event(line) + b"\n"
                line = bytearray()
