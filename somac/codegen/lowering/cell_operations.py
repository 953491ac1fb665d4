"""Lowers the builtins that are methods of the cell.

transition(id, "paid")  →       self.transition(id_, "paid")
next_id()               →       self.next_id()
"""

from ...analyses.id_flow import backfill_id_targets
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import PROGRESS
from ...resolve.stored.stored_names import stored_names
from ..analysis import kinds as k
from ..python.literals import literal, string
from ..python.py_expr import (
    PyExpr,
)
from .signals import with_audience
from .state import Lowering

ARGUMENT_COUNTS = {
    "transition": (2, "transition(id, target_state) requires 2 args"),
    "get_status": (1, "get_status(id) requires 1 arg"),
    "valid_transitions": (1, "valid_transitions(id) requires 1 arg"),
    "forget": (1, ""),
    "next_id": (0, ""),
    "job_status": (1, "job_status(key) requires 1 arg"),
    "publish": (2, "publish(stream_name, data) requires 2 args"),
    "progress": (2, ""),
    "sse_progress": (1, ""),
    "delegate": (2, "delegate(cell_name, signal_name, ...args) requires at least 2 args"),
}


def backfill_id(lowering: Lowering, call: n.Call) -> PyExpr:
    """Lower a `next_id()` of a backfill, whose counter is that of the slot which gets the id."""
    keyed, holders = backfill_id_targets(lowering.routines.program, call)
    slots = f"keyed={literal(keyed)}, holders={literal(holders)}"
    return PyExpr(f"self.soma_running_backfill().next_id({slots})", k.INT)


def context_call(
    lowering: Lowering, name: str, args: tuple[n.Expr, ...], event: n.Node | None = None
) -> PyExpr:
    values, to, _ = with_audience(lowering, event, name, args)
    needed, message = ARGUMENT_COUNTS[name]
    if len(values) < needed:
        return lowering.after(values, lowering.type_error(message))
    machine = None
    if name in ("get_status", "valid_transitions", "forget"):
        machine = lowering.routines.resolution.named_machine(lowering.routine.cell, args)
        needed += machine is not None
    retained = values if name == "delegate" else values[:needed]
    waits = lowering.effects.context(lowering.routine, name, args)[0]
    listed = ", ".join(v.text for v in retained) + to
    if isinstance(event, n.Call) and event.machine:
        listed += f", {string(event.machine)}"
    kinds = {"valid_transitions": k.LIST, "next_id": k.INT}
    owner = lowering.cell_object(machine.name if machine else None)
    method = f"{owner}.{name}{'_async' if waits else ''}"
    if name == "next_id" and lowering.routine.source.handler is not None:
        names = stored_names(lowering.routines.program)
        home = names.counter(lowering.routine.source)
        listed = "" if home == names.path(lowering.routine.cell) else string(home)
    if name in PROGRESS:  # the prefix leaves these names to the program's handlers
        method = f"{lowering.cell_path(lowering.routine.cell)}.soma_{name}"
    elif name in ("job_status", "forget"):
        method = f"{owner}.soma_{name}{'_async' if waits else ''}"
    if name == "get_status":
        ex = lowering.status_call(owner, listed, waits)
    else:
        ex = lowering.awaited(f"{method}({listed})", waits, kinds.get(name, k.ANY))
    if name in ("publish", "progress"):
        ex = PyExpr(ex.text, k.UNIT)
    return lowering.before(ex, values[needed:], name) if len(retained) < len(values) else ex


def run_operation(lowering: Lowering, node: n.Call) -> PyExpr:
    """Lower one of the `RUN_OPERATIONS` of a workflow."""
    waits = lowering.effects.single(lowering.routine, node).waits
    args = [string(node.machine), string(node.name.split()[1])]
    args += (value.text for value in lowering.operands(node.args))
    method = "soma_run_async" if waits else "soma_run"
    return lowering.awaited(f"self.{method}({', '.join(args)})", waits)._replace(static="Value")
