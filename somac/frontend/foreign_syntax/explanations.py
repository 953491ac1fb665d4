"""Precedence levels and explanation messages for the translation of foreign expressions."""

from __future__ import annotations

from typing import NamedTuple

from .keywords import WORDS

PIPE, OR, AND, ELSE, COMPARE, SUM, PRODUCT, PREFIX, ATOM = 0, 2, 3, 4, 5, 8, 9, 10, 12
OPEN = -1  # an `if` or a lambda, which extends as far right as possible

Made = tuple[str, int]
"""The text of a translated expression and its precedence."""

REASONS = {
    "||": "logical or is written `||`",
    "&&": "logical and is written `&&`",
    "==": "values are compared with `==` and `!=`",
    "!=": "values are compared with `==` and `!=`",
    "??": "another value in place of nothing is `a ?? b`",
    "choice": "a choice between values is `if c { a } else { b }`",
    "function": "a function without a name is `x => …`",
    "text": 'strings have double quotes and holes without a sign before them: "{name}"',
    "filled": 'values stand in the text itself: "{name} is {age}"',
    "in": "whether a list, a text or a map has something is asked with `contains` or `has`",
    "between": "whether a number lies between two others is asked with `>=`, `<=` and `&&`",
    "at": "an item is read with brackets: `xs[0]`",
    "comprehension": "a list is made of another one with `filter` and `map`",
    "map": "a Map is written `{ key: value, ...other }`",
    "list": "a list is `[a, b]`",
    "named": "arguments have no names: their order tells",
    "record": "a record is made with the names of its fields: `User { name: … }`",
    "range": "numbers in a row are `range(from, to)`, without the last",
    "not": "logical not is written `!`",
    "chain": "comparisons cannot be chained: use `&&`",
}

SMALL = {REASONS[key] for key in ("||", "&&", "==", "!=", "not")} | {
    w.reason for w in WORDS.values()
}


class SuggestionReason(NamedTuple):
    """The explanation of one foreign construct, with its offsets."""

    start: int
    end: int
    text: str

    @property
    def small(self) -> bool:
        """Whether it concerns a single token rather than the structure of an expression."""
        return self.text in SMALL


class Untranslatable(Exception):
    """The construct has no equivalent in Soma."""
