"""The column `_exact`, which has a value's storage encoding if an import would read another value.

Trying the import is slow, so whole columns of the usual values are recognized by their types first.
"""

import math
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import chain
from operator import itemgetter
from typing import Any

from somart.core.model.stored_types import ANY, NO_OPTIONS, TypeName
from somart.core.storage.value_codec import encode
from somart.core.validation.codecs import Codecs
from somart.core.validation.declared_types import WITHIN
from somart.core.validation.mismatch import TypeMismatch
from somart.core.values import Value, Variant
from somart.core.values.json_codec import keeping_digits
from somart.core.values.scalars import Scalar

from ..table_cells import CellReader, identity, load_json, text_cell
from .backup_rows import Batch

_has_usual_time = re.compile(r"(?a).{10}T(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d\.\d{3}Z").fullmatch
_JSON_CLASSES = {type(None), bool, int, float, str, list, dict}
_READ_FROM_TEXT = ("String", "Int", "Bool", "List", "Map")
"""Besides records, the types whose cell is read back wherever their JSON is."""


def exact_json(codecs: Codecs, row: TypeName, batch: Batch) -> list[str | None]:
    """Return the column for values that are written as JSON."""
    if survives_json(codecs, row, batch.stored):
        return [None] * len(batch.stored)
    return _tried(codecs, row, batch, lambda value: load_json(text_cell([value]) or "")[0])


def exact_cells(
    codecs: Codecs, row: TypeName, batch: Batch, to_cell: Callable[[Value], Any]
) -> list[str | None]:
    """Return the column for values that are each written as one cell."""
    if survives_any_layout(codecs, row, batch):
        return [None] * len(batch.stored)
    return _tried(codecs, row, batch, to_cell)


def survives_any_layout(codecs: Codecs, row: TypeName, batch: Batch) -> bool:
    """Return True only if each value is certainly read back, both from JSON and from one cell."""
    is_read = row.name in _READ_FROM_TEXT or row.name in codecs.types.records
    return is_read and survives_json(codecs, row, batch.stored)


def _tried(
    codecs: Codecs, row: TypeName, batch: Batch, to_cell: Callable[[Value], Any]
) -> list[str | None]:
    kind, reader = codecs.of(row.text), CellReader(is_export=True)

    @keeping_digits()
    def exact(value: Value, stored: Value) -> str | None:
        encoded = encode([stored])[1]
        with suppress(TypeMismatch):
            read = reader.read(kind, to_cell(value))
            if encode([read])[1] == encoded or identity(read) == identity(stored):
                return None
        return encoded

    return list(map(exact, batch.values, batch.stored))


def survives_json(codecs: Codecs, declared: TypeName, values: Sequence[Value]) -> bool:
    """Return True only if each value is certainly read back from its JSON."""
    types = codecs.types
    if declared.optional:
        values = [value for value in values if value is not None]
    if not values:
        return True
    classes, scalar = set(map(type, values)), types.scalar(declared)
    if types.options(declared.name) != NO_OPTIONS:
        return False
    if scalar:
        survives = classes == {scalar.representation} and _are_printable(classes, values)
        survives = survives and are_canonical(scalar, values)
    elif declared.name == "Any":
        survives = classes <= _JSON_CLASSES and _are_printable(classes, values)
        survives = survives and survives_json(codecs, ANY, _parts(values))
    elif declared.name == "List":
        survives = classes == {list} and survives_json(codecs, declared.item, _parts(values))
    elif declared.name in types.records:
        survives = classes == {dict} and _records_survive(codecs, declared.name, values)
    else:
        survives = classes == {Variant} and _are_enum_values(codecs, declared.name, values)
    return survives and (not declared.constraints or _are_valid(codecs, declared, values))


def _parts(values: Sequence[Value]) -> list[Value]:
    """Return the items of the Lists, and the keys and values of the Maps."""
    items = (*value for value in values if type(value) in (list, dict))
    members = (value.values() for value in values if type(value) is dict)
    return [*items, *chain.from_iterable(members)]


def _are_printable(classes: set[type], values: Sequence[Value]) -> bool:
    if float in classes and not all(math.isfinite(x) for x in values if type(x) is float):
        return False
    return str not in classes or is_unicode([x for x in values if type(x) is str])


def are_canonical(scalar: Scalar, strings: Sequence[str]) -> bool:
    """Return whether strings have the format of a type, if that has one."""
    if scalar.format is None:
        return True
    distinct = set(strings)
    if scalar.name == "DateTime":  # parsing is slow, and a usual time is valid on any valid day
        usual = set(filter(_has_usual_time, distinct))
        distinct = (distinct - usual) | {f"{day}T00:00:00.000Z" for day in {x[:10] for x in usual}}
    return all(scalar.format.canonical(string) == string for string in distinct)


def is_unicode(strings: Sequence[str]) -> bool:
    """Return whether no string has a lone surrogate."""
    try:
        "".join(strings).encode()
    except UnicodeEncodeError:
        return False
    return True


def _records_survive(codecs: Codecs, name: str, values: Sequence[Value]) -> bool:
    record = codecs.types.records[name]
    if record.partial or set(map(len, values)) != {len(record.fields)}:
        return False
    try:
        return all(
            survives_json(codecs, field.declared, list(map(itemgetter(field.name), values)))
            for field in record.fields
        )
    except KeyError:
        return False


def _are_enum_values(codecs: Codecs, name: str, values: Sequence[Variant]) -> bool:
    if not codecs.types.is_enum(name):
        return False
    variants = codecs.types.sums[name].variants
    plain = {(name, variant.name, None, None) for variant in variants if not variant.fields}
    return all(
        not (x.items or x.fields) and (x.type_name, x.name, x.items, x.fields) in plain
        for x in values
    )


def _are_valid(codecs: Codecs, declared: TypeName, values: Sequence[Value]) -> bool:
    convert = codecs.of(declared.text).convert
    try:
        return all(convert(value, WITHIN) == value for value in values)
    except TypeMismatch:
        return False
