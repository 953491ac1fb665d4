"""Builtins that build HTTP responses, as Maps that the server interprets."""

import re

from ...base.pacing import paced_sub
from ...errors import type_error
from ...model.header_syntax import CONTROL_CHARACTER
from ...ops import rejected, text
from ...txn.outcomes.error_values import unhandled_error
from ...validation.results import BODY, is_document, is_response
from ...values.markup import as_served, is_markup
from ...values.response_marker import (
    REDIRECT_STATUSES,
    SET_COOKIE,
    STATUS,
    STREAM,
    has_error_status,
)
from ...values.string_format import excerpt
from ...values.value_types import Value

LOCAL_PATH = re.compile(r"/(?![/\\])[^\x00-\x1f\x7f]*")
"""Browsers read `//host` and `/\\host` as another site, also with a tab or line break inside."""


def response(*args: Value) -> dict[str, Value]:
    """Build a response: `response(status, body, header, value, …)`."""
    made: dict[str, Value] = {
        STATUS: args[0] if args else 200,
        "_body": args[1] if len(args) > 1 else None,
    }
    for i in range(2, len(args) - 1, 2):
        name, value = text(args[i]), args[i + 1]
        if name.lower() == SET_COOKIE and name in made:
            earlier = made[name]
            value = [*earlier, value] if type(earlier) is list else [earlier, value]
        made[name] = value
    return made


def html(*args: Value) -> dict[str, Value]:
    """Build an HTML response: `html(body)` or `html(status, body)`."""
    status, body = (args[0], args[1]) if len(args) > 1 else (200, args[0] if args else "")
    if type(body) is dict and body.get("error") is not None and text(status).startswith("2"):
        raise unhandled_error(body)  # it may be from a `try` or a slot, unlike in `error_pages.py`
    return {
        STATUS: status,
        "_body": as_served(text(body)),
        "_content_type": "text/html; charset=utf-8",
    }


def redirect(*args: Value) -> dict[str, Value]:
    """Build a redirect: `redirect(address)`, or `redirect(address, fallback)` within this site.

    The status may follow either form.
    """
    status = 302
    is_status_second = len(args) == 2 and type(args[1]) is int
    if is_status_second:
        status = args[1]
    elif len(args) > 2:
        status = args[2]
    if type(status) is not int or status not in REDIRECT_STATUSES:
        known = ", ".join(map(str, REDIRECT_STATUSES))
        raise type_error(f"redirect: the status is one of {known}, got {excerpt(status)}")
    address = text(args[0]) if args else "/"
    if len(args) > 1 and not is_status_second and not LOCAL_PATH.fullmatch(address):
        address = text(args[1])
    address = paced_sub(CONTROL_CHARACTER, lambda match: f"%{ord(match[0]):02X}", address)
    return {STATUS: status, "_body": "", "Location": address}


def redirect_after(result: Value, onward: Value, *_: Value) -> Value:
    """Return `onward` with the cookies of `result`, unless a browser must get `result` itself.

    Raises SomaError for an error response that is no page, so that a form can show it.
    """
    if not is_response(onward):
        raise type_error("redirect_after(result, redirect) takes a redirect")
    if not is_response(result):
        return result if is_markup(result) else onward
    is_page = is_markup(result.get(BODY)) or "html" in str(result.get("_content_type"))
    if has_error_status(result) and not is_page:
        raise rejected(int(result[STATUS]), result.get(BODY))
    if is_page or STREAM in result or is_document(result):
        return result
    return onward | {name: item for name, item in result.items() if name.lower() == SET_COOKIE}


def sse(*args: Value) -> dict[str, Value]:
    """Build a response that streams the events of these channels."""
    return {STREAM: True, "_streams": [text(v) for v in args]}
