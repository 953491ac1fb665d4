"""What serving requests needs of a log. `operations/access_log.py` implements it."""

from collections.abc import Callable, Mapping
from typing import Any, Protocol

from ...context.call_context import CallContext


class SiteLog(Protocol):
    """`requests` enables the access log, `verbose` adds details, and `structured` means JSON."""

    requests: bool
    verbose: bool
    structured: bool
    shown_path: Callable[[str], str]
    """Returns a request's path without its secrets. The site sets it."""

    def shown_request(self, target: str, error: str | None) -> tuple[str, str | None]:
        """Return a request's target and its error, which may quote that, without secrets."""

    def line(self, text: str) -> None:
        """Write each line of `text`, at the level that its prefix states."""

    def error(self, text: str) -> None:
        """Write each line of a program's failure."""

    def request(
        self,
        method: str,
        target: str,
        status: int,
        seconds: float,
        error: str | None,
        fields: Mapping[str, Any] | None = None,
        call: CallContext | None = None,
        user: str | None = None,
    ) -> None:
        """Log a finished request."""

    def withheld(self, request_id: str, message: str, route: str, location: str | None) -> None:
        """Log the message of an error, of which the client has received only the `request_id`."""

    def denial(self, path: str, reason: str) -> None:
        """Log why a caller's credentials were rejected."""

    def location(self, location: str, status: int = 500) -> None:
        """Log the source location and the callers of the failure that was just logged."""

    def fault(self, error: BaseException) -> None:
        """Log an internal server error with its traceback."""

    def detail(self, name: str, value: str) -> None:
        """Log a detail of a request, if `verbose` is set."""
