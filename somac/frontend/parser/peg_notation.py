"""Parses the subset of parsimonious's grammar notation that `grammar.peg` uses into plain data.

parsimonious parses a grammar with its own meta-grammar, which takes longer than checking a small
program. This parser is much faster, and a test compares the two results rule by rule.
"""

import ast
import re
from functools import cache
from typing import Any

lazy import regex  # type: ignore[import-untyped]

_TOKEN = re.compile(
    r"""(?:\s|\#.*)*(?:
    (?P<rule>[A-Za-z_]\w*)[ ]*=
    |(?P<name>[A-Za-z_]\w*)
    |~r(?P<regex>"[^"\\]*(?:\\.[^"\\]*)*"|'[^'\\]*(?:\\.[^'\\]*)*')(?P<flags>[a-z]*)
    |(?P<literal>"[^"\\]*(?:\\.[^"\\]*)*")
    |(?P<mark>[/()?*+&!])
    )""",
    re.VERBOSE,
)
_BOUNDS = {"?": (0, 1), "*": (0, float("inf")), "+": (1, float("inf"))}

Rules = dict[str, Any]


class PegExpression:
    """A parsing expression. Rules have a name, and their subexpressions are anonymous."""

    __slots__ = ("members", "name")

    def __init__(self, *members: Any) -> None:
        self.name = ""
        self.members = members


class OneOf(PegExpression):
    """An ordered choice: the first member that matches wins."""

    __slots__ = ()


class Sequence(PegExpression):
    """A sequence of members that must all match in order."""

    __slots__ = ()


class Lookahead(PegExpression):
    """A positive or negative lookahead, which consumes no input."""

    __slots__ = ("negative",)

    def __init__(self, member: Any, *, negative: bool) -> None:
        super().__init__(member)
        self.negative = negative


class Quantifier(PegExpression):
    """A member repeated between `min` and `max` times."""

    __slots__ = ("max", "min")

    def __init__(self, member: Any, least: float, most: float) -> None:
        super().__init__(member)
        self.min = least
        self.max = most


class Literal(PegExpression):
    """A literal string."""

    __slots__ = ("literal",)

    def __init__(self, literal: str) -> None:
        super().__init__()
        self.literal = literal


class Regex(PegExpression):
    """A regular expression; the only flag is `s`."""

    __slots__ = ("flags", "pattern")

    def __init__(self, pattern: str, flags: str) -> None:
        super().__init__()
        self.pattern = pattern
        self.flags = re.S if "s" in flags else 0


def read_grammar(text: str) -> Rules:
    """Parse a grammar into its rules by name. Raise `ValueError` on invalid notation."""
    return _GrammarParser(text).rules()


class _GrammarParser:
    """A recursive descent parser for PEG notation. Rule references are resolved at the end."""

    def __init__(self, text: str) -> None:
        self._text = text.rstrip()
        self._kind = self._value = self._flags = ""
        self._end = 0
        self._advance()

    def rules(self) -> Rules:
        rules: Rules = {}
        while self._kind:
            name = self._take("rule")
            expression = self._choice()
            if isinstance(expression, str):
                raise ValueError(f"rule {name} is only an alias")
            expression.name = name
            rules[name] = expression
        for expression in rules.values():
            _resolve(expression, rules)
        return rules

    def _advance(self) -> None:
        if self._end >= len(self._text):
            self._kind = ""
            return
        found = _TOKEN.match(self._text, self._end)
        if found is None:
            raise ValueError(f"invalid grammar: {self._text[self._end :][:40]!r}")
        self._flags = found["flags"] or ""
        self._kind = "regex" if found["regex"] else str(found.lastgroup)
        self._value = found[self._kind]
        self._end = found.end()

    def _take(self, kind: str, value: str | None = None) -> str:
        if self._kind != kind or value not in (None, self._value):
            raise ValueError(f"invalid grammar: {value or kind} expected, got {self._value!r}")
        taken = self._value
        self._advance()
        return taken

    def _at(self, *marks: str) -> bool:
        return self._kind == "mark" and self._value in marks

    def _choice(self) -> Any:
        members = [self._sequence()]
        while self._at("/"):
            self._advance()
            members.append(self._sequence())
        return OneOf(*members) if len(members) > 1 else members[0]

    def _sequence(self) -> Any:
        members = [self._term()]
        while self._kind not in ("", "rule") and not self._at("/", ")"):
            members.append(self._term())
        return Sequence(*members) if len(members) > 1 else members[0]

    def _term(self) -> Any:
        if self._at("&", "!"):
            negative = self._take("mark") == "!"
            return Lookahead(self._term(), negative=negative)
        atom = self._atom()
        if self._at("?", "*", "+"):
            return Quantifier(atom, *_BOUNDS[self._take("mark")])
        return atom

    def _atom(self) -> Any:
        if self._at("("):
            self._advance()
            inner = self._choice()
            self._take("mark", ")")
            return inner
        if self._kind == "regex":
            made = Regex(self._value[1:-1], self._flags)
            self._advance()
            return made
        if self._kind == "literal":
            return Literal(ast.literal_eval(self._take("literal")))
        return self._take("name")


def _resolve(expression: Any, rules: Rules) -> None:
    """Replace rule names in an expression with the rules, recursively."""
    members = getattr(expression, "members", None)
    if not members:
        return
    expression.members = tuple([rules[m] if isinstance(m, str) else m for m in members])
    for before, member in zip(members, expression.members, strict=True):
        if member is before:
            _resolve(member, rules)


@cache
def compile_pattern(pattern: str, flags: int) -> Any:
    """Compile a regular expression of the grammar."""
    try:
        return re.compile(pattern, flags)  # compiles faster than `regex` does
    except re.error:  # a variable-length lookbehind
        return regex.compile(pattern, regex.S if flags else 0)
