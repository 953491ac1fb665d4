"""Bodies and queries as Soma values (spec 3 §8.2)."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections.abc import Callable
from urllib.parse import unquote, unquote_plus

import msgspec

from ..validation.handler_signature import Form, form_of
from ..values import Value
from ..values.json_codec import MAX_DEPTH, TOO_DEEP, InvalidJSON, parse_json
from .message import Request, RequestRejected

_NUMBERS_ALIKE = bytes.maketrans(b"123456789E", b"000000000e")
_LONG_NUMBER = b"0" * 16
_CHARSET = re.compile(rb"""\bcharset\s*=\s*["']?([^\s"';]+)""", re.IGNORECASE)
_NESTED = frozenset({dict, list})
_OPENINGS = (b"{", b"[")
_BLANKS = b" \t\r\n"
_decode = msgspec.json.Decoder().decode


def decode_text(raw: bytes) -> str:
    """UTF-8, or Refused with 400."""
    try:
        return raw.decode("utf-8")
    except UnicodeDecodeError as error:
        raise RequestRejected(400, "request body is not valid UTF-8") from error


def _text(request: Request, raw: bytes) -> str:
    """A body that is text, in the encoding that its type names (RFC 9110 §8.3.2)."""
    kind, _, parameters = request.headers.get(b"content-type", b"").partition(b";")
    found = _CHARSET.search(parameters) if kind.strip().lower().startswith(b"text/") else None
    if found is None:
        return decode_text(raw)
    name = found[1].decode("latin-1")
    try:
        return raw.decode(name)
    except (LookupError, ValueError) as error:  # LookupError: also a codec of bytes, like `hex`
        raise RequestRejected(400, f"the body is no text in '{name}'", closes=False) from error


def _check_coding(request: Request) -> None:
    """Raises Refused (RFC 9110 §15.5.16) for a body that is packed, and so is no text as it is."""
    coding = request.headers.get(b"content-encoding", b"identity").decode("latin-1").strip().lower()
    try:
        request.body.decode("utf-8")
    except UnicodeDecodeError as error:
        if coding != "identity":
            reason = f"a body in content-encoding '{coding}' is not read here: send it as it is"
            headers = (("Accept-Encoding", "identity"),)
            raise RequestRejected(415, reason, closes=False, headers=headers) from error


def content_of(request: Request) -> Value | Form | None:
    """The body of a request: JSON, a form, or a String; None without one.

    What says that it is JSON, or begins like it, has to be JSON. Clients that name no type of their
    own (`curl -d`) call everything a form, so that alone makes none. Raises Refused.
    """
    raw = request.body
    if not raw:
        return None
    if raw[:1] not in _OPENINGS:
        raw = raw.removeprefix(BOM_UTF8)
        kind = media_type(request)
        if kind == "multipart/form-data":
            from .multipart import parse_multipart  # few programs get files

            return parse_multipart(request)
        if b"content-encoding" in request.headers:
            _check_coding(request)
        if raw.lstrip(_BLANKS)[:1] not in _OPENINGS and not is_json(kind):
            if b"=" in raw and kind != "text/plain":
                return form_of(parse_query(decode_text(raw)))
            return _text(request, raw)
    try:
        return parse_json_body(raw)
    except InvalidJSON as error:
        if media_type(request) == "text/plain":
            return _text(request, raw)
        raise RequestRejected(400, f"the body is no valid JSON: {error}", closes=False) from error


def media_type(request: Request) -> str:
    """What the client says that its body is, in lower case and without parameters."""
    named = request.headers.get(b"content-type", b"").decode("latin-1")
    return named.partition(";")[0].strip().lower()


def is_json(kind: str) -> bool:
    return kind == "application/json" or kind.endswith("+json")


def parse_json_body(raw: bytes) -> Value:
    """The value of JSON, keys in ascending order. Raises InvalidJSON, and Refused for what is no
    UTF-8."""
    if not _needs_strict_parser(raw):
        try:
            return _sorted(_decode(raw), MAX_DEPTH)
        except (msgspec.DecodeError, UnicodeDecodeError, InvalidJSON, RecursionError):
            pass  # the other parser says what is wrong, and where
    return parse_json(decode_text(raw), exact=True)


def _needs_strict_parser(raw: bytes) -> bool:
    """Whether msgspec and the language might read it differently: then the language's own parser
    does. A regular expression would take longer to find that out than either takes to read."""
    alike = raw.translate(_NUMBERS_ALIKE)
    return b"0e" in alike or _LONG_NUMBER in alike or b"-0" in raw or b"\\u" in raw


def _sorted(value: Value, depth: int) -> Value:
    """Raises InvalidJSON if Lists and Maps are nested deeper."""
    if depth <= 0:
        raise InvalidJSON(TOO_DEEP)
    if type(value) is dict:
        return {
            key: _sorted(item, depth - 1) if type(item := value[key]) in _NESTED else item
            for key in sorted(value)
        }
    if type(value) is list:
        return [_sorted(item, depth - 1) if type(item) in _NESTED else item for item in value]
    return value


def parse_query(query: str) -> list[tuple[str, str]]:
    """The pairs of a query in their order; a name without `=` has the value `""`."""
    pairs = []
    for part in query.split("&"):
        if part:
            name, _, value = part.partition("=")
            pairs.append((decode_plus(name), decode_plus(value)))
    return pairs


def decode_plus(text: str) -> str:
    """Decodes `+` and `%xx` of queries and forms."""
    if "%" not in text:
        return text.replace("+", " ")
    return _decode_strict(unquote_plus, text)


def decode_percent(text: str) -> str:
    """Decodes `%xx` of a path segment."""
    return text if "%" not in text else _decode_strict(unquote, text)


def _decode_strict(decoder: Callable[[str, str, str], str], text: str) -> str:
    try:
        return decoder(text, "utf-8", "strict")
    except UnicodeDecodeError as error:
        raise RequestRejected(400, "URL is not valid UTF-8") from error
