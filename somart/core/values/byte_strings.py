"""The Bytes type, for binary data such as images. It is represented by Python's `bytes`.

Where only strings are possible (JSON, printing, keys), Bytes appear as Base64. They are stored as a
variant of a type that no program can declare.
"""

from base64 import b64encode
from binascii import Error, a2b_base64

from ..base.pacing import in_parts

TYPE = "application/octet-stream"
NAME = "bytes"


def base64_of(value: bytes) -> str:
    """Return the Base64 string form of Bytes."""
    return b64encode(value).decode("ascii")


def bytes_of(text: str) -> bytes | None:
    """Decode standard or URL-safe Base64, with or without padding. Return None if it is invalid."""
    encoded = in_parts(lambda part: "".join(part.split()), text)
    encoded = encoded.replace("-", "+").replace("_", "/").rstrip("=")
    try:
        return a2b_base64(encoded + "=" * (-len(encoded) % 4), strict_mode=True)
    except Error, ValueError:
        return None
