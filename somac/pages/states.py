"""The state of a machine or a workflow with `rows(slot)`, as a column and as a filter."""

from collections.abc import Collection, Iterator

from somart.core.model.workflow_spec import DONE, FAILED, NEW

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.expansion.wire_notes import label_of
from ..frontend.program import sections, slots_of
from ..resolve.access.policies import ROWS
from ..workflows import syntax as s
from .cell_pages import CellPages
from .syntax import VIEW, builtin, items, keyword_span, texts


class StateField:
    """The state that a `machine` of `cell` has for each row."""

    def __init__(self, pages: CellPages, cell: n.Cell, machine: n.Machine | n.Workflow) -> None:
        self._pages, self._cell, self._machine = pages, cell, machine
        self._states = list(dict.fromkeys(_states_of(machine)))
        self._labels = [label_of(n.Param(state, s.ANY)) for state in self._states]

    def of(self, key: n.Expr) -> n.Call:
        """Return the state of the row with a key. Only the machine's own cell can read it."""
        pages, name = self._pages, self._machine.name
        if (reader := pages.shared.get((self._cell.name, name))) is None:
            body = s.block([s.do(builtin("get_status", "_key", s.text(name)))])
            slot = slot_of_states(self._cell, self._machine)
            assert slot is not None
            key_type = s.plain(slot.type.args[0])
            handler = n.Handler(f"_{name}_of", (n.Param("_key", key_type),), (), body, s.STRING)
            reader = pages.output.add_handler(self._cell, handler, keyword_span(self._machine))
            pages.shared[self._cell.name, name] = reader
        return s.call(f"{self._cell.name}.{reader}", key)

    def badge(self, state: n.Expr) -> n.Expr:
        position = builtin("index_of", texts(self._states), state)
        label = s.method(texts(self._labels), n.INDEX, "_position")
        drawn = self._pages.draw("badge", label, "_position")
        return n.Match(position, (n.Arm((n.Binding("_position"),), None, drawn),))

    def control(self, field: n.Expr) -> n.Expr:
        """Return the dropdown for the `FormField` of a String."""
        choices = items(
            s.map_of({"value": s.text(state), "label": builtin("translate", s.text(label), VIEW)})
            for state, label in zip(self._states, self._labels, strict=True)
        )
        select = n.Update((field, s.text("kind"), s.text("select"), s.text("choices"), choices))
        return self._pages.draw("control", select)


def state_fields(pages: CellPages, holders: Collection[n.Slot]) -> dict[str, StateField]:
    """Return the states that belong to the rows of some slots, by the names of their machines."""
    fields = {}
    for cell in pages.program.live:
        machines: list[n.Machine | n.Workflow] = [*sections(cell, n.Machine)]
        for machine in (*machines, *sections(cell, n.Workflow)):
            slot = slot_of_states(cell, machine)
            if any(slot is holder for holder in holders):
                fields[machine.name] = StateField(pages, cell, machine)
    return fields


def slot_of_states(cell: n.Cell, machine: n.Machine | n.Workflow) -> n.Slot | None:
    """Return the slot that a machine names in `rows(slot)`."""
    names = (name for note in machine.properties if note.name == ROWS for name in note.args)
    return slots_of(cell).get(next((name.value for name in names if isinstance(name, n.Str)), ""))


def _states_of(machine: n.Machine | n.Workflow) -> Iterator[str]:
    if isinstance(machine, n.Machine):
        yield machine.initial
        ends = (*(move.source, move.target) for move in machine.transitions)
        yield from (state for state in ends if state != "*")
        return
    nodes = list(walk(machine.body))
    yield NEW
    yield from (node.name for node in nodes if isinstance(node, n.Step))
    yield from (node.state for node in nodes if isinstance(node, n.End) and node.state)
    yield from (DONE, FAILED)
