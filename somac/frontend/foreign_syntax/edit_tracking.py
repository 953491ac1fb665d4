"""Tracks where each character of a text came from while repairs are applied to it."""

from __future__ import annotations

import re
from collections.abc import Iterable
from difflib import SequenceMatcher
from typing import NamedTuple

from ..text_edits import Edit

_PIECES = re.compile(r"\w+|\s+|.", re.DOTALL)
_ALIGNED = 3000  # longer edits are not diffed against the text that they replace
WRITTEN = -1


class TrackedText(NamedTuple):
    """An edited text, with each offset's original offset and each character's author."""

    text: str
    origin: list[int]
    author: list[int]
    """The number of the repair that inserted each character, or `WRITTEN` for the user's own."""

    @classmethod
    def original(cls, text: str) -> TrackedText:
        return cls(text, list(range(len(text) + 1)), [WRITTEN] * len(text))

    def changed(self, edits: Iterable[Edit], author: int) -> TrackedText:
        """Return the text with `edits` applied, attributing them to the repair `author`."""
        text, origin, authors, position = [], list[int](), list[int](), 0
        for edit in sorted(edits, key=lambda e: (e.start, e.end)):
            text += [self.text[position : edit.start], edit.text]
            origin += self.origin[position : edit.start]
            authors += self.author[position : edit.start]
            origin += self._aligned(edit)
            authors += [author] * len(edit.text)
            position = max(edit.end, position)
        text.append(self.text[position:])
        return TrackedText(
            "".join(text), origin + self.origin[position:], authors + self.author[position:]
        )

    def _aligned(self, edit: Edit) -> list[int]:
        """Return the original offsets for an edit's new text. Unchanged words keep theirs."""
        start = self.origin[edit.start]
        if (
            not edit.text
            or edit.end == edit.start
            or max(len(edit.text), edit.end - edit.start) > (_ALIGNED)
        ):
            return [start] * len(edit.text)
        old, new = _PIECES.findall(self.text[edit.start : edit.end]), _PIECES.findall(edit.text)
        found, place, read, written = list[int](), edit.start, 0, 0
        for a, b, size in SequenceMatcher(None, old, new, autojunk=False).get_matching_blocks():
            found += [found[-1] if found else start] * sum(map(len, new[written:b]))
            place += sum(map(len, old[read:a]))
            same = sum(map(len, old[a : a + size]))
            found += self.origin[place : place + same]
            place, read, written = place + same, a + size, b + size
        return found

    def authors(self, edit: Edit) -> set[int]:
        """Return the earlier repairs whose text an edit modifies."""
        if edit.start < edit.end:
            return set(self.author[edit.start : edit.end]) - {WRITTEN}
        around = set(self.author[max(edit.start - 1, 0) : edit.start + 1])
        return around - {WRITTEN} if len(around) == 1 and edit.start else set()

    def place(self, edit: Edit) -> tuple[int, int]:
        """Return the range of the original text that an edit covers."""
        return self.origin[edit.start], max(self.origin[edit.end], self.origin[edit.start])
