"""The builtins that need a library of their own. Each loads its part on first use."""

from .. import parts
from ..values import Value


async def http_request(*args: Value) -> Value:
    """Send a request and return the whole response."""
    return await parts.load("http_client").http_request(*args)
