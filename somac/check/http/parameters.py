"""Checks that each parameter of a route can be read from its source."""

import re
from collections.abc import Iterator
from dataclasses import replace

from somart.core.model.parameter_sources import BODY, COOKIE, FIELD, HEADER, OUTSIDE_BODY, QUERY
from somart.core.model.path_template import VARIABLE

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.diagnostics import Diagnostic
from ...frontend.expansion.form_records import form_record, takes_form
from ...frontend.expansion.wire_notes import transport_notes
from ...frontend.program import Program, sections
from ...frontend.syntax.printer import type_text
from ...frontend.text_edits import Edit
from ...resolve.annotations.access_control import SIGNED, names_of
from ...resolve.annotations.routes import EMBED, max_body_of
from ...resolve.annotations.wire_options import fits_query, is_file, is_scalar, parameter_sources
from ...resolve.web.served_handlers import is_served
from ..context import diagnose, error

_KIND = "invalid_route"
_TOKEN = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]*")
"""The names of headers and cookies (RFC 9110 §5.6.2)."""


def check_parameters(program: Program, handler: n.Handler) -> Iterator[Diagnostic]:
    """Report path variables without a parameter, and parameters that do not fit their source."""
    route, sources = handler.routes[0], parameter_sources(program, handler)
    params = {param.name: param for param in program.given(handler).params}
    variables = VARIABLE.findall(route.path)
    for name in variables:
        if name not in params:
            near = nearest(name, params.keys() - set(variables))
            fix = f"write `{{{near}}}`" if near else f"add the parameter `{name}: String`"
            message = f"path variable '{name}' is not a parameter of handler '{handler.name}'"
            yield error("E402", _KIND, message, route, fix)
    taken = {("", name): name for name in variables}
    for name, param in params.items():
        if name in variables:
            problem = _path_problem(program, param.type)
        else:
            source, wire = sources[name]
            record = form_record(program, param.type)
            problem = _form_problem(param, source, wire) if record else None
            problem = problem or _source_problem(
                program, handler, record or param.type, source, wire
            )
            other = taken.setdefault((source if source in OUTSIDE_BODY else "", wire), name)
            if wire and other != name:
                problem = f"and has the same wire name as '{other}'", "rename one of the two"
        if problem is not None:
            described = f"parameter '{name}' of handler '{handler.name}' is {type_text(param.type)}"
            yield error("E402", _KIND, f"{described}, {problem[0]}", param, problem[1])


def _path_problem(program: Program, kind: n.TypeRef) -> tuple[str, str] | None:
    if not is_scalar(program, kind):
        return "which does not fit in a path segment", "declare it as String, Int, Float or Bool"
    notes = transport_notes(kind)
    return ("and is read from the path", f"remove `{notes[0][0]}`") if notes else None


def _form_problem(param: n.Param, source: str, wire: str) -> tuple[str, str] | None:
    if param.may_be_missing:
        return "but a form is never missing", "remove the `?` or the default"
    if source != BODY and (source, wire) != (QUERY, ""):
        fix = "move other fields into its record, and remove `embed` and the form's options"
        return "but a form takes the whole body or the whole query", fix
    return None


def _source_problem(
    program: Program, handler: n.Handler, kind: n.TypeRef, source: str, wire: str
) -> tuple[str, str] | None:
    if source not in OUTSIDE_BODY:
        if max_body_of(handler) and names_of(handler, SIGNED) and _takes_file(program, kind):
            return "but a signed body is not streamed", "declare it as Bytes, or remove `max_body`"
        needs_body = source in (BODY, FIELD) or not fits_query(program, kind)
        if needs_body and handler.routes[0].method == "GET":
            return "but a GET has no body", "declare it as `[query]`, or use POST"
        return None
    parts = [kind] if wire else [field.type for field in program.records[kind.name].fields]
    if any(is_file(program, part) for part in (kind, *parts)):
        return "but only a body has files", "read it from the body of a POST"
    if source == QUERY and names_of(handler, SIGNED):
        return "but a signature does not cover the query", "take this argument from the body"
    if source in (HEADER, COOKIE) and not all(fits_query(program, part) for part in parts):
        return f"which does not fit in a {source}", "declare a scalar, or a record of scalars"
    if source in (HEADER, COOKIE) and not _TOKEN.fullmatch(wire):
        return f"but no {source} can be named '{wire}'", "use letters, digits and `-`"
    return None


def _takes_file(program: Program, kind: n.TypeRef) -> bool:
    fields = program.records[kind.name].fields if kind.name in program.records else ()
    return any(is_file(program, part) for part in (kind, *(field.type for field in fields)))


def forms_without_routes(program: Program) -> Iterator[Diagnostic]:
    """Report each signal that takes a `Form<T>` and is served by name."""
    for cell in program.live:
        for handler in sections(cell, n.Handler):
            is_unrouted = not handler.routes and takes_form(program, handler)
            if is_unrouted and is_served(program, handler):
                message = f"'{handler.name}' has no route, so its `Form` cannot read a submission"
                fix = f'add `[POST "/{handler.name}"]`, or remove its signal from the face'
                yield diagnose("A469", message, handler, fix)


def ambiguous_body(program: Program, handler: n.Handler) -> Iterator[Diagnostic]:
    """Report an untyped parameter that receives either the body or one of its fields."""
    route, sources = handler.routes[0], parameter_sources(program, handler)
    if route.method == "GET" or EMBED in handler.annotations:
        return
    undeclared = [param for param in handler.params if sources.get(param.name) == ("", param.name)]
    large = [param for param in undeclared if not fits_query(program, param.type)]
    match large or undeclared:
        case [param] if param.type.name == "Any":  # OpenAPI has always described it as a field
            edit = Edit(route.span.end, route.span.end, f", {EMBED}")
        case [param] if param.type == n.TypeRef("Map") and any(
            other.may_be_missing for other in undeclared if other is not param
        ):
            edit = Edit(param.type.span.end, param.type.span.end, f" [{BODY}]")
        case _:
            return
    message = f"'{param.name}' receives the body or its field '{param.name}', depending on its keys"
    fix = f"declare it as `[{BODY}]` for the body, or add `{EMBED}` to the route for the field"
    yield replace(diagnose("A464", message, param, fix), edits=(edit,))
