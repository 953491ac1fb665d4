"""Masks the secrets in a row for a handler. Unlike `values/masking.py`, it keeps the row's type."""

from collections.abc import Callable
from uuid import NIL

from ...base.secret_text import MASK, PASSWORD_HASH, is_secret_name
from ...model.stored_types import ANY, RECORD_MARK, StoredTypes, TypeName
from ...values import Value, Variant
from ...values.masking import SECRET_NUMBER

Replace = Callable[[str, Value, Value], Value]
"""Returns what takes the place of a secret, given its field, its value and its mask."""


class SecretFields:
    """The secrets in the rows of one slot."""

    def __init__(self, types: StoredTypes, slot: str, row: TypeName) -> None:
        self._types = types
        self._row = row
        self._name = "" if row.name in types.records else slot

    def masked(self, row: Value) -> Value:
        """Return a row with a mask of the same type in place of each secret."""
        return self._replaced(row, self._row, self._name, False, lambda _field, _value, mask: mask)

    def masked_field(self, row: Value) -> str:
        """Return the name of a secret in a row that equals its mask, or ""."""
        fields = []

        def note(field: str, value: Value, mask: Value) -> Value:
            if value == mask:
                fields.append(field or "_value")
            return value

        self._replaced(row, self._row, self._name, False, note)
        return fields[0] if fields else ""

    def _replaced(
        self, value: Value, declared: TypeName, name: str, in_secret: bool, replace: Replace
    ) -> Value:
        is_secret = in_secret or is_secret_name(name)
        if type(value) is list:
            return [self._replaced(item, declared.item, name, is_secret, replace) for item in value]
        if type(value) is Variant:
            return value.with_payload(self._replaced(value.payload, ANY, name, is_secret, replace))
        if type(value) is not dict:
            mask = _mask_of(value, declared, name, is_secret)
            return value if mask is None else replace(name, value, mask)
        record = self._types.records.get(declared.name)
        field_types = {field.name: field.declared for field in record.fields} if record else {}
        not_secret = self._types.options(declared.name).not_secret
        result = dict(value)
        for field, item in value.items():
            if field != RECORD_MARK:
                own_name = "" if field in not_secret else field
                item_type = field_types.get(field, declared.item)
                result[field] = self._replaced(item, item_type, own_name, is_secret, replace)
        return result


def _mask_of(value: Value, declared: TypeName, name: str, is_secret: bool) -> Value:
    """Return what stands for a scalar, or None if that is no secret."""
    if type(value) is int:
        return 0 if is_secret and SECRET_NUMBER.search(name) else None
    if type(value) is bytes:
        is_hash = PASSWORD_HASH.match(value[:200].decode("latin-1"))
        return MASK.encode() if is_secret or is_hash or value == MASK.encode() else None
    if type(value) is not str or declared.name in ("Date", "DateTime"):
        return None
    if declared.name == "UUID":
        return str(NIL) if is_secret else None
    return MASK if is_secret or value == MASK or PASSWORD_HASH.search(value) else None
