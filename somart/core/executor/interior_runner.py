"""`soma run` for programs with `interior` or `runtime` sections: state dump and signal log."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from typing import TextIO

from ..context.call_context import PYTHON, SYSTEM, Identity, call_scope
from ..errors import no_handler
from ..model.program_spec import RuntimeConnect, RuntimeEmit, RuntimeStart
from ..txn.cell import Cell, Handler
from ..txn.program import ProgramSpec
from ..txn.slots.async_slot import SharedSlot
from ..txn.slots.slot import Slot
from ..values import Value
from ..values.file_references import described_text
from .app import App

RULE = "---\n"


def run_interior(app: App, args: Sequence[Value], out: TextIO, err: TextIO) -> None:
    """Print the state of all live cells, execute the first `runtime`, then call a child.

    The child handler is called only if there are arguments, and its result is printed. Propagates
    SomaError from the handlers.
    """
    live = set(app.spec.live)
    cells = [cell for cell in app.top_level if type(cell) in live]
    err.write("soma runtime v0.1.0\n" + RULE)
    err.flush()
    with app.transaction():
        for cell in cells:
            out.writelines(_dump(cell))
    out.flush()
    err.write(RULE)
    log = _execute(app, next(cell for cell in cells if _has_interior(type(cell))))
    if log:
        err.write(RULE + "signal log:\n" + "".join(f"  {line}\n" for line in log))
        err.flush()
    if args and (first := first_child_handler(app.spec)) is not None:
        out.write(described_text(call_at(app, *first, args)) + "\n")


def first_child_handler(spec: ProgramSpec) -> tuple[str, str] | None:
    """Return the cell path and name of the child handler that gets the arguments of `run`."""
    chosen = next(cell for cell in spec.live if _has_interior(cell))
    handlers = (
        (f"{chosen.soma_name}.{child.soma_name}", name)
        for child in chosen.soma_children
        for name in child.soma_handlers
    )
    return next(handlers, None)


def call_at(
    app: App, path: str, handler: str, args: Sequence[Value], caller: Identity = SYSTEM
) -> Value:
    """Call a handler of the cell at `path`, which may be an interior cell such as "Shop.Till".

    The call is one transaction and is durable on return. All failures raise SomaError.
    """
    above, _, name = path.rpartition(".")
    if not above:
        return app.call(name, handler, args, caller)
    cells = app.top_level
    for step in above.split("."):
        cells = tuple(
            child for cell in cells if cell.soma_name == step for child in cell.soma_interior
        )
    found = next((cell.soma_find(handler) for cell in cells if cell.soma_name == name), None)
    if found is None:
        raise no_handler(handler, path)
    with nullcontext() if caller is SYSTEM else call_scope(path, handler, PYTHON, caller):
        return _call(app, found, args)


def _has_interior(cell: type[Cell]) -> bool:
    return bool(cell.soma_children) or cell.soma_runtime is not None


def _dump(cell: Cell) -> Iterator[str]:
    yield f"cell {cell.soma_name} {{\n"
    yield from _dump_slots(cell, "  ")
    for child in cell.soma_interior:
        yield f"  child {child.soma_name} {{\n"
        yield from _dump_slots(child, "    ")
        yield "  }\n"
    yield "}\n"


def _dump_slots(cell: Cell, indent: str) -> Iterator[str]:
    for decl in cell.soma_slots.values():
        bound: Slot | SharedSlot = getattr(cell, decl.attribute)
        slot = bound if isinstance(bound, Slot) else bound.local
        yield f"{indent}{slot.name} [{slot.backend()}]: {slot.len()} entries\n"


def _execute(app: App, cell: Cell) -> list[str]:
    log: list[str] = []
    for entry in cell.soma_runtime or ():
        if isinstance(entry, RuntimeConnect):
            log.append(f"wired: {entry.cell}.{entry.signal} -> {entry.target}")
        elif isinstance(entry, RuntimeStart):
            log.append(f"starting child: {entry.cell}")
        else:
            log += _signal(app, cell, entry)
    return log


def _signal(app: App, cell: Cell, entry: RuntimeEmit) -> list[str]:
    """Call the handler in each child that has it. Their signals are delivered to their siblings."""
    receivers = [found for child in cell.soma_interior if (found := child.soma_find(entry.name))]
    awaiters = sum(entry.name in child.soma_awaits for child in cell.soma_interior)
    app.signal_log = [(entry.name, len(receivers), awaiters)]
    try:
        for found in receivers:
            _call(app, found, entry.args)
        return [f"signal {s} -> {h} handler(s), {a} awaiter(s)" for s, h, a in app.signal_log]
    finally:
        app.signal_log = None


def _call(app: App, found: Handler, args: Sequence[Value]) -> Value:
    info, method = found
    info.check_count(len(args))
    return app.run_sync(method, args)
