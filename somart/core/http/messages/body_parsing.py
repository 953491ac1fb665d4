"""Parsing of request bodies and query strings into Soma values."""

import binascii
import re
from codecs import BOM_UTF8
from collections.abc import Container

import msgspec

from ...base.text_decoding import TextDecodingError, decode_text
from ...validation.forms import Form, form_of
from ...values import Value
from ...values.json_codec import MAX_DEPTH, TOO_DEEP, InvalidJSON, keeps_digits, parse_json
from ...values.media_types import essence, is_json
from .message import Request, RequestRejected
lazy from .multipart import parse_multipart

FORM = "application/x-www-form-urlencoded"
MULTIPART = "multipart/form-data"
GENERIC_TYPES = frozenset({"text/plain", "application/octet-stream"})
"""Content types that HTTP clients choose on their own, whatever the body is."""

MAX_FIELDS = 10_000
"""Fields in one form: each costs far more work than its bytes."""

_QUICK_JSON_BYTES = 256 * 1024
"""Larger bodies go to the parser that checks its limits first."""

_UNESCAPED_SIGNS = 32
"""How many `%` that start no escape a field may have, as people type them for curl."""

_UNESCAPED = re.compile(rb"%(?![0-9a-fA-F]{2})")
_HEX_ALIKE = bytes.maketrans(b"123456789abcdefABCDEF", b"0" * 21)
_NUMBERS_ALIKE = bytes.maketrans(b"123456789E", b"000000000e")
_LONG_NUMBER = b"0" * 16
_CHARSET = re.compile(rb"""\bcharset\s*=\s*["']?([^\s"';]+)""", re.IGNORECASE)
_NESTED = frozenset({dict, list})
_OPENINGS = (b"{", b"[")
_BLANKS = b" \t\r\n"
_decode = msgspec.json.Decoder().decode


def _utf8(raw: bytes) -> str:
    """Decode UTF-8. Raises RequestRejected (400) if it is invalid."""
    try:
        return raw.decode("utf-8")
    except UnicodeDecodeError as error:
        raise RequestRejected(400, "request body is not valid UTF-8") from error


def text_of(request: Request) -> str:
    """Return the body as text, in the encoding that its type or byte-order mark names."""
    if b"content-encoding" in request.headers:
        _check_coding(request)
    found = _CHARSET.search(request.headers.get(b"content-type", b""))
    name = None if found is None else found[1].decode("latin-1")
    try:
        return decode_text(request.body, name, keep_line_ends=True)
    except TextDecodingError as error:
        if name is None:
            raise RequestRejected(400, f"request body is not valid UTF-8: {error}") from error
        raise RequestRejected(
            400, f"request body cannot be decoded as '{name}'", closes=False
        ) from error


def _check_coding(request: Request) -> None:
    """Raise RequestRejected if the body is compressed and not UTF-8."""
    try:
        request.body.decode("utf-8")
    except UnicodeDecodeError:
        reject_coding(request)


def reject_coding(request: Request) -> None:
    """Raise RequestRejected (415, RFC 9110 §15.5.16) if the body is declared as compressed."""
    coding = request.headers.get(b"content-encoding", b"identity").decode("latin-1").strip().lower()
    if coding != "identity":
        reason = f"content encoding '{coding}' is not supported: send an uncompressed body"
        raise RequestRejected(415, reason, closes=False, headers=(("Accept-Encoding", "identity"),))


def content_of(request: Request, binary: Container[str] = ()) -> Value | Form | None:
    """Return the body of a request: JSON, a Form, a String, or None. Raises RequestRejected.

    The content type decides. Only if it is uninformative, like the form type that `curl -d` sends,
    does the body's first character distinguish JSON from a form. For `binary`, see `FormReader`.
    """
    raw = request.body
    if not raw:
        return None
    if raw[:1] not in _OPENINGS:
        raw = raw.removeprefix(BOM_UTF8)
        kind = media_type(request)
        if kind == MULTIPART:
            return parse_multipart(request, binary)
        if b"content-encoding" in request.headers:
            _check_coding(request)
        if raw.lstrip(_BLANKS)[:1] not in _OPENINGS and not is_json(kind):
            if kind not in ("", FORM):
                return text_of(request)
            return form_of(parse_query(_utf8(raw))) if b"=" in raw else _utf8(raw)
    try:
        return parse_json_body(raw)
    except InvalidJSON as error:
        kind = media_type(request)
        if kind not in ("", FORM) and not is_json(kind) and type(error) is InvalidJSON:
            return text_of(request)
        raise RequestRejected(
            400, f"request body is not valid JSON: {error}", closes=False
        ) from error


def media_type(request: Request) -> str:
    """Return the request's content type in lowercase, without parameters."""
    return essence(request.headers.get(b"content-type", b"").decode("latin-1"))


def parse_json_body(raw: bytes) -> Value:
    """Parse JSON, sorting keys. Raises InvalidJSON, or RequestRejected if it is not UTF-8."""
    if len(raw) <= _QUICK_JSON_BYTES and not (_needs_strict_parser(raw) or keeps_digits()):
        try:
            return _sorted(_decode(raw), MAX_DEPTH)
        except msgspec.DecodeError, UnicodeDecodeError, InvalidJSON, RecursionError:
            pass  # the strict parser reports the error and its position
    return parse_json(_utf8(raw), exact=True, request=True)


def _needs_strict_parser(raw: bytes) -> bool:
    """Return whether msgspec might parse `raw` differently from Soma's own parser.

    This avoids regular expressions, which would take longer than either parser.
    """
    alike = raw.translate(_NUMBERS_ALIKE)
    has_zero = b"-0" in raw and alike.count(b"-0") > alike.count(b"-00")  # unlike a date's `-02`
    return b"0e" in alike or _LONG_NUMBER in alike or has_zero or b"\\u" in raw


def _sorted(value: Value, depth: int) -> Value:
    """Sort Map keys recursively. Raises InvalidJSON if the nesting exceeds `depth`."""
    if depth <= 0:
        raise InvalidJSON(TOO_DEEP)
    if type(value) is dict:
        return {
            key: _sorted(item, depth - 1) if type(item := value[key]) in _NESTED else item
            for key in sorted(value)
        }
    if type(value) is list and not _NESTED.isdisjoint(map(type, value)):
        return [_sorted(item, depth - 1) if type(item) in _NESTED else item for item in value]
    return value


def parse_query(query: str) -> list[tuple[str, str]]:
    """Return the pairs of a query or form in order; a name without `=` has the value `""`."""
    parts = query.split("&", MAX_FIELDS)
    if len(parts) > MAX_FIELDS:
        raise RequestRejected(413, f"the form has more than {MAX_FIELDS} fields", closes=False)
    pairs = []
    for part in parts:
        if part:
            name, _, value = part.replace("+", " ").partition("=")
            pairs.append((decode_percent(name), decode_percent(value)))
    return pairs


def decode_percent(text: str) -> str:
    """Decode the `%xx` escapes of a path segment or a field. Raises RequestRejected."""
    if "%" not in text:
        return text
    raw = text.encode("utf-8", "surrogatepass")
    if unescaped := raw.count(b"%") - raw.translate(_HEX_ALIKE).count(b"%00"):
        if unescaped > _UNESCAPED_SIGNS:
            raise RequestRejected(400, "a `%` in a URL or form must be written `%25`", closes=False)
        raw = _UNESCAPED.sub(b"%25", raw)
    # Quoted-printable has the same escapes and a decoder in C, whereas `unquote` loops in Python.
    raw = binascii.a2b_qp(raw.replace(b"=", b"%3D").replace(b"%", b"="))
    try:
        return raw.decode("utf-8")
    except UnicodeDecodeError as error:
        raise RequestRejected(400, "URL is not valid UTF-8") from error
