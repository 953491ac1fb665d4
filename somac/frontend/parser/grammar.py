"""The text of the grammar, as it is written and as `packrat.py` runs it."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

_GRAMMAR = Path(__file__).parent.parent / "grammar.peg"


def grammar_text() -> str:
    """The text of the grammar, also out of an installed wheel."""
    return _GRAMMAR.read_text(encoding="utf-8")


# A token on a line of its own with the blanks behind it: a regular expression, or its text.
_REGEX_TOKEN = re.compile(r"""^([A-Za-z_]+ *= ~r)(["'])(.*)\2s? _$""", re.MULTILINE)
_TEXT_TOKEN = re.compile(r"""^([A-Za-z_]+ *= )"([^"]+)" _$""", re.MULTILINE)
_UNREAD = re.compile(r"^#.*\n|^\n", re.MULTILINE)
_STATE_NAME = re.compile(r"""^any_name *= ~r"(.*)" _$""", re.MULTILINE)
_MACHINE_ITEMS = "(initial / transition)*"


def fast_text() -> str:
    """The grammar for texts without comments, where `_` is white space only.

    Each token and the white space behind it become one regular expression, which halves the time of
    a parse; so do arrows of a machine that stand in a row, which helps long machines."""
    text = _UNREAD.sub("", grammar_text())
    text = text.replace(_MACHINE_ITEMS, "(initial / plain_arrows / transition)*")
    text += f'plain_arrows = ~r"(?:{_plain_transition()})++" _\n'
    text = _REGEX_TOKEN.sub(r"\1\2(?:\3)\\s*\2s", text)
    return _TEXT_TOKEN.sub(lambda m: f'{m[1]}~r"{re.escape(m[2])}\\s*"', text)


def _plain_transition() -> str:
    """A `transition` of two names, and nothing behind it, as one regular expression."""
    found = _STATE_NAME.search(grammar_text())
    assert found is not None
    name = rf"{found[1]}\b"
    return rf"\s*(?:\*(?!=)|{name})\s*->\s*{name}(?!\s*(?:->|\{{))"


@cache
def plain_transition_pattern() -> re.Pattern[str]:
    """What the rule `plain_arrows` repeats; the groups are the names."""
    name = "[A-Za-z_][A-Za-z0-9_]*"
    return re.compile(rf"(\*|{name})\s*->\s*({name})")
