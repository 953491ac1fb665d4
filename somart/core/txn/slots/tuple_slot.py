"""Slots with tuple keys, such as `Map<(Int, Int), Stock>`. A program sees each key as a List."""

from collections.abc import Callable, Iterable
from typing import Any

from ...errors import invalid_value, type_error
from ...model.query import EQUAL, PREFIX, TUPLE_KEY, Comparison, Operator
from ...values import Value, text
from ...values.string_format import excerpt
from ...values.tuple_keys import decode_key, encode_key, fits, plain_key_encoder
from ..owner import Owner, SlotSpec
from .key_ranges import KeyBounds, after_prefix, is_bound
from .slot import Keys, Slot
from .typed_key_slot import TypedKey


class TupleSlot(Slot):
    """A slot that checks its keys against their declared type and stores them encoded."""

    def __init__(self, decl: SlotSpec, cell: Owner) -> None:
        super().__init__(decl, cell)
        self._types = decl.tuple_key
        self._plain_key = plain_key_encoder(*self._types)
        self._typed = {
            at: TypedKey(cell.app, decl.name, part)
            for at, part in enumerate(decl.declared.key.args)
            if part.name not in ("Int", "String")
        }

    @property
    def plain_key(self) -> Callable[[Value], str]:
        return self._stored if self._typed else self._plain_key

    def get(self, key: Value) -> Value:
        return super().get(self._stored(key))

    def has(self, key: Value) -> bool:
        if self._table.has_headers:
            return self.key_view().header(self._table, self._stored(key)) is not None
        return self.key_view().get(self._table, self._stored(key)) is not None

    def set(self, key: Value, value: Value) -> Value:
        return super().set(self._stored(key), value)

    def delete(self, key: Value) -> bool:
        return super().delete(self._stored(key))

    def _increment(
        self, key: Value, amount: Value, default: Value, operator: Callable[[Value, Value], Value]
    ) -> Value:
        return super()._increment(self._stored(key), amount, default, operator)

    def keys(self, after: Value = None, most: Value = None, last: bool = False) -> Keys:
        if after is not None:
            if not self._is_prefix(after):
                return self.keys()  # the program's own comparison decides, or fails
            after = encode_key(after)
        return super().keys(after, most, last)

    def as_map(self) -> dict[str, Any]:
        return {text(self.visible_key(key)): row for key, row in super().as_map().items()}

    def visible_key(self, key: str) -> Value:
        components = decode_key(key)
        if components is None or len(components) != len(self._types):
            raise type_error(
                f"slot '{self.name}' holds the key {excerpt(components or key)}, which is not"
                f" ({', '.join(self._types)}): restore its type, and copy the rows to a new slot"
            )
        for at, typed in self._typed.items():
            components[at] = typed.visible(components[at])
        return components

    def _visible(self, keys: Keys) -> Keys:
        return [self.visible_key(key) for key in keys]

    def _stored(self, key: Value) -> str:
        if self._typed and type(key) is list:
            key = [
                self._typed[at].stored(x) if at in self._typed else x for at, x in enumerate(key)
            ]
        if stored := self._plain_key(key):
            return stored
        if not self._is_prefix(key) or len(key) != len(self._types):
            raise invalid_value(
                f"a key of slot '{self.name}' is ({', '.join(self._types)}), got {excerpt(key)}"
            )
        return encode_key(key)

    def _is_prefix(self, value: Value) -> bool:
        """Return whether a value is a key, or the first components of one."""
        return (
            type(value) is list
            and len(value) <= len(self._types)
            and all(map(fits, value, self._types))
        )

    def key_bounds(self, comparisons: Iterable[Comparison[Value]]) -> tuple[KeyBounds, bool]:
        bounds, complete = KeyBounds(), True
        by_position: list[list[tuple[Operator, Value]]] = [[] for _ in self._types]
        for column, op, value in comparisons:
            if not self._is_usable(column, op, value):
                complete = False
                break
            if column == TUPLE_KEY:
                bounds.narrow(op, encode_key(value))
            else:
                by_position[self._key_columns.index(column)].append((op, value))
        fixed: list[Value] = []
        for on_component in by_position:
            for op, value in on_component:
                _narrow(bounds, op, encode_key([*fixed, value]))
            equal = [value for op, value in on_component if op == EQUAL]
            if not equal:
                break
            fixed.append(equal[0])
        return bounds, complete

    def _is_usable(self, column: str, op: str, value: Value) -> bool:
        """Return whether a condition fails for no key, and its value can be encoded."""
        if column == TUPLE_KEY:
            return op != PREFIX and self._is_prefix(value) and is_bound(encode_key(value))
        if not fits(value, self._types[self._key_columns.index(column)]):
            return False
        return is_bound(value, op) or (type(value) is int and op != PREFIX)


def _narrow(bounds: KeyBounds, op: str, prefix: str) -> None:
    """Apply `op` to the last component of an encoded prefix, which more components may follow."""
    if op in (EQUAL, PREFIX):
        bounds.narrow(PREFIX, prefix if op == EQUAL else prefix[:-1])
    elif op in (">=", "<"):
        bounds.narrow(op, prefix)
    else:
        bounds.narrow(">=" if op == ">" else "<", after_prefix(prefix) or "")
