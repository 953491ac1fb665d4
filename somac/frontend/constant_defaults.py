"""Reduces a constant that serves as a default to a literal, which is what later phases expect.

`check` reports a default that remains an expression.
"""

from __future__ import annotations

import operator
from dataclasses import replace

from . import nodes as n
from .ast_walk import rewrite
from .program import Program

_ARITHMETIC = {"+": operator.add, "-": operator.sub, "*": operator.mul}
_CONSTRUCTORS = {"Date": "date", "DateTime": "datetime", "UUID": "to_uuid"}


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


def has_named_default(param: n.Param) -> bool:
    """Return whether the source gives the default as a name, such as `MAX` or `Shop.MAX`."""
    written = param.default.span.text if param.default else ""
    return all(part.strip().isidentifier() for part in written.split("."))


def with_folded_default(param: n.Param) -> n.Param:
    """Return a parameter or field with its constant evaluated. Constants must be expanded."""
    if param.default is None or not has_named_default(param):
        return param
    default = rewrite(param.default, _folded)
    match default:
        case n.Call(name, (n.Str() as text,)) if name == _CONSTRUCTORS.get(param.type.name):
            default = text
    return param if default is param.default else replace(param, default=default)


def _folded(node: n.Node) -> n.Node:
    match node:
        case n.Binary(op, n.Int(left) | n.Duration(left), n.Int(right) | n.Duration(right)):
            if op in _ARITHMETIC:
                return n.Int(_ARITHMETIC[op](left, right), span=node.span)
        case n.Unary("-", n.Int(number) | n.Duration(number)):
            return n.Int(-number, span=node.span)
        case n.Binary("+", n.ListLit(front), n.ListLit(back)):
            return n.ListLit((*front, *back), span=node.span)
        case n.Binary("+", n.Str(_, start), n.Str(_, end)):
            return _joined((*start, *end), node)
        case n.Str(_, parts) if any(isinstance(part, n.Hole) for part in parts):
            return _joined(parts, node)
    return node


def _joined(parts: tuple[str | n.Hole, ...], original: n.Node) -> n.Node:
    """Return the parts as one string literal, or `original` if one has no known text."""
    text = ""
    for part in parts:
        match part:
            case str():
                text += part
            case n.Hole(_, n.Int(number) | n.Duration(number)):
                text += str(number)
            case n.Hole(_, n.Str(_, inner)) if all(isinstance(piece, str) for piece in inner):
                text += "".join(map(str, inner))
            case _:
                return original
    return n.Str(text, (text,), span=original.span)
