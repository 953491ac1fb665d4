"""An index: a pure function from a row to its entries (design/storage.md).

An entry is an index key, `SEPARATOR` and the row's key, so ties are in key order. An index key is
the encodings of its columns. An encoding that is too long is truncated and followed by its hash:
equality stays exact, and the cursor restores the order.

A row that has values outside the declared types also has a *marker*, an entry that holds their
type flags. From the markers a query knows whether the index would hide an error.
"""

from collections.abc import Collection, Iterable
from decimal import Decimal
from hashlib import blake2b
from operator import itemgetter
from typing import Any

from ..base import limits
from ..model.index_spec import (
    EXPRESSION,
    FIELD,
    ITEMS,
    OPTIONAL_FIELD,
    PACKED,
    STATE,
    UNCHECKED,
    UNTYPED,
    Column,
    Step,
    parse_index,
)
from ..model.query import carried_columns, ordering_columns
from ..model.row_expression import subtrees, tree_of
from ..values import Value, Variant, text
from ..values.scalars import PRIMITIVES, SCALARS
from ..values.slot_keys import ESCAPE
from . import index_keys as keys
from .index_encoders import key_encoder
from .index_expressions import (
    INAPPLICABLE,
    STEPS,
    UNCOMPUTABLE,
    compile_step,
    key_value,
    packing_of,
    uses_unicode,
)
from .index_keys import FAILED, INVERTED, TEXT, encode_value
from .rows import Key, RowHeader, TableEntry, is_reserved_key

FORMAT = 1
"""The version of the entries' encoding. Stored indexes of another format are rebuilt."""

MARKER, FIRST = b"\x01", b"\x02"
"""Markers start with `MARKER`, and all other entries follow `FIRST`."""
SEPARATOR = b"\xfe"
"""UTF-8 does not use this byte, so the last one in an entry precedes the key."""
FLAG_BITS = 16
"""The type flags of an index are an integer with this many bits for each column."""

HASH_BYTES = 16
_EXACT_FLOATS = 2**53
"""A larger Int in a Float field may be read as another number."""
_TYPES: dict[str, int] = {
    **{
        name: encode_value(SCALARS[name].samples[0])[1]
        | (keys.INT if SCALARS[name].is_number else 0)
        for name in PRIMITIVES
    },
    "Variant": keys.VARIANT | TEXT,
    PACKED: TEXT,
    UNCHECKED: keys.ANY_VALUE,
}
_ABSENT: Any = sentinel("_ABSENT")
_ANY_ROW = TableEntry(None)
_ROW_STEPS = (EXPRESSION, ITEMS, STATE, "key", "written")


class IndexColumn:
    """Evaluates and encodes one column. Encodings are truncated to `room` bytes.

    `declared` has the type flags of its type. `field` is set if it is just a field of the row.
    """

    def __init__(self, spec: Column, number: int, room: int) -> None:
        self.spec = spec
        self.text = str(spec)
        self.shift = number * FLAG_BITS
        self.room = limits.INDEX_KEY_BYTES if spec.has(STATE) else room
        self.descending = spec.descending
        self.has_items = spec.has(ITEMS)
        self.declared = 0 if spec.type == UNTYPED else _TYPES[spec.type] | keys.UNIT
        self._is_float = spec.type == "Float"
        is_field = [(step[0], len(step)) for step in spec.steps] == [(FIELD, 2)]
        self.field: str = spec.steps[0][1] if is_field else ""
        self.compute = compile_step(spec.steps[0]) if spec.has(EXPRESSION) else None

    def values(self, key: Key, row: TableEntry, state: TableEntry | None) -> list[Value]:
        """Return a row's values in this column. Raises one of `INAPPLICABLE`."""
        values = [row.value]
        for name, *args in self.spec.steps:
            if name in STEPS:
                values = [STEPS[name](value, *args) for value in values]
            elif name == ITEMS:
                values = [] if values[0] is None else list.copy(values[0])
            elif name == "key":
                values = [key_value(key, *args)]
            elif name == EXPRESSION and self.compute:
                if (values := [self.compute((key, row.value))])[0] is UNCOMPUTABLE:
                    break
            elif name == "written":
                values = [row.written]
            elif text(values[0]) == key and not key.startswith(ESCAPE):
                values = [args[1] if state is None else str(state.value)]
            else:
                raise ValueError("the state is not stored under the row's key")
        return values

    def encode(self, value: Value) -> tuple[bytes, int]:
        """Return a value's part of an index key, and its type flags unless they are declared."""
        part, flags = encode_value(value)
        if flags & self.declared:
            is_rounded = self._is_float and flags == keys.INT and abs(value) > _EXACT_FLOATS
            flags = keys.OTHER if is_rounded else 0
        elif flags == TEXT and keys.is_numeral(value):
            flags |= keys.NUMERAL
        if len(part) > self.room:
            part = part[: self.room] + blake2b(part, digest_size=HASH_BYTES).digest()
        return part.translate(INVERTED) if self.descending else part, flags << self.shift

    def directed(self, encoded: bytes) -> bytes:
        """Convert between an encoding and its form in this column's direction."""
        return encoded.translate(INVERTED) if self.descending else encoded

    def flags(self, of_index: int) -> int:
        """Return this column's share of an index's type flags."""
        return of_index >> self.shift & (1 << FLAG_BITS) - 1


class Index:
    """A parsed index definition. Use `index_of`, so that equal indexes are identical.

    `machine` names the table of the states in its first column, if it has them, and `initial` is
    the state of an entity without a row there.
    `fields` are the fields of a row that it reads, or None if it reads more of a row.
    If it `has_one_entry`, a row without a marker has exactly one, which only that row decides.
    Unless it `reads_values`, a `RowHeader` can stand for a row.
    Its first `ordering` columns and the rows' keys order its entries. The last `carried` ones
    serve only the tests of a range.
    It has a `packing` if the store can fold its entries.
    If it `uses_unicode`, its stored entries hold only for one version of Unicode.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        self.spec = spec = parse_index(text)
        every = (*spec.columns, *spec.checked)
        names = [step[0] for column in every for step in column.steps]
        first = spec.columns[0]
        states = first.steps[-1][1:] if first.has(STATE) and not first.descending else ("", "")
        self.machine, self.initial = map(str, states)
        if (
            not {*names} <= {*STEPS, *_ROW_STEPS}
            or not {column.type for column in every} <= {*_TYPES, UNTYPED}
            or names.count(ITEMS) > 1
            or names.count(STATE) != bool(self.machine)
        ):
            raise ValueError(f"invalid index {text!r}")
        share = limits.INDEX_KEY_BYTES // len(spec.columns) - HASH_BYTES
        self.room = max(HASH_BYTES, min(limits.INDEX_VALUE_BYTES, share))
        self.all_columns = [IndexColumn(column, n, self.room) for n, column in enumerate(every)]
        self.columns = self.all_columns[: len(spec.columns)]
        texts = tuple(column.text for column in self.columns)
        self.ordering, self.carried = len(ordering_columns(texts)), len(carried_columns(texts))
        self.has_items = ITEMS in names
        self.has_one_entry = not (self.has_items or self.machine)
        self.is_computed = EXPRESSION in names
        self.uses_unicode = any(uses_unicode(column.steps) for column in every)
        last = spec.columns[-1]
        self.packing = packing_of(tree_of(last.steps[0])) if last.type == PACKED else None
        if self.packing:
            others = len(spec.columns) * (self.room + HASH_BYTES) - self.room
            self.columns[-1].room = max(self.room, limits.INDEX_KEY_BYTES - others)
        encoders = [(column.spec, column.encode) for column in self.columns]
        self._encode = None if spec.checked else key_encoder(encoders, self.room)
        starts = [*_first_steps(column) for column in every]
        self.fields: list[str] | None = None
        if all(step[0] in (FIELD, OPTIONAL_FIELD, "key") for step in starts):
            self.fields = [step[1] for step in starts if step[0] != "key"]
        self.reads_values = self.fields != []

    def __repr__(self) -> str:
        return f"index_of({self.text!r})"

    def entries(
        self, key: Key, row: TableEntry | None, state: TableEntry | None = None
    ) -> list[bytes]:
        """Return the entries of a row, whose entity has the row `state`. A marker comes last."""
        if row is None or is_reserved_key(key):
            return []
        if not self.reads_values:
            row = _ANY_ROW
        end = SEPARATOR + str(key).encode("utf-8", "surrogatepass")
        try:
            if self._encode is None:
                heads, flags = self._index_keys(key, row, state)
            else:
                encoded, flags = self._encode(key, row.value)
                if not flags:
                    return [encoded + end]
                heads = [encoded]
        except INAPPLICABLE:
            heads, flags = [], FAILED
        if flags:
            heads.append(MARKER + flags.to_bytes(len(self.all_columns) * FLAG_BITS // 8))
        return [head + end for head in heads]

    def _index_keys(
        self, key: Key, row: TableEntry, state: TableEntry | None
    ) -> tuple[list[bytes], int]:
        heads, tail, flags = [b""], b"", 0
        for column in self.columns:
            if column.has_items:
                parts = list(map(column.encode, _distinct(column.values(key, row, state))))
                heads, tail = [tail + part for part in dict(parts)], b""
                for flag in set(map(itemgetter(1), parts)):
                    flags |= flag
            else:
                name = column.field
                value = row.value.get(name) if name else column.values(key, row, state)[0]
                part, flag = column.encode(value)
                tail += part
                flags |= flag
        for column in self.all_columns[len(self.columns) :]:
            for value in column.values(key, row, state):
                flags |= column.encode(value)[1]
        encoded = [head + tail for head in heads]
        if self.packing and any(map(self._is_truncated, encoded)):
            flags |= keys.OTHER << self.columns[-1].shift  # a fold cannot read past a hash
        return encoded, flags

    def _is_truncated(self, entry: bytes) -> bool:
        parts = self.parts(entry) if len(entry) > self.room else ()
        return any(len(part) > one.room for part, one in zip(parts, self.columns, strict=False))

    def is_unaffected(self, old: TableEntry | None, new: TableEntry | None) -> bool:
        """Return True if it is obvious that replacing a row leaves its entries as they are."""
        if old is None or new is None or self.fields is None:
            return False
        if not self.reads_values or type(old) is RowHeader:
            return not self.reads_values
        before, after = old.value, new.value
        if before.__class__ is not dict or after.__class__ is not dict:
            return False
        for name in self.fields:
            a, b = before.get(name, _ABSENT), after.get(name, _ABSENT)
            if a is not b and not _is_same_scalar(a, b):
                return False
        return True

    def parts(self, entry: bytes) -> list[bytes]:
        """Split an entry by column. A part longer than its column's `room` is truncated."""
        parts, at = [], 0
        for column in self.columns:
            end = entry.find(0xFF if column.descending else 0, at, at + column.room) + 1
            parts.append(entry[at : (at := end or at + column.room + HASH_BYTES)])
        return parts


def _is_same_scalar(a: Value, b: Value) -> bool:
    """Return whether nothing tells two scalars apart. `==` confuses 1 and 1.0, and 1.0 and 1.00."""
    if type(a) is not type(b):
        return False
    if type(a) in (Decimal, float):
        return str(a) == str(b)
    if type(a) is Variant:
        return not (a.items or a.fields) and a == b
    return type(a) in (int, str) and bool(a == b)


def _distinct(items: list[Value]) -> Iterable[Value]:
    """Drop repeated Strings. Other items can be equal and have different flags, as 1 and 1.0 do."""
    return dict.fromkeys(items) if {*map(type, items)} == {str} else items


def _first_steps(column: Column) -> list[Step]:
    """Return the steps that a column applies to the row itself."""
    paths = [column.steps]
    if column.has(EXPRESSION):
        paths = [tree[3] for tree in subtrees(tree_of(column.steps[0])) if tree[0] == "path"]
    starts = [steps[0] if steps else ("",) for steps in paths]
    return [step for step in starts if step[0] != EXPRESSION]


_INDEXES: dict[str, Index] = {}


def index_of(text: str) -> Index:
    """Return the index with this canonical text. Raises ValueError if this version has none."""
    # Unlike `functools.cache`, this gives apps that start in two threads the same object.
    return _INDEXES.get(text) or _INDEXES.setdefault(text, Index(text))


def key_of(entry: bytes) -> str:
    """Return the key of an entry's row."""
    return entry.rpartition(SEPARATOR)[2].decode("utf-8", "surrogatepass")


def keys_of(entries: Iterable[bytes]) -> list[str]:
    """Return `key_of` each entry, without a call for each."""
    return [entry.rpartition(SEPARATOR)[2].decode("utf-8", "surrogatepass") for entry in entries]


def without_rows(entries: list[bytes], row_keys: Collection[Key]) -> list[bytes]:
    """Return the entries that belong to other rows than these."""
    if not row_keys:
        return entries
    ends = {str(key).encode("utf-8", "surrogatepass") for key in row_keys}
    return [entry for entry in entries if entry.rpartition(SEPARATOR)[2] not in ends]


def index_key_of(entry: bytes) -> bytes:
    return entry.rpartition(SEPARATOR)[0]


def flags_of(marker: bytes) -> int:
    return int.from_bytes(index_key_of(marker)[1:])
