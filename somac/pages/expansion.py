"""Replaces the pages and lookups of a program by the handlers that they are lowered to."""

from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program, handlers_of, sections
from .cell_pages import CellPages, Output
from .library import LIBRARY, first_page
from .localized_parts import localized
from .lookups import Lookups
from .page_handlers import LoweredPage
from .page_scope import PageScope
from .syntax import InvalidPage, page_error


def expand(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program without pages, and the errors."""
    output = Output(program.with_cells(tuple(map(_without_pages, program.cells))))
    lowered: dict[int, n.Handler] = {}
    errors: list[Diagnostic] = []
    for cell in program.all_cells:
        if (first := first_page([cell])) is None:
            continue
        try:
            pages = CellPages(output, cell, _library(program, cell, first))
        except InvalidPage as invalid:
            errors.append(page_error(*invalid.args))
            continue
        lookups = Lookups(pages)
        for page in sections(cell, n.Page):
            try:
                scope = PageScope(pages, lookups, localized(pages, page))
                lowered[id(page)] = LoweredPage(scope).handler()
            except InvalidPage as invalid:
                errors.append(page_error(*invalid.args))
        if errors:  # a page that has failed may use the lookups
            continue
        for lookup in lookups.unused():
            message = f"no form, filter or column of this cell has a field '{lookup.field}'"
            errors.append(
                page_error(message, lookup, "name the field that holds the key, or remove it")
            )
    if errors:
        return program, list(dict.fromkeys(errors))

    def expanded(cell: n.Cell) -> n.Cell:
        kept = (lowered.get(id(x), x) for x in cell.sections if not isinstance(x, n.Lookup))
        added = output.handlers.get(cell.name, ()) if cell.kind == "cell" else ()
        return replace(cell, sections=(*kept, *added)) if added or first_page([cell]) else cell

    return program.with_cells((*map(expanded, program.cells), *output.records)), []


def _without_pages(cell: n.Cell) -> n.Cell:
    """Return a cell whose effects can be analysed: its pages are empty."""
    if first_page([cell]) is None:
        return cell
    parts = (part for part in cell.sections if not isinstance(part, n.Lookup))
    emptied = (replace(x, body=n.Block(())) if isinstance(x, n.Page) else x for x in parts)
    return replace(cell, sections=tuple(emptied))


def _library(program: Program, cell: n.Cell, first: n.Node) -> str:
    """Return the name of the cell that draws the pages of `cell`."""
    if not any(cell is live for live in program.live):
        raise InvalidPage("only a top-level cell can have pages", first, "move it there")
    imported = program.imports.files.get(cell.span.source, {}).get(LIBRARY, ())
    for other in program.live:
        if other.span.source in imported and "view" in handlers_of(other):
            return other.name
    message = f"pages need the library `{LIBRARY}`, which this project's {LIBRARY}.cell hides"
    raise InvalidPage(
        message, first, f"rename that file, or start it from `soma explain {LIBRARY}`"
    )
