"""Checks of declarations with the type `Decimal`."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.decimals import TYPE, has_decimals, names_decimal
from ...frontend.diagnostics import Diagnostic
from ..context import CheckContext, advice, error


def check_decimals(context: CheckContext) -> Iterator[Diagnostic]:
    """Report a `Decimal` that is only documentation, and defaults that are not exact."""
    program = context.program
    if not names_decimal(program):
        return
    exact = has_decimals(program)
    for node in (node for cell in program.cells for node in walk(cell)):
        if not exact and isinstance(node, n.TypeRef) and node.name == TYPE:
            message = "`Decimal` is only documentation in this program, and its values are Floats"
            yield advice("A113", message, node, 'set `edition = "2027"` in soma.toml')
            return
        is_decimal = exact and isinstance(node, n.Param) and node.type.name == TYPE
        if is_decimal and isinstance(node, n.Param) and isinstance(node.default, n.Float | n.Str):
            message = f"the default of '{node.name}' is not a Decimal or an Int"
            fix = f"declare `{node.name}: Decimal?`, and use `{node.name} ?? decimal(…)`"
            yield error("E113", "invalid_type", message, node, fix)
