"""Text edits, which leave everything outside their ranges unchanged."""

from collections.abc import Iterable

from somart.core.base.lazy_dataclass import Frozen


class Edit(Frozen):
    """A replacement of the characters in [`start`, `end`) with `text`."""

    start: int
    end: int
    text: str = ""


def apply_edits(text: str, edits: Iterable[Edit]) -> str:
    """Return `text` with all edits applied. Insertions at the same offset keep their order.

    Raise `ValueError` if two edits overlap.
    """
    parts: list[str] = []
    position = 0
    for edit in sorted(edits, key=lambda e: (e.start, e.end)):
        if edit.start < position:
            raise ValueError(f"edits overlap at character {edit.start}")
        parts += (text[position : edit.start], edit.text)
        position = edit.end
    parts.append(text[position:])
    return "".join(parts)
