"""Recognises the code of pages that analyses may skip (design/web-pages.md)."""

from somart.core.model.page_handlers import OPENING_OF

from ...frontend import nodes as n
from ...frontend.linking.import_paths import UI_LIBRARY
from ...frontend.program import Program, per_program
from .bodies import Body
from .callgraph import call_graph


def only_draws(program: Program, body: Body) -> bool:
    """Return whether a body is in an unchanged `ui`, which uses no slot and rejects nothing.

    Following it would be most of the work on a page, and a new version would change access files.
    """
    return body.cell.name in _ui_cells(program)


@per_program
def _ui_cells(program: Program) -> set[str]:
    text = UI_LIBRARY.read_text("utf-8")
    return {cell.name for cell in program.all_cells if cell.span.source.text == text}


def guards_nothing(node: n.Node) -> bool:
    """Return whether a generated test only decides how a page looks.

    A table checks its page number and its order. A button tries the opening checks of its route,
    in order to be disabled. Such code has the keyword of its construct as its span.
    """
    match node:
        case n.If(_, n.Block((n.Return(),)), None) | n.Require():
            return node.span.text == "table"
        case n.Try():
            return node.span.text in ("button", "form")
    return False


@per_program
def forms_of_pages(program: Program) -> list[tuple[Body, Body]]:
    """Return each route that shows the form of a button, with the page of that button."""
    routes = [
        (body, handler.page_role, handler.routes[0].path.partition("/-/")[0].rstrip("/"))
        for body in call_graph(program).bodies
        if body.is_entry and (handler := body.handler) and handler.page_role and handler.routes
    ]
    pages = {path: body for body, role, path in routes if role == n.PAGE}
    return [(x, pages[path]) for x, role, path in routes if role == n.PAGE_PART and path in pages]


def adds_no_check(program: Program, body: Body) -> bool:
    """Return whether the proofs about other routes cover a button's post or form.

    A post does what its route does. A form writes nothing, and has the checks of its page unless
    it calls a further handler of the program. The opening checks of a route are a part of it.
    """
    role = body.handler.page_role if body.handler else None
    is_copy = role == n.BUTTON_POST or (role is not None and body.name.startswith(OPENING_OF))
    return is_copy or id(body.root) in _plain_forms(program)


@per_program
def _plain_forms(program: Program) -> set[int]:
    graph = call_graph(program)

    def called(entry: Body) -> set[int]:
        own = (x for x in graph.reachable([entry]) if x.handler and not x.handler.page_role)
        return {id(body.root) for body in own if not only_draws(program, body)}

    return {id(form.root) for form, page in forms_of_pages(program) if called(form) <= called(page)}
