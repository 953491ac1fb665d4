"""Checks of `rate_limit(…)` on handlers and cells, and of `header(…)` on cells."""

from collections.abc import Iterator

from somart.core.base import limits
from somart.core.base.units import format_duration
from somart.core.model.rate_limits import BY_ADDRESS, BY_CLAIM, BY_USER
lazy from somart.core.model.header_syntax import BadHeader, check_header

from ...frontend import nodes as n
from ...frontend.declarations.cell_guards import HEADER, RATE_LIMIT
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, sections
from ...resolve.annotations.claims import claims_record
from ...resolve.annotations.rate_limits import (
    FAILURES,
    LIMITS_OF,
    argument_keys,
    count_of,
    counts_failures,
    has_rate_limits,
    key_sources,
    keys_of,
    limit_owner,
    period_of,
    rate_limit_notes,
)
from ...resolve.web.served_handlers import is_served
from ..context import error

Problem = tuple[str, str] | None

_EXAMPLE = f'write `{RATE_LIMIT}(100, "1min", {BY_USER})`'
_FIELD = 'a field, as in `"login.email"`, or `"form.value.email"` of a `Form`'
_CLAIM = '`"req.claims.NAME"`'
_PER_RESPONSE = ("content-type", "set-cookie")


def edge_annotation_errors(program: Program) -> Iterator[Diagnostic]:
    """Yield the errors in these annotations. A program that has any is not served."""
    for cell in program.all_cells:
        yield from _rate_limit_errors(program, cell, None)
        for handler in sections(cell, n.Handler):
            yield from _rate_limit_errors(program, cell, handler)
            yield from _shared_limit_errors(program, handler)
        if cell.kind == "type":
            continue
        for note in cell.annotations:
            if note.word == HEADER and (problem := _header_problem(note)):
                message = f"header of cell '{cell.name}': {problem[0]}"
                yield error("E400", "invalid_route", message, note, problem[1])


def _rate_limit_errors(
    program: Program, cell: n.Cell, handler: n.Handler | None
) -> Iterator[Diagnostic]:
    owner, notes = handler or cell, rate_limit_notes(handler or cell)
    for position, note in enumerate(notes):
        problem = _rate_problem(program, note)
        for key in keys_of(note, handler):
            problem = problem or _key_problem(program, handler, key)
        limited = [handler] if handler else sections(cell, n.Handler)
        if counts_failures(note) and any(each.name == "ws" and not each.routes for each in limited):
            problem = "a WebSocket message has no status", f"use `{FAILURES}` only on routes"
        if not problem and any(_counter(other) == _counter(note) for other in notes[:position]):
            problem = "another limit has the same period and key", "keep only one"
        if not problem and handler is not None and not is_served(program, handler):
            problem = "no client calls this handler", "put the limit on its routes, or their cell"
        if problem:
            message = f"rate limit of '{owner.name}': {problem[0]}"
            yield error("E407", "invalid_route", message, note, problem[1])


def _shared_limit_errors(program: Program, handler: n.Handler) -> Iterator[Diagnostic]:
    for note in (note for note in handler.named if note.word == LIMITS_OF):
        owner, sources = limit_owner(program, note), key_sources(note)
        problem: Problem = None
        if owner is None or not has_rate_limits(*owner):
            problem = f"'{note.names[0]}' is no route with a limit", "write it as `Cell.handler`"
        keys = argument_keys(owner[1]) if owner else []
        for key in keys:
            if unusable := _key_problem(program, handler, sources.get(key, key)):
                problem = unusable[0], f'say where it is, as in `"{key} = form.value.{key}"`'
        if problem:
            message = f"rate limit of '{handler.name}': {problem[0]}"
            yield error("E407", "invalid_route", message, note, problem[1])


def _counter(note: n.Annotation) -> tuple[int, set[str]] | None:
    return (period_of(note.names[1]), set(note.names[2:])) if len(note.names) >= 3 else None


def _rate_problem(program: Program, note: n.Annotation) -> Problem:
    if len(note.names) < 3:
        return "it takes a count, a period and a key", _EXAMPLE
    count = count_of(note.names[0])
    if isinstance(count, str):
        setting = program.settings.get(count)
        if setting is None or setting.field.type.name != "Int" or setting.field.type.optional:
            return f"'{count}' is not a number or a setting of type Int", _EXAMPLE
    elif count < 1:
        return "the count must be at least 1", _EXAMPLE
    if not 1000 <= period_of(note.names[1]) <= limits.RATE_LIMIT_LONGEST_MS:
        longest = format_duration(limits.RATE_LIMIT_LONGEST_MS)
        return f'the period must be from "1s" to "{longest}"', _EXAMPLE
    return None


def _key_problem(program: Program, handler: n.Handler | None, key: str) -> Problem:
    if key.startswith(BY_CLAIM):
        return _claim_problem(program, key.removeprefix(BY_CLAIM))
    params = () if handler is None else program.given(handler).params
    name, *path = key.split(".")
    declared = next((param.type for param in params if param.name == name), None)
    if key in (BY_USER, BY_ADDRESS):
        fix = f'rename the parameter, and keep its name for clients with `[wire("{key}")]`'
        return (f"'{key}' is also the name of a parameter", fix) if declared else None
    declared = _field_type(program, declared, path)
    if declared is None and key == FAILURES:
        return f"`{FAILURES}` must follow the keys", f"write `{BY_ADDRESS}, {FAILURES}`"
    if declared is None:
        others = f"; or a parameter, or {_FIELD}" if handler else ""
        return f"unknown key '{key}'", f"write `{BY_USER}`, `{BY_ADDRESS}` or {_CLAIM}{others}"
    if declared.name in ("Any", "Map", "List", "File") or declared.name in program.records:
        return f"a client can vary '{key}' at will", f"name {_FIELD}"
    return None


def _claim_problem(program: Program, path: str) -> Problem:
    record = claims_record(program)
    if record and _field_type(program, n.TypeRef(record), path.split(".")) is None:
        return f"unknown claim '{path}'", f"name a field of the type {record}"
    return None


def _field_type(program: Program, declared: n.TypeRef | None, path: list[str]) -> n.TypeRef | None:
    for field in path:
        record = declared and program.records.get(declared.name)
        fields = record.fields if record else ()
        declared = next((other.type for other in fields if other.name == field), None)
    return declared


def _header_problem(note: n.Annotation) -> Problem:
    if len(note.names) != 2:
        return "it takes a name and a value", f'write `{HEADER}("X-Frame-Options", "DENY")`'
    if note.names[0].lower() in _PER_RESPONSE:
        return f"'{note.names[0]}' belongs to a single response", "pass it to `response(…)`"
    try:
        check_header(*note.names)
    except BadHeader as bad:
        return str(bad), "remove or correct the header"
    return None
