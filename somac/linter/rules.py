"""The list of lint rules and the pass that applies them to a program's own files."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from ..frontend import nodes as n
from ..frontend.program import LIVE_KINDS, Program
from ..resolve.bodies import statement_bodies
from ..typecheck.context import quoted
from ..typecheck.model import Absence
from .cell_structure import empty_handler, if_chain, private_helper
from .findings import WARNING, Lint, LintContext
from .redundant_json import redundant_from_json, redundant_to_json


def unchecked_get(context: LintContext) -> Iterator[Lint]:
    """Report each `get` whose result, according to the type checker, is used without a test.

    These are the ones that `check` reports, and those on slots with no specific value type.
    """
    for node in filter(context.types.is_used_untested, context.nodes):
        is_typed = context.types.of(node).absence is Absence.CHECKED
        if isinstance(node, n.Method) and node.name == "get":
            name = quoted(node.target)
            if is_typed or context.slot_call(node, "get"):
                message = f"unchecked {name}.get(): it returns () if the key is missing"
                fix = f"give a default (`{name}.get(key) ?? …`) or compare with () first"
                yield Lint("unchecked_get", WARNING, node.span.line, message, fix)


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
