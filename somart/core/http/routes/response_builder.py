"""Conversion of handler results and errors to HTTP responses. No I/O."""

import re
from urllib.parse import quote

import msgspec

from ...base.pacing import walked
from ...base.secret_text import mask_text
from ...errors import (
    FINAL,
    SomaError,
    error_status,
    type_error,
)
from ...model.header_syntax import BadHeader, check_header
from ...model.normalizer import Convert, unchanged
from ...validation.handler_signature import ValidationError
from ...values import Lambda, Value, text
from ...values.byte_strings import TYPE as BINARY
from ...values.dates import http_date
from ...values.file_references import file_source
from ...values.json_codec import json_bytes, to_json
from ...values.markup import as_served, as_xml, is_markup, without_restored_edits
from ...values.media_types import essence, is_json
from ...values.response_marker import PROGRESS_STREAM, SET_COOKIE, STATUS, STREAM, has_marker
from ...values.row_source import row_source
from ..messages.message import (
    ALLOW_WRITING,
    HTML_TYPE,
    JSON_TYPE,
    METHODS,
    PRIVATE,
    TEXT_TYPE,
    Headers,
    Response,
)
from .dry_run import WriteOnGet
from .file_response import FileResponse
from .streamed_body import StreamedResponse

_EMPTY = b"{}"
RETRY_LATER = (("Retry-After", "1"),)
_SINGLE_HEADERS = frozenset(
    {
        *("cache-control", "content-disposition", "content-security-policy", "content-type"),
        *("location", "x-content-type-options"),
    }
)
"""Builtins set these. A later entry replaces them, in whichever case its name is written."""
_DATE_HEADERS = frozenset({"last-modified", "expires", "retry-after", "sunset", "memento-datetime"})
"""The headers whose standard requires an HTTP date. Others may be meant to have ISO 8601."""
_OTHERS = (("Allow", METHODS),)


def reply(value: Value, status: int = 200) -> Response:
    """Return the response for a handler's result, with `status` unless the result has its own.

    Raises SomaError for a bad status or header.
    """
    if type(value) is dict:
        if STATUS in value and has_marker(value, STATUS):
            return _explicit(value)
        if is_stream(value):
            return stream_reply(value)
        return Response(status, json_bytes(value))
    if type(value) is bytes:
        return Response(status, value, BINARY, is_binary=True)
    if is_markup(value):
        return Response(status, _encode(as_served(text(value))), HTML_TYPE)
    return Response(status, body_of(value))


def body_of(value: Value) -> bytes:
    """Return the JSON body: Maps, Lists and JSON strings as they are, others under `result`."""
    kind = type(value)
    if kind is dict or kind is list:
        return json_bytes(value)
    if value is None:
        return _EMPTY
    if kind is str and value[:1] in ("{", "[") and _is_json(value):
        return _encode(value)
    return _encode(f'{{"result": {to_json(value)}}}')


def _is_json(content: str) -> bool:
    """Return whether a string that starts like JSON is valid JSON. `[x] buy milk` is not."""
    try:
        msgspec.json.decode(content, type=msgspec.Raw)  # Raw: converting numbers can be slow
    except msgspec.DecodeError, UnicodeEncodeError, RecursionError:
        return False
    return True


def is_stream(value: Value) -> bool:
    """Return whether a value is the result of `sse` or `sse_progress`."""
    return type(value) is dict and value.get(STREAM) is True and has_marker(value, STREAM)


def stream_reply(value: dict[str, Value]) -> Response:
    """Return the head of an event stream, filtered to the given channels, if any."""
    names = value.get("_streams")
    chosen = tuple(text(name) for name in names) if isinstance(names, list) else ()
    # nginx would buffer the events indefinitely without `X-Accel-Buffering`.
    headers = (("X-Accel-Buffering", "no"),)
    response = Response(200, b"", "text/event-stream", headers, chosen, caching="no-cache")
    if has_marker(value, PROGRESS_STREAM):
        response.progress = tuple(value[PROGRESS_STREAM])
    return response


def _explicit(value: dict[str, Value]) -> Response:
    """Return the response for a Map with `_status`, as from `response`, `html` or `redirect`."""
    given: list[tuple[str, str]] = []
    for name, values in value.items():
        if name.startswith("_"):
            continue
        lower = name.lower()
        if lower in _SINGLE_HEADERS:
            given = [header for header in given if header[0].lower() != lower]
        items = values if type(values) is list and lower == SET_COOKIE else [values]
        for item in items:
            if item is not None:
                given.append(
                    (name, http_date(text(item)) if lower in _DATE_HEADERS else text(item))
                )
    body = value.get("_body")
    usual = HTML_TYPE if is_markup(body) else BINARY if type(body) is bytes else JSON_TYPE
    named = next((v for k, v in given if k.lower() == "content-type"), usual)
    content_type = text(value.get("_content_type", named))
    headers = tuple((k, v) for k, v in given if k.lower() != "content-type")
    try:
        for name, header in (*headers, ("Content-Type", content_type)):
            check_header(name, header)
    except BadHeader as error:
        raise type_error(str(error)) from error
    if type(body) is Lambda and (rows := row_source(body)):
        response = StreamedResponse(_status(value[STATUS]), b"", content_type, headers, stream=())
        response.source = rows.open(rows.conversions)
        return response
    if source := file_source(body):
        download = FileResponse(_status(value[STATUS]), b"", content_type, headers, stream=())
        download.content, download.caching = source.content, PRIVATE
        return download
    if type(body) is bytes:
        content = body
    elif is_json(content_type):
        content = body_of(body)
    elif is_markup(body) and essence(content_type).endswith("xml"):
        content = _encode(as_xml(text(body)))
    elif is_markup(body):
        content = _encode(without_restored_edits(text(body)))
    elif body is None:
        content = b""
    else:
        content = _encode(body if type(body) is str else to_json(body, walked))
    return Response(
        _status(value[STATUS]), content, content_type, headers, is_binary=type(body) is bytes
    )


def finish_redirect(response: Response) -> None:
    """Percent-encode a redirect's `Location`, and omit the JSON form of an empty body."""
    response.headers = tuple(
        (name, _encoded_url(value) if name.lower() == "location" else value)
        for name, value in response.headers
    )
    if response.body == body_of(""):
        response.body, response.content_type = b"", ""


def _encoded_url(address: str) -> str:
    """Encode what no URL may contain (RFC 3986 §2), and keep what is encoded already."""
    address = re.sub("%(?![0-9A-Fa-f]{2})", "%25", address.strip(" "))
    return quote(address, "/:?#[]@!$&'()*+,;=%", errors="replace")


def _is_text(body: Value) -> bool:
    return type(body) is str or is_markup(body)


def _status(value: Value) -> int:
    """Return the status code. Raises SomaError rather than report a failure as 200."""
    if type(value) is str and len(value) == 3 and value.isascii() and value.isdigit():
        value = int(value)
    if type(value) is not int or not 200 <= value <= 599:
        raise type_error(f"response status must be an Int from 200 to 599, got {text(value)}")
    return value


def _encode(content: str) -> bytes:
    return content.encode("utf-8", "replace")


def error_reply(
    error: SomaError, shown: dict[str, Value] | None = None, to_wire: Convert = unchanged
) -> Response:
    """Return the response for an error. The fields in `shown` replace its message.

    Cluster errors include `definite`, which is true if the request certainly had no effect and can
    be retried. A failure in an `each` includes the number of items `stored`.
    """
    message = mask_text(str(error), error.secrets)
    if is_markup(error.value):
        return Response(error.status or 500, _encode(text(error.value)), HTML_TYPE, error=message)
    if type(error.value) is list:
        return Response(error.status or 500, _encode(to_json(to_wire(error.value))), error=message)
    body = to_wire(_error_body(error)) | (shown or {})
    if error.definite is not None:
        body["definite"] = error.definite
    if error.stored is not None:
        body["stored"] = error.stored
    status = error_status(error)
    later = status == 503 and error.definite
    headers: Headers = RETRY_LATER if later else ()
    if error.kind == FINAL:
        headers = ALLOW_WRITING if isinstance(error, WriteOnGet) else _OTHERS
    return Response(status, _encode(to_json(body)), headers=headers, error=message)


def _error_body(error: SomaError) -> dict[str, Value]:
    """Return the body with the value of `require … else STATUS VALUE`, or the error message."""
    if type(error.value) is dict:
        return dict(error.value)
    return {"error": error.public_message if error.value is None else error.value}


def rejection_reply(
    status: int, reason: str, close: bool = True, headers: Headers = ()
) -> Response:
    """Return the response to a rejected request."""
    body = _encode(f'{{"error": {to_json(reason)}}}')
    return Response(status, body, headers=headers, error=reason, close=close)


def validation_reply(invalid: ValidationError) -> Response:
    """Return a 422 response that lists each invalid field. No handler has been called."""
    return Response(422, _encode(validation_message(invalid)), error=str(invalid))


def validation_message(invalid: ValidationError) -> str:
    """Return the JSON that describes invalid input, for both HTTP and WebSocket clients."""
    body: dict[str, Value] = {"error": str(invalid)}
    if invalid.problems:
        body["fields"] = [problem.as_value(with_details=True) for problem in invalid.problems]
    return to_json(body)


def not_ready(reason: str) -> Response:
    """Return a 503 response with the reason why the node is not ready."""
    why = f', "reason": {to_json(reason)}' if reason else ""
    return Response(503, _encode(f'{{"status": "not ready"{why}}}'), headers=RETRY_LATER)


def plain(status: int, content: str) -> Response:
    """Return a plain text response."""
    return Response(status, _encode(content), TEXT_TYPE)


def page(content: str) -> Response:
    """Return one of the runtime's HTML pages, with a policy that blocks external resources."""
    policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
    headers = (("Content-Security-Policy", policy), ("Cache-Control", "no-store"))
    return Response(200, _encode(content), HTML_TYPE, headers)
