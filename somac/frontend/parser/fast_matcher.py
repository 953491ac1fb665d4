"""The parser's fast path, which matches the grammar token by token.

Each rule of `grammar.peg` is compiled to a function. The functions work on the lexer's tokens, so a
regular expression runs only where the token kind is ambiguous, and a choice tries only the
alternatives that can start with the next token.

This matcher produces no diagnostics, and rejects a few valid inputs where the grammar's terminals
do not align with the lexer's tokens. `packrat.py` reparses whatever it rejects.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

from ..lexer import ScanResult
from . import peg_notation
from .grammar import grammar_text
from .parse_tree import COLLAPSING, TRANSPARENT, ParseTree
from .peg_notation import Lookahead, OneOf, Quantifier, Sequence
from .tokens import END, Terminal, TokenStream, UnalignedToken, known_words, terminals_of

Matcher = Callable[[list[str], TokenStream, int, list[ParseTree]], int]
"""A function that matches at a token index, appends trees, and returns the next index or -1."""

Kinds = frozenset[str] | None
"""A FIRST set of token kinds. None means any kind."""


class _Anything:
    """The set of all token kinds."""

    def __contains__(self, kind: str) -> bool:
        return True


_ANYTHING = _Anything()
_BLANKS = frozenset(["_", "BLANKS", "LINE_COMMENT", "BLOCK_COMMENT"])
_NONE: list[ParseTree] = []  # the children of a token
# A call that starts a statement is parsed twice, and so is a list that touches a value.
_READ_TWICE = ("arguments", "index")

# How often a member of a sequence occurs. A plain TOKEN yields no tree and needs no matcher.
TOKEN, ONCE, OPTIONAL, REPEATED = range(4)
Member = tuple[int, Any, Any]  # repetition, FIRST set and matcher


def match(rule: str, text: TokenStream, index: int = 0) -> ParseTree:
    """Match a rule at a token. Raise `RuleMismatch` with the position and rule that failed."""
    tree = match_fast(rule, text, index)
    if tree is not None:
        return tree
    from . import packrat  # not needed for most valid programs

    return packrat.match(rule, text.text, text.starts[index] if text.starts else 0)


def match_fast(rule: str, text: TokenStream, index: int = 0) -> ParseTree | None:
    """Match a rule at a token. Return None if `packrat` has to decide."""
    trees: list[ParseTree] = []
    try:
        end = _matchers().rules[rule](text.kinds, text, index, trees)
    except UnalignedToken:
        return None
    return trees[0] if end >= 0 else None


def token_stream(scanned: ScanResult) -> TokenStream:
    """Convert the lexer's output to the matchers' input."""
    return TokenStream(scanned, _matchers().known)


@cache
def _matchers() -> _Matchers:
    return _Matchers(peg_notation.read_grammar(grammar_text()))


class _Matchers:
    """The compiled matchers of all grammar rules."""

    def __init__(self, rules: peg_notation.Rules) -> None:
        self.grammar = rules
        self.tokens = terminals_of(rules)
        self.known = known_words(self.tokens)
        self.firsts: dict[str, tuple[Kinds, bool]] = {}
        self.rules: dict[str, Matcher] = {"END": _at_end}
        self.rows: list[list[Member]] = []
        for name, rule in rules.items():
            if name in self.tokens:
                self.rules[name] = _token(self.tokens[name])
            elif name not in _BLANKS and name not in self.rules:
                self.rules[name] = self.rule(name, rule)
        for row in self.rows:
            row[:] = [(count, first, self.resolved(made)) for count, first, made in row]

    def rule(self, name: str, rule: Any) -> Matcher:
        if name in TRANSPARENT:
            return self.choice(rule) if isinstance(rule, OneOf) else self.row(self.parts(rule))
        made = self.row(self.parts(rule), name)
        return _memoized(made, name) if name in _READ_TWICE else made

    def row(self, members: list[Member], name: str | None = None) -> Matcher:
        self.rows.append(members)
        return _sequence(members, name)

    def resolved(self, made: Any) -> Any:
        """Replace a rule name with the rule's matcher."""
        return self.rules[made] if isinstance(made, str) else made

    def parts(self, expression: Any) -> list[Member]:
        """Compile an expression to the members of a sequence."""
        if isinstance(expression, Sequence):
            return [member for part in expression.members for member in self.part(part)]
        if isinstance(expression, OneOf):
            return [(ONCE, _ANYTHING, self.choice(expression))]
        item = expression.members[0]
        if isinstance(expression, Lookahead):
            ahead = _lookahead(self.row(self.part(item)), expression.negative)
            return [(ONCE, _ANYTHING, ahead)]
        kinds, empty = self.first(item)
        first = _ANYTHING if kinds is None or empty else kinds
        count = OPTIONAL if expression.max == 1 else REPEATED
        more = (count, first, self.matcher(item))
        return [*self.part(item), more] if expression.min else [more]

    def part(self, expression: Any) -> list[Member]:
        """Compile a subexpression. Rules are referenced by name until all are compiled."""
        name = expression.name
        if not name:
            return self.parts(expression)
        if name == "_":
            return []
        if name in TRANSPARENT and isinstance(self.grammar[name], Sequence):
            return self.parts(self.grammar[name])
        token = self.tokens.get(name)
        if token and token.is_plain and name[0].isupper():
            return [(TOKEN, token.sure, None)]
        return [(ONCE, _ANYTHING, name)]

    def matcher(self, expression: Any) -> Matcher | str:
        """Return the matcher for a subexpression, or its name if it is a rule."""
        return expression.name or self.row(self.parts(expression))

    def choice(self, expression: Any) -> Matcher:
        """Compile an ordered choice that skips alternatives whose FIRST set excludes the token."""
        members = [(self.first(m), self.matcher(m)) for m in expression.members]
        known: dict[str, Matcher] = {}

        def find(kind: str) -> Matcher:
            fitting = [
                self.resolved(made)
                for (kinds, empty), made in members
                if kinds is None or empty or kind in kinds
            ]
            known[kind] = found = fitting[0] if len(fitting) == 1 else _first_of(fitting)
            return found

        def match(kinds: list[str], text: TokenStream, index: int, trees: list[ParseTree]) -> int:
            matcher = known.get(kinds[index]) or find(kinds[index])
            return matcher(kinds, text, index, trees)

        return match

    def first(self, expression: Any) -> tuple[Kinds, bool]:
        """Return an expression's FIRST set and whether it can match the empty string."""
        name = expression.name
        if name in self.tokens:
            return self.tokens[name].first, False
        if name in ("_", "END"):
            return frozenset(), True
        if name not in self.firsts:
            found = self._first(expression)
            if not name:
                return found
            self.firsts[name] = found
        return self.firsts[name]

    def _first(self, expression: Any) -> tuple[Kinds, bool]:
        if isinstance(expression, Lookahead):
            return (frozenset(), True) if expression.negative else self.first(expression.members[0])
        if isinstance(expression, Quantifier):
            kinds, empty = self.first(expression.members[0])
            return kinds, empty or not expression.min
        together: Kinds = frozenset()
        is_choice = isinstance(expression, OneOf)
        some_empty = False
        for member in expression.members:
            kinds, empty = self.first(member)
            together = None if kinds is None or together is None else together | kinds
            some_empty = some_empty or empty
            if not is_choice and not empty:
                return together, False
        return together, some_empty or not is_choice


def _sequence(members: list[Member], name: str | None) -> Matcher:
    """Return a matcher for `members` in sequence. It builds a tree if it has a `name`."""
    collapses = name in COLLAPSING

    def match(kinds: list[str], text: TokenStream, index: int, trees: list[ParseTree]) -> int:
        found = trees if name is None else []
        size = len(found)
        behind = index
        for count, first, matcher in members:
            if count == TOKEN:
                if kinds[behind] not in first:
                    del found[size:]
                    return -1
                behind += 1
            elif count == ONCE:
                behind = matcher(kinds, text, behind, found)
                if behind < 0:
                    del found[size:]
                    return -1
            else:
                while kinds[behind] in first:
                    end = matcher(kinds, text, behind, found)
                    if end <= behind:  # no match, or an empty one
                        break
                    behind = end
                    if count == OPTIONAL:
                        break
        if name is not None:
            if collapses and len(found) == 1:
                trees += found
            else:
                start, end = text.starts[index], text.ends[behind - 1]
                trees.append(ParseTree(name, start, end, found, text.text))
        return behind

    return match


def _first_of(matchers: list[Matcher]) -> Matcher:
    def match(kinds: list[str], text: TokenStream, index: int, trees: list[ParseTree]) -> int:
        for matcher in matchers:
            behind = matcher(kinds, text, index, trees)
            if behind >= 0:
                return behind
        return -1

    return match


def _lookahead(matcher: Matcher, negative: bool) -> Matcher:
    def match(kinds: list[str], text: TokenStream, index: int, trees: list[ParseTree]) -> int:
        found = matcher(kinds, text, index, []) >= 0
        return -1 if found == negative else index

    return match


def _memoized(matcher: Matcher, name: str) -> Matcher:
    """Memoize a matcher by position. Without this, nested calls take exponential time."""

    def match(kinds: list[str], text: TokenStream, index: int, trees: list[ParseTree]) -> int:
        known = text.memo.get((name, index))
        if known is None:
            found: list[ParseTree] = []
            known = text.memo[name, index] = matcher(kinds, text, index, found), found
        trees += known[1]
        return known[0]

    return match


def _token(token: Terminal) -> Matcher:
    """Return the matcher for a terminal. Only terminals with lowercase names yield a tree."""
    name = token.name
    sure = token.sure if not (token.before_arrow or token.on_new_line) else frozenset()
    doubtful = not token.is_plain
    leaves_tree = name[0].islower()

    def match(kinds: list[str], text: TokenStream, index: int, trees: list[ParseTree]) -> int:
        if kinds[index] in sure:
            if leaves_tree:
                trees.append(
                    ParseTree(name, text.starts[index], text.ends[index], _NONE, text.text)
                )
            return index + 1
        behind = token.end(text, index) if doubtful else -1
        if behind > 0 and leaves_tree:
            start, end = text.starts[index], text.ends[behind - 1]
            trees.append(ParseTree(name, start, end, _NONE, text.text))
        return behind

    return match


def _at_end(kinds: list[str], text: TokenStream, index: int, trees: list[ParseTree]) -> int:
    return index if kinds[index] == END else -1
