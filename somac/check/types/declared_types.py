"""Checks of declared types (of parameters, slots and fields), records and default values."""

from collections.abc import Iterator
from typing import NamedTuple

from somart.core.values.scalars import PRIMITIVES

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.base.spelling import misspelt
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.builtin_types import formatted_types
from ...frontend.expansion.decimals import TYPE, has_decimals
from ...frontend.program import Program, sections
from ..context import CheckContext, diagnose, error
from .literal_types import BUILT_IN, type_mismatches

_ELSEWHERE = {
    **dict.fromkeys(("int", "integer", "long", "number"), "Int"),
    **dict.fromkeys(("str", "string", "text"), "String"),
    **dict.fromkeys(("double", "float", "real"), "Float"),
    **dict.fromkeys(("bool", "boolean"), "Bool"),
    **dict.fromkeys(("array", "list"), "List"),
    **dict.fromkeys(("dict", "map"), "Map"),
}
"""Type names from other languages and their Soma equivalents."""
_OTHER_TYPES = (*PRIMITIVES, "Any", "Lambda", "Request", "Unit", n.TUPLE)
_SHORTEST = 3  # short names such as `Id` may be intentional


class Misspelling(NamedTuple):
    """A misspelled type reference and the name that was probably intended."""

    type: n.TypeRef
    suggestion: str


def misspellings(program: Program) -> Iterator[Misspelling]:
    """Yield the misspelled type references.

    Only record fields are compared with the built-in types. Elsewhere, a program may use any name
    as documentation.
    """
    records = frozenset(program.records)
    if not records:
        return
    known = BUILT_IN | {cell.name for cell in program.all_cells}
    for cell in program.all_cells:
        taken = known | {*cell.type_params, *_OTHER_TYPES, *formatted_types(program)}
        for ref, in_record in _types_of(cell):
            if ref.name in taken:
                continue
            near = misspelt(ref.name, known if in_record else records)
            if in_record:
                near = _ELSEWHERE.get(ref.name.lower()) or near
            if near is not None and len(ref.name) >= _SHORTEST:
                yield Misspelling(ref, near)


def _types_of(cell: n.Cell) -> Iterator[tuple[n.TypeRef, bool]]:
    """Yield each type reference in `cell`, nested ones included, and whether it is in a record."""
    for section in cell.sections:
        declared: list[n.TypeRef] = []
        match section:
            case n.RecordFields(fields):
                declared = [field.type for field in fields]
            case n.Handler():
                declared = [param.type for param in section.params]
            case n.Memory(slots):
                declared = [slot.type for slot in slots]
            case n.Face(items):
                signatures = [item for item in items if isinstance(item, n.Signature)]
                declared = [param.type for item in signatures for param in item.params]
        while declared:
            ref = declared.pop(0)
            yield ref, isinstance(section, n.RecordFields)
            declared[:0] = ref.args


def check_types(context: CheckContext) -> Iterator[Diagnostic]:
    """Report misspelled types, inconsistent records and defaults of the wrong type."""
    for ref, suggestion in misspellings(context.program):
        message = f"unknown type '{ref.name}' (did you mean '{suggestion}'?)"
        yield error("E184", "misspelt_type", message, ref, f"write `{suggestion}`").about(ref.name)
    yield from _unknown_types(context)
    yield from _records(context.program)
    for cell in context.program.all_cells:
        for handler in sections(cell, n.Handler):
            yield from _duplicate_params(handler)
            yield from _defaults(handler.params, context.program)
        for face in sections(cell, n.Face):
            for item in face.declarations:
                if isinstance(item, n.Signature):
                    yield from _defaults(item.params, context.program)


def _unknown_types(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the names that are no types, other than the misspellings that are always errors."""
    program = context.program
    declared = {*program.records, *program.sums}
    known = {*BUILT_IN, *_OTHER_TYPES, *declared, *formatted_types(program)}
    known.update(*cell.type_params for cell in program.all_cells)
    reported = {one.type.span for one in misspellings(program)}
    for node in (*context.resolution.written(cell) for cell in program.cells):
        if not isinstance(node, (n.TypeRef, n.Record)):
            continue
        if isinstance(node, n.Record) and node.name in program.variants:
            continue
        if node.name not in known and node.span not in reported:
            reported.add(node.span)
            yield _unknown_type(node, program)


def _unknown_type(node: n.TypeRef | n.Record, program: Program) -> Diagnostic:
    name = node.name
    message = f"unknown type '{name}'"
    known = {*BUILT_IN, *program.records, *program.sums, *formatted_types(program)}
    near = _ELSEWHERE.get(name.lower()) or misspelt(name, known)
    if isinstance(node, n.Record):
        fix = f"declare `cell type {name}`, or remove the name"
        return diagnose("A449", message, node, fix).about(name)
    if near is not None and len(name) >= _SHORTEST:
        message += f" (did you mean '{near}'?)"
        return diagnose("A449", message, node, f"write `{near}`").about(name, near)
    fix = f"declare `cell type {name}`, or write `Any`"
    return diagnose("A449", message, node, fix).about(name)


def _duplicate_params(handler: n.Handler) -> Iterator[Diagnostic]:
    seen: set[str] = set()
    for param in handler.params:
        if param.name in seen:
            message = (
                f"'{handler.name}' has a duplicate parameter '{param.name}', which shadows the"
                " first"
            )
            yield diagnose("A346", message, param, f"rename one `{param.name}`")
        seen.add(param.name)


def _records(program: Program) -> Iterator[Diagnostic]:
    seen: set[str] = set(BUILT_IN)
    for cell in program.all_cells:
        if cell.kind != "type":
            continue
        for record in sections(cell, n.RecordFields):
            yield from _fields(cell, record, program)
            if cell.name in seen:
                message = f"duplicate definition of type '{cell.name}'"
                yield error("E185", "other", message, cell, f"rename `cell type {cell.name}`")
        seen.add(cell.name)


def _fields(cell: n.Cell, record: n.RecordFields, program: Program) -> Iterator[Diagnostic]:
    seen: set[str] = set()
    for field in record.fields:
        if field.name in seen:
            message = f"record '{cell.name}' declares field '{field.name}' twice"
            yield error("E185", "other", message, field, f"rename or remove one '{field.name}'")
        seen.add(field.name)


def _defaults(params: tuple[n.Param, ...], program: Program) -> Iterator[Diagnostic]:
    for param in params:
        if param.default is not None:
            for found in type_mismatches(param.type, param.default, program):
                message = f"invalid default for '{param.name}': {found.problem}"
                fix = f"give '{param.name}' a default of type {param.type.name}"
                yield error("E187", "other", message, param, fix)


def check_decimals(context: CheckContext) -> Iterator[Diagnostic]:
    """Report the defaults of Decimals that are not exact."""
    program = context.program
    if not has_decimals(program):
        return
    for node in (*walk(cell) for cell in program.cells):
        is_decimal = isinstance(node, n.Param) and node.type.name == TYPE
        if is_decimal and isinstance(node, n.Param) and isinstance(node.default, n.Float | n.Str):
            message = f"the default of '{node.name}' is not a Decimal or an Int"
            fix = f"declare `{node.name}: Decimal?`, and use `{node.name} ?? decimal(…)`"
            yield error("E113", "invalid_type", message, node, fix)
