"""Words of the language as names in the holes of strings: `{agent}`, `{row.on}`.

They have not always been names, and such a hole was plain text. It still is in a program that has
no such name outside of its strings, so that no text changes.
"""

from __future__ import annotations

from functools import lru_cache

from ..lexer import HARD_KEYWORDS, SECTION_WORDS, ScanResult, scan

_BEFORE = frozenset([".", "let", "for"])
_BEHIND = frozenset([":", "=", "=>", "->"])


def reserved_word_error(hole: ScanResult, text: str) -> str | None:
    """What is wrong with a word in a hole that is no name in the program around it."""
    for index in range(len(hole.tokens)):
        word = hole.word(index)
        field = index > 0 and hole.word(index - 1) == "."
        if word in (HARD_KEYWORDS if field else SECTION_WORDS) and word not in _names(text):
            return f"expected {'identifier' if field else 'expression'}, found '{word}'"
    return None


@lru_cache(maxsize=4)
def _names(text: str) -> frozenset[str]:
    """The words of the language that a program declares as names, or reads as fields."""
    scanned = scan(text)
    words = [scanned.word(i) for i in range(len(scanned.tokens))]
    found, brackets = set(), [""]
    for index, word in enumerate(words):
        if word in ("(", "[", "{"):
            brackets.append(word)
        elif word in (")", "]", "}") and len(brackets) > 1:
            brackets.pop()
        elif word in HARD_KEYWORDS and brackets[-1] != "[":  # `[on: "x"]` are options
            before, behind = words[index - 1], words[index + 1 : index + 2]
            if before in _BEFORE or not _BEHIND.isdisjoint(behind):
                found.add(word)
    return frozenset(found)
