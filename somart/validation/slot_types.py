"""The run-time check of values that a program with an edition writes to typed slots.

Unlike input, such a value is never converted: it is stored as it is, or rejected.
"""

from __future__ import annotations

from collections.abc import Callable

from ..errors import type_error
from ..storage.interface import TableHandle
from ..txn.program import ProgramSpec
from ..txn.transaction import CURRENT
from ..values import Value
from ..values.markup import is_markup
from .declared_types import (
    RECORD_MARK,
    ListType,
    MapType,
    OptionalType,
    RecordType,
    Type,
    TypeMismatch,
    preview_value,
    type_of,
)
from .handler_signature import ContractRegistry

_TAKES_INTS = ("Float", "Decimal")
IsAdded = Callable[[str, str], bool]


class SlotTypes:
    """The value types of a program's slots, each parsed on first use.

    `added` has the fields that any version has added. A row that a newer version has written may
    have those, and keeps them when this version writes it back.
    """

    def __init__(self, spec: ProgramSpec, added: TableHandle | None = None) -> None:
        self._spec = spec
        self._added = added
        self._records = ContractRegistry(spec).records
        self._types: dict[str, Type] = {}

    def checked(self, value: Value, slot: str, declared: str) -> Value:
        """Return `value`, or raise SomaError if it does not have the type `declared`."""
        wanted = self._types.get(declared)
        if wanted is None:
            wanted = self._types[declared] = type_of(declared, self._records)
        try:
            _check(wanted, value, self._is_added)
        except TypeMismatch as mismatch:
            path = "".join(f"[{at}]" if type(at) is int else f".{at}" for at in mismatch.location)
            location = f"{path.removeprefix('.')}: " if path else ""
            raise type_error(f"slot '{slot}' holds {declared}: {location}{mismatch}") from None
        return value

    def _is_added(self, record: str, field: str) -> bool:
        key = f"{self._spec.types.records[record].stored}.{field}"
        return self._added is not None and CURRENT.get().get(self._added, key) is not None


def _check(wanted: Type, value: Value, is_added: IsAdded) -> None:
    kind = type(value)
    if kind is wanted.exact or (value is None and wanted.optional):
        return
    if isinstance(wanted, OptionalType):
        _check(wanted.inner, value, is_added)
    elif isinstance(wanted, RecordType) and kind is dict:
        _check_record(wanted, value, is_added)
    elif isinstance(wanted, ListType) and kind is list:
        for at, item in enumerate(value):
            _check_part(wanted.item, at, item, is_added)
    elif isinstance(wanted, MapType) and kind is dict:
        for key, item in value.items():
            _check_part(wanted.item, key, item, is_added)
    elif not _is_equivalent(wanted, value):
        raise TypeMismatch(wanted.name, preview_value(value))


def _is_equivalent(wanted: Type, value: Value) -> bool:
    if type(value) is int and wanted.name in _TAKES_INTS:
        return True
    if wanted.name == "Bytes" and type(value) is bytes:
        return True
    return type(wanted) is Type or (wanted.exact is str and is_markup(value))


def _check_record(wanted: RecordType, value: dict[str, Value], is_added: IsAdded) -> None:
    for name in value:
        if name not in wanted.fields and name != RECORD_MARK and not is_added(wanted.name, name):
            known = f"a field of {wanted.name} ({', '.join(wanted.fields)})"
            raise TypeMismatch(known, preview_value(name))
    for name, field in wanted.fields.items():
        if name in value:
            _check_part(field, name, value[name], is_added)
        elif not (field.optional or name in wanted.defaults):
            raise TypeMismatch(field.name, "nothing", (name,))


def _check_part(wanted: Type, key: str | int, value: Value, is_added: IsAdded) -> None:
    if type(value) is not wanted.exact:
        try:
            _check(wanted, value, is_added)
        except TypeMismatch as mismatch:
            raise mismatch.inside(key) from None
