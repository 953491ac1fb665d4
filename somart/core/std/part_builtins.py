"""The builtins that need a library of their own. Each loads its part on first use."""

from .. import parts
from ..values import Value


async def http_get(*args: Value) -> Value:
    """Return the body at a URL, parsed if it is a JSON Map or List."""
    return await parts.load("http_client").http_get(*args)


async def http_post(*args: Value) -> Value:
    """Send a body as JSON and return the response body, parsed if it is JSON."""
    return await parts.load("http_client").http_post(*args)


async def http_request(*args: Value) -> Value:
    """Send a request and return the whole response."""
    return await parts.load("http_client").http_request(*args)
