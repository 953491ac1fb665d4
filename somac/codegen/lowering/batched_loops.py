"""Lowers `each`, for which the handler returns a plan of its remaining transactions.

each 100 id in ids {            def _step(batch):
    rows.delete(id)     →           for id_ in batch: self.rows.delete(id_)
}                               return ops.in_steps(100, "id", ids, _step)
"""

from collections.abc import Iterator
from contextlib import contextmanager

from ...frontend import nodes as n
from ...resolve.code.name_resolution import BuiltinCall
from ...resolve.data_flow.each_sources import RowSource
from ..analysis import kinds as k
from ..analysis.continuations import Continuation, continuation_of
from ..python.code_writer import CodeWriter, Method
from ..python.literals import string
from ..python.py_expr import (
    DROP,
    RETURN,
    Dest,
    PyExpr,
)
from .lambdas import captured_defaults, lambda_body
from .loops import iterable
from .state import Lowering
from .variables import store


def each(lowering: Lowering, node: n.Each, dest: Dest) -> bool:
    """Lower `each`: the handler returns a plan of the remaining steps.

    See `somart/core/values/each_steps.py`.
    """
    source = lowering.each_sources.source(node)
    with recording_rows(lowering, node):
        items = iterable(lowering, node.iterable)
        if id(node) in lowering.row_readers:
            items = lowering.spill(PyExpr(items), node.iterable).text
    if source is not None and not source.keys:
        items = f"{lowering.row_readers[id(source.reader(lowering.deferred))]}.keys_of({items})"
    continuation = continuation_of(lowering.routine, lowering.each_sources, node, lowering.kinds)
    if continuation is None:
        _return_plan(lowering, node, items, source)
    else:
        _call_continuation(lowering, node, items, source, continuation)
    return True


@contextmanager
def recording_rows(lowering: Lowering, statement: n.Let | n.Each) -> Iterator[None]:
    """Record the keys of the rows that `statement` reads, if an `each` iterates over them."""
    nodes = lowering.routine.nodes if lowering.routine.in_steps else ()
    sources = (lowering.each_sources.source(node) for node in nodes if isinstance(node, n.Each))
    of_rows = (source for source in sources if source and not source.keys)
    source = next((s for s in of_rows if s.reader(lowering.deferred) is statement), None)
    if source is None:
        yield
        return
    name = lowering.row_readers[id(statement)] = lowering.temp("rows")
    lowering.out.add(f"{name} = {_slot_rows(lowering, source)}")
    with lowering.out.suite(f"with {name}.recording():"):
        yield


def _slot_rows(lowering: Lowering, source: RowSource) -> str:
    return f"{lowering.use('SlotRows')}({lowering.slot_path(*source.slot)})"


def _call_continuation(
    lowering: Lowering,
    node: n.Each,
    items: str,
    source: RowSource | None,
    continuation: Continuation,
) -> None:
    """Build the plan in a method of its own, which the runtime can call again after a crash."""
    name = f"_each_{continuation.loop.digest}"
    variables = [*map(lowering.py, continuation.variables)]
    lowering.out.add(f"return self.{name}({', '.join([items, *variables])})")
    outer, lowering.out = lowering.out, CodeWriter(node.span)
    for binding in continuation.lambdas:
        store(lowering, lowering.routine.scopes.var(binding), binding.value)
    params = [lowering.temp("items"), *variables]
    _return_plan(lowering, node, params[0], source)
    typed = [f"{param}: {lowering.use('Value')}" for param in params]
    lowering.continuations[continuation.loop] = Method(name, typed, lowering.out.lines)
    lowering.out = outer

    # A run that an earlier version began must find its continuation under the stored digest.
    for former in continuation.former_loops:
        alias = CodeWriter(node.span)
        alias.add(f"return self.{name}({', '.join(params)})")
        lowering.continuations[former] = Method(f"_each_{former.digest}", typed, alias.lines)


def _return_plan(lowering: Lowering, node: n.Each, items: str, source: RowSource | None) -> None:
    batch = lowering.py(lowering.routine.scopes.variables[id(node.step)])
    current = None if source is None else _current_rows(lowering, source)
    step = _part(lowering, node.step, "step", [batch], DROP, current)
    plan = [str(node.size), string(node.loop.name), items, step]
    if node.rest is not None:
        plan.append(_part(lowering, node.rest, "rest", [], RETURN))
    lowering.out.add(f"return {lowering.use('ops')}.in_steps({', '.join(plan)})")


def _current_rows(lowering: Lowering, source: RowSource) -> tuple[str, bool]:
    """Emit a function that reads a batch of rows again and filters them.

    Return its name, and whether it is a coroutine.
    """
    shared = lowering.routines.shares(*source.slot)
    tests = (*stage.args[1:] for stage in source.filters)
    waits = shared or any(lowering.effects.of(lowering.routine, test).waits for test in tests)
    waits |= any(
        lowering.effects.single_builtin(lowering.routine, target, stage.name, stage.args)
        for stage in source.filters
        if isinstance(target := lowering.routines.call(lowering.routine, stage), BuiltinCall)
    )
    name, rows = lowering.temp("current"), lowering.temp("batch")
    head = f"{'async def' if waits else 'def'} {name}({rows}: {lowering.use('Value')}) -> Value:"
    method = ("keys" if source.keys else "values") + ("_async" if shared else "")
    with lowering.out.suite(head):
        selected = lowering.awaited(f"{_slot_rows(lowering, source)}.{method}({rows})", shared)
        for stage in source.filters:
            lowering.out.add(f"{rows} = {selected.text}")
            lowering.substitutes[id(stage.args[0])] = PyExpr(rows, k.LIST, pure=True)
            selected = lowering.located(lowering.call_of(stage), stage.site)
            del lowering.substitutes[id(stage.args[0])]
        lowering.out.add(f"return {selected.text}")
    return name, waits


def _part(
    lowering: Lowering,
    node: n.Lambda,
    hint: str,
    params: list[str],
    dest: Dest,
    current: tuple[str, bool] | None = None,
) -> str:
    """Emit part of the handler as a nested function that can be rerun, and return its name.

    `current` is the result of `_current_rows`, through which a step passes its batch.
    """
    inner = lowering.routine.scopes.functions[id(node)]
    waits = lowering.effects.of(lowering.routine, node.body).waits or bool(current and current[1])
    defaults = [d.replace("=", ": Value = ", 1) for d in captured_defaults(lowering, inner)]
    typed = [*(f"{param}: Value" for param in params), *defaults]
    name = lowering.temp(hint)
    outer, lowering.function = lowering.function, inner
    lowering.use("Value")
    head = f"{'async def' if waits else 'def'} {name}({', '.join(typed)})"
    with lowering.out.suite(f"{head} -> {'None' if dest is DROP else 'Value'}:"):
        if current is not None:
            batch = lowering.awaited(f"{current[0]}({params[0]})", current[1])
            lowering.out.add(f"{params[0]} = {batch.text}")
        lowering.begin()
        lambda_body(lowering, node.body, dest)
    lowering.function = outer
    return name
