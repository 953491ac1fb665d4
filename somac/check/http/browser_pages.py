"""Checks of `[rejected_to(handler)]` and `[login_page]`."""

from collections.abc import Container, Iterator

from ...frontend import nodes as n
from ...frontend.base.spelling import nearest
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, handlers_of
from ...frontend.syntax.printer import type_text
from ...resolve.annotations.access_control import enforced_access, names_of
from ...resolve.annotations.routes import LOGIN_PAGE, REJECTED_TO, redraw_handler, routed_handlers
from ...resolve.code.bodies import handler_body
from ...resolve.code.effects import effects_of
from ...typecheck import infer
from ..context import error

_KIND = "invalid_route"
_NO_PAGES = ("Unit", "String", "Int", "Float", "Bool", "List", "Record", "Shape")


def browser_page_errors(program: Program, writing: Container[int]) -> Iterator[Diagnostic]:
    """Yield the errors of both annotations. `writing` has the ids of the bodies that may write."""
    logins = []
    for cell, route in routed_handlers(program):
        words = [note.partition("(")[0] for note in route.annotations]
        if REJECTED_TO in words:
            yield from _redraw_errors(program, cell, route, writing)
        if LOGIN_PAGE in words:
            logins.append(route)
    for route in logins:
        if route is not logins[0]:
            problem, fix = f"duplicates '{logins[0].name}'", "keep only one"
        elif LOGIN_PAGE not in route.annotations:
            problem, fix = "takes no arguments in its annotation", f"write `{LOGIN_PAGE}`"
        elif route.routes[0].method != "GET" or "{" in route.routes[0].path:
            problem, fix = "must be a GET route without path variables", 'write `GET "/login"`'
        elif enforced_access(program, route):
            problem, fix = "must be open to those who are not logged in", "add `public`"
        elif needed := _required_besides_back(program, route):
            problem, fix = f"requires '{needed}', which no redirect has", "give it a default"
        else:
            continue
        yield error("E602", _KIND, f"login page '{route.name}' {problem}", route.routes[0], fix)


def _required_besides_back(program: Program, route: n.Handler) -> str:
    params = (param for param in program.given(route).params if param.name != "back")
    needed = (x for x in params if x.default is None and not x.type.optional)
    return next((x.name for x in needed if x.type.name not in program.records), "")


def _redraw_errors(
    program: Program, cell: n.Cell, route: n.Handler, writing: Container[int]
) -> Iterator[Diagnostic]:
    names, page = names_of(route, REJECTED_TO), redraw_handler(cell, route)
    note = next((note for note in route.named if note.word == REJECTED_TO), route.routes[0])
    if page is None or names[1:]:
        near = nearest(names[0], handlers_of(cell)) if len(names) == 1 else None
        message = f"`{REJECTED_TO}` of '{route.name}' must name one handler of cell '{cell.name}'"
        yield error("E600", _KIND, message, note, f"write `{REJECTED_TO}({near or 'HANDLER'})`")
        return
    body = handler_body(cell, page)
    result = infer(program).result(body)
    if id(page.body) in writing or effects_of(program).summary(body) & Effect.SESSION:
        message = f"'{page.name}' shows the rejections of '{route.name}', so it must be read-only"
        yield error("E600", _KIND, message, note, "remove the write")
    elif result.kind in _NO_PAGES and not result.is_response:
        message = f"'{page.name}' shows the rejections of '{route.name}', so it must return a page"
        yield error("E600", _KIND, message, note, "return `markup(…)`")
    offered = {"error": "Map"} | {param.name: type_text(param.type) for param in route.params}
    for param in program.given(page).params:
        if param.name not in offered:
            problem = f"takes '{param.name}', which the route '{route.name}' lacks"
            fix = f"take only some of: {', '.join(offered)}"
        elif type_text(param.type) not in (offered[param.name], f"{offered[param.name]}?", "Any"):
            problem = f"takes '{param.name}' with another type than '{route.name}' passes"
            fix = "give both the same type" if param.name != "error" else "write `error: Map`"
        else:
            continue
        yield error("E601", _KIND, f"'{page.name}' {problem}", param, fix)
