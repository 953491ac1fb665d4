"""Evaluates the prover's formulas on rows.

`somac/verify/prover/invariants/stored_facts.py` writes them as lists.

    ["<=", 0, ["column", "stock", [".count"], "int", ["variable", "_id"]]]

is `0 <= stock[_id].count`.
"""

import operator
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from fractions import Fraction
from math import floor, isfinite, trunc
from typing import Any, Protocol

from ..model.index_spec import CASE_CHANGES
from ..values import Value, Variant, text
from ..values.dates import parse_date, parse_datetime
from ..values.json_codec import looks_like_json
from ..values.string_order import sortable
from ..values.tuple_keys import decode_key, encode_key, fits
from .constraint import Undecidable

Formula = Any

_EPOCH = datetime.fromtimestamp(0, UTC)
_ITEM = "[]"
MISSING: Any = sentinel("MISSING")
_TYPES = {type(None): "Unit", bool: "Bool", int: "Int", Decimal: "Decimal", float: "Float"}
_TYPES |= {str: "String", list: "List", dict: "Map", Variant: "Variant"}
FUNCTIONS: dict[str, Callable[..., Any]] = {
    "not": operator.not_,
    "=": operator.eq,
    "<=": operator.le,
    "+": lambda *terms: sum(terms),
    "*": operator.mul,
    "product": operator.mul,
    "div": operator.floordiv,
    "quotient": lambda a, b: b and trunc(Fraction(a, b)),
    "remainder": lambda a, b: b and a - b * trunc(Fraction(a, b)),
    "to_real": Fraction,
    "to_int": floor,
    "text": text,
    "concat": lambda *parts: "".join(parts),
    "len": len,
    **CASE_CHANGES,
    "starts_with": str.startswith,
    "ends_with": str.endswith,
    "tuple": lambda *parts: encode_key(parts),
    "fits_key": lambda number: fits(number, "Int"),
    "is_time": lambda string: parse_datetime(string) == string,
    "epoch_day": lambda day: (
        (date.fromisoformat(day) - _EPOCH.date()).days if parse_date(day) else 0
    ),
    "epoch_us": lambda time: (
        (datetime.fromisoformat(moment) - _EPOCH) // timedelta(microseconds=1)
        if (moment := parse_datetime(time))
        else 0
    ),
    "has_places": lambda amount, places: amount * 10**places % 1 == 0,
    "digits": lambda key: re.sub(r"[^0-9]", "", key),
    "key_number": lambda key: int(key) if re.fullmatch(r"-?[0-9]{1,99}", key) else 0,
    "is_json": lambda string: type(looks_like_json(string)) is not str,
}


class Rows(Protocol):
    """The content of a table."""

    def get(self, key: str) -> Value:
        """Return a row, or `MISSING`."""

    def rows(self) -> Iterator[tuple[str, Value]]:
        """Yield each key with its row."""


class FormulaEvaluator:
    """Evaluates formulas about `tables`. An unknown function raises `Undecidable`."""

    def __init__(self, tables: Mapping[str, Rows], if_undecidable: str = "") -> None:
        self._tables = tables
        self._if_undecidable = if_undecidable

    def value(self, formula: Formula, bound: Mapping[str, str]) -> Any:
        """Return the value of a formula, given the keys that its variables are `bound` to."""
        match formula:
            case ["variable", name]:
                return bound[name]
            case ["and" | "or" as op, *terms]:
                return (all if op == "and" else any)(self.value(term, bound) for term in terms)
            case ["ite", test, then, otherwise]:
                return self.value(then if self.value(test, bound) else otherwise, bound)
            case ["sum", variable, body]:
                keys = dict.fromkeys(self._range(variable, body, bound))
                return sum(self.value(body, {**bound, variable[1]: key}) for key in keys)
            case ["column", name, path, part, *at]:
                return self._column(name, path, part, [self.value(key, bound) for key in at])
            case ["<=", ["rank", a], ["rank", b]]:
                return sortable(self.value(a, bound)) <= sortable(self.value(b, bound))
            case [str(name), key] if name.startswith("component "):
                _, position, *types = name.split()
                junk = [0 if name == "Int" else "" for name in types]
                return (components_of(self.value(key, bound), types) or junk)[int(position)]
            case [name, *terms]:
                if name not in FUNCTIONS:
                    raise Undecidable(self._if_undecidable)
                return FUNCTIONS[name](*(self.value(term, bound) for term in terms))
        return formula

    def _range(self, variable: Formula, body: Formula, bound: Mapping[str, str]) -> Iterator[str]:
        """Yield the keys and List positions at which the summand of a sum may not be zero."""
        for _, name, path, part, *at in (x for x in parts_of(body) if x[0] == "column"):
            if at[-1] == variable and part == "has":
                yield from (key for key, _ in self._tables[name].rows())
            elif at[-1] == variable and part == "member":
                size = self.value(["column", name, path, "size", *at[:-1]], bound)
                yield from map(str, range(size))

    def _column(self, name: str, path: list[str], part: str, at: list[str]) -> Any:
        value, positions = self._tables[name].get(at[0]), iter(at[1:])
        if part == "has":
            return value is not MISSING
        for step in path:
            value = _members(value).get(next(positions) if step == _ITEM else step[1:])
        match part:
            case "member":
                return at[-1] in _members(value)
            case "int":
                return value if type(value) is int else 0
            case "real":
                is_exact = type(value) in (int, Decimal)
                if type(value) is float and not isfinite(value):
                    return value
                return Fraction(value) if is_exact or type(value) is float else 0
            case "atom":
                return (
                    value.name
                    if type(value) is Variant
                    else text(value)
                    if type(value) is str
                    else ""
                )
            case "size":
                return len(_members(value))
        return {"truth": value is True, "nan": value != value}.get(part, type_name(value) == part)


def parts_of(formula: Formula) -> Iterator[Formula]:
    if type(formula) is list:
        yield formula
        # The first items of a column only name it, and are no formulas.
        first_argument = 4 if formula[0] == "column" else 1
        for argument in formula[first_argument:]:
            yield from parts_of(argument)


def components_of(key: str, types: Sequence[str]) -> list[Value] | None:
    parts = decode_key(key) or []
    return parts if len(parts) == len(types) and all(map(fits, parts, types)) else None


def type_name(value: Value) -> str:
    return _TYPES.get(type(value), "Other")


def _members(value: Value) -> Mapping[str, Value]:
    if type(value) is list:
        return {str(at): item for at, item in enumerate(value)}
    return value.payload if type(value) is Variant else value if type(value) is dict else {}


def values_at(row: Value, path: Sequence[str]) -> list[Value]:
    values = [row]
    for step in path:
        if step == _ITEM:
            values = [*items for items in values if type(items) is list]
        else:
            owners = (x for x in values if type(x) is dict or step[1:] in getattr(x, "payload", ()))
            values = [_members(owner).get(step[1:]) for owner in owners]
    return values
