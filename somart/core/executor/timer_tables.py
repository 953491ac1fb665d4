"""The tables in which timers keep their state. They must exist before the store is opened."""

from ..base.timer_ticks import RUNS, TICKS, due_table
from ..model.slot_properties import SlotRules, rules_of
lazy from ..txn.cell import Cell
lazy from .operator_actions import OperatedHost


def create_timer_tables(app: OperatedHost, cell: Cell) -> None:
    """Create the tables that `somart.core.jobs` later looks up by name."""
    for name, rules in timer_tables(app, cell).items():
        app.engine.table(name, rules)


def timer_tables(app: OperatedHost, cell: Cell) -> dict[str, SlotRules]:
    """Return the names and rules of the tables that a cell's timers need."""
    # The store decides whether a cell's tables are strong: on PostgreSQL they all are.
    strong = app.engine.fences and app.operator_actions.tables[cell].strong
    # A run holds values of the cell's slots.
    slots = (slot for slot in cell.soma_slots.values() if slot.shared or not strong)
    encrypted = any(rules_of(slot.props).encrypted for slot in slots)
    found = {cell.soma_path + RUNS: SlotRules(persistent=app.persistent, encrypted=encrypted)}
    if strong:
        found[cell.soma_path + TICKS] = SlotRules(persistent=True)
    elif app.is_persistent(cell) and any(info.kind == "every" for info in cell.soma_timers):
        found[due_table(cell.soma_path)] = SlotRules(persistent=True)
    return found


def runs_table(app: OperatedHost, cell: Cell) -> str:
    """Return the name of the table that holds the progress of a cell's `each` loops.

    An `eventual` or `causal` cell uses its table of due times if it can, and otherwise a table that
    stays on the node.
    """
    tables, own, due = timer_tables(app, cell), cell.soma_path + RUNS, due_table(cell.soma_path)
    scale = type(cell).soma_scale
    is_convergent = scale is not None and scale.consistency != "strong"
    return due if is_convergent and due in tables and not tables[own].encrypted else own
