"""Lowers scalar literals, Lists, records and variants.

[1, 2s]                 →       [1, 2000]
User { name: "Ann" }    →       {"name": "Ann"}
Paid(5)                 →       Variant("Status", "Paid", (5,))
"""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...resolve.code.name_resolution import VariantCall
from ..analysis import kinds as k
from ..python.literals import float_literal, integer, string
from ..python.py_expr import (
    SIGN,
    UNIT,
    PyExpr,
    argument_list,
)
from .state import Lowering


def literal(node: n.Node) -> PyExpr:
    if isinstance(node, n.Bool):
        return PyExpr(str(node.value), k.BOOL, constant=True, pure=True)
    if isinstance(node, n.Int | n.Duration):
        value = node.value if isinstance(node, n.Int) else node.milliseconds
        kind, level = (k.NAT, 9) if value >= 0 else (k.INT, SIGN)
        return PyExpr(integer(value), kind, level, constant=True, pure=True)
    if isinstance(node, n.Float | n.Percent):
        level = SIGN if str(node.value).startswith("-") else 9
        return PyExpr(float_literal(node.value), k.FLOAT, level, constant=True, pure=True)
    return UNIT


def list_literal(lowering: Lowering, node: n.ListLit) -> PyExpr:
    items = lowering.operands(node.items)
    return PyExpr(f"[{argument_list(items)}]", k.LIST, pure=all(i.pure for i in items))


def variant(lowering: Lowering, target: VariantCall, name: str, args: Sequence[n.Expr]) -> PyExpr:
    decl, values = target.info.decl, lowering.operands(args)
    expected = len(decl.types)
    if len(values) != expected:
        noun = "argument" if expected == 1 else "arguments"
        message = f"variant '{name}' takes {expected} {noun}, got {len(values)}"
        return lowering.after(values, lowering.type_error(message))
    head = f"{lowering.use('Variant')}({string(target.info.type_name)}, {string(decl.name)}"
    listed = ", ".join(v.text for v in values) + ("," if len(values) == 1 else "")
    return PyExpr(f"{head}, ({listed}))", k.VARIANT)


def record(lowering: Lowering, node: n.Record) -> PyExpr:
    """Lower a struct variant or a record literal."""
    info = lowering.routines.program.variants.get(node.name)
    values = lowering.operands([value for _, value in node.fields])
    names = [name for name, _ in node.fields]
    items = [f"{string(f)}: {v.text}" for f, v in zip(names, values, strict=True)]
    if info is None or info.decl.shape != "struct":
        return PyExpr("{" + ", ".join(items) + "}", k.ANY)
    for name, _ in info.decl.fields:
        if name not in names:
            message = f"variant '{node.name}' missing field '{name}'"
            return lowering.after(values, lowering.type_error(message))
    fields = "{" + ", ".join(items) + "}"
    head = f"{lowering.use('Variant')}({string(info.type_name)}, {string(info.decl.name)}"
    return PyExpr(f"{head}, fields={fields})", k.VARIANT)
