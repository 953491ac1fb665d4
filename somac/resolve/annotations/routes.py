"""Route annotations on handlers: `[POST "/articles/{slug}", status(201)]`, `[error_handler]`."""

from collections.abc import Iterator

from somart.core.base.byte_sizes import bytes_of
from somart.core.model.page_handlers import OPENING_OF

from ...frontend import nodes as n
from ...frontend.catalogue.annotations import (
    Target,
    annotations_of,
)
from ...frontend.declarations.cell_guards import MAIN, RATE_LIMIT
from ...frontend.declarations.identity_handlers import AUTHENTICATE, identity_kind
from ...frontend.program import Program, handlers_of, per_program
from .access_control import PUBLIC, access_of, names_of

STATUS, EMBED, ERROR_HANDLER = "status", "embed", "error_handler"
FORM, TAG, MAX_BODY = "form", "tag", "max_body"
REJECTED_TO, LOGIN_PAGE = "rejected_to", "login_page"
COMMIT_ON_ERROR = "commit_on_error"
"""Declares that a handler means to keep its writes when it responds with an error status."""
EFFECTS = "effects"
"""Declares that a GET route or an `[authenticate]` handler may write."""

START_HOOKS = ("init", "start")
"""The names of the startup handler, as in the runtime, which `soma check` does not import."""
_ENTRY_POINTS = frozenset({"request", "ws", "run", *START_HOOKS})
"""The handlers that the runtime or the command line calls by name."""


def route_of(handler: n.Handler) -> n.Route | None:
    """Return a handler's route, or None. `check` rejects a second one."""
    return handler.routes[0] if handler.routes else None


def status_of(handler: n.Handler) -> int | None:
    """Return the success status that a route declares, or None if it declares no number."""
    names = names_of(handler, STATUS)
    return int(names[0]) if len(names) == 1 and len(names[0]) == 3 and names[0].isdigit() else None


def max_body_of(handler: n.Handler) -> int | None:
    """Return the body limit in bytes that a route declares, or None if it declares no size."""
    names = names_of(handler, MAX_BODY)
    return (bytes_of(names[0]) or None) if len(names) == 1 else None


def tag_of(cell: n.Cell, handler: n.Handler) -> str:
    """Return the OpenAPI tag that a route or its cell declares, or ""."""
    return next(iter(names_of(handler, TAG)), dict(cell.options).get(TAG, ""))


def redraw_handler(cell: n.Cell, handler: n.Handler) -> n.Handler | None:
    """Return the handler that a route names in `rejected_to`, if its cell has that."""
    names = names_of(handler, REJECTED_TO) if handler.routes else ()
    return handlers_of(cell).get(names[0]) if names else None


def is_redraw_handler(program: Program, handler: n.Handler) -> bool:
    """Return whether a handler is named in a `rejected_to`, and so gets input from clients."""
    return bool(routes_rejected_to(program, handler))


def routes_rejected_to(program: Program, handler: n.Handler) -> list[n.Handler]:
    """Return the routes whose rejections a handler shows."""
    return _routes_by_redraw(program).get(id(handler.body), [])


@per_program
def _routes_by_redraw(program: Program) -> dict[int, list[n.Handler]]:
    routes: dict[int, list[n.Handler]] = {}
    for cell, route in routed_handlers(program):
        opening = handlers_of(cell).get(OPENING_OF + route.name)  # it runs before the other
        for handler in filter(None, (redraw_handler(cell, route), opening)):
            routes.setdefault(id(handler.body), []).append(route)
    return routes


def is_route_annotation(note: str, handler: n.Handler) -> bool:
    """Return whether one of `handler.annotations` is a route or belongs to one."""
    word = note.partition("(")[0]
    is_option = word in annotations_of(Target.ROUTE) and bool(handler.routes)
    is_limit = note.startswith(f"{RATE_LIMIT}(")
    is_flag = note in (ERROR_HANDLER, COMMIT_ON_ERROR) or (note == EFFECTS and has_effects(handler))
    return '"' in word or is_flag or is_option or is_limit


def has_effects(handler: n.Handler) -> bool:
    """Return whether a handler declares `effects` where that has a meaning."""
    words = [note.partition("(")[0] for note in handler.annotations]
    is_get = any(route.method == "GET" for route in handler.routes)
    return EFFECTS in handler.annotations and (is_get or AUTHENTICATE in words)


def routed_handlers(program: Program) -> list[tuple[n.Cell, n.Handler]]:
    """Return the top-level handlers that have a route, in source order."""
    return [(cell, one) for cell, one in _top_level(program) if one.routes]


def unrouted_handlers(program: Program) -> Iterator[n.Handler]:
    """Yield the server hooks, and the helpers: those without a route in a program with routes,
    and those that an imported cell does not publish.
    """
    has_routes = bool(routed_handlers(program))
    for cell, handler in _top_level(program):
        is_helper = has_routes and not handler.routes and handler.name not in _ENTRY_POINTS
        if is_helper or _is_library(program, cell, handler) or is_server_hook(program, handler):
            yield handler


def is_server_hook(program: Program, handler: n.Handler) -> bool:
    """Return whether the server calls a handler by itself: on errors, to authenticate or log in."""
    return ERROR_HANDLER in handler.annotations or bool(identity_kind(program, handler))


def is_imported(program: Program, cell: n.Cell) -> bool:
    """Return whether a cell is defined in another file than the main one."""
    return cell.span.source.path != program.source.path


def _is_library(program: Program, cell: n.Cell, handler: n.Handler) -> bool:
    """Return whether a handler is closed to external callers because its cell is imported."""
    return is_imported(program, cell) and not is_published(handler)


def is_published(handler: n.Handler) -> bool:
    """Return whether a route or an access annotation opens a handler to external callers."""
    return bool(handler.routes) or access_of(handler) is not None or PUBLIC in handler.annotations


def served_cell(program: Program) -> n.Cell | None:
    """Return the cell that a node serves, as `somart.core.txn.program.served_cell` chooses it."""
    return next(iter(serving_candidates(program)), None)


def serving_candidates(program: Program) -> list[n.Cell]:
    """Return the cells with `on request`, or else those with a route, or else with any handler."""
    cells = cells_with_handlers(program)
    with_request = [
        cell
        for cell in cells
        if (handler := handlers_of(cell).get("request")) and not _is_library(program, cell, handler)
    ]
    return with_request or routed_cells(program) or cells


def routed_cells(program: Program) -> list[n.Cell]:
    """Return the `cells_with_handlers` that have a route."""
    cells = cells_with_handlers(program)
    return [cell for cell in cells if any(x.routes for x in handlers_of(cell).values())]


def cells_with_handlers(program: Program) -> list[n.Cell]:
    """Return the live cells that have a handler: the `[main]` one, then in source order."""
    cells = (cell for cell in program.live if handlers_of(cell))
    return sorted(cells, key=lambda cell: MAIN not in cell.annotations)


def _top_level(program: Program) -> Iterator[tuple[n.Cell, n.Handler]]:
    return ((cell, one) for cell in program.live for one in handlers_of(cell).values())
