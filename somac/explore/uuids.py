"""The results of `uuid` during exploration, which look real but are reported as `new-1`."""

from __future__ import annotations

import re
from hashlib import sha256

_UUID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-8[0-9a-f]{3}-(\d{12})")
_NAME = re.compile(r"\bnew-(\d+)\b")


def nth_uuid(number: int) -> str:
    """Return a UUID whose parts all differ from those of the others."""
    text = sha256(str(number).encode()).hexdigest()
    return f"{text[:8]}-{text[8:12]}-4{text[12:15]}-8{text[15:18]}-{number:012}"


def with_names(text: str) -> str:
    """Return `text` with the short name of each of these UUIDs."""
    return _UUID.sub(lambda found: f"new-{int(found[1])}", text)


def with_uuids(text: str) -> str:
    """Undo `with_names`."""
    return _NAME.sub(lambda found: nth_uuid(int(found[1])), text)
