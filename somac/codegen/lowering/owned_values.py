"""Lowers the updates and type checks of the variables that a region has to itself.

                                    _xs_writer = std.CopyOnWrite()
for x in ys {                       for x in ys:
    xs = [...xs, x]         →           xs = _xs_writer.add(xs, [x])
    xs = _add(xs, x)                    xs = self.soma_in_place_0__add(_xs_writer, xs, x)
}

See `analysis/ownership.py`.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...resolve.code.scopes import Var
from ..analysis import kinds as k
from ..analysis.ownership import Check, Ownership
from ..python.py_expr import PyExpr, argument_list
from .state import Lowering


@contextmanager
def owning(lowering: Lowering, region: n.For | n.While | n.Call) -> Iterator[None]:
    """Give a `CopyOnWrite` to each variable that needs one in a region, and has none yet."""
    outer = lowering.writers
    lowering.writers = dict(outer)
    if _may_have_writers(lowering, region):
        owned = {*ownership.holders for ownership in outer}
        for ownership in lowering.ownership.of_region(region, owned):
            if not _is_fresh(lowering, ownership, region):
                name = lowering.temp(f"{lowering.py(ownership.var).strip('_')}_writer")
                lowering.writers[ownership] = name
                lowering.out.add(f"{name} = {lowering.use('std')}.CopyOnWrite()")
    yield
    lowering.writers = outer


def undone_on_failure(
    lowering: Lowering, node: n.Assign, var: Var | None
) -> AbstractContextManager[object]:
    """Return the block for an assignment, if the code after a `try` must not see a part of it."""
    for ownership, writer in lowering.writers.items():
        is_update = ownership.var is var and any(id(x) in ownership.updates for x in walk(node))
        if is_update and lowering.ownership.outlives_failure(ownership.var, node):
            return lowering.out.suite(f"with {writer}:")
    return nullcontext()


def rehearsal_writers(lowering: Lowering) -> list[str]:
    """Return the statements that give a rehearsal its own writers."""
    return [f"{x} = {lowering.use('std')}.RehearsalWriter()" for x in lowering.writers.values()]


def _may_have_writers(lowering: Lowering, region: n.Node) -> bool:
    """Key methods, inlined helpers and conditions are expressions, which cannot create one."""
    if lowering.host is not lowering or lowering.key_methods.is_lowering:
        return False
    is_block = not isinstance(region, n.Call) or (
        isinstance(function := region.args[-1], n.Lambda) and isinstance(function.body, n.Block)
    )
    is_in_method = lowering.function is lowering.routine.scopes.function
    return is_block or (is_in_method and lowering.routine.handler is not None)


def _is_fresh(lowering: Lowering, ownership: Ownership, region: n.Node) -> bool:
    """Return whether `escape_analysis.py` allows all updates in place, without a first copy."""
    if ownership.checks or lowering.variable_kind(ownership.var) not in (k.LIST, k.MAP):
        return False
    resolution, source = lowering.routines.resolution, lowering.routine.source
    assignments = (node for node in walk(region) if isinstance(node, n.Assign))
    in_place = (x for x in assignments if resolution.update(source, x) and lowering.fresh.allows(x))
    return ownership.updates.keys() <= {id(assignment.value) for assignment in in_place}


def update(lowering: Lowering, node: n.Node) -> PyExpr | None:
    """Lower an update by a `CopyOnWrite`, or return None if there is none."""
    if (found := _writer_of(lowering, node)) is None:
        return None
    writer, how = found
    if isinstance(node, n.Assign):
        var = lowering.routine.scopes.variables[id(node)]
        values = [PyExpr(lowering.py(var)), lowering.expr(node.value)]
    elif isinstance(node, n.Binary):
        values = lowering.operands((node.left, node.right))
    else:
        assert isinstance(node, n.Call)
        values = lowering.operands(node.args)
    if isinstance(how, Ownership):
        call = lowering.in_place_call(how, f"{writer}, {argument_list(values)}")
        return call._replace(static="Value")
    return PyExpr(f"{writer}.{how}({argument_list(values)})", static="Value")


def _writer_of(lowering: Lowering, node: n.Node) -> tuple[str, str | Ownership] | None:
    """Return the `CopyOnWrite` of an update, and its method or the helper that it is passed to."""
    if lowering.key_methods.is_lowering:
        return None
    for ownership, writer in lowering.writers.items():
        if id(node) in ownership.updates:
            return writer, ownership.updates[id(node)]
    # A recursion is a region too. Its first call makes the copies, and the deeper ones share them.
    may_recur = lowering.first_recursion and lowering.host is lowering
    if may_recur and isinstance(node, n.Call) and (helper := lowering.ownership.of_recursion(node)):
        return f"{lowering.use('std')}.CopyOnWrite()", helper
    return None


def writers_in(lowering: Lowering, root: n.Node) -> Iterator[str]:
    """Yield the name of each existing `CopyOnWrite` that some code uses."""
    for ownership, name in lowering.writers.items():
        if any(
            id(node) in ownership.updates or id(node) in ownership.checks for node in walk(root)
        ):
            yield name


def partial_check(lowering: Lowering, node: n.Node) -> tuple[str, Check] | None:
    """Return the `CopyOnWrite` that knows which items of a node's value are checked, if any."""
    for ownership, writer in lowering.writers.items():
        if id(node) in ownership.checks and not lowering.key_methods.is_lowering:
            return writer, ownership.checks[id(node)]
    return None
