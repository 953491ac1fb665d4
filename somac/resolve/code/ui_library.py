"""Recognises Soma's own library `ui`, whose handlers some analyses treat as builtins."""

from __future__ import annotations

from ...frontend.linking.import_paths import UI_LIBRARY
from ...frontend.program import Program, per_program
from .bodies import Body


def only_draws(program: Program, body: Body) -> bool:
    """Return whether a body is in an unchanged `ui`, which uses no slot and rejects nothing.

    Following it would be most of the work on a page, and a new version would change access files.
    """
    return body.cell.name in _cells(program)


@per_program
def _cells(program: Program) -> set[str]:
    text = UI_LIBRARY.read_text("utf-8")
    return {cell.name for cell in program.all_cells if cell.span.source.text == text}
