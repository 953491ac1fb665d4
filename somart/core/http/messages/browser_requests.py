"""Tells a browser's requests from those of JSON clients, and reads the fields of its forms."""

from contextlib import suppress

from ...validation.forms import Form
from .body_parsing import FORM, MULTIPART, content_of, media_type
from .message import Request, RequestRejected

KEY_FIELD = "_key"
"""The hidden field that acts as an `Idempotency-Key`."""
PAGE_FIELDS = frozenset({KEY_FIELD, "_seen", "_remove"})
"""The hidden fields that describe a form, and so are never unknown."""


def has_form_type(request: Request) -> bool:
    """Return whether the body is declared as a form."""
    return media_type(request) in (FORM, MULTIPART)


def is_from_browser(request: Request) -> bool:
    """Return whether a request is a form or a navigation, whose response a person will see."""
    accepted = request.headers.get(b"accept", b"")
    if request.body.lstrip()[:1] in (b"{", b"["):  # `curl -d` declares JSON as a form
        return False
    if b"text/html" in accepted:
        return has_form_type(request) or not media_type(request)
    return has_form_type(request) and b"json" not in accepted


def may_have_key(request: Request) -> bool:
    """Return whether the body may have a `KEY_FIELD`, without parsing it."""
    if request.upload is not None:
        return KEY_FIELD in request.upload
    return b"_key" in request.body and has_form_type(request)


def submitted_fields(request: Request) -> Form:
    """Return the fields and files of a form. Any other body, or an unreadable one, has none."""
    if request.upload is not None:
        return request.upload
    with suppress(RequestRejected):
        if has_form_type(request) and isinstance(content := content_of(request), Form):
            return content
    return Form()
