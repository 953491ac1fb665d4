"""Lowers lambdas.

x => x + 1                  →       Lambda("x", lambda x: ops.add(x, 1))
x => { let y = f(x)  y }    →       def _step(x): …
                                    Lambda("x", _step)
"""

from ...frontend import nodes as n
from ...resolve.code.scopes import FunctionScope
from ..analysis import kinds as k
from ..python.literals import string
from ..python.py_expr import (
    AWAIT,
    OR,
    RETURN,
    Dest,
    PyExpr,
)
from .owned_values import writers_in
from .state import Lowering
from .syntax import needs_statements


def lambda_value(lowering: Lowering, node: n.Lambda) -> PyExpr:
    """Lower a lambda to `Lambda("x", lambda x: …)`, or to a `def` if it needs statements."""
    inner = lowering.routine.scopes.functions[id(node)]
    waits = lowering.effects.of(lowering.routine, node.body)[0]
    param = lowering.py(lowering.routine.scopes.variables[id(node)])
    defaults = captured_defaults(lowering, inner)
    if lowering.loops:  # linters reject a closure over a name that a loop assigns
        defaults += [f"{writer}={writer}" for writer in writers_in(lowering, node)]
    head = f"{lowering.use('Lambda')}({string(node.param)}, "
    outer, lowering.function = lowering.function, inner
    loops, lowering.loops = lowering.loops, 0
    body = None if waits or defaults else _lambda_expression(lowering, node.body)
    if body is not None:
        ex = PyExpr(f"{head}lambda {param}: {body})", k.LAMBDA)
    else:
        name = lowering.temp("step")
        typed = [f"{param}: Value", *(d.replace("=", ": Value = ", 1) for d in defaults)]
        lowering.use("Value")
        word = "async def" if waits else "def"
        with lowering.out.suite(f"{word} {name}({', '.join(typed)}) -> Value:"):
            lambda_body(lowering, node.body)
        options = lowering.key_methods.lambda_options(node) if waits else ""
        ex = PyExpr(f"{head}{name}{options})", k.LAMBDA)
    lowering.function, lowering.loops = outer, loops
    return ex


def _lambda_expression(lowering: Lowering, body: n.Expr | n.Block) -> str | None:
    is_block = isinstance(body, n.Block)
    if isinstance(body, n.Block):
        if len(body.statements) != 1:
            return None
        only = body.statements[0]
        if not isinstance(only, n.ExprStmt | n.Return):
            return None
        body = only.value
    if needs_statements(body):
        return None
    with lowering.out.capture() as lines:
        ex = lowering.expr(body)
    if lines or ex.level == AWAIT:
        return None
    return lowering.on_own_line(ex.at(OR), body.span) if is_block else ex.at(OR)


def lambda_body(lowering: Lowering, body: n.Expr | n.Block, dest: Dest = RETURN) -> None:
    if isinstance(body, n.Block):
        lowering.block(body.statements, dest)
    else:
        lowering.deliver_expr(body, dest)


def captured_defaults(lowering: Lowering, inner: FunctionScope) -> list[str]:
    """Return default arguments that capture by value the variables that may change later."""
    captured = [
        "{0}={0}".format(lowering.py(var))
        for var in inner.captures
        if var.function is lowering.function and (var.writes > 1 or var.loops)
    ]
    copies = [f"{lowering.py(copy)}={lowering.py(outer)}" for outer, copy in inner.copies.items()]
    return [*captured, *copies]
