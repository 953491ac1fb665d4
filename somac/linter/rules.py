"""The list of lint rules and the pass that applies them to a program's own files."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from ..frontend import nodes as n
from ..frontend.program import LIVE_KINDS, Program
from ..resolve.bodies import statement_bodies
from .cell_structure import empty_handler, if_chain, private_helper
from .findings import Lint, LintContext
from .redundant_json import redundant_from_json, redundant_to_json
from .unchecked_get import unchecked_get

PLACE_RULES: tuple[Callable[[LintContext], Iterator[Lint]], ...] = (
    redundant_to_json,
    redundant_from_json,
    unchecked_get,
    if_chain,
    empty_handler,
)
CELL_RULES: tuple[Callable[[n.Cell], Iterator[Lint]], ...] = (private_helper,)


def lint(program: Program) -> tuple[Lint, ...]:
    """Return all findings by file and line. Installed packages are not the user's to change."""
    found: list[Lint] = []
    for cell in program.all_cells:
        source = cell.span.source
        file = "" if source is program.source else source.path
        if cell.kind in LIVE_KINDS and ".soma_env" not in Path(file).parts:
            found += (replace(one, file=file) for one in _lints_of(program, cell))
    return tuple(sorted(found, key=lambda lint: (lint.file, lint.line)))


def _lints_of(program: Program, cell: n.Cell) -> Iterator[Lint]:
    for cell_rule in CELL_RULES:
        yield from cell_rule(cell)
    for body in statement_bodies(cell):
        if body.kind != "effect":
            place = LintContext(program, body)
            for rule in PLACE_RULES:
                yield from rule(place)
