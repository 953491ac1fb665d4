"""Gives Python's objects, named tuples and enums the meaning that a declared type has for them."""

from ..values import Value, Variant
from ..values.from_python import MEMBER, NAMED_TUPLE, OBJECT
from .declared_types import ANYTHING, IN, ListType, MapType, RecordType, Type
from .sum_types import SumType


def as_declared(kind: Type, value: Value) -> Value:
    """Prepare a result of `from_python` with `keeps_classes` for `kind.accept`."""
    base = kind.base
    if type(value) is Variant and value.type_name == MEMBER:
        return _member(base, value.name, value.payload["0"])
    if type(value) is Variant and value.type_name in (OBJECT, NAMED_TUPLE):
        return _object(base, value)
    item = base.item if isinstance(base, ListType | MapType) else ANYTHING
    if type(value) is list:
        return [as_declared(item, inner) for inner in value]
    if type(value) is not dict:
        return value
    fields: dict[str, Type] = {}
    if isinstance(base, RecordType):
        fields = base.fields | {wire: base.fields[name] for wire, name in base.by_wire_name.items()}
    return {key: as_declared(fields.get(key, item), inner) for key, inner in value.items()}


def _member(kind: Type, name: str, value: Value) -> Value:
    """Return the value of an enum's member, or else the variant with its name, as for `auto()`."""
    if isinstance(kind, SumType) and kind.wire_name_in(value) not in kind.variants:
        for variant in kind.payloads:
            if variant.casefold() == name.replace("_", "").casefold():
                return Variant(kind.name, variant)
    return as_declared(kind, value)


def _object(kind: Type, instance: Variant) -> Value:
    """Return the attributes that a type declares. A class may have the name of a variant."""
    fields = instance.payload
    if isinstance(kind, RecordType):
        known = kind.names_in(IN)
        return as_declared(kind, {name: fields[name] for name in fields if name in known})
    if isinstance(kind, SumType) and (record := kind.payloads.get(instance.name)):
        if "0" not in record.fields:
            return Variant(kind.name, instance.name, None, _object(record, instance) or None)
        items = as_declared(record, {str(at): item for at, item in enumerate(fields.values())})
        return Variant(kind.name, instance.name, tuple(items.values()))
    is_list = instance.type_name == NAMED_TUPLE and not isinstance(kind, MapType)
    return as_declared(kind, list(fields.values()) if is_list else fields)
