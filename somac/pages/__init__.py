"""Lowers pages to ordinary handlers that call the library `ui` (design/web-pages.md).

Read `page_handlers` first. It uses `tables` and `buttons`, and these use `lookups` and `rows`.
"""

from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program
from ..resolve.annotations.routes import redraw_handler, routed_handlers
from .library import first_page
lazy from .expansion import expand
lazy from .kept_pages import KeptPages
lazy from .rejected_forms import with_opening_handlers
lazy from .tenant_scope import with_tenant_scopes


def with_pages_lowered(
    program: Program, kept: KeptPages | None = None
) -> tuple[Program, list[Diagnostic]]:
    """Return a program whose names are expanded as one without pages, and the errors."""
    has_own_redraws = any(redraw_handler(*routed) for routed in routed_handlers(program))
    errors: list[Diagnostic] = []
    if first_page(program.all_cells) is not None:
        program, errors = (kept.expand if kept else expand)(with_tenant_scopes(program))
    if has_own_redraws and not errors:
        program, errors = with_opening_handlers(program)
    return program, errors
