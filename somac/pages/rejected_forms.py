"""Gives each route with a handwritten `rejected_to` a handler with its opening checks.

Invalid input or a rate limit rejects a request before the route's `require` has run. The server
calls this handler first, so that the page shows nothing to a caller whom the route would refuse.
"""

from dataclasses import replace

from somart.core.model import parameter_sources as sources
from somart.core.model.page_handlers import OPENING_OF

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import Effect
from ..frontend.diagnostics import Diagnostic
from ..frontend.expansion.form_records import BUILT_IN_FORM, FORM
from ..frontend.program import Program, handlers_of
from ..resolve.annotations.routes import redraw_handler
from ..resolve.annotations.wire_options import parameter_sources
from ..resolve.code.bodies import handler_body
from ..resolve.code.effects import effects_of
from .cell_pages import Output
from .opening_checks import OpeningChecks
from .syntax import InvalidPage, keyword_span, page_error

_REVEALS_NOTHING = Effect.CLOCK | Effect.RANDOM | Effect.PRINT | Effect.INDIRECT_CALL


def with_opening_handlers(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program with the handlers that guard its `rejected_to` handlers, and errors."""
    output = Output(program)
    errors: list[Diagnostic] = []
    for cell in program.cells:
        for route in handlers_of(cell).values():
            try:
                _add_opening_handler(output, cell, route)
            except InvalidPage as invalid:
                errors.append(page_error(*invalid.args))

    def extended(cell: n.Cell) -> n.Cell:
        added = output.handlers.get(cell.name)
        return replace(cell, sections=(*cell.sections, *added)) if added else cell

    return program.with_cells(tuple(map(extended, program.cells))), errors


def _add_opening_handler(output: Output, cell: n.Cell, route: n.Handler) -> None:
    program, redraw, name = output.program, redraw_handler(cell, route), OPENING_OF + route.name
    if redraw is None or redraw.page_role or name in handlers_of(cell):
        return
    if not effects_of(program).summary(handler_body(cell, redraw)) & ~_REVEALS_NOTHING:
        return  # it can only show the request and its rejection

    def add(owner: n.Cell, handler: n.Handler) -> str:
        return output.add_handler(owner, handler, keyword_span(route))

    body = handler_body(cell, route)
    checks = OpeningChecks(program, body, add, *_entered(program, route, redraw))
    if lines := checks.all():
        add(cell, checks.handler(name, lines))


def _entered(program: Program, route: n.Handler, redraw: n.Handler) -> tuple[set[str], set[str]]:
    """Return the parameters in the body that may be invalid, and those that `redraw` gets."""
    form_types = {FORM, BUILT_IN_FORM} - program.records.keys()
    if forms := {param.name for param in route.params if param.type.name in form_types}:
        return forms, set()
    found = parameter_sources(program, route)
    in_body = {name for name, (source, _) in found.items() if source not in sources.OUTSIDE_BODY}
    passed = in_body.intersection(param.name for param in redraw.params)
    return in_body - passed, passed
