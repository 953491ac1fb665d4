"""Reports the public names that depend on the order of imports (design/compiler.md)."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from ...frontend import nodes as n
from ...frontend.declarations.cell_guards import MAIN
from ...frontend.diagnostics import Diagnostic
from ...frontend.linking.module_names import EXPORTED_AS
from ...frontend.program import Program, handlers_of
from ...frontend.text_edits import Edit
from ...resolve.annotations.routes import (
    START_HOOKS,
    is_imported,
    is_published,
    routed_cells,
    serving_candidates,
)
from ..context import CheckContext, diagnose, error

_BEFORE_OPTIONS = re.compile(r"(?:\s*<[^>]*>)?(?:\s*\[\s*was\s+[\w.]+\s*\])?")
_OPTIONS = re.compile(r"(?:\s|//.*\n)*\[")
_LISTED_RIVALS = 3


def check_import_order(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the option `main`, and warn of the names that nothing pins."""
    yield from _invalid_marks(context.program)
    if _is_whole_program(context):
        yield from _unpinned_cell(context.program)
        yield from _unpinned_namesakes(context.program)


def _is_whole_program(context: CheckContext) -> bool:
    """Return False for a module that is checked by itself, and so lacks the cells of the entry."""
    manifest = context.manifest
    if manifest.path is None:
        return True
    entry = manifest.path.parent / manifest.package.entry
    return not entry.is_file() or entry.resolve() == Path(context.program.source.path).resolve()


def _invalid_marks(program: Program) -> Iterator[Diagnostic]:
    marked = [cell for cell in program.live if MAIN in cell.annotations]
    for cell in marked:
        eligible = (*serving_candidates(program), *routed_cells(program))
        if cell.span.source in program.imports.libraries:
            problem = "it is in a library"
        elif cell is not marked[0]:
            problem = f"'{marked[0].name}' already is"
        elif not handlers_of(cell):
            problem = "it has no handler"
        elif all(cell is not other for other in eligible):
            problem = f"it has no route and no `on request`, unlike '{eligible[0].name}'"
        else:
            continue
        message = f"'{cell.name}' cannot be the main cell: {problem}"
        yield error("E433", "other", message, _header(cell), "remove `main` from its options")


def _unpinned_cell(program: Program) -> Iterator[Diagnostic]:
    """Warn once, since a program has only one `[main]`."""
    serving, routed = serving_candidates(program), routed_cells(program)
    marked = next((cell for cell in routed if MAIN in cell.annotations), None)
    if marked and marked is not serving[0] and is_imported(program, serving[0]):
        message = (
            f"'{serving[0].name}' has `on request`, so it gets the operation ids without a prefix,"
            f" and not the main cell '{marked.name}'"
        )
        fix = f"move `on request` into '{marked.name}', or into the main file"
        yield diagnose("W432", message, _header(serving[0]), fix)
    elif _depends_on_order(program, serving):
        yield _order_warning(program, serving)
    elif _depends_on_order(program, routed):
        yield _order_warning(program, routed)


def _depends_on_order(program: Program, cells: Sequence[n.Cell]) -> bool:
    """Return whether another order would put another of `cells` first, and someone would notice."""
    if len({cell.span.source for cell in cells}) < 2:
        return False
    if MAIN in cells[0].annotations or not is_imported(program, cells[0]):
        return False
    handlers = (*handlers_of(cell).values() for cell in cells)
    return any(is_published(handler) or handler.name in START_HOOKS for handler in handlers)


def _order_warning(program: Program, cells: Sequence[n.Cell]) -> Diagnostic:
    holder, *rivals = cells
    listed = ", ".join(f"'{cell.name}'" for cell in rivals[:_LISTED_RIVALS])
    if len(rivals) > _LISTED_RIVALS:
        listed += f" and {len(rivals) - _LISTED_RIVALS} more"
    message = (
        f"'{holder.name}' has {_names_held(program, holder)} only because it is imported before"
        f" {listed}"
    )
    serving, routed = serving_candidates(program), routed_cells(program)
    if holder.span.source in program.imports.libraries:
        fix = "add the option `main` to a cell of the project, or give the main file a route"
        return diagnose("W432", message, _header(holder), fix)
    # The option would also move the names that the other of these two cells has.
    if routed and serving[0] is not routed[0] and is_imported(program, serving[0]):
        fix = f"move `on request` from '{serving[0].name}' into the main file"
        return diagnose("W432", message, _header(holder), fix)
    fix = (
        f"write `cell {holder.name_span.text} [main]` to keep it so; if '{holder.name}' is new,"
        " mark the cell that your clients know instead"
    )
    diagnostic = diagnose("W432", message, _header(holder), fix)
    return replace(diagnostic, edits=(_with_option(holder, MAIN.word),))


def _names_held(program: Program, cell: n.Cell) -> str:
    if cell is not serving_candidates(program)[0]:
        return "the methods of the Python `Client`"
    routed = [name for name, handler in handlers_of(cell).items() if handler.routes]
    if not routed:
        return "the startup handler and the paths without a prefix"
    example = max(routed, key=lambda name: len(program.handlers[name]))
    return f"the operation ids and `Client` methods without a prefix, such as `{example}`,"


def _unpinned_namesakes(program: Program) -> Iterator[Diagnostic]:
    for cell, name, rival in program.imports.contested:
        loaded = program.cells_by_name.get(name, cell)
        is_public = cell.kind == "type" or any(map(is_published, handlers_of(loaded).values()))
        if is_public and cell.span.source not in program.imports.libraries:
            message = (
                f"'{cell.name}' is called '{name}' in OpenAPI and Python, which depends on its"
                f" namesake in {rival.path}"
            )
            option = f'{EXPORTED_AS}("{name}")'
            fix = f"add the option `{option}`, or give it the name that your clients know"
            diagnostic = diagnose("W434", message, _header(cell), fix)
            yield replace(diagnostic, edits=(_with_option(cell, option),))


def _header(cell: n.Cell) -> n.Node:
    return n.Node(span=cell.name_span)


def _with_option(cell: n.Cell, option: str) -> Edit:
    """Return the edit that adds an option to a cell, before the others."""
    text = cell.span.source.text
    head = _BEFORE_OPTIONS.match(text, cell.name_span.end)
    assert head is not None
    if options := _OPTIONS.match(text, head.end()):
        return Edit(options.end(), options.end(), f"{option}, ")
    return Edit(head.end(), head.end(), f" [{option}]")
