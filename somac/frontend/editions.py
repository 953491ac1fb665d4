"""Editions: which ones exist, how a program selects one, and which warnings they make errors."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from .diagnostics import Diagnostic, Severity

LATEST = "2027"
EDITIONS = (LATEST,)

MANIFEST = "soma.toml"
MANIFEST_BYTES = 1024 * 1024  # a manifest is written by hand

ERRORS: frozenset[str] = frozenset(
    [
        # one line for each group of codes
        *("W108", "W109"),  # `unique` without effect
        *("A341", "A370", "A371", "A372"),  # types
    ]
)
"""The codes that are warnings without an edition and errors with one."""


def declared_edition(manifest: Mapping[str, Any]) -> object:
    """Return the `edition` of a parsed manifest, from `[package]` or the top level, or None."""
    package = manifest.get("package")
    found = package.get("edition") if isinstance(package, dict) else None
    return manifest.get("edition") if found is None else found


def edition_of(main: str | Path) -> str | None:
    """Return the edition of the program whose main file is `main`, or None if it has none.

    An unreadable manifest or an unknown edition also gives None. `somac.manifest` reports those.
    """
    try:
        with (Path(main).parent / MANIFEST).open("rb") as file:
            raw = file.read(MANIFEST_BYTES)
        if b"edition" not in raw.replace(b"\0", b""):  # it may be UTF-16
            return None
        import tomllib

        from somart.base.text_decoding import decode_text

        found = declared_edition(tomllib.loads(decode_text(raw)))
    except (OSError, ValueError):
        return None
    return str(found) if found in EDITIONS else None


def under_edition(found: Diagnostic, edition: str | None) -> Diagnostic:
    """Return a diagnostic with the severity that it has in `edition`."""
    if edition is None or found.code not in ERRORS:
        return found
    return replace(found, severity=Severity.ERROR, counted=True)
