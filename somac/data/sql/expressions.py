"""Recognizes the simple SQL expressions in defaults, checks and unique indexes."""

import re
from collections.abc import Iterator
from itertools import accumulate
from typing import NamedTuple

Tokens = list[str]

_NUMBER = r"-?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?"
_TOKEN = re.compile(
    rf"""--[^\n]*|/\*.*?\*/
    |::(?:text|bpchar|character\ varying|numeric|integer|bigint|smallint|double\ precision|real)
        (?:\[\])?(?![\w(])
    |('(?:[^']|'')*'|"(?:[^"]|"")*"|`[^`]*`|(?<!ARRAY)\[[^\]]*\]|{_NUMBER}|\w+|[<>=!:~|]+|\S)""",
    re.VERBOSE | re.DOTALL,
)
"""Comments, and the casts that PostgreSQL adds to a comparison, give an empty token."""
_NARROWING = re.compile(r"\)::(?:integer|bigint|smallint|real)")
_TO_NUMBER = re.compile(r"\)::(?:numeric|double precision)")
_NESTING = {"(": 1, "[": 1, ")": -1, "]": -1}
_OPERATORS = {"=": "==", "<>": "!=", **{op: op for op in ("==", "!=", "<", "<=", ">", ">=")}}
_MIRRORED = str.maketrans("<>", "><")


class Operand(NamedTuple):
    """A literal, or else a `column` to which a `function` may be applied."""

    column: str = ""
    function: str = ""
    literal: str = ""


class Comparison(NamedTuple):
    """A column, an operator of Soma or `in`, and what it is compared with."""

    left: Operand
    op: str
    right: tuple[Operand, ...]


def tokenize(sql: str) -> Tokens:
    return [token for token in _TOKEN.findall(sql) if token]


def _depths(tokens: Tokens) -> Iterator[int]:
    return accumulate(_NESTING.get(token, 0) for token in tokens)


def bracketed(tokens: Tokens) -> Tokens:
    """Return what is between the first token, which is a bracket, and the one that closes it."""
    return tokens[1 : next((at for at, depth in enumerate(_depths(tokens)) if not depth), None)]


def bare(tokens: Tokens) -> Tokens:
    """Remove the parentheses around a whole expression."""
    while tokens[:1] == ["("] and len(bracketed(tokens)) == len(tokens) - 2:
        tokens = tokens[1:-1]
    return tokens


def split(tokens: Tokens, separator: str) -> list[Tokens]:
    """Split at a keyword or sign outside brackets. The AND of a BETWEEN does not separate."""
    parts, in_range = [Tokens()], False
    for token, depth in zip(tokens, _depths(tokens), strict=True):
        word = "" if depth else token.lower()
        if word == separator and not in_range:
            parts.append([])
        else:
            parts[-1].append(token)
        in_range = word == "between" or (in_range and word != "and")
    return parts


def operand(tokens: Tokens) -> Operand | None:
    """Return the operand that the tokens spell, or None for any other expression."""
    match tokens := bare(tokens):
        case [string] | [string, "::", *_] if string[0] == "'":
            is_cast = all(re.match(r'[\w".\[]', word) for word in tokens[2:])
            return Operand(literal=string[1:-1].replace("''", "'")) if is_cast else None
        case [word] if re.fullmatch(f"{_NUMBER}|true|false", word.lower()):
            return Operand(literal=word.lower())
        case [name]:
            return Operand(name[1:-1].replace('""', '"') if name[0] in '"`[' else name)
        case [function, "(", *_] if inner := operand(tokens[1:]):
            if inner.column and not inner.function:
                return inner._replace(function=function.lower())
    return None


def tested_column(tokens: Tokens, test: str) -> str:
    """Return the column of a condition such as `x is null`, or "" if it has another `test`."""
    tokens = bare(tokens)
    subject = operand(tokens[:1])
    return subject.column if subject and " ".join(tokens[1:]).lower() == test else ""


def json_column(sql: str) -> str:
    """Return the column that a check declares as JSON, or ""."""
    parts = split(bare(tokenize(sql)), "or")
    match [operand(part) for part in parts if not tested_column(part, "is null")]:
        case [Operand(column, "json_valid")]:
            return column
    return ""


def comparisons(sql: str) -> list[Comparison] | None:
    """Return the comparisons of which a check is the conjunction, or None if it is not simple."""
    return None if has_rounding_cast(sql) else conjunction(tokenize(sql))


def has_rounding_cast(sql: str) -> bool:
    """Return whether `tokenize` drops a cast that can change a value."""
    return bool(_NARROWING.search(sql))


def has_converting_cast(sql: str) -> bool:
    """Return whether `tokenize` drops a cast that can make different values equal."""
    return has_rounding_cast(sql) or bool(_TO_NUMBER.search(sql))


def conjunction(tokens: Tokens) -> list[Comparison] | None:
    """Return the comparisons that a simple expression joins with AND, or else None."""
    tokens = bare(tokens)
    if (alternatives := split(tokens, "or"))[1:]:
        # A comparison with NULL passes a check anyway, so `x is null or x > 0` is `x > 0`.
        nulls = {tested_column(part, "is null") for part in alternatives} - {""}
        others = [part for part in alternatives if not tested_column(part, "is null")]
        inner = conjunction(others[0]) if len(others) == 1 else None
        read = ({x.column for x in (test.left, *test.right)} for test in inner or ())
        return inner if all(nulls <= columns for columns in read) else None
    if (conjuncts := split(tokens, "and"))[1:]:
        parts = list(map(conjunction, conjuncts))
        return None if None in parts else [test for part in parts for test in part or ()]
    match split(tokens, "between"):
        case [subject, bounds] if len(ends := split(bounds, "and")) == 2:
            return conjunction([*subject, ">=", *ends[0], "and", *subject, "<=", *ends[1]])
    for word in (*_OPERATORS, "in"):
        if len(sides := split(tokens, word)) == 2:
            return _comparison(sides[0], _OPERATORS.get(word, word), sides[1])
    return None


def _comparison(first: Tokens, op: str, second: Tokens) -> list[Comparison] | None:
    if op == "==" and second[:1] == ["ANY"] and (array := bare(second[1:]))[:1] == ["ARRAY"]:
        op, second = "in", bracketed(array[1:])
    parsed = list(map(operand, [first, *split(bare(second), ",")]))
    if None in parsed:
        return None
    left, *right = (side for side in parsed if side)
    if not left.column and op != "in":
        left, op, right = right[0], op.translate(_MIRRORED), [left]
    return [Comparison(left, op, (*right,))] if left.column else None
