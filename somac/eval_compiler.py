"""Compiles the code of `soma eval` for a running node, which starts this module as a process.

The code becomes one more handler of a cell. That handler returns `[END, result, variables]`, unless
the code returns early. The request is JSON on stdin, and the response JSON on stdout
(`somart/data_commands/evaluation.py`, design/schemas.md).
"""

import gc
import json
import re
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from .check.effects.workflows import foreign_transitions
from .cli.pipeline.module_cache import cached_parser
from .codegen.generate import generate_cell
from .frontend import nodes as n
from .frontend.ast_walk import rewrite, walk
from .frontend.catalogue.builtins import EVAL_HANDLER as HANDLER
from .frontend.catalogue.builtins import TEST_REQUEST, Effect
from .frontend.declarations.settings import setting_read
from .frontend.diagnostics import CompileError, Diagnostic, Severity
from .frontend.imports import Imports, module_name
from .frontend.linking.desugar import desugar
from .frontend.linking.file_links import imports_from
from .frontend.linking.module_names import with_unique_names
from .frontend.parser import parse
from .frontend.program import Program, handlers_of, sections, slots_of
from .frontend.source import Source
from .frontend.syntax.shorthands import without_patterns
from .load import type_constant
from .pages import with_pages_lowered
from .resolve.code.bodies import Body, handler_bodies
from .resolve.code.call_syntax import calls
from .resolve.code.effects import effects_of
from .resolve.code.name_resolution import HandlerCall, UnresolvedCall, resolve
from .workflows import with_workflows_lowered

_FILE = "eval"
_END, _RESULT = "_soma_end", "_soma_result"
_REQUEST = n.Call(TEST_REQUEST, ())

_READING = Effect.CLOCK | Effect.RANDOM | Effect.READ_STATE | Effect.READ_JOBS | Effect.WORKER
_SLOTS = Effect.READ_SLOT | Effect.WRITE_SLOT  # the node rejects these writes without --write
_WRITING = Effect.WRITE_STATE | Effect.NEXT_ID
_ALLOWED = "soma eval has only handlers, slots, state machines and pure builtins"


class Rejected(Exception):
    """The code cannot run. The message is for the operator."""


def compile_code(request: dict[str, Any]) -> dict[str, Any]:
    """Return the module of the cell with the new handler, and any warnings. Raises Rejected."""
    handler = _handler(request["code"], request["variables"])
    program, modules, handler = _running_program(request, handler)
    cell = _home(program, handler, request["cell"])
    program = program.with_cells(tuple(_with(one, cell, handler) for one in program.cells))
    program = replace(program, sources=(*program.sources, handler.span.source))
    program, errors = desugar(program, modules, with_pages_lowered)
    _reject(errors)
    program, errors = with_workflows_lowered(_without_requests(program))
    _reject(errors)
    (body,) = (b for c in program.all_cells for b in handler_bodies(c) if b.name == HANDLER)
    for node, problem in _problems(program, body, request["write"]):
        raise Rejected(f"line {node.site.line - 1}: {problem}")
    warnings = dict.fromkeys(_ambiguous_calls(program, body, request["cell"]))
    program = _with_delegated_calls(program, body)
    (top,) = (x for x in program.cells if _has_code(x))
    try:
        (module,), files = generate_cell(program, top, request["runtime"])
    except CompileError as error:
        raise Rejected(str(error)) from None
    return {"python": module.text, "files": files, "warnings": "\n".join(warnings)}


def _has_code(cell: n.Cell) -> bool:
    """Return whether a cell, or one in its interior, has the new handler."""
    children = (*interior.cells for interior in sections(cell, n.Interior))
    return HANDLER in handlers_of(cell) or any(map(_has_code, children))


def _ambiguous_calls(program: Program, body: Body, wanted_cell: str) -> Iterator[str]:
    """Yield a warning for each bare name of a handler that several cells have."""
    resolution = resolve(program)
    for call in calls(resolution.nodes(body)):
        callee = resolution.callee(body, call)
        owners = [cell for cell, _ in program.handlers.get(call.name, ()) if cell.kind != "test"]
        if callee and len(owners) > 1 and callee.cell.name != wanted_cell:
            names = " or ".join(f"{cell.name}.{call.name}" for cell in owners)
            chosen = f"{callee.cell.name}.{call.name}"
            yield f"several cells handle '{call.name}'; calling {chosen}. Write {names}"


def _without_requests(program: Program) -> Program:
    """Remove the `Request` arguments that loading has added to the code. The node supplies them."""

    def in_call(node: n.Node) -> n.Node:
        if not isinstance(node, n.Call) or _REQUEST not in node.args:
            return node
        return replace(node, args=tuple(arg for arg in node.args if arg != _REQUEST))

    def in_code(node: n.Node) -> n.Node:
        is_code = isinstance(node, n.Handler) and node.name == HANDLER
        return rewrite(node, in_call) if is_code else node

    return program.with_cells(tuple(rewrite(cell, in_code) for cell in program.cells))


def _with_delegated_calls(program: Program, body: Body) -> Program:
    """Turn `pay(5)` into `delegate("Shop", "pay", 5)`, which the node validates.

    The running handlers were compiled without this call.
    """
    resolution, callees = resolve(program), {}
    for node in calls(resolution.nodes(body)):
        target = resolution.call(body, node)
        if isinstance(target, HandlerCall) and node.span not in program.generated_spans:
            callees[node.span, node.name] = target.body

    def delegated(node: n.Node) -> n.Node:
        if not isinstance(node, n.Call) or (callee := callees.get((node.span, node.name))) is None:
            return node
        names = (n.Str(name, (name,), span=node.span) for name in (callee.cell.name, callee.name))
        return n.Call("delegate", (*names, *node.args), span=node.span)

    return program.with_cells(tuple(rewrite(cell, delegated) for cell in program.cells))


def _reject(diagnostics: Sequence[Diagnostic]) -> None:
    for found in diagnostics:
        if found.severity is Severity.ERROR:
            line = "" if found.span is None else f"line {max(1, found.span.line - 1)}: "
            raise Rejected(f"{line}{found.message}" + (f" ({found.hint})" if found.hint else ""))


def _parsed(code: str, params: Sequence[str]) -> n.Handler:
    """Parse code as the body of a handler. It must not close that body and declare more."""
    listed = ", ".join(f"{name}: Any" for name in params)
    source = Source(_FILE, f"cell Eval {{ on {HANDLER}({listed}) {{\n{code}\n}} }}")
    parsed = parse(source)
    end = source.text.index("\n") + len(code) + 1
    if all(one.span and one.span.start > end for one in parsed.diagnostics) and not parsed.module:
        raise Rejected("unexpected end of input: a bracket, a quote or an operand is missing")
    _reject(parsed.diagnostics)
    match parsed.module:
        case n.Module((), (n.Cell(sections=(n.Handler() as handler,)),), (), (), (), (), ()):
            return handler
    raise Rejected("the code must be statements, without declarations")


def _handler(code: str, variables: Sequence[str]) -> n.Handler:
    """Return the handler that runs the code with these variables as its parameters."""
    if not all(re.fullmatch(r"[A-Za-z_]\w*", name, re.ASCII) for name in variables):
        raise Rejected("a variable has an invalid name")
    statements = _parsed(code, ()).body.statements
    if not statements:
        raise Rejected("there is no code to run")
    bound = [one.name for one in without_patterns(statements) if isinstance(one, n.Let | n.Assign)]
    names = [name for name in dict.fromkeys([*variables, *bound]) if name.isidentifier()]
    last = statements[-1]
    if isinstance(last, n.Let | n.Assign):
        code += f"\nlet {_RESULT} = ()"
    else:
        at = last.span.start - last.span.source.text.index("\n") - 1
        code = f"{code[:at]}let {_RESULT} = match () {{ _ -> {{ {code[at:]}\n}} }}"
    pairs = ", ".join(f'"{name}": {name}' for name in names)
    return _parsed(f"{code}\nreturn [{_END}, {_RESULT}, {{ {pairs} }}]", [_END, *variables])


def _running_program(
    request: dict[str, Any], handler: n.Handler
) -> tuple[Program, list[n.Module], n.Handler]:
    """Parse the node's sources, which include all imports, and order the cells as it has them.

    Also return the modules and the handler, with the names that the running program has.
    """
    sources = tuple(Source(path, text) for path, text in request["sources"].items())
    with cached_parser("soma eval") as parser:
        modules = [parser(source).module for source in sources]
    parsed = [module for module in modules if module is not None]
    if not parsed or len(parsed) < len(modules):
        raise Rejected("the compiler cannot read the node's sources: rebuild its package")
    parsed = [module for module in parsed if not module.migrations]  # their names are their own
    imports = Imports()
    if links := request.get("links"):
        imports = imports_from(links, sources)
        parsed, handler = _linked(parsed, handler, imports)
        imports.libraries.clear()  # an operator may name their slots and handlers in any cell
    order = {name: at for at, name in enumerate(request["cells"])}
    cells = [*module.cells for module in parsed]
    cells.sort(key=lambda cell: order.get(cell.name, len(order)))
    program = Program(sources[0], sources, tuple(cells))
    return replace(program, imports=imports, type_constant=type_constant), parsed, handler


def _linked(
    modules: list[n.Module], handler: n.Handler, imports: Imports
) -> tuple[list[n.Module], n.Handler]:
    """Resolve the top-level names, as if the handler were in a file that imports all others."""
    imported = imports.files[handler.span.source] = {}
    for module in modules:
        imported.setdefault(module_name(module.span.source), []).append(module.span.source)
    host = n.Cell("cell", HANDLER, (handler,), span=handler.span)
    linked, errors = with_unique_names([*modules, n.Module((), (host,), span=host.span)], imports)
    _reject(errors)
    return linked[:-1], sections(linked[-1].cells[0], n.Handler)[0]


def _home(program: Program, handler: n.Handler, wanted: str) -> n.Cell:
    """Return the `wanted` cell, else the first with a slot that the code names, or a machine."""
    cells = [cell for cell in program.all_cells if cell.kind == "cell"]
    if wanted:
        named = [cell for cell in cells if cell.name == wanted]
        if not named:
            raise Rejected(f"no cell '{wanted}': the cells are {', '.join(c.name for c in cells)}")
        return named[0]
    for name in (node.name for node in walk(handler.body) if isinstance(node, n.Name)):
        owners = [cell for cell in cells if name in slots_of(cell)]
        if len(owners) > 1:
            listed = " and ".join(cell.name for cell in owners)
            fix = "choose one with --cell"
            fix += ", or write " + " or ".join(f"`{cell.name}.{name}`" for cell in owners)
            raise Rejected(f"{listed} each have a slot '{name}': {fix}")
        if owners:
            return owners[0]
    for node in walk(handler.body):
        if isinstance(node, n.Field) and isinstance(node.target, n.Name):
            for cell in cells:
                if cell.name == node.target.name and node.name in slots_of(cell):
                    return cell
    return next(
        (
            cell
            for cell in cells
            if any(isinstance(x, n.Machine | n.Workflow) for x in cell.sections)
        ),
        cells[0],
    )


def _with(cell: n.Cell, home: n.Cell, handler: n.Handler) -> n.Cell:
    """Return a cell with the handler added to `home`, which is it or one of its interior cells."""
    if cell is home:
        return replace(cell, sections=(*cell.sections, handler))
    parts = [
        (
            replace(part, cells=tuple(_with(child, home, handler) for child in part.cells))
            if isinstance(part, n.Interior)
            else part
        )
        for part in cell.sections
    ]
    return replace(cell, sections=tuple(parts))


def _problems(program: Program, body: Body, write: bool) -> Iterator[tuple[n.Node, str]]:
    """Yield whatever in the code could reach beyond the memory, other than a handler."""
    resolution = resolve(program)
    for one in effects_of(program).own(body, Effect.IMPURE & ~(_READING | _SLOTS)):
        name = f"`{one.name}`" if one.effects & Effect.STATEMENT else f"{one.name}()"
        if setting := setting_read(one.node):
            if program.settings[setting].secret:
                yield one.node, f"{setting} is secret"
        elif one.effects & ~_WRITING:
            yield one.node, f"{name} is not available: {_ALLOWED}"
        elif not write:
            yield one.node, f"{name} changes data: pass --write"
    for node in foreign_transitions(program, body):
        yield node, "only a workflow can move its runs"
    for node in calls(resolution.nodes(body)):
        if isinstance(resolution.call(body, node), UnresolvedCall):
            yield node, f"undefined function: {node.name}"


if __name__ == "__main__":
    gc.disable()  # the process is short, and nearly all of its objects survive
    try:
        response = compile_code(json.load(sys.stdin))
    except Rejected as rejection:
        response = {"error": str(rejection)}
    json.dump(response, sys.stdout)
