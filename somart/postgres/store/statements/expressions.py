"""SQL that computes keys and bounds from rows. A wrong result only makes a statement fetch in vain.

Every value is a `bytea` with the text of a scalar, the name of a variant or the JSON of a
collection. Null is `()`. The encodings are those of `tuple_keys.py` and `index_keys.py`.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from psycopg.sql import quote

from ....core.model.stored_types import ANY, StoredTypes, TypeName
from ....core.storage.index_keys import encode_value
from ....core.storage.indexes import IndexColumn
from ....core.storage.value_codec import decode, encode
from ....core.values import Value, Variant, text
from ....core.values.scalars import SCALARS

INT, STRING, BOOL = TypeName("Int"), TypeName("String"), TypeName("Bool")
_SEARCHED_BYTES = 64
_DIGITS, _COMPLEMENTS = "'0123456789'", "'9876543210'"


class Sql(NamedTuple):
    """An expression and the type of its value. A tuple, which has no name, is an encoded key."""

    text: str
    type: TypeName = ANY

    def __str__(self) -> str:
        return self.text


NULL = Sql("null::bytea")


def constant(data: bytes) -> str:
    return rf"'\x{data.hex()}'::bytea"


def text_form(value: Value) -> bytes | None:
    """Return a value as expressions have it."""
    if type(value) in (list, dict):
        return encode(value)[1].encode()
    shown = value.name if type(value) is Variant else text(value)
    return None if value is None else shown.encode()


def as_text(value: object) -> str:
    """Return a value as `text` in which all but ASCII is escaped, so that this cannot fail."""
    return f"encode({value}, 'escape')"


def as_bytes(escaped: str) -> str:
    return f"decode({escaped}, 'escape')"


def _is_int(value: Sql) -> str:
    return f"{as_text(value)} ~ '^-?[0-9]{{1,26}}$'"


def _json(value: Sql, opener: str) -> str:
    # PostgreSQL rejects a document with an escaped NUL anywhere.
    document = rf"replace(convert_from({value}, 'UTF8'), '\u0000', '\u0001')::json"
    return f"case when substr({value}, 1, 1) = '{opener}' then {document} end"


def _member(value: Sql, name: str | int) -> str:
    document = _json(value, "[" if isinstance(name, int) else "{")
    return f"convert_to({document} ->> {quote(name)}, 'UTF8')"


def typed(types: StoredTypes, stored: str, declared: TypeName) -> Sql:
    """Return a value from its stored form."""
    return Sql(
        _member(Sql(stored), "__name__") if declared.name in types.sums else stored, declared
    )


def _is_flat(declared: TypeName) -> bool:
    return _is_flat(declared.item) if declared.name == "List" else declared.name in SCALARS


def _searched(value: Sql, name: str, is_int: bool, bind: Callable[[str], str]) -> str:
    """Return a field of a record without nested names. A search is far cheaper than parsing."""
    label = f'"{name}":'.encode() + (b"" if is_int else b'"')
    start = f"nullif(position({constant(label)} in {value}), 0) + {len(label)}"
    rest = bind(f"substr({value}, {start}, {_SEARCHED_BYTES})")
    if is_int:
        digits = f"length({rest}) - length(ltrim({rest}, '-0123456789'))"
        return f"substr({rest}, 1, nullif({digits}, 0))"
    string = f"""substr({rest}, 1, nullif(position('"' in {rest}), 0) - 1)"""
    is_literal = rf"position('\x5c' in {string}) = 0"
    return f"case when {is_literal} then {string} else {_member(value, name)} end"


def field(types: StoredTypes, value: Sql, name: str | int, bind: Callable[[str], str]) -> Sql:
    """Return a field of a Map, an item of a List or a component of a key."""
    if not value.type.name and isinstance(name, int):
        return _component(value, name % len(value.type.args))
    record = types.records.get(value.type.name)
    declared = next((one for one in record.fields if one.name == name), None) if record else None
    if record is None or declared is None:
        return typed(types, _member(value, name), value.type.item)
    result = typed(types, _member(value, declared.stored), declared.declared)
    others = (one.declared for one in record.fields if one.declared.name not in types.sums)
    if result.type.name in ("Int", "String", "UUID") and all(map(_is_flat, others)):
        result = Sql(
            _searched(value, declared.stored, result.type.name == "Int", bind), result.type
        )
    if declared.default is None or (default := text_form(decode(*declared.default))) is None:
        return result
    return result._replace(text=f"coalesce({result}, substr({value}, 1, 0) || {constant(default)})")


def items(value: Sql, most: int) -> str:
    """Return an array of the first items of a List."""
    elements = f"json_array_elements_text({_json(value, '[')}) elements"
    return f"array(select convert_to(elements.value, 'UTF8') from {elements} limit {most})"


def call(name: str, args: Sequence[Sql]) -> Sql:
    """Return the result of a builtin that runs in SQL, or of an operator other than `==`."""
    if name == "??":
        declared = next((one.type for one in args if one.type != ANY), ANY)
        return Sql(f"coalesce({', '.join(map(str, args))})", declared)
    if name == "to_int":
        return args[0]._replace(type=INT)
    if name in ("lowercase", "uppercase"):
        return Sql(as_bytes(f"{name.removesuffix('case')}({as_text(args[0])})"), STRING)
    left, right = (f"case when {_is_int(x)} then {as_text(x)}::numeric end" for x in args)
    return Sql(as_bytes(f"({left} {name} {right})::text"), INT)


def _component(key: Sql, position: int) -> Sql:
    part = f"split_part({as_text(f'substr({key}, 2)')}, ' ', {position + 1})"
    declared, rest = key.type.args[position], f"substr({part}, 2)"
    if declared.name != "Int":
        return Sql(as_bytes(f"replace(replace({rest}, '!`', ' '), '!a', '!')"), declared)
    negative = f"'-' || translate({rest}, {_DIGITS}, {_COMPLEMENTS})"
    return Sql(as_bytes(f"case when ascii({part}) > 96 then {rest} else {negative} end"), INT)


def key_part(value: Sql, declared: TypeName) -> str:
    """Return a value as a component of a tuple key. An Int is taken to be positive."""
    if declared.name == "Int":
        return f"set_byte('a', 0, 96 + length({value})) || {value} || ' '"
    escaped = f"replace(replace({as_text(value)}, '!', '!a'), ' ', '!`')"
    return f"'''' || {as_bytes(escaped)} || ' '"


def index_part(value: Sql, column: IndexColumn) -> str:
    """Return a value as a part of an index key. An Int is taken to be positive or zero."""
    unit, zero, false, true = (constant(encode_value(one)[0]) for one in (None, 0, False, True))
    string = rf"'0' || {value} || '\x00'"
    number = rf"set_byte('##', 1, 128 + length({value})) || rtrim({value}, '0') || '\x00'"
    number = f"case when {value} = '0' then {zero} else {number} end"
    forms = {
        "Int": number,
        "Bool": f"case {value} when 'true' then {true} when 'false' then {false} end",
        "Any": f"case when {_is_int(value)} then {number} else {string} end",
    }
    part = forms.get(type_in(value, column), string)
    part = f"coalesce({part}, {unit})" if value.type.optional else part
    if not column.descending:
        return part
    digits = "0123456789abcdef"
    return f"decode(translate(encode({part}, 'hex'), '{digits}', '{digits[::-1]}'), 'hex')"


def type_in(value: Sql, column: IndexColumn) -> str:
    """Return the name of the type of a value that is compared with a column."""
    return value.type.name if column.spec.type in ("Any", "Value") else column.spec.type


def shifted(data: str, change: int) -> str:
    """Return bytes with the last one changed by some amount."""
    some, last = f"nullif({data}, '')", f"length({data}) - 1"
    return f"set_byte({some}, {last}, get_byte({some}, {last}) + {change})"
