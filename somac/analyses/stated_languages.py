"""Finds out whether a program states a language, and so needs the locale library."""

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.catalogue.builtins import builtins_marked
from ..frontend.program import Program, handlers_of, per_program
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.effects import effects_of
from ..resolve.code.name_resolution import HandlerCall, resolve
from ..typecheck import infer

_LANGUAGE = "language"
_TAKE_A_LOCALE = builtins_marked("localizes")


@per_program
def library_cell(program: Program) -> n.Cell | None:
    """Return the cell `Ui`, whether it is Soma's or the program's own copy."""
    cells = (x for x in program.live if handlers_of(x).keys() >= {"view", "page", "control"})
    return next(cells, None)


def own_bodies(program: Program) -> Iterator[Body]:
    """Yield the bodies of a program, apart from those of its tests and of `ui`."""
    library = library_cell(program)
    return (x for x in resolve(program).bodies() if not x.is_test and x.cell is not library)


def library_handler(program: Program, body: Body, call: n.Call) -> n.Handler | None:
    """Return the piece of `ui` that a call calls, if it is one."""
    target = resolve(program).function(body, call)
    is_piece = isinstance(target, HandlerCall) and target.body.cell is library_cell(program)
    return target.body.handler if isinstance(target, HandlerCall) and is_piece else None


@per_program
def states_language(program: Program) -> bool:
    """Return whether the program has a catalogue, or any frame or other locale sets a language."""
    if program.translations:
        return True
    frame = program.records.get("Frame") if library_cell(program) else None
    if frame and any(x.name == _LANGUAGE and x.default is not None for x in frame.fields):
        return True
    return any(_has_language(program, node) for node in _locale_code(program))


def literal_frame_fields(program: Program) -> Iterator[tuple[str, n.Expr]]:
    """Yield the fields that the code of frames and other locales writes out, with their values."""
    for node in _locale_code(program):
        if isinstance(node, n.Record):
            yield from node.fields
        elif isinstance(node, n.RecordBuilder):
            yield from ((literal_string(key) or "", value) for key, value in node.entries)


def _has_language(program: Program, node: n.Node) -> bool:
    if isinstance(node, n.Record):
        return _LANGUAGE in dict(node.fields)
    if isinstance(node, n.RecordBuilder):
        return any(literal_string(key) == _LANGUAGE for key, _ in node.entries)
    if isinstance(node, n.Call) and node.name == "translate":
        return bool(node.args) and infer(program).of(node.args[-1]).present.kind == "String"
    if not isinstance(node, n.Name | n.Field | n.Method):
        return False
    types = infer(program)
    kind = types.of(node).present
    is_frame = kind.name.endswith(("Frame", "PageView"))
    return not is_frame and _LANGUAGE in (types.declarations.fields(kind) or {})


@per_program
def _locale_code(program: Program) -> list[n.Node]:
    """Return the code that may compute an argument of `Ui.view`, or the locale of a builtin."""
    if not any(word in x.text for x in program.sources for word in _TAKE_A_LOCALE):
        return []
    resolution, graph = resolve(program), effects_of(program).graph
    nodes: list[n.Node] = []
    callees: list[Body] = []
    for body in own_bodies(program):
        for node in _locale_arguments(program, body):
            nodes.append(node)
            callees += (edge.callee for edge in graph.edges_at(body, node))
    reached = (x for x in graph.reachable(callees) if x.cell is not library_cell(program))
    return [*nodes, *(*resolution.nodes(body) for body in reached)]


def _locale_arguments(program: Program, body: Body) -> Iterator[n.Node]:
    """Yield the nodes of a body's locales, and those of the variables in them."""
    resolution = resolve(program)
    nodes = resolution.nodes(body)
    pending: list[n.Node] = []
    for call in (node for node in nodes if type(node) is n.Call and node.args[1:]):
        if call.name.endswith("view") and library_handler(program, body, call):
            pending.append(call.args[1])
        elif call.name in _TAKE_A_LOCALE and resolution.builtin(body, call):
            yield call
            pending.append(call.args[-1])
    values = [x for x in nodes if isinstance(x, (n.Let, n.Assign))] if pending else []
    while pending:
        inner = resolution.written(pending.pop())
        yield from inner
        names = {node.name for node in inner if isinstance(node, n.Name)}
        pending += (x.value for x in values if x.name in names)
        values = [x for x in values if x.name not in names]
