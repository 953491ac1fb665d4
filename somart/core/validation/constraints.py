"""The codec of a type with constraints, such as `String [max_length(80)]`."""

import json
import operator
import re
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from decimal import Decimal
from functools import partial
from typing import Any, NamedTuple

from ..base.byte_sizes import bytes_of
from ..model.stored_types import Constraint
from ..model.time_zones import is_zone
from ..values import Value
from ..values.file_references import content_of, size_of
from ..values.markup import plain
from ..values.media_types import is_accepted
from .declared_types import OUT, RESULT, WITHIN, Direction, Schema, Type
from .mismatch import Problem, Reason, TypeMismatch, preview_value
from .work_budget import spend
lazy from .patterns import pattern_test

_BOUNDS = {
    "ge": (operator.le, ">=", "minimum"),
    "gt": (operator.lt, ">", "exclusiveMinimum"),
    "le": (operator.ge, "<=", "maximum"),
    "lt": (operator.gt, "<", "exclusiveMaximum"),
}
"""How the bound compares with a valid value, its sign in errors, and its JSON Schema keyword."""
_SIZES = {
    "String": ("character", "Length"),
    "Bytes": ("byte", "Length"),
    "List": ("item", "Items"),
    "Map": ("key", "Properties"),
}
"""What a length counts, and how the keyword of JSON Schema ends."""

_ATOM = r"[A-Za-z0-9!#$%&'*+/=?^_`{|}~-]++"
_LABEL = r"(?!-)[A-Za-z0-9-]{1,63}+(?<!-)"
_EMAIL = rf"(?=[^@]{{1,64}}@){_ATOM}(?>\.{_ATOM})*+@(?>{_LABEL}\.)++(?=[A-Za-z]){_LABEL}"
_LONGEST_EMAIL = 254

_IS_UNCONSTRAINED: ContextVar[bool] = ContextVar("somart_is_unconstrained", default=False)


def unconstrained(convert: Callable[..., Value], *args: Any) -> Value:
    """Call a method of a codec, which then checks only types."""
    token = _IS_UNCONSTRAINED.set(True)
    try:
        return convert(*args)
    finally:
        _IS_UNCONSTRAINED.reset(token)


class _Rule(NamedTuple):
    holds: Callable[[Value], bool]
    wanted: str
    schema: Schema


class ConstrainedType(Type):
    """The values of `inner` that satisfy all constraints.

    While it `is_suspect`, stored rows may violate them, and can be returned all the same.
    """

    def __init__(
        self, inner: Type, constraints: Sequence[Constraint], is_suspect: Callable[[], bool] = bool
    ) -> None:
        super().__init__(inner.name)
        self.is_suspect = is_suspect
        self.inner = inner
        self.constraints = constraints
        self.optional, self.plain = inner.optional, inner.plain
        self._rules = [_rule(inner.name, *constraint) for constraint in constraints]
        self.tests = [rule.holds for rule in self._rules]

    @property
    def base(self) -> Type:
        return self.inner

    def schema(self) -> Schema:
        found = self.inner.schema()
        for rule in self._rules:
            if found.keys().isdisjoint(rule.schema):
                found |= rule.schema
            else:
                found.setdefault("allOf", []).append(rule.schema)
        return found

    def convert(self, value: Value, direction: Direction) -> Value:
        tested = value
        if type(value) is not self.inner.exact or type(value) is float:
            tested = plain(value := self.inner.convert(value, direction))
        for holds in self.tests:
            if not holds(tested) and not self._is_waived(direction):
                raise TypeMismatch(*self.unmet(tested))
        return value

    def _is_waived(self, direction: Direction) -> bool:
        return _IS_UNCONSTRAINED.get() or (direction in (RESULT, OUT) and self.is_suspect())

    def read(self, word: str) -> Value:
        return self.convert(self.inner.read(word), WITHIN)

    def read_all(self, words: Sequence[Value]) -> Value:
        return self.convert(self.inner.read_all(words), WITHIN)

    def unmet(self, value: Value) -> list[Problem]:
        """Describe the constraints that a value of the inner type violates."""
        return [
            Problem(rule.wanted, preview_value(value), (), _reason(*constraint))
            for rule, constraint in zip(self._rules, self.constraints, strict=True)
            if not rule.holds(value)
        ]


def _reason(name: str, argument: str) -> Reason:
    if name in ("email", "time_zone"):
        return Reason(name, {})
    if name == "accept":
        return Reason(name, {"types": json.loads(argument)})
    if name == "max_size":
        return Reason(name, {"limit": size_limit(argument)})
    return Reason(name, {"pattern" if name == "pattern" else "limit": json.loads(argument)})


def _rule(type_name: str, name: str, argument: str) -> _Rule:
    if name == "email":
        return _Rule(is_email, "an e-mail address", {"format": "email"})
    if name == "time_zone":
        return _Rule(is_zone, "a time zone such as Europe/Berlin", {"examples": ["Europe/Berlin"]})
    given = json.loads(argument)
    if name == "accept":
        wanted = f"File of the type {given}"
        return _Rule(lambda x: is_accepted(given, x["name"], x["content_type"]), wanted, {})
    if name == "pattern":
        return _Rule(pattern_test(given), f"String that matches {given}", {"pattern": given})
    if name == "max_size":
        most = size_limit(argument)
        return _Rule(lambda file: size_of(content_of(file)) <= most, f"File of at most {given}", {})
    if name == "places":
        wanted = f"Decimal with at most {given} decimal place{'' if given == 1 else 's'}"
        return _Rule(partial(_has_places, given), wanted, {"multipleOf": float(f"1e-{given}")})
    if name in _BOUNDS:
        compare, sign, keyword = _BOUNDS[name]
        bound = Decimal(argument) if type_name == "Decimal" else given
        return _Rule(partial(compare, bound), f"{type_name} {sign} {argument}", {keyword: given})
    return _length_rule(type_name, name == "min_length", given)


def _has_places(most: int, number: Decimal) -> bool:
    """Return whether a number has only zeros after `most` decimal places."""
    _, digits, exponent = number.as_tuple()
    excess = -int(exponent) - most
    return excess <= 0 or not any(digits[-excess:])


def size_limit(argument: str) -> int:
    """Return the bytes that the argument of `max_size` stands for."""
    most = bytes_of(json.loads(argument))
    assert most is not None  # the compiler has checked it
    return most


def _length_rule(type_name: str, is_least: bool, length: int) -> _Rule:
    unit, ending = _SIZES[type_name.partition("<")[0]]
    size = f"1 {unit}" if length == 1 else f"{length} {unit}s"
    shown = length
    if (
        type_name == "Bytes"
    ):  # the schema counts the characters of Base64, whose padding is optional
        shown = (4 * length + 2) // 3 if is_least else (length + 2) // 3 * 4
    if is_least:
        wanted = f"{type_name} of at least {size}"
        return _Rule(lambda x: len(x) >= length, wanted, {f"min{ending}": shown})
    wanted = f"{type_name} of at most {size}"
    return _Rule(lambda x: len(x) <= length, wanted, {f"max{ending}": shown})


def is_email(value: str) -> bool:
    spend(2)
    return len(value) <= _LONGEST_EMAIL and re.fullmatch(_EMAIL, value) is not None


def implies(given: Sequence[Constraint], wanted: Constraint) -> bool:
    """Return whether a value that satisfies the `given` constraints also satisfies another."""
    name, argument = wanted
    if name == "max_size":
        return any(size_limit(arg) <= size_limit(argument) for own, arg in given if own == name)
    if name == "places":
        return any(int(arg) <= int(argument) for own, arg in given if own == name)
    for sign, names in ((1, ("min_length", "ge", "gt")), (-1, ("max_length", "le", "lt"))):
        if name in names:
            bounds = [(sign * Decimal(arg), names.index(one)) for one, arg in given if one in names]
            return any(bound >= (sign * Decimal(argument), names.index(name)) for bound in bounds)
    return wanted in given
