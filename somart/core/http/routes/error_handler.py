"""The call of a program's `[error_handler]`, which shapes its error responses."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace

from ...errors import SomaError
from ...validation.handler_signature import ValidationError
from ...values import Value
from ..messages.message import Request, RequestRejected, Response
from .client_messages import client_message, reason_of
from .response_builder import reply

_KINDS = {
    401: "unauthenticated",
    403: "forbidden",
    404: "not_found",
    405: "method_not_allowed",
    429: "rate_limited",
}
"""The kinds of the server's own rejections, by status. All others are `bad_request`."""


async def shape_error(
    handler: Callable[[Value], Awaitable[Value]],
    request: Request,
    error: Exception,
    default: Response,
    shown: dict[str, Value],
    searches_messages: bool,
) -> Response:
    """Return the response that `handler` makes of an error. Raises SomaError if it fails.

    The handler passes on what it gets, so it gets the message in `shown`, if there is one. A
    handler that `searches_messages` gets a rejection in the runtime's own words, as in `detail`.
    Statuses above 500 keep their body, because clients decide by its `definite` whether to retry.
    """
    if default.status > 500 and not (isinstance(error, SomaError) and error.value is not None):
        return default
    problems = error.problems if isinstance(error, ValidationError) else ()
    detail = message = shown.get("error") or _message(error, default)
    if isinstance(error, SomaError) and client_message(error):
        detail = error.public_message if default.status < 500 else message
    value = await handler(
        {
            "status": default.status,
            "kind": _kind(error, default.status),
            "message": detail if searches_messages else message,
            "detail": detail,
            # Released programs read these entries as records of exactly three fields.
            "fields": [problem.as_value(with_path=False) for problem in problems],
            "paths": [list(problem.path) for problem in problems],
            "value": error.value if isinstance(error, SomaError) else None,
            "method": request.method,
            "path": request.path,
        }
    )
    if value is None:
        return default
    shaped = reply(value, default.status)
    replaced = {name.lower() for name, _ in shaped.headers}
    retained = tuple(header for header in default.headers if header[0].lower() not in replaced)
    return replace(
        default,
        status=shaped.status,
        body=shaped.body,
        content_type=shaped.content_type,
        headers=retained + shaped.headers,
    )


def _message(error: Exception, default: Response) -> str:
    """Return the text of the default response. `default.error` is worded for the log."""
    if isinstance(error, SomaError) and error.value is not None:
        return reason_of(error)
    return default.error or ""


def _kind(error: Exception, status: int) -> str:
    if isinstance(error, ValidationError):
        return "validation"
    if isinstance(error, RequestRejected):
        if any("invalid_token" in value for _, value in error.headers):
            return "invalid_token"
        return _KINDS.get(status, "bad_request")
    return "rejected" if status < 500 else "failed"
