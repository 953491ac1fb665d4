"""What the core uses of the HTTP client: its builtin, and its test doubles."""

from .doubles import describe_request, mock_client, response_of
from .request import http_request

__all__ = [
    "describe_request",
    "http_request",
    "mock_client",
    "response_of",
]
