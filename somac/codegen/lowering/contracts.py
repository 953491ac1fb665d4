"""Lowers `require`, and the conditions that a lowered workflow relies on.

require n > 0 else 400 "empty"  →       if n <= 0: raise ops.rejected(400, "empty")
require ok else 409 "no" at rows[i].qty  →  … ops.rejected(409, "no", "rows", i, "qty")
"""

from ...frontend import nodes as n
from ...resolve.web.blamed_paths import blamed_path
from ..analysis import kinds as k
from ..python.literals import string
from ..python.py_expr import (
    DROP,
    Dest,
    PyExpr,
)
from .state import Lowering


def ensure(lowering: Lowering, node: n.Ensure, dest: Dest) -> bool:
    lowering.out.add(f"{lowering.use('ops')}.ensure({lowering.expr(node.condition).text})")
    return False


def require(lowering: Lowering, node: n.Require, dest: Dest) -> bool:
    condition = _constraint(lowering, node.constraint)
    if condition.text == "True":
        return False
    if condition.text == "False":
        return _refuse(lowering, node)
    with lowering.out.suite(f"if {lowering.negated(condition).text}:"):
        _refuse(lowering, node)
    return False


def _refuse(lowering: Lowering, node: n.Require) -> bool:
    if node.refusal is None:
        message = string(f"{node.otherwise}: constraint violated")
        return lowering.deliver(lowering.fail(f"require_failed({message})"), DROP)
    args = [str(node.refusal.status), lowering.expr(node.refusal.value).text]
    for step in (node.refusal.at and blamed_path(node.refusal.at)) or ():
        args.append(string(step) if isinstance(step, str) else lowering.expr(step).text)
    return lowering.deliver(lowering.fail(f"ops.rejected({', '.join(args)})"), DROP)


def _constraint(lowering: Lowering, node: n.Constraint) -> PyExpr:
    """Lower a `require` constraint. A variable must be truthy; other operands `== true`."""
    if isinstance(node, n.Not):
        return lowering.negated(_constraint(lowering, node.operand))
    ex = lowering.expr(node)
    if ex.kind == k.BOOL:
        return ex
    return PyExpr(f"{lowering.use('ops')}.constraint({ex.text})", k.BOOL)
