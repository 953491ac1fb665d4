"""Seeded edits of the examples, and the requests that the language server must survive."""

from pathlib import Path
from random import Random

from somac.lsp.code_actions import quick_fixes
from somac.lsp.completion import complete_at
from somac.lsp.documents import Document, analyze_document
from somac.lsp.hover import hover
from tests.support.paths import ROOT

EXAMPLES = sorted((ROOT / "examples").glob("*/app.cell"))
PIECES = [
    '"',
    "{",
    "}",
    "(",
    ")",
    "[",
    "|>",
    ".",
    "\n",
    "//",
    "/*",
    "on ",
    "cell ",
    "=>",
    "é",
    "\0",
]


def edit(text: str, rng: Random) -> tuple[str, int]:
    """Apply one random edit, and return the new text and the edit's offset."""
    at = rng.randrange(len(text) + 1)
    kind = rng.random()
    if kind < 0.4:
        return text[:at] + text[at + rng.randrange(1, 30) :], at
    if kind < 0.8:
        piece = rng.choice(PIECES)
        return text[:at] + piece + text[at:], at + len(piece)
    start = rng.randrange(len(text) + 1)
    moved = text[start : start + rng.randrange(80)]
    return text[:at] + moved + text[at:], at + len(moved)


def survive(path: Path, edits: int, seed: int, studied_each: int) -> None:
    """Edit a program repeatedly, making every kind of request after each edit."""
    rng = Random(seed)
    original = path.read_text("utf-8")
    document = Document(str(path), original)
    document.take(analyze_document(document.path, document.text, {}))
    for number in range(edits):
        document.text, offset = edit(document.text, rng)
        complete_at(document, offset)
        hover(document, offset)
        if number % studied_each == 0:
            document.take(analyze_document(document.path, document.text, {}))
            assert document.newest is not None
            list(quick_fixes(document.newest))
        if number % 20 == 19:
            document.text = original
