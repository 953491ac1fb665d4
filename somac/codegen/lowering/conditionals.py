"""Lowers `if`.

if a { f() } else if b { g() }          →       if a: f()  elif b: g()
let sign = if x < 0 { -1 } else { 1 }   →       sign = -1 if x < 0 else 1
"""

from collections.abc import Sequence

from ...frontend import nodes as n
from ..analysis import kinds as k
from ..python.py_expr import (
    LOOSE,
    OR,
    UNIT,
    Dest,
    PyExpr,
    into,
)
from .state import Lowering
from .syntax import needs_statements


def deliver_if(lowering: Lowering, node: n.If, dest: Dest, word: str = "if") -> bool:
    """Lower `if` to statements that send its value to `dest`. Return True if it diverges."""
    return _branches(lowering, lowering.truth(lowering.expr(node.condition)), node, dest, word)


def _branches(
    lowering: Lowering, condition: PyExpr, node: n.If, dest: Dest, word: str = "if"
) -> bool:
    with lowering.out.suite(f"{word} {condition.text}:"):
        ends = lowering.block(node.then.statements, dest)
    other = node.otherwise
    if other is None:
        if dest.kind == "into":
            with lowering.out.suite("else:"):
                lowering.deliver(UNIT, dest)
            return False
        return lowering.deliver(UNIT, dest)
    if isinstance(other, n.If) and not needs_statements(other.condition):
        with lowering.out.capture() as lines:
            lowering.expr(other.condition)
        if not lines:
            with lowering.out.at(other.condition.span):
                return deliver_if(lowering, other, dest, "elif") and ends
    inner: Sequence[n.Stmt] = other.statements if isinstance(other, n.Block) else (other,)
    if not inner and dest.kind != "into":
        return lowering.deliver(UNIT, dest)
    with lowering.out.suite("else:"):
        return lowering.block(inner, dest) and ends


def if_value(lowering: Lowering, node: n.If) -> PyExpr:
    """Lower `if` to a conditional expression if both branches allow it, else to statements."""
    condition = lowering.truth(lowering.expr(node.condition))
    kind = lowering.kind(node)
    branches = _single(node.then), _single(node.otherwise)
    if branches[0] is None or branches[1] is None:
        name = lowering.branch_target(node)
        _branches(lowering, condition, node, into(name))
        return PyExpr(name, kind, constant=True, pure=True)
    then_span, other_span = branches[0].span, branches[1].span
    with lowering.out.capture() as first, lowering.out.on_line_of(then_span):
        then = lowering.expr(branches[0])
    with lowering.out.capture() as second, lowering.out.on_line_of(other_span):
        other = lowering.expr(branches[1])
    unit = any(v.kind == k.UNIT and not v.pure for v in (then, other))
    if not (first or second or unit):
        then_text = lowering.on_own_line(then.at(OR), then_span)
        other_text = lowering.on_own_line(other.text, other_span)
        return PyExpr(f"{then_text} if {condition.at(OR)} else {other_text}", kind, LOOSE)
    name = lowering.branch_target(node)
    for head, lines, value, span in (
        (f"if {condition.text}:", first, then, then_span),
        ("else:", second, other, other_span),
    ):
        with lowering.out.suite(head), lowering.out.on_line_of(span):
            lowering.out.replay(lines)
            lowering.deliver(value, into(name))
    return PyExpr(name, kind, constant=True, pure=True)


def _single(block: n.Block | n.If | None) -> n.Expr | None:
    """Return the expression of a branch that consists of exactly one, or None."""
    if not isinstance(block, n.Block):
        return None
    if len(block.statements) == 1 and isinstance(block.statements[0], n.ExprStmt):
        return block.statements[0].value
    return None
