"""The reading of HTTP responses whose size is chosen by someone else."""

import aiohttp


async def read_body(response: aiohttp.ClientResponse, bytes_max: int) -> bytearray | None:
    """Return the whole body. If it exceeds `bytes_max`, close the connection and return None."""
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) > bytes_max:
            response.close()
            return None
    return body
