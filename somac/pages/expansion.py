"""Replaces the pages and lookups of a program by the handlers that they are lowered to."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from itertools import takewhile
from typing import NamedTuple

from ..frontend import nodes as n
from ..frontend.analysis_cache import AnalysisCache
from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program, handlers_of, sections, tracked
from .cell_pages import RECORDS, CellPages, Output
from .library import LIBRARY, first_page
from .localized_parts import localized
from .lookups import Lookups
from .page_handlers import LoweredPage
from .page_scope import PageScope
from .syntax import InvalidPage, page_error


class LoweredCell(NamedTuple):
    """The routes of a cell's `pages`, and all that they add, with the cell of each handler."""

    pages: tuple[n.Handler, ...]
    handlers: tuple[tuple[str, n.Handler], ...]
    records: tuple[n.Cell, ...]
    errors: tuple[Diagnostic, ...]
    unused_lookups: tuple[Diagnostic, ...]


def expand(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return the program without pages, and the errors."""
    return with_lowered_cells(program, Expansion(program).lowered_cells())


class Expansion:
    """Lowers the pages of a `written` program, cell by cell."""

    def __init__(self, written: Program) -> None:
        self.written = written
        self._analysed = written.with_cells(tuple(map(_without_pages, written.cells)))
        self.readings = written, self._analysed
        self._cells = _cells_with_pages(written)

    @property
    def analyses(self) -> AnalysisCache:
        return self._analysed.analyses

    def lowered_cells(self) -> tuple[LoweredCell, ...]:
        return tuple(map(self.lowered, self._cells))

    @tracked
    def lowered(self, cell: n.Cell) -> LoweredCell:
        output = Output(self._analysed, partial(self._is_taken, cell))
        try:
            pages = CellPages(output, cell, _library(self.written, cell))
        except InvalidPage as invalid:
            return LoweredCell((), (), (), (page_error(*invalid.args),), ())
        lookups, routes = Lookups(pages), []
        for page in sections(cell, n.Page):
            with pages.recovering():
                scope = PageScope(pages, lookups, localized(pages, page))
                routes.append(LoweredPage(scope).handler())
        errors = tuple(pages.errors)
        added = ((owner, x) for owner, handlers in output.handlers.items() for x in handlers)
        unused = tuple(map(_unused_lookup, lookups.unused()))
        return LoweredCell(tuple(routes), tuple(added), (*output.records,), errors, unused)

    @tracked
    def _is_taken(self, cell: n.Cell, owner: str, name: str) -> bool:
        """Return whether the pages before those of `cell` have added a name to `owner`."""
        earlier = takewhile(lambda other: other is not cell, self._cells)
        return any((owner, name) in self._added_names(other) for other in earlier)

    @tracked
    def _added_names(self, cell: n.Cell) -> set[tuple[str, str]]:
        lowered = self.lowered(cell)
        records = {(RECORDS, record.name) for record in lowered.records}
        return records | {(owner, handler.name) for owner, handler in lowered.handlers}


def with_lowered_cells(
    program: Program, lowered: Sequence[LoweredCell]
) -> tuple[Program, list[Diagnostic]]:
    """Return a program with the `lowered_cells` in place of its pages, and their errors."""
    errors: list[Diagnostic] = []
    for result in lowered:
        errors += result.errors
        if not errors:  # a page that has failed may use the lookups
            errors += result.unused_lookups
    if errors:
        return program, list(dict.fromkeys(errors))
    pages = (*sections(cell, n.Page) for cell in _cells_with_pages(program))
    routes = dict(zip(map(id, pages), (*result.pages for result in lowered), strict=True))
    handlers: dict[str, list[n.Handler]] = {}
    for owner, handler in (*result.handlers for result in lowered):
        handlers.setdefault(owner, []).append(handler)

    def expanded(cell: n.Cell) -> n.Cell:
        kept = (routes.get(id(x), x) for x in cell.sections if not isinstance(x, n.Lookup))
        added = handlers.get(cell.name, ()) if cell.kind == "cell" else ()
        return replace(cell, sections=(*kept, *added)) if added or first_page([cell]) else cell

    records = (*result.records for result in lowered)
    return program.with_cells((*map(expanded, program.cells), *records)), []


def _cells_with_pages(program: Program) -> list[n.Cell]:
    return [cell for cell in program.all_cells if first_page([cell])]


def _without_pages(cell: n.Cell) -> n.Cell:
    """Return a cell whose effects can be analysed: its pages are empty."""
    if first_page([cell]) is None:
        return cell
    parts = (part for part in cell.sections if not isinstance(part, n.Lookup))
    emptied = (replace(x, body=n.Block(())) if isinstance(x, n.Page) else x for x in parts)
    return replace(cell, sections=tuple(emptied))


def _library(program: Program, cell: n.Cell) -> str:
    """Return the name of the cell that draws the pages of `cell`."""
    first = first_page([cell])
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


def _unused_lookup(lookup: n.Lookup) -> Diagnostic:
    message = f"no form, filter or column of this cell has a field '{lookup.field}'"
    return page_error(message, lookup, "name the field that holds the key, or remove it")
