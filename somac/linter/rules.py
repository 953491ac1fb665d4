"""The list of lint rules and the pass that applies them to a program's main file."""

from __future__ import annotations

from collections.abc import Callable, Iterator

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
    """Return all findings for the main file, sorted by line."""
    found: list[Lint] = []
    for cell in program.all_cells:
        if cell.kind not in LIVE_KINDS or cell.span.source is not program.source:
            continue
        for cell_rule in CELL_RULES:
            found.extend(cell_rule(cell))
        for body in statement_bodies(cell):
            if body.kind != "effect":
                place = LintContext(program, body)
                for rule in PLACE_RULES:
                    found.extend(rule(place))
    return tuple(sorted(found, key=lambda lint: lint.line))
