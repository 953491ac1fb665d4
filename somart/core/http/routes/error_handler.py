"""The call of a program's `[error_handler]`, which shapes its error responses."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from ...errors import SomaError
from ...model.catalogues import accepted_languages
from ...validation.handler_signature import FieldError, ValidationError
from ...validation.violations import ConstraintViolation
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


def error_details(
    request: Request,
    error: Exception,
    default: Response,
    shown: dict[str, Value],
    blamed: Sequence[FieldError],
) -> dict[str, Value]:
    """Return the argument of an error handler. `blamed` are the inputs that a rejection names.

    The handler passes on what it gets, so it gets the message in `shown`, if there is one.
    """
    problems = error.problems if isinstance(error, ValidationError) else ()
    detail = message = shown.get("error") or _message(error, default)
    if isinstance(error, SomaError) and client_message(error):
        detail = error.public_message if default.status < 500 else message
    accepted = request.headers.get(b"accept-language", b"").decode("latin-1")
    return {
        "status": default.status,
        "kind": _kind(error, default.status),
        "message": message,
        "detail": detail,
        # Released programs read these entries as records of exactly three fields.
        "fields": [problem.as_value(with_details=False) for problem in problems],
        "paths": [list(problem.path) for problem in problems],
        "problems": _coded_problems(error, blamed),
        "value": error.value if isinstance(error, SomaError) else None,
        "method": request.method,
        "path": request.path,
        "languages": accepted_languages(accepted),
    }


async def shape_error(
    handler: Callable[[Value], Awaitable[Value]],
    error: Exception,
    default: Response,
    details: dict[str, Value],
) -> Response:
    """Return the response that `handler` makes of an error. Raises SomaError if it fails.

    Statuses above 500 keep their body, because clients decide by its `definite` whether to retry.
    """
    if default.status > 500 and not (isinstance(error, SomaError) and error.value is not None):
        return default
    if (value := await handler(details)) is None:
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


def _coded_problems(error: Exception, blamed: Sequence[FieldError]) -> list[Value]:
    """Return the `path`, `code` and `params` of each invalid field of a request or of a write."""
    if isinstance(error, ValidationError):
        reasons = [(problem.path, problem.reason) for problem in error.problems]
    elif isinstance(error, ConstraintViolation):
        reasons = [(problem.location, problem.reason) for problem in error.public_problems]
    else:
        reasons = [(problem.path, problem.reason) for problem in blamed]
    return [{"path": list(path), **reason.as_value()} for path, reason in reasons]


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
