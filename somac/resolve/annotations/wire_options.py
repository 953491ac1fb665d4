"""Decides the wire options of each type, and the source of each parameter of a route."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from somart.core.model import parameter_sources as sources
from somart.core.model.path_template import VARIABLE
from somart.core.model.stored_types import NO_OPTIONS, WireOptions

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.expansion import wire_notes as notes
from ...frontend.expansion.form_records import form_record, takes_form
from ...frontend.expansion.wire_notes import note_of, option_of
from ...frontend.program import Program, per_program
from .routes import EMBED, max_body_of, routed_handlers

_UPLOAD_CONTENT = {"bytes", "text", "base64"}


@per_program
def wire_options(program: Program) -> dict[str, WireOptions]:
    """Return the options of the types that have any, and of their variants as `Type.Variant`."""
    every = (*_options_of(program, cell) for cell in program.all_cells)
    return {name: options for name, options in every if options != NO_OPTIONS}


def _options_of(program: Program, cell: n.Cell) -> Iterator[tuple[str, WireOptions]]:
    if cell.kind != "type":
        return
    if (record := program.records.get(cell.name)) is not None:
        options = _of_fields(cell, record.fields)
        omitted = () if record.partial else options.omitted  # a patch's null clears the field
        if notes.is_file_type(cell, program.snapshots.get(cell.name)):
            options = replace(options, is_file=True, is_streamed=_uses_streaming(program))
        is_form = form_record(program, n.TypeRef(cell.name)) is not None
        yield cell.name, replace(options, omitted=omitted, is_form=is_form)
    elif variants := program.sums.get(cell.name):
        yield (
            cell.name,
            replace(
                _of_fields(cell, ()),
                tag=option_of(cell, notes.TAG) or "",
                is_numeric=any(type(variant.wire) is int for variant in variants.values()),
                other=option_of(cell, notes.OTHER) or "",
            ),
        )
        for name, variant in variants.items():
            fields = [n.Param(*field) for field in variant.fields]
            yield f"{cell.name}.{name}", _of_fields(cell, fields)


def _uses_streaming(program: Program) -> bool:
    """Return whether a program receives streamed files, or may send those of an earlier version."""
    if any(max_body_of(handler) for _, handler in routed_handlers(program)):
        return True
    nodes = [*walk(cell) for cell in program.live]
    named = {type(node) for node in nodes if getattr(node, "name", "") == "send_file"}
    return named == {n.Call}  # a program may have its own handler of that name


@per_program
def streams_files(program: Program) -> bool:
    """Return whether the `content` of a `File` may be stored in chunks (design/files.md)."""
    return any(options.is_streamed for options in wire_options(program).values())


def holds_streamed_files(program: Program, declared: n.TypeRef) -> bool:
    """Return whether a type has a `File`, at any depth, whose `content` may be in chunks."""
    pending, seen = [declared] if streams_files(program) else [], set[str]()
    while pending:
        part = pending.pop()
        pending += part.args
        if part.name not in seen:
            seen.add(part.name)
            if record := program.records.get(part.name):
                pending += (field.type for field in record.fields)
            for variant in program.sums.get(part.name, {}).values():
                pending += (*variant.types, *(field_type for _, field_type in variant.fields))
    return notes.FILE in seen


def _of_fields(cell: n.Cell, fields: Sequence[n.Param]) -> WireOptions:
    names, omitted = {}, []
    for field in fields:
        declared = notes.with_options(cell, field.name, field.type)
        if (wire := note_of(declared, notes.WIRE)) and wire != field.name:
            names[field.name] = wire
        # A null that is left out would be read back as the field's default.
        is_nullable = (declared.optional or declared.name == "Any") and field.default is None
        if is_nullable and note_of(declared, notes.OMIT_NULL) is not None:
            omitted.append(field.name)
    shown = (field.name for field in fields if note_of(field.type, notes.NOT_SECRET) is not None)
    ignores_unknown = option_of(cell, notes.IGNORE_UNKNOWN) is not None
    return WireOptions(names, tuple(omitted), ignores_unknown, not_secret=tuple(shown))


def is_file(program: Program, declared: n.TypeRef) -> bool:
    """Return whether a type is the built-in `File`, or a List of them."""
    item = declared.args[0] if declared.name == "List" and declared.args else declared
    return wire_options(program).get(item.name, NO_OPTIONS).is_file


def is_scalar(program: Program, declared: n.TypeRef) -> bool:
    """Return whether one word of a URL holds a value of a type."""
    is_tagged = wire_options(program).get(declared.name, NO_OPTIONS).tag
    return declared.name not in ("List", "Map", "Bytes", *program.records) and not is_tagged


def fits_query(program: Program, declared: n.TypeRef) -> bool:
    """Return whether a type is a scalar, or a List of them."""
    items = declared.args if declared.name == "List" else (declared,)
    return all(is_scalar(program, item) for item in items)


def declared_source(param: n.Param) -> str:
    """Return the source that a parameter's notes name, or ""."""
    return next((word for word, _ in param.type.notes if word in notes.SOURCES), "")


def parameter_sources(program: Program, handler: n.Handler) -> dict[str, tuple[str, str]]:
    """Return the source and the wire name of each parameter of a route that is not in its path.

    The wire name of a record is "" if each of its fields is a query field, a header or a cookie.
    """
    if not handler.routes:
        return {}
    variables = VARIABLE.findall(handler.routes[0].path)
    params = [param for param in program.given(handler).params if param.name not in variables]
    chosen = {param.name: _source(program, handler, param) for param in params}
    is_embedded = EMBED in handler.annotations or [*chosen.values()].count(sources.BODY) > 1
    resolved = {}
    for param in params:
        source = chosen[param.name]
        wire = "".join(name for _, name in notes.transport_notes(param.type))
        if source == sources.BODY and (is_embedded or wire or is_file(program, param.type)):
            source = sources.FIELD
        if not (wire or (source in sources.OUTSIDE_BODY and param.type.name in program.records)):
            wire = sources.header_name(param.name) if source == sources.HEADER else param.name
        resolved[param.name] = source, wire
    return resolved


def _source(program: Program, handler: n.Handler, param: n.Param) -> str:
    if declared := declared_source(param):
        return declared
    has_body_form = handler.routes[0].method != "GET" and takes_form(program, handler)
    if has_body_form or sources.BODY in map(declared_source, handler.params):
        return sources.QUERY if fits_query(program, param.type) else sources.BODY
    if handler.routes[0].method == "GET" and _has_fields(program, param.type):
        return sources.QUERY
    return sources.UPLOAD if _is_untyped_upload(handler, param) else ""


def _has_fields(program: Program, declared: n.TypeRef) -> bool:
    """Return whether a type is a record, or has variants that are JSON objects."""
    item = declared.args[0] if declared.name == "List" and declared.args else declared
    variants = program.sums.get(item.name, {}).values()
    return declared.name in program.records or any(each.shape != "unit" for each in variants)


def _is_untyped_upload(handler: n.Handler, param: n.Param) -> bool:
    """Return whether a handler reads a plain Map only as the file that such a Map receives."""
    if param.type.name != "Map" or param.type.args:
        return False
    fields = (node for node in walk(handler.body) if isinstance(node, n.Field))
    read = {field.name for field in fields if field.target == n.Name(param.name)}
    return bool(read & _UPLOAD_CONTENT) and read <= {"name", "type", *_UPLOAD_CONTENT}
