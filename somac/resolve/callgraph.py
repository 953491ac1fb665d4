"""The static call graph between the bodies of a program.

Handlers call each other by name, by `delegate` and by `emit`. There are also implicit calls:
`transition` runs the guards and effects of the transitions that it may take, and a write to a slot
runs the invariants of its memory block.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ..frontend import nodes as n
from ..frontend.ast_walk import walk
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import Program, sections
from ..frontend.slot_operations import WRITES
from .bodies import Body, all_bodies
from .call_syntax import pipe_parts
from .name_resolution import BuiltinCall, HandlerCall, resolve


class CallEdge(Frozen):
    """A call from `caller` to `callee` at `node`.

    `way` is "call", "delegate", "emit", "transition" or "invariant". The last two have no `args`.
    """

    caller: Body
    callee: Body
    node: n.Node
    way: str
    args: tuple[n.Node, ...] = ()


class CallGraph:
    """The call graph of one program."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.resolution = resolve(program)
        self._by_root: dict[int, Body] = {}
        for cell in program.all_cells:
            for body in all_bodies(cell):
                self._by_root[id(body.root)] = body
        self._callees: dict[int, tuple[Body, ...]] = {}  # Lazy cache, by id of the body's root.

    @property
    def bodies(self) -> tuple[Body, ...]:
        """All bodies, cell by cell."""
        return tuple(self._by_root.values())

    def steps(self, body: Body) -> Iterator[CallEdge]:
        """Yield the edges to everything that `body` may call directly."""
        for node in self.resolution.nodes(body):
            yield from self.edges_at(body, node)

    def edges_at(self, body: Body, node: n.Node) -> Iterator[CallEdge]:
        """Yield the edges that start at `node`, excluding those of its descendants."""
        if isinstance(node, n.Call):
            if id(node) not in self.resolution.scopes(body).piped:
                yield from self._called(body, node, node.name, node.args)
        elif isinstance(node, n.Pipe):
            if (parts := pipe_parts(node)) is not None:
                yield from self._called(body, *parts)
        elif isinstance(node, n.Emit):
            for callee in self.resolution.receivers(body.cell, node.name):
                yield CallEdge(body, callee, node, "emit", node.args)
        elif isinstance(node, n.Method) and node.name in WRITES:
            for rule in self._invariants(body, node.target):
                yield CallEdge(body, self._by_root[id(rule)], node, "invariant")

    def returns(self, body: Body, part: n.Node) -> bool:
        """Return whether `part` may call `body` again, directly or indirectly."""
        pending = [step.callee for node in walk(part) for step in self.edges_at(body, node)]
        seen = {id(callee.root) for callee in pending}
        while pending:
            current = pending.pop()
            if current.root is body.root:
                return True
            for callee in self._run_by(current):
                if id(callee.root) not in seen:
                    seen.add(id(callee.root))
                    pending.append(callee)
        return False

    def _run_by(self, body: Body) -> tuple[Body, ...]:
        found = self._callees.get(id(body.root))
        if found is None:
            found = self._callees[id(body.root)] = tuple(step.callee for step in self.steps(body))
        return found

    def _called(
        self, body: Body, node: n.Node, name: str, args: tuple[n.Node, ...]
    ) -> Iterator[CallEdge]:
        target = self.resolution.call(body, node, name, args)
        if isinstance(target, HandlerCall):
            yield CallEdge(body, target.body, node, "call", args)
        elif isinstance(target, BuiltinCall):
            given = args[2:] if name == "delegate" else ()
            for callee in self.run_by_builtin(body, name, args):
                yield CallEdge(body, callee, node, name, given)

    def run_by_builtin(self, body: Body, name: str, args: Sequence[n.Node]) -> Iterator[Body]:
        """Yield the bodies that a builtin may run. Only `delegate` and `transition` run any."""
        if name == "delegate":
            yield from self.resolution.delegates(body.cell, args)
        elif name == "transition" and len(args) >= 2:
            yield from (self._by_root[id(part)] for part in self._transition_nodes(body, args[1]))

    def _transition_nodes(self, body: Body, target: n.Node) -> Iterator[n.Node]:
        """Yield the guards and effects of the transitions to `target`, from any state."""
        owner = self.resolution.machine_cell(body.cell)
        machines = sections(owner, n.Machine) if owner is not None else ()
        state = self.resolution.state(body, target)
        if state is not None:
            machines = machines_with(machines, state)
        for machine in machines:
            for arrow in machine.transitions:
                if state in (None, arrow.target):
                    yield from (part for part in (arrow.guard, arrow.effect) if part is not None)

    def _invariants(self, body: Body, target: n.Node) -> Sequence[n.Node]:
        """Return the invariants that are checked on a write to the slot `target`."""
        found = self.resolution.slot(body, target)
        for memory in sections(found[0], n.Memory) if found is not None else ():
            if found is not None and any(slot is found[1] for slot in memory.slots):
                return memory.invariants
        return ()


def machines_with(machines: Sequence[n.Machine], state: str) -> tuple[n.Machine, ...]:
    """Return the machine that a transition to `state` acts on, as a tuple.

    This is the first machine that has the state, or else the first machine.
    """
    having = (m for m in machines if state == m.initial or _names(m, state))
    return tuple(machines[:1]) if (found := next(having, None)) is None else (found,)


def _names(machine: n.Machine, state: str) -> bool:
    return any(state in (arrow.source, arrow.target) for arrow in machine.transitions)
