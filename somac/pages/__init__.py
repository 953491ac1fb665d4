"""Lowers pages to ordinary handlers that call the library `ui` (design/web-pages.md).

Read `page_handlers` first. It uses `tables` and `buttons`, and these use `lookups` and `rows`.
"""

from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program
from .library import first_page
lazy from .expansion import expand


def with_pages_lowered(program: Program) -> tuple[Program, list[Diagnostic]]:
    """Return a program whose names are expanded as one without pages, and the errors."""
    if first_page(program.all_cells) is None:
        return program, []
    return expand(program)
