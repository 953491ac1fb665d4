"""Bytes as a value: what is no text, such as a picture. In memory it is Python's `bytes`.

Whatever has only texts gets it as base64: JSON, print, keys. It is stored as a variant of a type
that no program can declare, so that versions without this kind store it, and pass it on, unchanged.
"""

from __future__ import annotations

from base64 import b64encode
from binascii import Error, a2b_base64

TYPE = "application/octet-stream"
NAME = "bytes"


def base64_of(value: bytes) -> str:
    """The text form."""
    return b64encode(value).decode("ascii")


def bytes_of(text: str) -> bytes | None:
    """What base64 stands for, be it of either kind and without `=`; None for other texts."""
    encoded = "".join(text.split()).replace("-", "+").replace("_", "/").rstrip("=")
    try:
        return a2b_base64(encoded + "=" * (-len(encoded) % 4), strict_mode=True)
    except (Error, ValueError):
        return None
