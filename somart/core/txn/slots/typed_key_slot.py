"""Slots whose keys are a `UUID`, a time, a variant or a String with constraints."""

from collections.abc import Callable, Iterable

from ...errors import SomaError, invalid_value
from ...model.query import Comparison
from ...model.stored_types import TypeName
from ...values import Value, Variant, text
from ...values.slot_keys import plain_key
from ...values.string_order import from_sortable, sortable
from ..owner import Owner, SlotSpec, StorageHost
from .key_ranges import KeyBounds
from .slot import Keys, Slot


class TypedKey:
    """Converts a key, or a component of one, to and from the String under which it is stored."""

    def __init__(self, app: StorageHost, slot: str, declared: TypeName) -> None:
        self._app = app
        self._slot = slot
        self._declared = declared.text
        plain = [one for one in app.spec.types.parts(declared.name) if not one.fields]
        self._stored = {one.name: one.stored for one in plain}
        self.variants = {one.stored: Variant(declared.name, one.name) for one in plain}

    def stored(self, key: Value) -> str:
        """Return the stored form. Raises SomaError if the key has another type."""
        key = self._app.codecs.key(key, self._slot, self._declared)
        if type(key) is not Variant:
            return sortable(text(key))
        if key.name not in self._stored:
            raise invalid_value(f"a key of slot '{self._slot}' cannot be a variant with fields")
        return self._stored[key.name]

    def visible(self, stored: str) -> Value:
        """Return a stored key as the program sees it."""
        return self.variants.get(stored, from_sortable(stored))


class TypedKeySlot(Slot):
    """A slot that stores each key in its canonical form, and rejects writes under other keys."""

    def __init__(self, decl: SlotSpec, cell: Owner) -> None:
        super().__init__(decl, cell)
        self._key = TypedKey(cell.app, decl.name, decl.declared.key)

    @property
    def plain_key(self) -> Callable[[Value], str]:
        return lambda key: plain_key(self._sought(key))

    def get(self, key: Value) -> Value:
        return super().get(self._sought(key))

    def has(self, key: Value) -> bool:
        return super().has(self._sought(key))

    def delete(self, key: Value) -> bool:
        return super().delete(self._sought(key))

    def _stored(self, key: Value) -> str:
        return self._key.stored(key)

    def _sought(self, key: Value) -> Value:
        try:
            return self._key.stored(key)
        except SomaError:  # looking for a key that cannot exist is no error
            return key

    def set(self, key: Value, value: Value) -> Value:
        return super().set(self._key.stored(key), value)

    def _increment(
        self, key: Value, amount: Value, default: Value, operator: Callable[[Value, Value], Value]
    ) -> Value:
        return super()._increment(self._key.stored(key), amount, default, operator)

    def keys(self, after: Value = None, most: Value = None, last: bool = False) -> Keys:
        return super().keys(_bound(after), most, last)

    def key_bounds(self, comparisons: Iterable[Comparison[Value]]) -> tuple[KeyBounds, bool]:
        return super().key_bounds(
            Comparison(x.column, x.op, _bound(x.operand)) for x in comparisons
        )

    def visible_key(self, key: str) -> Value:
        return self._key.visible(super().visible_key(key))

    def _visible(self, keys: Keys) -> Keys:
        return list(map(self._key.visible, super()._visible(keys)))


def _bound(value: Value) -> Value:
    return sortable(value) if type(value) is str else value
