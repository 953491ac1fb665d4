"""What the core uses of the HTTP client: its builtins, and their test doubles."""

from .doubles import describe_request, mock_client, response_of
from .get_post import http_get, http_post
from .request import http_request

__all__ = [
    "describe_request",
    "http_get",
    "http_post",
    "http_request",
    "mock_client",
    "response_of",
]
