"""Describes a program's declared types for the runtime's codecs."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any

from somart.core.model.stored_types import Encoded, StoredRecord, StoredTypes, parse_type
lazy from somart.core.model.program_spec import StorageFacts
lazy from somart.core.txn.program import ProgramSpec
lazy from somart.core.validation.codecs import Codecs

from ...frontend import nodes as n
from ...frontend.expansion.builtin_types import formatted_types
from ...frontend.expansion.decimals import has_decimals
from ...frontend.expansion.wire_notes import CURRENCY, GROUP, HELP, LABEL, MULTILINE, note_of
from ...frontend.program import Program, per_program
from ...frontend.syntax.printer import type_text
from ..annotations.wire_options import wire_options
from .runtime_types import runtime_type


def codecs_for(
    declared: Iterable[str],
    program: Program,
    default: Callable[[n.Param], Encoded | None] = lambda _field: None,
) -> Codecs:
    """Return the codecs that the running program has for these types and those inside them."""

    def with_defaults(record: StoredRecord) -> StoredRecord:
        pairs = zip(record.fields, program.records[record.name].fields, strict=True)
        fields = (replace(stored, default=default(field)) for stored, field in pairs)
        return replace(record, fields=tuple(fields))

    types = _stored_types(program)
    names = {inner.name for text in declared for inner in types.reachable(parse_type(text))}
    records = {name: with_defaults(types.records[name]) for name in types.records if name in names}
    sums = {name: types.sums[name] for name in types.sums if name in names}
    return Codecs(replace(types, records=records, sums=sums))


@per_program
def _stored_types(program: Program) -> StoredTypes:
    return runtime_types(program)


def runtime_types(program: Program, **facts: Any) -> StoredTypes:
    """Return the types as the runtime builds them, given further arguments of `StorageFacts`."""
    storage = StorageFacts(**type_facts(program), **facts)
    return ProgramSpec("", (), storage=storage, **declared_types(program)).types


def declared_types(program: Program) -> dict[str, Any]:
    """Return the arguments of `ProgramSpec` that list the types."""
    return {
        "variants": {name: info.type_name for name, info in program.variants.items()},
        "records": {
            name: [(field.name, type_text(field.type)) for field in record.fields]
            for name, record in program.records.items()
        },
        "decimals": has_decimals(program),
    }


def type_facts(program: Program) -> dict[str, Any]:
    """Return the arguments of `StorageFacts` that configure the codecs."""
    fields = {
        f"{name}.{field.name}": runtime_type(field.type)
        for name, record in program.records.items()
        for field in record.fields
    }
    payloads = {name: _payload(info.decl) for name, info in program.variants.items()}
    currencies = [(name, note_of(x, CURRENCY) or "") for name, x in _fields(program)]
    return {
        "payloads": {name: fields for name, fields in payloads.items() if fields},
        "constrained": {name: declared for name, declared in fields.items() if "[" in declared},
        "wire_names": {
            f"{owner}.{name}": str(variant.wire)
            for owner, variants in program.sums.items()
            for name, variant in variants.items()
            if variant.wire is not None
        },
        "patches": [name for name, record in program.records.items() if record.partial],
        "formats": sorted(formatted_types(program)),
        "wire": {
            name: {option: value for option, value in vars(options).items() if value}
            for name, options in wire_options(program).items()
        },
        "labels": dict(_labels(program)),
        "helps": {name: text for name, x in _fields(program) if (text := note_of(x, HELP))},
        "groups": {name: text for name, x in _fields(program) if (text := note_of(x, GROUP))},
        "multiline": [name for name, x in _fields(program) if note_of(x, MULTILINE) is not None],
        "currencies": {name: code for name, code in currencies if code.isalpha()},
        "currency_fields": {name: code[1:] for name, code in currencies if code.startswith(".")},
    }


def _fields(program: Program) -> Iterator[tuple[str, n.TypeRef]]:
    """Yield the type of each `Record.field` and `Type.Variant.field`."""
    for name, record in program.records.items():
        for field in record.fields:
            yield f"{name}.{field.name}", field.type
    for name, variants in program.sums.items():
        for variant in variants.values():
            for field_name, declared in variant.fields:
                yield f"{name}.{variant.name}.{field_name}", declared


def _labels(program: Program) -> Iterator[tuple[str, str]]:
    for name, declared in _fields(program):
        if label := note_of(declared, LABEL):
            yield name, label
    for name, variants in program.sums.items():
        for variant in variants.values():
            if variant.label:
                yield f"{name}.{variant.name}", variant.label


def _payload(variant: n.VariantDecl) -> list[tuple[str, str]]:
    fields = variant.fields or [(str(at), ref) for at, ref in enumerate(variant.types)]
    return [(name, runtime_type(declared)) for name, declared in fields]
