"""Builtins for hashes, HMACs and Base64. Strings are encoded as UTF-8."""

import hashlib
import hmac as _hmac
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Callable

from ...errors import invalid_value, type_error
from ...values.byte_strings import bytes_of
from ...values.value_types import Value

_ENCODINGS: dict[str, Callable[[bytes], str]] = {
    "hex": bytes.hex,
    "base64": lambda digest: b64encode(digest).decode("ascii"),
    "base64url": lambda digest: urlsafe_b64encode(digest).decode("ascii").rstrip("="),
}
_ALGORITHMS = ("sha256", "sha512", "sha1", "md5")


def sha256(*args: Value) -> str:
    """Return a SHA-256 digest as `hex` (default), `base64` or `base64url`: `sha256(text,
    encoding)`.
    """
    return _hash("sha256", args)


def sha512(*args: Value) -> str:
    """Return a SHA-512 digest; arguments as for `sha256`."""
    return _hash("sha512", args)


def sha1(*args: Value) -> str:
    """Return a SHA-1 digest. SHA-1 is broken, and provided only for interoperability."""
    return _hash("sha1", args)


def md5(*args: Value) -> str:
    """Return an MD5 digest. MD5 is broken, and provided only for interoperability."""
    return _hash("md5", args)


def hmac(*args: Value) -> str:
    """Return an HMAC: `hmac(key, text, algorithm, encoding)`. The default algorithm is `sha256`."""
    call = "hmac(key, text, algorithm, encoding)"
    algorithm = args[2] if len(args) > 2 and args[2] is not None else "sha256"
    if algorithm not in _ALGORITHMS:
        raise type_error(f"{call}: the algorithm is one of {', '.join(_ALGORITHMS)}")
    key, text = _bytes(args[0], call), _bytes(args[1], call)
    return encoded_digest(_hmac.digest(key, text, algorithm), args[3:], call)


def base64_encode(*args: Value) -> str:
    """Encode as Base64. The encoding "base64url" is for URLs and omits `+`, `/` and `=`."""
    call = "base64_encode(text, encoding)"
    return encoded_digest(_bytes(args[0], call), args[1:] or ("base64",), call)


def base64_decode(encoded: Value, *_: Value) -> str:
    """Decode standard or URL-safe Base64, with or without padding, to a String."""
    data = bytes_of(_bytes(encoded, "base64_decode(text)").decode("ascii", "replace"))
    if data is None:
        raise invalid_value("base64_decode(text): this is not base64")
    try:
        return data.decode()
    except UnicodeDecodeError:
        raise invalid_value("base64_decode(text): what it encodes is no text in UTF-8") from None


def _hash(algorithm: str, args: tuple[Value, ...]) -> str:
    call = f"{algorithm}(text, encoding)"
    digest = hashlib.new(algorithm, _bytes(args[0], call), usedforsecurity=False).digest()
    return encoded_digest(digest, args[1:], call)


def bytes_(*args: Value) -> Value:
    """Convert a String to Bytes: its UTF-8, or the `hex` or `base64` data that it encodes."""
    value, encoding = (*args, None)[:2]
    if type(value) is bytes and encoding is None:
        return value
    if type(value) is not str:
        raise type_error("bytes(text, encoding) takes a String")
    if encoding is None:
        return value.encode("utf-8", "surrogatepass")
    if type(encoding) is not str or encoding not in _ENCODINGS:
        raise type_error(f"bytes(text, encoding): the encoding is one of {', '.join(_ENCODINGS)}")
    found = _from_hex(value) if encoding == "hex" else bytes_of(value)
    if found is None:
        raise invalid_value(f"bytes(text, encoding): the text is not {encoding}")
    return found


def _from_hex(text: str) -> bytes | None:
    try:
        return bytes.fromhex(text)
    except ValueError:
        return None


def _bytes(value: Value, call: str) -> bytes:
    if type(value) is bytes:
        return value
    if type(value) is not str:
        raise type_error(f"{call} takes a String")
    return value.encode("utf-8", "surrogatepass")


def encoded_digest(digest: bytes, rest: tuple[Value, ...], call: str) -> str:
    wanted = rest[0] if rest and rest[0] is not None else "hex"
    encode = _ENCODINGS.get(wanted) if type(wanted) is str else None
    if encode is None:
        raise type_error(f"{call}: the encoding is one of {', '.join(_ENCODINGS)}")
    return encode(digest)
