"""Takes the fields that a program has removed out of stored jobs and runs.

Only an optional field gets this far, since any other prevents the start (design/schemas.md).
"""

from ..model.stored_types import RECORD_MARK, StoredRecord, TypeName
from ..values import Value, Variant
lazy from .codecs import Codecs


def without_removed_fields(codecs: Codecs, declared: TypeName, stored: Value) -> Value:
    """Return a stored value without the undeclared fields of its records, at any depth.

    The fields of a newer version stay, so that this version passes them on.
    """
    types = codecs.types
    has_records = any(part.name in types.records for part in types.reachable(declared))
    return _pruned(codecs, declared, stored) if has_records else stored


def _pruned(codecs: Codecs, declared: TypeName, value: Value) -> Value:
    if type(value) is dict and declared.name in codecs.types.records:
        return _record(codecs, codecs.types.records[declared.name], value)
    if type(value) is dict and declared.name == "Map":
        return {key: _pruned(codecs, declared.item, item) for key, item in value.items()}
    if type(value) is list and declared.name == "List":
        return [_pruned(codecs, declared.item, item) for item in value]
    if type(value) is Variant:
        for variant in codecs.types.parts(declared.name):
            if variant.fields and variant.stored == value.name:
                return value.with_payload(_with_pruned_fields(codecs, variant, value.payload))
    return value


def _record(codecs: Codecs, record: StoredRecord, value: dict[str, Value]) -> Value:
    known = {RECORD_MARK} | {name for field in record.fields for name in (field.name, field.stored)}
    kept = {
        name: item
        for name, item in value.items()
        if name in known or codecs.may_be_newer(record, name)
    }
    return _with_pruned_fields(codecs, record, kept)


def _with_pruned_fields(codecs: Codecs, record: StoredRecord, value: Value) -> Value:
    """Apply `without_removed_fields` to each declared field of a record, and keep the others."""
    pruned = dict(value)
    for field in record.fields:
        if field.stored in pruned:
            pruned[field.stored] = _pruned(codecs, field.declared, pruned[field.stored])
    return pruned
