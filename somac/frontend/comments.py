"""Extracts doc comments from source text."""

from __future__ import annotations

from .source import Source


def comment_above(source: Source, offset: int) -> str:
    """Return the `//` comments directly above the line at `offset`, as Markdown lines."""
    lines = source.text[:offset].split("\n")[:-1]
    found = []
    while lines and lines[-1].lstrip().startswith("//"):
        found.append(lines.pop().lstrip().removeprefix("//").strip())
    return "  \n".join(reversed(found))
