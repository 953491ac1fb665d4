"""Keywords used as identifiers in string interpolations, such as `{agent}` or `{row.on}`.

These words used to be reserved, so such an interpolation was literal text. For compatibility it
still is, unless the program also uses the word as an identifier outside of strings.
"""

from __future__ import annotations

from functools import lru_cache

from ..lexer import HARD_KEYWORDS, SECTION_WORDS, ScanResult, scan

_BEFORE = frozenset([".", "let", "for"])
_BEHIND = frozenset([":", "=", "=>", "->"])


def reserved_word_error(hole: ScanResult, text: str) -> str | None:
    """Return an error if an interpolation has a keyword that `text` never uses as an identifier."""
    for index in range(len(hole.tokens)):
        word = hole.word(index)
        field = index > 0 and hole.word(index - 1) == "."
        if word in (HARD_KEYWORDS if field else SECTION_WORDS) and word not in _names(text):
            return f"expected {'identifier' if field else 'expression'}, found '{word}'"
    return None


@lru_cache(maxsize=4)
def _names(text: str) -> frozenset[str]:
    """Return the keywords that a program declares as identifiers or accesses as fields."""
    scanned = scan(text)
    words = [scanned.word(i) for i in range(len(scanned.tokens))]
    found, brackets = set(), [""]
    for index, word in enumerate(words):
        if word in ("(", "[", "{"):
            brackets.append(word)
        elif word in (")", "]", "}") and len(brackets) > 1:
            brackets.pop()
        elif word in HARD_KEYWORDS and brackets[-1] != "[":  # `[on: "x"]` is an option
            before, behind = words[index - 1], words[index + 1 : index + 2]
            if before in _BEFORE or not _BEHIND.isdisjoint(behind):
                found.add(word)
    return frozenset(found)
