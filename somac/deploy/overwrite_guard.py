"""Writes generated files without overwriting a user's edits unless forced.

The last line of each file is a comment with a digest of the content above it.
"""

from __future__ import annotations

import re
from enum import Enum
from hashlib import sha256
from pathlib import Path

_MARK = re.compile(r"# soma deploy ([0-9a-f]{16}): [^\n]*\n\Z")
_ADVICE = "as written; edit what you like"


class WriteOutcome(Enum):
    """The result of writing a generated file."""

    WRITTEN = "written"
    SAME = "unchanged"
    KEPT = "kept"


def write_generated(path: Path, text: str, force: bool) -> WriteOutcome:
    """Write a file unless a user created or edited it and `force` is false. Raises OSError."""
    wanted = f"{text}# soma deploy {_digest(text)}: {_ADVICE}\n"
    try:
        found = path.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        found = None
    if found == wanted:
        return WriteOutcome.SAME
    if found is not None and not force and not is_unmodified(found):
        return WriteOutcome.KEPT
    path.write_text(wanted, encoding="utf-8", newline="\n")
    return WriteOutcome.WRITTEN


def is_unmodified(text: str) -> bool:
    """Return whether `text` is unchanged since `write_generated` wrote it."""
    mark = _MARK.search(text)
    return mark is not None and mark[1] == _digest(text[: mark.start()])


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()[:16]
