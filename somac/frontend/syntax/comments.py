"""Extracts doc comments from source text."""

from ..source import Source


def comment_above(source: Source, offset: int, marker: str = "//") -> str:
    """Return the comments directly above the line at `offset`, as Markdown lines."""
    text, found = source.text, []
    end = text.rfind("\n", 0, offset)
    while end > 0:
        start = text.rfind("\n", 0, end)
        line, end = text[start + 1 : end].strip(), start
        if not line.startswith(marker):
            break
        found.append(line.lstrip("/").strip())
    return "  \n".join(reversed(found))
