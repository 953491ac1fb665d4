"""Which fields a conversion copies unchanged, so that their indexes stay valid while it runs."""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.ast_walk import bound_names, walk
from ..frontend.program import Program
from .bodies import handler_body
from .call_syntax import literal_string, pipe_parts
from .name_resolution import BuiltinCall, resolve


def copied_fields(program: Program, cell: n.Cell, handler: n.Handler) -> set[str]:
    """Return fields of the first parameter that every result has with the same value."""
    row, statements = handler.params[0], handler.body.statements
    record = program.records.get(row.type.name)
    nodes = list(walk(handler.body))
    if any(
        isinstance(node, n.Return | n.Propagate) or row.name in bound_names(node) for node in nodes
    ):
        return set()
    if record is None or not statements or not isinstance(statements[-1], n.ExprStmt):
        return set()
    resolution, body = resolve(program), handler_body(cell, handler)
    whole = n.Name(row.name)

    def written(pairs: list[tuple[str | None, n.Expr]], unchanged: set[str]) -> set[str]:
        for name, value in pairs:
            if name is None:
                return set()
            is_copy = isinstance(value, n.Field) and (value.target, value.name) == (whole, name)
            unchanged = unchanged | {name} if is_copy else unchanged - {name}
        return unchanged

    def copied(node: n.Node) -> set[str]:
        if node == whole:
            return {field.name for field in record.fields}
        if isinstance(node, n.Record) and node.name in program.records:
            return written(list(node.fields), set())
        parts = pipe_parts(node) if isinstance(node, n.Pipe) else None
        if isinstance(node, n.Call):
            parts = node, node.name, node.args
        if parts is None or not isinstance(resolution.call(body, *parts), BuiltinCall):
            return set()
        _, name, args = parts
        if name == "map":
            return written(_pairs(args), set())
        if name == "with" and args:
            return written(_pairs(args[1:]), copied(args[0]))
        if name == "without" and args:
            return written([(literal_string(key), key) for key in args[1:]], copied(args[0]))
        return set()

    return copied(statements[-1].value)


def _pairs(args: tuple[n.Expr, ...]) -> list[tuple[str | None, n.Expr]]:
    keys = [literal_string(key) for key in args[::2]]
    return list(zip(keys, args[1::2], strict=True)) if len(args) % 2 == 0 else [(None, args[0])]
