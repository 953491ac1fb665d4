"""The request as the value of a parameter `req: Request`. No I/O."""

from base64 import b64encode

from ...validation.forms import Form
from ...validation.request_type import request_value
from ...values import Value
from ..messages.body_parsing import content_of, media_type, parse_query
from ..messages.message import Request


def value_of(
    request: Request, path: str, via: str, hidden: frozenset[bytes] = frozenset()
) -> dict[str, Value]:
    """Return the request as a handler sees it, without the caller's identity.

    `hidden` names the authentication headers, which are omitted so they cannot be stored or
    printed. If the body is not UTF-8, `body` is `()` and `base64` holds it, unless it is a form
    with files, which are in `files`.
    """
    body, files = body_text(request.body), _files(request)
    headers = {
        name.decode("latin-1"): value.decode("latin-1")
        for name, value in request.headers.items()
        if name not in hidden and name != b"cookie"
    }
    return request_value(
        via,
        {
            "method": request.method,
            "path": path,
            "query": _query(request) if request.query else {},
            "headers": headers,
            "cookies": cookies_of(request),
            "body": body,
            "base64": "" if body is not None or files else b64encode(request.body).decode("ascii"),
            "files": files,
        },
    )


def cookies_of(request: Request) -> dict[str, str]:
    """Return the cookies of a request (RFC 6265 §5.4); of two with one name the first counts."""
    found: dict[str, str] = {}
    header = request.headers.get(b"cookie")
    if header:
        for raw in header.split(b";"):
            # Responses set cookies in UTF-8; other applications on the host may use anything.
            name, equals, value = (body_text(raw) or raw.decode("latin-1")).partition("=")
            if equals and name.strip():
                found.setdefault(name.strip(), value.strip().strip('"'))
    return found


def _query(request: Request) -> dict[str, Value]:
    """Return the query fields by name: a String, or a List for a repeated field."""
    found: dict[str, list[Value]] = {}
    for name, value in parse_query(request.query):
        found.setdefault(name, []).append(value)
    return {name: values if len(values) > 1 else values[0] for name, values in found.items()}


def body_text(body: bytes) -> str | None:
    """Decode a body as UTF-8, or return None if it is invalid."""
    try:
        return body.decode("utf-8")
    except UnicodeDecodeError:
        return None


def _files(request: Request) -> list[Value]:
    """Return each uploaded file as its `file_value`, with the field's `name` and a `filename`."""
    if media_type(request) != "multipart/form-data":
        return []
    form = content_of(request)
    if not isinstance(form, Form):
        return []
    return [
        {**value, "filename": value["name"], "name": field}
        for field, values in form.items()
        for value in values
        if isinstance(value, dict)
    ]
