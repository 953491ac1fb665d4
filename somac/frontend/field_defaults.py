"""The defaults of record fields, `lang: String = "en"`."""

from __future__ import annotations

from dataclasses import replace

from . import nodes as n
from .ast_walk import rewrite
from .program import Program


def with_defaults(program: Program) -> Program:
    """Return the program with the omitted fields that have a default added to record literals."""
    defaults = {
        name: found
        for name, record in program.records.items()
        if (found := {one.name: one.default for one in record.fields if one.default is not None})
    }

    def complete(node: n.Node) -> n.Node:
        if not isinstance(node, n.Record) or node.name in program.variants:
            return node
        given = dict(node.fields)
        # Later phases tell nodes apart by identity, so each literal gets a copy.
        added = [
            (name, rewrite(value, replace))
            for name, value in defaults.get(node.name, {}).items()
            if name not in given
        ]
        return replace(node, fields=(*node.fields, *added)) if added else node

    if not defaults:
        return program
    return program.with_cells(tuple(rewrite(cell, complete) for cell in program.cells))
