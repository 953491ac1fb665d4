"""The builtins for URLs."""

from functools import partial
from urllib.parse import quote, unquote_to_bytes

from ...base.lazy_pattern import lazy_pattern
from ...base.pacing import in_parts
from ...errors import invalid_value
from ...ops import text
from ...txn.preempt import paced
from ...validation.codecs import current_codecs
from ...values.form_fields import form_fields
from ...values.string_format import excerpt
from ...values.value_types import Lambda, Value

_PART = lazy_pattern(r"(?s).{1,16384}[^%]*+")
"""What is decoded between two polls. It does not end within an escape."""
_quoted = partial(quote, safe="")


def url_encode(value: Value, *_: Value) -> str:
    """Percent-encode one component of a URL, or a Map as a query string."""
    if type(value) is dict and len(value) == 1:  # the key of a row, for each button of a table
        ((name, item),) = value.items()
        if type(item) is int and name.isascii() and name.isidentifier():
            return f"{name}={text(item)}"
    value = current_codecs().to_wire(value)
    if type(value) is not dict:
        return _component(value)
    return "&".join(f"{_component(name)}={_component(item)}" for name, item in form_fields(value))


def _component(value: Value) -> str:
    if value is None or type(value) in (list, dict, Lambda):
        raise invalid_value(f"url_encode: cannot put {excerpt(value)} in a URL")
    try:
        data = value if type(value) is bytes else text(value).encode()
    except UnicodeEncodeError:
        raise invalid_value("url_encode: the String is not valid Unicode") from None
    return in_parts(_quoted, data)


def external_url(address: Value, *_: Value) -> str:
    """Return the address. The call only tells the compiler that it may lead to any site."""
    return text(address)


def url_decode(value: Value, *_: Value) -> str:
    """Decode the percent escapes in one component of a URL."""
    try:
        if type(value) is str:
            parts = (unquote_to_bytes(part[0]) for part in paced(_PART.finditer(value)))
            return b"".join(parts).decode() if "%" in value else value
    except UnicodeError:
        pass
    raise invalid_value(f"url_decode: {excerpt(value)} is not percent-encoded UTF-8")
