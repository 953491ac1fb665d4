"""Applies a patch whose fields are patches too, so that it changes only what it has."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple

from ..errors import SomaError, invalid_value
from ..values import Value
from .declared_types import WITHIN, RecordType, Type
from .mismatch import TypeMismatch
from .violations import admitted, unchanged_from

Plan = Mapping[str, tuple[str, str, bool]]
"""For each nested patch: its type, its record's type, and whether the old value has that type."""


class NestedPatch(NamedTuple):
    """What `merge` takes as its second argument for such a patch."""

    fields: dict[str, Value]
    plan: Plan
    codec_of: Callable[[str], Type]

    def over(self, base: Mapping[str, Value]) -> dict[str, Value]:
        """Return the fields, with each nested patch applied to its record. Raises SomaError."""
        fields = dict(self.fields)
        for name, (patch, record, is_declared) in self.plan.items():
            if fields.get(name) is not None:
                fields[name] = _merged(self.codec_of(patch), base.get(name), fields[name])
                if is_declared or base.get(name) is None:
                    fields[name] = whole_record(self.codec_of(record), fields[name], base.get(name))
        return fields


def whole_record(record: Type, fields: Value, old: Value = None) -> Value:
    """Complete the fields of a patch, which may keep the violations of the `old` record.

    Raises SomaError (422) if a required one is missing.
    """
    try:
        return None if fields is None else record.convert(fields, WITHIN)
    except TypeMismatch as error:
        with suppress(SomaError):
            return admitted(record, fields, record.name, unchanged_from(record, old))
        # The message has no values, as some are stored ones that the client may not see.
        problems = "; ".join(f"{each.prefix}expected {each.wanted}" for each in error.problems)
        raise invalid_value(f"the patch does not give a valid {record.name}: {problems}") from None


def _merged(kind: Type | None, old: Value, new: Value) -> Value:
    patch = kind and kind.base
    if not (isinstance(patch, RecordType) and patch.partial and type(old) is type(new) is dict):
        return new
    return old | {key: _merged(patch.fields.get(key), old.get(key), new[key]) for key in new}
