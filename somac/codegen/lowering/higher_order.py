"""Lowers the builtins that take a lambda, to comprehensions where possible.

xs |> filter(x => x > 0)    →       [x for x in preempt.paced(xs) if x > 0]
xs |> map(f)                →       std.map(xs, f)
"""

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...resolve.code.name_resolution import BuiltinCall
from ..analysis import kinds as k
from ..python.literals import string
from ..python.py_expr import (
    PyExpr,
)
from ..python.stage_marks import unmarked
from .calls import suggestion_argument
from .state import Lowering
from .syntax import needs_statements


def higher_order_call(
    lowering: Lowering, target: BuiltinCall, name: str, args: tuple[n.Expr, ...], piped: bool
) -> PyExpr:
    waits = lowering.effects.single_builtin(lowering.routine, target, name, args)
    kind = target.builtin.result or k.ANY
    literal = [a for a in args[1:] if isinstance(a, n.Lambda)]
    if name != "reduce" and len(args) == 2 and literal and not waits:
        inline = _comprehension(lowering, name, args[0], literal[0], piped)
        if inline is not None:
            return inline
    values = lowering.operands(args)
    if waits and len(args) > 1 and not literal:
        values[-1] = PyExpr(f"{lowering.use('ops')}.awaiting({values[-1].text})")
    listed = ", ".join(v.text for v in values)
    if not (values and values[0].kind == k.LIST and literal):
        listed += suggestion_argument(lowering, name, piped)
    suffix = "_async" if waits else ""
    return lowering.awaited(f"{lowering.use('std')}.{name}{suffix}({listed})", waits, kind)


def _comprehension(
    lowering: Lowering, name: str, items: n.Expr, body: n.Lambda, piped: bool
) -> PyExpr | None:
    """Lower a higher-order builtin to a comprehension if its lambda is one expression.

    An operand that may not be a List is checked at run time.
    """
    proven = lowering.kind(items) == k.LIST
    if not proven and lowering.kind(items) != k.ANY:
        return None
    if isinstance(body.body, n.Block) or needs_statements(body.body):
        return None
    inner = lowering.routine.scopes.functions[id(body)]
    if inner.copies or any(isinstance(i, n.Lambda) for i in walk(body.body)):
        return None  # a nested lambda must capture the item of its own iteration
    if name not in ("map", "filter") and lowering.routines.graph.returns(
        lowering.routine.source, body
    ):
        return None  # each level of the recursion would pass through a C function
    source = lowering.expr(items)
    if source.assigns:  # Python forbids `:=` in a comprehension's iterable
        source = lowering.spill(source, items)
    with lowering.out.capture() as lines:
        outer, lowering.function = lowering.function, inner
        value = lowering.expr(body.body)
        lowering.function = outer
    if lines or value.awaits:
        return _mapped(lowering, name, lowering.spill(source, items), body, piped)
    over = source.at(1)
    if over == "[]":  # mypy would require an item type
        over = f"list[{lowering.use('Value')}]()"
    if not proven:
        meant = suggestion_argument(lowering, name, piped)
        # The check keeps its location if a later stage takes over this loop.
        checked = PyExpr(f"{lowering.use('std')}.items({string(name)}, {source.text}{meant})")
        over = lowering.located(checked, lowering.out.span).text if piped else checked.text
    param = lowering.py(lowering.routine.scopes.variables[id(body)])
    return _generated(lowering, name, param, over, value)


def _generated(lowering: Lowering, name: str, param: str, over: str, value: PyExpr) -> PyExpr:
    """Return the comprehension or generator expression for a higher-order builtin."""
    loop = f"for {param} in {lowering.use('preempt')}.paced({over})"
    before = lowering.filtered.get(unmarked(over))
    if before is not None and before[0] == param:
        loop = before[1]  # the filter is pure, so fuse the loops
    if name == "map":
        if value.text == param and before is None:
            return PyExpr(f"list({over})", k.LIST)
        return PyExpr(f"[{value.text} {loop}]", k.LIST)
    condition = lowering.truth(value)
    if name == "filter":
        loop = f"{loop} if {condition.at(1)}"
        if condition.pure:
            lowering.filtered[unmarked(f"[{param} {loop}]")] = (param, loop)
        return PyExpr(f"[{param} {loop}]", k.LIST)
    if name == "find":
        return PyExpr(f"next(({param} {loop} if {condition.at(1)}), None)")
    if name == "count":
        return PyExpr(f"sum(1 {loop} if {condition.at(1)})", k.NAT)
    return PyExpr(f"{name}({condition.text} {loop})", k.BOOL)


def _mapped(lowering: Lowering, name: str, source: PyExpr, body: n.Lambda, piped: bool) -> PyExpr:
    meant = "" if source.kind == k.LIST else suggestion_argument(lowering, name, piped)
    kind = {"map": k.LIST, "filter": k.LIST, "count": k.NAT, "find": k.ANY}.get(name, k.BOOL)
    called = f"{lowering.use('std')}.{name}"
    return PyExpr(f"{called}({source.text}, {lowering.expr(body).text}{meant})", kind)
