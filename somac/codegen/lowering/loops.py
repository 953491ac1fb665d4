"""Lowers `for`, `while`, `break` and `continue`.

for i in range(0, n) {          for i in range(n):
    total += i          →           if preempt.due: preempt.poll()
}                                   total += i
"""

from ...frontend import nodes as n
from ...resolve.code.name_resolution import BuiltinCall
from ...resolve.code.scopes import Var
from ..analysis import kinds as k
from ..analysis.kinds import INTS
from ..descriptions.policies import is_in_condition
from ..python.py_expr import (
    DROP,
    UNIT,
    Dest,
    PyExpr,
    into,
)
from .owned_values import rehearsal_writers
from .state import Lowering
from .variables import python_type


def for_loop(lowering: Lowering, node: n.For, dest: Dest) -> bool:
    source = iterable(lowering, node.iterable)
    var = lowering.routine.scopes.var(node)
    name = lowering.py(var) if var is not None and var.reads else "_"
    declare_variable(lowering, var, source)
    stream, rehearsal = lowering.queries.stream(node), lowering.key_methods.rehearsal(node)
    if stream is None:
        source = lowering.read_ahead(node, source, rehearsal)
    elif (visited := lowering.read_ahead(node, "__page", rehearsal)) != "__page":
        source += f".reading_ahead(lambda __page: {visited})"
    word = "async for" if stream and lowering.effects.query_waits(stream) else "for"
    result = _loop_result(lowering, node, dest)
    with lowering.out.suite(f"{word} {name} in {source}:"):
        lowering.loops += 1
        lowering.poll()
        first = len(lowering.out.lines)
        lowering.block(node.body.statements, result)
        lowering.loops -= 1
    if rehearsal is not None:
        writers = rehearsal_writers(lowering)
        lowering.key_methods.add_method(rehearsal.method(name, writers, lowering.out.lines[first:]))
    if result is DROP:
        return lowering.deliver(UNIT, dest)
    return lowering.deliver(PyExpr(result.name), dest) if dest != result else False


def declare_variable(lowering: Lowering, var: Var | None, source: str) -> None:
    if var is None or (not var.reads and var.writes <= 1):
        return
    is_mixed = var.writes > 1 or (lowering.trusted and "[" in source)
    if is_mixed and lowering.variable_kind(var) == k.ANY:
        lowering.out.add(f"{lowering.py(var)}: {python_type(lowering, var)}")


def _loop_result(lowering: Lowering, node: n.For, dest: Dest) -> Dest:
    """Return the destination for the value of the last iteration, or DROP if it is unused."""
    if dest.kind == "drop" or (lowering.trusted and lowering.types.of(node).kind == "Unit"):
        return DROP
    name = dest.name if dest.kind == "into" else lowering.temp("last")
    lowering.use("Value")
    lowering.out.add(f"{name} = None" if dest.kind == "into" else f"{name}: Value = None")
    return into(name)


def iterable(lowering: Lowering, node: n.Expr) -> str:
    if isinstance(node, n.Call) and node.name == "range" and len(node.args) >= 2:
        target = lowering.routines.call(lowering.routine, node)
        if isinstance(target, BuiltinCall):
            low, high, *more = lowering.operands(node.args)
            lowering.after(more, UNIT)
            if low.kind in INTS and high.kind in INTS:
                bounds = high.text if low.text == "0" else f"{low.text}, {high.text}"
                return f"range({bounds})"
            return f"{lowering.use('ops')}.int_range({low.text}, {high.text})"
    ex = lowering.expr(node)
    if ex.text == "[]":  # mypy would require an item type
        return f"list[{lowering.use('Value')}]()"
    return ex.text if ex.kind == k.LIST else f"{lowering.use('ops')}.iterate({ex.text})"


def while_loop(lowering: Lowering, node: n.While, dest: Dest) -> bool:
    with lowering.out.capture() as lines:
        condition = lowering.truth(lowering.expr(node.condition))
    lowering.loops += 1
    # The poll and the statements of the condition must run before each test of it.
    with lowering.out.suite("while True:"):
        lowering.poll()
        if is_in_condition(lowering.routines, lowering.routine.source):
            lowering.out.add("self.soma_count_step()")
        lowering.out.replay(lines)
        if condition.text != "True":
            with lowering.out.suite(f"if {lowering.negated(condition).text}:"):
                lowering.out.add("break")
        lowering.block(node.body.statements, DROP)
    lowering.loops -= 1
    return False


def jump(lowering: Lowering, node: n.Break | n.Continue, dest: Dest) -> bool:
    word = "break" if isinstance(node, n.Break) else "continue"
    if lowering.loops:
        lowering.out.add(word)
    else:
        lowering.deliver(lowering.type_error(f"{word} outside of loop"), DROP)
    return True
