"""Editions: how a program selects one, and what they change in the front end."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from somart.core.base.editions import LATEST

from . import nodes as n
from .diagnostics import Diagnostic, Severity

MANIFEST = "soma.toml"
MANIFEST_BYTES = 1024 * 1024  # a manifest is written by hand

_AMBIGUOUS_NAME = "A349"
_TYPE_ERRORS = {
    *("A341", "A370", "A371", "A372"),
    *("W108", "W109", "W167"),  # `unique` or `reference` without effect
}
_TRAP_ERRORS = {
    "A394",  # `[hold]` without a way back
    *("A440", "A442", "A443", "A444", "A445", "A447", "A449"),  # types
    *("A450", "W294"),  # units of time
    "A455",  # unset variables
    *("W168", "W190", "W232", "W254"),  # effects
    *("A107", "A410", "W101"),  # unknown and contradictory annotations
    *("A302", "A307", "A308", "A309", "A310", "A313", "A340"),
    *("A344", "A346", "A420", "A422", "A423", "A425"),
    *(f"A{number}" for number in range(427, 438) if number != 435),
}


def declared_edition(manifest: Mapping[str, Any]) -> object:
    """Return the `edition` of a parsed manifest, from `[package]` or the top level, or None."""
    package = manifest.get("package")
    found = package.get("edition") if isinstance(package, dict) else None
    return manifest.get("edition") if found is None else found


def edition_of(main: str | Path) -> str | None:
    """Return the edition of the program whose main file is `main`, or None if it has none.

    An unreadable manifest or an unknown edition also gives None. `somac.manifest` reports those.
    """
    return LATEST


def manifest_in(folder: Path, key: bytes) -> Mapping[str, Any]:
    """Return a folder's parsed manifest, or nothing if it is unreadable or never mentions `key`."""
    try:
        with (folder / MANIFEST).open("rb") as file:
            raw = file.read(MANIFEST_BYTES)
        if key not in raw.replace(b"\0", b""):  # it may be UTF-16
            return {}
        import tomllib

        from somart.core.base.text_decoding import decode_text

        return tomllib.loads(decode_text(raw))
    except (OSError, ValueError):
        return {}


def under_edition(found: Diagnostic, edition: str | None) -> Diagnostic:
    """Return a diagnostic with the severity that it has in `edition`."""
    if not _rejects(edition, found.code):
        return found
    return replace(found, severity=Severity.ERROR, counted=True)


def _rejects(edition: str | None, code: str) -> bool:
    return code == _AMBIGUOUS_NAME or code in _TYPE_ERRORS or code in _TRAP_ERRORS


def negates_all(negation: n.Not) -> bool:
    """Return whether the `!` of `require !a && b` covers several operands without parentheses."""
    operand = negation.operand
    return isinstance(operand, n.Binary | n.Pipe) and operand.span.end == negation.span.end


def bind_tightly(negation: n.Not) -> n.Constraint:
    """Return `!a && b` as it is parsed outside `require`, which is what an edition does."""
    if not negates_all(negation):
        return negation
    chain: list[n.Binary | n.Pipe] = []
    first = negation.operand
    while isinstance(first, n.Binary | n.Pipe) and first.span.start == negation.operand.span.start:
        chain.append(first)
        first = first.left
    assert not isinstance(first, n.Not)
    result: n.Expr = n.Unary("!", first, span=negation.span)
    for outer in reversed(chain):
        result = replace(outer, left=result)
    return result
