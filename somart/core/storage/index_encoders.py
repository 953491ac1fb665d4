"""Generates the functions that encode the index key of a row, and the prefix of a range."""

from collections.abc import Callable, Sequence
from typing import Any

from ..base.generated_modules import generated_function
from ..model.index_spec import FIELD, UNCHECKED, UNTYPED, Column
from ..values import Value
from ..values.string_order import PRECISE_LENGTH
from ..values.tuple_keys import decode_key
from .index_keys import INVERTED

Encode = Callable[[Value], tuple[bytes, int]]
KeyEncoder = Callable[[Any, Value], tuple[bytes, int]]
"""Takes a row's key and value, and returns its index key and type flags."""
PrefixEncoder = Callable[[Sequence[Value]], tuple[bytes, tuple[Any, ...], tuple[type, ...]]]
"""Takes operands, and returns their encoding, their `IndexRange.conditions` and their classes."""

_INLINE = {
    "Int": r"""
    if value.__class__ is int and 0 < value < 10**13:
        digits = b"%d" % value
        part{n} = (b"\x23%c%b\0" % (0x80 + len(digits), digits.rstrip(b"0"))){direction}{flag}
    else:""",
    "String": r"""
    if value.__class__ is str and {precise} != len(value) <= {characters} and value.isprintable():
        part{n} = (b"\x30%b\0" % value.encode()){direction}
    else:""",
}
"""The encodings of `index_keys.py`, for values that need no escape or truncation."""


def key_encoder(columns: Sequence[tuple[Column, Encode]], room: int) -> KeyEncoder | None:
    """Return an encoder if each column is a field or a part of the key."""
    names: dict[str, Any] = {"INVERTED": INVERTED, "decode_key": decode_key}
    source = "def encode(key, row):\n    flags = 0"
    for n, (column, general) in enumerate(columns):
        # The text of an index may come from the database, so none of it enters the source.
        match column.steps:
            case ((step, argument),) if step in (FIELD, "key"):
                names[f"at{n}"] = argument
                read = f"row.get(at{n})" if step == FIELD else f"decode_key(key)[at{n}]"
            case (("key",), ("int",)):
                read = "int(key)"
            case _:
                return None
        names[f"general{n}"] = general
        source += f"\n    value = {read}" + _part_source(n, column, general, room)
    source += f"\n    return {_joined_parts(len(columns))}, flags"
    return generated_function(source, "encode", names)


def prefix_encoder(
    columns: Sequence[tuple[Column, Encode]], positions: Sequence[int], room: int
) -> PrefixEncoder:
    """Return the encoder of leading columns that equal the operands at `positions`."""
    names: dict[str, Any] = {"INVERTED": INVERTED}
    source, conditions, classes = "def encode(operands):\n    flags = 0", "", ""
    for n, (column, general) in enumerate(columns):
        names[f"general{n}"] = general
        source += f"\n    value = value{n} = operands[{positions[n]:d}]"
        source += _part_source(n, column, general, room)
        conditions += f"({n}, '==', value{n}),"
        classes += f"value{n}.__class__,"
    source += f"\n    return {_joined_parts(len(columns))}, ({conditions}), ({classes})"
    return generated_function(source, "encode", names)


def _part_source(n: int, column: Column, general: Encode, room: int) -> str:
    """Return the lines that encode `value` as the `n`th part, and add to `flags`."""
    is_untyped = column.type in (UNTYPED, UNCHECKED)
    inline = _INLINE.get("Int" if is_untyped else column.type, "").format(
        n=n,
        precise=PRECISE_LENGTH,
        direction=".translate(INVERTED)" if column.descending else "",
        characters=(room - 2) // 4,
        flag=f"; flags |= {general(1)[1]:d}" if is_untyped else "",
    )
    indent = "    " if inline else ""  # the general encoder is the `else` of the inline one
    return f"{inline}\n    {indent}part{n}, flag = general{n}(value); flags |= flag"


def _joined_parts(count: int) -> str:
    return " + ".join(f"part{n}" for n in range(count)) or "b''"
