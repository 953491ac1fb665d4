"""Gives each file with pages the library `ui`."""

from collections.abc import Iterable

from ..frontend import nodes as n

LIBRARY = "ui"


def first_page(cells: Iterable[n.Cell]) -> n.Node | None:
    """Return the first page or lookup of some cells."""
    parts = (*cell.sections for cell in cells)
    return next((part for part in parts if isinstance(part, n.Page | n.Lookup)), None)


def imports_of(module: n.Module) -> tuple[n.Use, ...]:
    """Return the imports of a file. One with pages has the library without naming it."""
    page = first_page(module.cells)
    if page is None or any(use.parts[-1:] == (LIBRARY,) and not use.alias for use in module.uses):
        return module.uses
    return (*module.uses, n.Use((LIBRARY,), span=page.span))
