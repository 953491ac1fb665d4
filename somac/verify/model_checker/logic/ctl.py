"""Computation tree logic (CTL) formulas: syntax tree, printing and parsing.

    formula = or ("->" formula)?          or = and ("|" and)*          and = unary ("&" unary)*
    unary   = "!" unary | ("EX"|"EF"|"EG"|"AX"|"AF"|"AG") unary
            | ("E"|"A") ("[" | "(") formula "U" formula ("]" | ")") | "(" formula ")"
            | "true" | "false" | state | "'" state "'"

`&&`, `||`, `not`, `and` and `or` are also accepted. A state name is an atomic proposition that
holds only in that state.
"""

from __future__ import annotations

import re
from typing import NamedTuple

DEPTH_MAX = 100  # Maximum operator nesting. Handwritten formulas stay below ten.
CHARACTERS_MAX = 10_000

UNARY = ("EX", "EF", "EG", "AX", "AF", "AG")
_WORDS = {"not": "!", "and": "&", "or": "|", "&&": "&", "||": "|"}
_LIKE_AN_OPERATOR = re.compile(r"[A-Z]{1,2}")
_TOKEN = re.compile(r"\s*(?:(->|&&|\|\||[!&|()\[\]])|(\w+)|'([^'\n]*)'|(\S))")


class Formula(NamedTuple):
    """A CTL formula.

    `op` is one of true false atom ! & | -> EX EF EG AX AF AG EU AU. An atom's `name` is a state.
    `&` and `|` have two or more operands.
    """

    op: str
    args: tuple[Formula, ...] = ()
    name: str = ""
    offset: int = 0  # an atom's position in the parsed string

    def __str__(self) -> str:
        if self.op in ("true", "false"):
            return self.op
        if self.op == "atom":
            return self.name if re.fullmatch(r"\w+", self.name) else f"'{self.name}'"
        if self.op in ("EU", "AU"):
            return f"{self.op[0]}[{self.args[0]} U {self.args[1]}]"
        if self.op in UNARY:
            return f"{self.op}({self.args[0]})"
        if self.op == "!":
            return f"!{_operand(self.args[0])}"
        return f" {self.op} ".join(_operand(arg) for arg in self.args)


def _operand(formula: Formula) -> str:
    return f"({formula})" if formula.op in ("&", "|", "->") else str(formula)


FALSE = Formula("false")


def atom(name: str, offset: int = 0) -> Formula:
    return Formula("atom", (), name, offset)


def negation(formula: Formula) -> Formula:
    return formula.args[0] if formula.op == "!" else Formula("!", (formula,))


def any_of(names: tuple[str, ...]) -> Formula:
    """Return the formula that holds in exactly the named states."""
    if len(names) == 1:
        return atom(names[0])
    return Formula("|", tuple(map(atom, names))) if names else FALSE


def atoms(formula: Formula) -> list[Formula]:
    """Return the atoms of a formula, from left to right."""
    found, todo = [], [formula]
    while todo:
        top = todo.pop()
        if top.op == "atom":
            found.append(top)
        todo.extend(reversed(top.args))
    return found


class FormulaError(Exception):
    """A syntax error in a formula. `offset` is the zero-based character position."""

    def __init__(self, message: str, offset: int, hint: str | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.offset = offset
        self.hint = hint


def parse(text: str) -> Formula:
    """Parse a CTL formula. Raises FormulaError."""
    if len(text) > CHARACTERS_MAX:
        raise FormulaError(f"the formula is longer than {CHARACTERS_MAX} characters", 0)
    return _FormulaParser(text).run()


class _FormulaParser:
    def __init__(self, text: str) -> None:
        self.tokens: list[tuple[str, str, int]] = []  # kind, text, offset
        for found in _TOKEN.finditer(text):
            self.tokens.append(_token(found))
        self.end = len(text)
        self.at = 0
        self.depth = 0

    def run(self) -> Formula:
        formula = self.implication()
        if self.at < len(self.tokens):
            error = self.wrong("expected the end of the formula or an operator")
            error.hint = self._missing()
            raise error
        return formula

    def _missing(self) -> str | None:
        """Return a hint for an unexpected token after a complete formula."""
        (before, word, _), (kind, text, _) = self.tokens[self.at - 1], self.tokens[self.at]
        if text == "U":
            return "until is written E[a U b] or A[a U b]"
        if before == "word" and word in ("X", "F", "G"):
            return f"add a path quantifier: A{word} (all paths) or E{word} (some path)"
        if before == "word" and _LIKE_AN_OPERATOR.fullmatch(word):
            return f"there is no operator {word}: use {' '.join(UNARY)}, E[a U b] or A[a U b]"
        if kind != "symbol":
            return "combine subformulas with `&`, `|` or `->`"
        return None

    def peek(self) -> str:
        """Return the next token if it is a symbol or a word, or else ""."""
        if self.at < len(self.tokens):
            kind, text, _ = self.tokens[self.at]
            return text if kind != "quoted" else ""
        return ""

    def wrong(self, wanted: str) -> FormulaError:
        if self.at >= len(self.tokens):
            return FormulaError(f"{wanted}, found the end of the formula", self.end)
        _, text, offset = self.tokens[self.at]
        return FormulaError(f"{wanted}, found '{text}'", offset)

    def expect(self, symbol: str) -> None:
        if self.peek() != symbol:
            raise self.wrong(f"expected '{symbol}'")
        self.at += 1

    def implication(self) -> Formula:
        self.depth += 1
        if self.depth > DEPTH_MAX:
            raise self.wrong(f"more than {DEPTH_MAX} nested operators")
        left = self.chain("|")
        if self.peek() == "->":
            self.at += 1
            left = Formula("->", (left, self.implication()))
        self.depth -= 1
        return left

    def chain(self, symbol: str) -> Formula:
        operands = []
        while True:
            operands.append(self.chain("&") if symbol == "|" else self.unary())
            if self.peek() != symbol:
                break
            self.at += 1
        return operands[0] if len(operands) == 1 else Formula(symbol, tuple(operands))

    def unary(self) -> Formula:
        prefixes = []
        while (prefix := self.peek()) == "!" or prefix in UNARY:
            prefixes.append(prefix)
            self.at += 1
            if self.depth + len(prefixes) > DEPTH_MAX:
                raise self.wrong(f"more than {DEPTH_MAX} nested operators")
        self.depth += len(prefixes)
        formula = self.primary()
        self.depth -= len(prefixes)
        for op in reversed(prefixes):
            formula = Formula(op, (formula,))
        return formula

    def primary(self) -> Formula:
        if self.at >= len(self.tokens):
            raise self.wrong("expected a state or an operator")
        kind, text, offset = self.tokens[self.at]
        if kind == "symbol" and text == "(":
            self.at += 1
            formula = self.implication()
            self.expect(")")
            return formula
        if kind == "symbol" or (kind == "word" and text == "U"):
            raise self.wrong("expected a state or an operator")
        self.at += 1
        if kind == "word" and text in ("E", "A") and self.peek() in ("[", "("):
            return self.until(text)
        if kind == "word" and text in ("true", "false"):
            return Formula(text)
        return atom(text, offset)

    def until(self, quantifier: str) -> Formula:
        closing = "]" if self.peek() == "[" else ")"
        self.at += 1
        left = self.implication()
        self.expect("U")
        right = self.implication()
        self.expect(closing)
        return Formula(f"{quantifier}U", (left, right))


def _token(found: re.Match[str]) -> tuple[str, str, int]:
    symbol, word, quoted, other = found.groups()
    offset = found.start(found.lastindex or 0)
    if other is not None:
        if other == "'":
            raise FormulaError("unterminated quoted name", offset)
        hint = None
        if other == "=":
            is_implication = found.string.startswith("=>", offset)
            hint = (
                "implication is `->`"
                if is_implication
                else "use the bare state name: `AG !cancelled`"
            )
        raise FormulaError(f"unexpected character '{other}'", offset, hint)
    if quoted is not None:
        return "quoted", quoted, offset
    text = _WORDS.get(symbol or word, symbol or word)
    return ("symbol" if symbol or text in "!&|" else "word"), text, offset
