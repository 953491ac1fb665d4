"""A column of an export. It has its declared type, unless stored values need a wider one."""

import math
from collections.abc import Sequence
from decimal import Decimal
from types import NoneType

from somart.core.model.stored_types import StoredTypes, TypeName
from somart.core.values import Value, Variant
from somart.core.values.json_codec import looks_like_json
from somart.core.values.scalars import INT, PRIMITIVES, SCALARS, STRING, Scalar

from .exact_values import are_canonical, is_unicode

_BY_CLASS = {SCALARS[name].representation: SCALARS[name] for name in PRIMITIVES} | {Variant: STRING}
_INT_BOUND = 2**63


class Column:
    """What a column's values need. Without a `declared` type, they alone decide.

    Only a plain export has types for times and arrays, and keeps all digits of Decimals.
    """

    def __init__(self, types: StoredTypes, declared: TypeName | None, is_plain: bool) -> None:
        self.name = ""
        self.default: Value = None
        self.classes: set[type] = set()
        """The classes of the values, without that of `()`."""
        self.has_null = False
        self.has_large_int = False
        self.is_irregular = False
        """Whether some value is NaN, has a lone surrogate or is an Int beyond 64 bits."""
        self.has_long_decimal = False
        self.has_json_text = False
        """Whether a String could be taken for a List or a Map, which the column may also have."""
        self._declared, self._is_plain = declared, is_plain
        self._scalar = _scalar_of(types, declared) if declared else None
        self._is_nested = (
            declared is not None
            and self._scalar is None
            and (declared.name in ("Any", "List", "Map") or bool(types.parts(declared.name)))
        )
        self._has_format = True
        self._items = None
        if is_plain and declared and declared.name == "List" and _scalar_of(types, declared.item):
            self._items = Column(types, declared.item, is_plain)

    def observe(self, values: Sequence[Value]) -> None:
        """Take some of the column's values into account."""
        classes = set(map(type, values))
        self.has_null |= NoneType in classes
        self.classes |= classes - {NoneType}
        for kind in classes & {int, float, str, Decimal, list}:
            own = [value for value in values if type(value) is kind] if len(classes) > 1 else values
            self._observe_class(kind, own)

    def _observe_class(self, kind: type, values: Sequence[Value]) -> None:
        if kind is int and not -_INT_BOUND <= min(values) <= max(values) < _INT_BOUND:
            self.has_large_int = self.is_irregular = True
        elif kind is float:
            self.is_irregular |= any(map(math.isnan, values))
        elif kind is Decimal and self._is_plain:
            self.has_long_decimal |= any(Decimal(repr(float(x))) != x for x in values)
        elif kind is list and self._items:
            self._items.observe([*items for items in values])
        elif kind is str:
            self.is_irregular |= not is_unicode(values)
            if self._is_plain and self._is_nested:
                self.has_json_text |= any(looks_like_json(x) is not x for x in values)
            if self._is_plain and self._scalar and self._scalar.format:
                # The times of a state machine end with their offset.
                strings = [string.replace("+00:00", "Z") for string in values]
                self._has_format &= are_canonical(self._scalar, strings)

    @property
    def scalar(self) -> Scalar | None:
        """The type of all values, or None if they are arrays or JSON."""
        seen = {_BY_CLASS.get(kind) for kind in self.classes}
        if self._scalar and self._has_format and seen <= {_BY_CLASS[self._scalar.representation]}:
            return self._scalar
        return seen.pop() if len(seen) == 1 and not self._is_nested else None

    @property
    def items(self) -> Column | None:
        """The column of the items, if all values are Lists of one scalar type."""
        is_array = self._items and self._items.scalar and self.classes <= {list}
        return self._items if is_array else None

    @property
    def is_required(self) -> bool:
        """Whether the column is NOT NULL."""
        declared = self._declared
        is_nullable = declared is None or declared.optional or declared.name == "Any"
        return self._is_plain and not (is_nullable or self.has_null)

    @property
    def is_time(self) -> bool:
        return self._scalar is not None and self._scalar.name in ("Date", "DateTime")


def _scalar_of(types: StoredTypes, declared: TypeName) -> Scalar | None:
    """Return the scalar type of the wire forms of a type, if they have one."""
    options, variants = types.options(declared.name), types.parts(declared.name)
    if types.is_enum(declared.name) and not (options.tag or any(x.fields for x in variants)):
        return INT if options.is_numeric else STRING
    return types.scalar(declared)
