"""Reads `soma.toml` for the loader, which needs only a few keys and reports no errors."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any
lazy import tomllib

lazy from somart.core.base.text_decoding import decode_text

MANIFEST = "soma.toml"
MANIFEST_BYTES = 1024 * 1024  # a manifest is written by hand


def manifest_in(folder: Path, key: bytes) -> Mapping[str, Any]:
    """Return a folder's parsed manifest, or nothing if it is unreadable or never mentions `key`."""
    try:
        with (folder / MANIFEST).open("rb") as file:
            raw = file.read(MANIFEST_BYTES)
        if key not in raw.replace(b"\0", b""):  # it may be UTF-16
            return {}
        return tomllib.loads(decode_text(raw))
    except OSError, ValueError:
        return {}
