"""Prepares the handlers that decide who a caller is (design/access-control.md).

They run before there is a caller, so they bypass policies, and they share the record `Caller`.
Later phases see only an ordinary annotation, record and `if`.
"""

from dataclasses import replace

from .. import nodes as n
from ..ast_walk import rewrite
from ..parser import parse
from ..program import Program, sections, slots_of
from ..source import Source, Span

AUTHENTICATE, LOGIN, FIRST_LOGIN = "authenticate", "login", "first_login"
SESSION_ROLES = "session_roles"
IDENTITY_KINDS = (AUTHENTICATE, LOGIN, FIRST_LOGIN, SESSION_ROLES)
CALLER_TYPE = "Caller"

_RECORD = "cell type Caller { user: String, roles: List<String> = [], claims: Map = {} }"


def identity_kind(program: Program, handler: n.Handler) -> str:
    """Return which of `IDENTITY_KINDS` a handler is, or ""."""
    for note in handler.annotations:
        if (word := note.partition("(")[0]) in IDENTITY_KINDS:
            return word
    return ""


def identity_handlers(program: Program, *kinds: str) -> list[tuple[n.Cell, n.Handler]]:
    """Return the handlers of some kinds with their cells, in source order."""
    return [
        (cell, handler)
        for cell in program.all_cells
        for handler in sections(cell, n.Handler)
        if identity_kind(program, handler) in kinds
    ]


def users_slot(cell: n.Cell, handler: n.Handler) -> n.Slot | None:
    """Return the slot in `[first_login(users)]`, if it is a Map of the cell with String keys."""
    names = [*note.names for note in handler.named if note.word == FIRST_LOGIN]
    slot = slots_of(cell).get(names[0]) if len(names) == 1 else None
    if slot is None or slot.type.name != "Map":
        return None
    return slot if all(key.name == "String" for key in slot.type.args[:1]) else None


def with_identity_handlers(program: Program) -> Program:
    """Return the program with these handlers prepared, and with `Caller` unless it has its own."""
    handlers = identity_handlers(program, *IDENTITY_KINDS)
    if not handlers:
        return program
    has_policies = any(
        sections(cell, n.Policy) or sections(cell, n.Tenant) for cell in program.all_cells
    )
    prepared = {id(handler): _prepared(cell, handler, has_policies) for cell, handler in handlers}
    cells = [
        replace(cell, sections=tuple(prepared.get(id(part), part) for part in cell.sections))
        for cell in program.cells
    ]
    if all(cell.name != CALLER_TYPE for cell in cells):
        module = parse(Source("", _RECORD)).module
        start = _start(handlers[0][1])
        assert module is not None
        record = rewrite(module.cells[0], lambda node: replace(node, span=start))
        cells.append(replace(record, name_span=start))
    return program.with_cells(tuple(cells))


def _prepared(cell: n.Cell, handler: n.Handler, has_policies: bool) -> n.Handler:
    if has_policies:
        notes = dict.fromkeys((*handler.annotations, "bypass_policies"))
        handler = replace(handler, annotations=tuple(notes))
    if (slot := users_slot(cell, handler)) is None or not handler.params:
        return handler
    user = n.Field(n.Name(handler.params[0].name), "user")
    guard = n.If(n.Method(n.Name(slot.name), "has", (user,)), n.Block((n.Return(n.Unit()),)), None)
    guard = rewrite(guard, lambda node: replace(node, span=_start(handler.body)))
    body = replace(handler.body, statements=(guard, *handler.body.statements))
    return replace(handler, body=body)


def _start(node: n.Node) -> Span:
    return Span(node.span.source, node.span.start, node.span.start)
