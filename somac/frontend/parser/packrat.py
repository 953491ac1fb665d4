"""Matches a rule of the grammar with parsimonious, and converts the result to a parse tree.

No other module imports parsimonious. The subclasses here leave out work that cannot change a result
or the reported error: parsimonious would memoize every token and subexpression, and enter every
alternative of a choice.
"""

from functools import cache, cached_property
from typing import Any

from parsimonious import expressions as p  # type: ignore[import-untyped]
from parsimonious.exceptions import ParseError  # type: ignore[import-untyped]
from parsimonious.nodes import Node  # type: ignore[import-untyped]

from . import peg_notation
from .grammar import fast_text
from .parse_tree import COLLAPSING, TRANSPARENT, ParseTree, RuleMismatch


class Token(p.Regex):  # type: ignore[misc]
    """A regular expression. It is not memoized, because matching it again costs less."""

    def __init__(self, pattern: str, flags: int) -> None:
        p.Expression.__init__(self)
        self.pattern = pattern
        self.flags = flags
        self.identity_tuple = (self.name, pattern)

    @cached_property
    def re(self) -> Any:
        """The pattern, compiled on first use because many rules are rarely reached."""
        return peg_notation.compile_pattern(self.pattern, self.flags)

    def match_core(self, text: str, pos: int, cache: Any, error: ParseError) -> Node | None:
        if matched := self.re.match(text, pos):
            return Node(self, text, pos, matched.end())
        if pos >= error.pos and self.name:
            error.expr, error.pos = self, pos
        return None


class GuardedRule(p.Sequence):  # type: ignore[misc]
    """A rule that can only start with `first_token`, such as `member = DOT field_name`.

    Most attempts fail at that token, so it is tested before the rule is entered and memoized.
    """

    first_token: Token

    def match_core(self, text: str, pos: int, cache: Any, error: ParseError) -> Node | None:
        if self.first_token.re.match(text, pos):
            return p.Sequence.match_core(self, text, pos, cache, error)
        if pos >= error.pos:
            error.expr, error.pos = self, pos
        return None


@cache
def _unmemoized(kind: Any) -> Any:
    """Return the class for a subexpression. Memoizing its rule is enough for linear time."""
    return type(
        kind.__name__, (kind,), {"match_core": kind._uncached_match, "__module__": __name__}
    )


def expressions(rules: peg_notation.Rules) -> dict[str, Any]:
    """Convert grammar rules to parsimonious expressions."""
    converted = {name: _convert_expression(rule) for name, rule in rules.items()}
    for name, rule in rules.items():
        converted[name].name = name
        _fill(converted[name], rule, converted)
        if isinstance(converted[name], GuardedRule) and (token := _first_token(rule)):
            converted[name].first_token = converted[token]
    return converted


def _convert_expression(expression: Any) -> Any:
    kind: Any
    options: dict[str, Any] = {}
    match expression:
        case peg_notation.Literal():
            return p.Literal(expression.literal)
        case peg_notation.Regex():
            return Token(expression.pattern, expression.flags)
        case peg_notation.Lookahead():
            kind, options = p.Lookahead, {"member": None, "negative": expression.negative}
        case peg_notation.Quantifier():
            kind = p.Quantifier
            options = {"member": None, "min": expression.min, "max": expression.max}
        case peg_notation.Sequence():
            kind = GuardedRule if expression.name and _first_token(expression) else p.Sequence
        case _:
            kind = p.OneOf
    return kind(**options) if expression.name else _unmemoized(kind)(**options)


def _first_token(expression: Any) -> str | None:
    """Return the name of the token that every match starts with, or None if there is none."""
    match expression:
        case peg_notation.Regex():
            return expression.name or None
        case peg_notation.Lookahead(negative=False):
            return _first_token(expression.members[0])
        case peg_notation.Sequence():
            first, second = expression.members[:2]
            if isinstance(first, peg_notation.Quantifier):  # as in `(upper DOT)? upper`
                token = _first_token(first.members[0])
                return token if token == _first_token(second) else None
            return _first_token(first)
    return None


def _fill(converted: Any, expression: Any, rules: dict[str, Any]) -> None:
    """Set the members of `converted`, looking up named rules and converting anonymous ones."""
    if not expression.members:
        return
    members = [rules[m.name] if m.name else _convert_expression(m) for m in expression.members]
    converted.members = tuple(members)
    for member, plain in zip(members, expression.members, strict=True):
        if not plain.name:
            _fill(member, plain, rules)


@cache
def _rules() -> dict[str, Any]:
    return expressions(peg_notation.read_grammar(fast_text()))


def match(rule: str, text: str, position: int = 0) -> ParseTree:
    """Match a rule at an offset of a comment-free text. Raise `RuleMismatch` on failure."""
    try:
        node = _rules()[rule].match(text, position)
    except ParseError as error:
        raise RuleMismatch(_name(error.expr), error.pos) from None
    kids = _trees(node, text)
    return (
        kids[0]
        if rule in TRANSPARENT
        else ParseTree(rule, node.start, _end(node, text), kids, text)
    )


def _name(expression: Any) -> str:
    return getattr(expression, "name", "") or _rule_of(expression)


def _rule_of(expression: Any) -> str:
    """Return the name of the leftmost rule in an anonymous expression."""
    while not expression.name and getattr(expression, "members", None):
        expression = expression.members[0]
    return str(expression.name)


def _trees(node: Any, text: str) -> list[ParseTree]:
    """Convert the children of a parsimonious node to parse trees."""
    trees: list[ParseTree] = []
    for child in node.children:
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


def _end(node: Any, text: str) -> int:
    """Return the end offset of a match, excluding trailing whitespace."""
    start: int = node.start
    return start + len(text[start : node.end].rstrip())


__all__ = ["expressions", "match"]
