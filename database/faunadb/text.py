"""The shortening of text that goes into logs, metrics and status reports."""

from hashlib import blake2b


def shortened(text: str, characters_max: int) -> str:
    """Return `text`, or its beginning and a hash that keeps different texts apart.

    >>> shortened("shop/orders", 24)
    'shop/orders'
    >>> shortened("shop/" + "x" * 100, 24)
    'shop/...74ed83eeb6f98551'
    """
    if len(text) <= characters_max:
        return text
    end = "..." + blake2b(text.encode(errors="surrogatepass"), digest_size=8).hexdigest()
    return text[: characters_max - len(end)] + end
