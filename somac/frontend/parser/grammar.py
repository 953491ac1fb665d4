"""Loads `grammar.peg` and derives the optimized form that `packrat.py` runs."""

import re
from functools import cache
from pathlib import Path

_GRAMMAR = Path(__file__).parent.parent / "grammar.peg"


def grammar_text() -> str:
    """Return the contents of `grammar.peg`, from a checkout or an installed wheel."""
    return _GRAMMAR.read_text(encoding="utf-8")


# Single-line token rules that end in `_`, defined by a regular expression or by a literal.
_REGEX_TOKEN = re.compile(r"""^([A-Za-z_]+ *= ~r)(["'])(.*)\2s? _$""", re.MULTILINE)
_TEXT_TOKEN = re.compile(r"""^([A-Za-z_]+ *= )"([^"]+)" _$""", re.MULTILINE)
_UNREAD = re.compile(r"^#.*\n|^\n", re.MULTILINE)
_STATE_NAME = re.compile(r"""^any_name *= ~r"(.*)" _$""", re.MULTILINE)
_MACHINE_ITEMS = "(initial / renamed_state / transition)*"


def fast_text() -> str:
    """Return the grammar optimized for comment-free input, where `_` is only whitespace.

    Each token is merged with its trailing whitespace into one regular expression, which halves the
    parse time. Runs of simple transitions are merged too, which speeds up large state machines.
    """
    text = _UNREAD.sub("", grammar_text())
    text = text.replace(
        _MACHINE_ITEMS, "(initial / plain_transitions / renamed_state / transition)*"
    )
    text += f'plain_transitions = ~r"(?>{_plain_transition()})++" _\n'
    text = _REGEX_TOKEN.sub(r"\1\2(?:\3)\\s*\2s", text)
    return _TEXT_TOKEN.sub(lambda m: f'{m[1]}~r"{re.escape(m[2])}\\s*"', text)


def _plain_transition() -> str:
    """Return a regular expression for a transition `a -> b` without a block or a chain."""
    state_name = _STATE_NAME.search(grammar_text())
    assert state_name is not None
    name = rf"{state_name[1]}\b"
    return rf"\s*(?:\*(?!=)|{name})\s*->\s*{name}(?!\s*(?:->|\{{))"


@cache
def plain_transition_pattern() -> re.Pattern[str]:
    """Return the pattern for one transition in `plain_transitions`, with its two states."""
    name = "[A-Za-z_][A-Za-z0-9_]*"
    return re.compile(rf"(\*|{name})\s*->\s*({name})")
