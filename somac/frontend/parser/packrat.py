"""The packrat parser, built on parsimonious, which reports where and in which rule parsing failed.

It parses the input that `fast_matcher.py` rejects, and is the reference for that module's trees. No
other module imports parsimonious.
"""

from __future__ import annotations

from functools import cache
from typing import Any

from parsimonious import expressions as p  # type: ignore[import-untyped]
from parsimonious.exceptions import ParseError  # type: ignore[import-untyped]

from . import peg_notation
from .grammar import fast_text
from .parse_tree import COLLAPSING, TRANSPARENT, ParseTree, RuleMismatch


class LazyRegex(p.Regex):  # type: ignore[misc]
    """A regular expression that is compiled on first use, because many rules are rarely reached."""

    def __init__(self, pattern: str, flags: int) -> None:
        p.Expression.__init__(self)
        self.pattern = pattern
        self.flags = flags
        self.identity_tuple = (self.name, pattern)

    def __getattr__(self, name: str) -> Any:
        """Compile the pattern on the first access to `re`."""
        if name != "re":
            raise AttributeError(name)
        self.re = peg_notation.compile_pattern(self.pattern, self.flags)
        return self.re


def expressions(rules: peg_notation.Rules) -> dict[str, Any]:
    """Convert grammar rules to parsimonious expressions."""
    made = {name: _convert_expression(rule) for name, rule in rules.items()}
    for name, expression in made.items():
        expression.name = name
    for name, rule in rules.items():
        _fill(made[name], rule, made)
    return made


def _convert_expression(expression: Any) -> Any:
    match expression:
        case peg_notation.Literal():
            return p.Literal(expression.literal)
        case peg_notation.Regex():
            return LazyRegex(expression.pattern, expression.flags)
        case peg_notation.Lookahead():
            return p.Lookahead(None, negative=expression.negative)
        case peg_notation.Quantifier():
            return p.Quantifier(None, min=expression.min, max=expression.max)
        case peg_notation.Sequence():
            return p.Sequence()
    return p.OneOf()


def _fill(made: Any, expression: Any, rules: dict[str, Any]) -> None:
    """Set the members of `made`, looking up named rules and converting anonymous expressions."""
    if not expression.members:
        return
    members = [rules[m.name] if m.name else _convert_expression(m) for m in expression.members]
    made.members = tuple(members)
    for member, plain in zip(members, expression.members, strict=True):
        if not plain.name:
            _fill(member, plain, rules)


@cache
def _rules() -> dict[str, Any]:
    return expressions(peg_notation.read_grammar(fast_text()))


def match(rule: str, text: str, position: int = 0) -> ParseTree:
    """Match a rule at an offset of a comment-free text. Raise `RuleMismatch` on failure."""
    try:
        found = _rules()[rule].match(text, position)
    except ParseError as error:
        raise RuleMismatch(_name(error.expr), error.pos) from None
    kids = _trees(found, text)
    return (
        kids[0]
        if rule in TRANSPARENT
        else ParseTree(rule, found.start, _end(found, text), kids, text)
    )


def _name(expression: Any) -> str:
    return getattr(expression, "name", "") or _rule_of(expression)


def _rule_of(expression: Any) -> str:
    """Return the name of the leftmost rule in an anonymous expression."""
    while not expression.name and getattr(expression, "members", None):
        expression = expression.members[0]
    return str(expression.name)


def _trees(found: Any, text: str) -> list[ParseTree]:
    """Convert the children of a parsimonious node to parse trees."""
    trees: list[ParseTree] = []
    for child in found.children:
        name = child.expr.name
        if not name or name in TRANSPARENT:
            if child.children:
                trees += _trees(child, text)
        elif name[0].islower():
            kids = _trees(child, text)
            if name in COLLAPSING and len(kids) == 1:
                trees += kids
            else:
                trees.append(ParseTree(name, child.start, _end(child, text), kids, text))
    return trees


def _end(found: Any, text: str) -> int:
    """Return the end offset of a match, excluding trailing whitespace."""
    start: int = found.start
    return start + len(text[start : found.end].rstrip())


__all__ = ["expressions", "match"]
