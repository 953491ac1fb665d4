"""Generates, for a record type, a test of whether a value already has exactly that form.

Such a value is neither converted nor copied. A test may fail for a valid value, which then takes
the general conversion.
"""

import math
import re
from collections.abc import Callable
from typing import Any

from ..base.generated_modules import generated_function
from ..base.pacing import walked
from ..values import Value, Variant
from ..values.scalars import FORMATS
from . import declared_types as t
from .constraints import ConstrainedType
from .sum_types import SumType

_MONTH_AND_DAY = (
    r"(?:0[1-9]|1[012])-(?:0[1-9]|1\d|2[0-8])|(?:0[13-9]|1[012])-(?:29|30)|(?:0[13578]|1[02])-31"
)
_LEAP_YEAR = r"[1-9]\d(?:0[48]|[2468][048]|[13579][26])"  # except for centuries
_DAY = rf"(?:[1-9]\d{{3}}-(?:{_MONTH_AND_DAY})|{_LEAP_YEAR}-02-29)"
_CANONICAL = {
    "UUID": r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}",
    "Date": _DAY,
    "DateTime": _DAY + r"T(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d\.\d{3}(?:(?!000)\d{3}00)?Z",
}
"""Strings that are certainly canonical. Others are parsed."""


def install_form_test(record: t.RecordType) -> None:
    """Give a record its `has_form`, which is generated on the first call."""

    def generate(value: Value) -> bool:
        record.has_form = _FormTest().of(record)
        return record.has_form(value)

    # A key such as `_status` may mark a response, and only a rebuilt record has lost that mark.
    if record.fields and not any(name.startswith("_") for name in record.fields):
        record.has_form = generate


class _FormTest:
    def __init__(self) -> None:
        self._names: dict[str, Any] = {}

    def of(self, record: t.RecordType) -> Callable[[Value], bool]:
        fields = {f"field{n}": kind for n, kind in enumerate(record.fields.values())}
        names = self._bound(tuple(record.fields))
        lines = (
            "def has_form(value):",
            f"    if type(value) is not dict or tuple(value) != {names}: return False",
            f"    [{', '.join(fields)}] = value.values()",
            f"    return {' and '.join(self._test(kind, name) for name, kind in fields.items())}",
        )
        return generated_function("\n".join(lines), "has_form", self._names)

    def _bound(self, value: object) -> str:
        self._names[name := f"bound{len(self._names)}"] = value
        return name

    def _test(self, kind: t.Type, name: str) -> str:
        """Return a condition under which `kind` leaves the variable `name` unchanged."""
        bound = self._bound
        match kind:
            case t.OptionalType():
                return f"({name} is None or {self._test(kind.inner, name)})"
            case ConstrainedType():
                tests = (f"{bound(holds)}({name})" for holds in kind.tests)
                return " and ".join([self._test(kind.inner, name), *tests])
            case t.RecordType():
                return f"{bound(kind)}.has_form({name})"
            case t.ListType():
                return f"type({name}) is list and {self._all(kind.item, name)}"
            case t.MapType(key=None):
                return f"type({name}) is dict and {self._all(kind.item, f'{name}.values()')}"
            case t.FormattedType():
                usual = bound(re.compile(_CANONICAL[kind.name], re.ASCII).fullmatch)
                parsed = f"{bound(FORMATS[kind.name].canonical)}({name}) == {name}"
                return f"type({name}) is str and ({usual}({name}) is not None or {parsed})"
            case t.FloatType():
                return f"type({name}) is float and {bound(math.isfinite)}({name})"
            case SumType():
                units = {(kind.name, unit) for unit, of in kind.payloads.items() if not of.fields}
                return (
                    f"type({name}) is {bound(Variant)} and not ({name}.items or {name}.fields)"
                    f" and ({name}.type_name, {name}.name) in {bound(units)}"
                )
        return f"type({name}) is {bound(kind.exact)}" if kind.exact else str(type(kind) is t.Type)

    def _all(self, kind: t.Type, items: str) -> str:
        if kind.exact not in (None, float):
            return f"{self._bound({kind.exact})}.issuperset(map(type, {items}))"
        return f"all({self._test(kind, 'item')} for item in {self._bound(walked)}({items}))"
