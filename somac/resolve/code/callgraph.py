"""The static call graph between the bodies of a program.

Handlers call each other by name, by `delegate` and by `emit`. There are also implicit calls:
`transition` runs the guards and effects of the transitions that it may take, and a write to a slot
runs the invariants of its memory block.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from somart.core.base.graphs import strongly_connected_components
from somart.core.base.lazy_dataclass import Frozen

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.slot_operations import WRITES
from ...frontend.declarations.foreign_keys import cascades_from
from ...frontend.program import Program, per_program, sections, tracked
from .bodies import Body
from .call_syntax import literal_string
from .name_resolution import BuiltinCall, HandlerCall, resolve


class CallEdge(Frozen):
    """A call from `caller` to `callee` at `node`.

    `kind` is "call", "delegate", "emit", "transition" or "invariant". The last two have no `args`.
    A `computed` edge leads to one of the candidates of a `delegate` whose target is not a literal.
    """

    caller: Body
    callee: Body
    node: n.Node
    kind: str
    args: tuple[n.Node, ...] = ()
    computed: bool = False


@per_program
def call_graph(program: Program) -> CallGraph:
    """Return the program's call graph."""
    return CallGraph(program)


class CallGraph:
    """The call graph of one program."""

    def __init__(self, program: Program) -> None:
        self.program, self.analyses = program, program.analyses
        self.resolution = resolve(program)
        self._by_root = {id(body.root): body for body in self.resolution.bodies()}

    @property
    def bodies(self) -> tuple[Body, ...]:
        """All bodies, cell by cell."""
        return tuple(self._by_root.values())

    @tracked
    def steps(self, body: Body) -> tuple[CallEdge, ...]:
        """Return the edges to everything that `body` may call directly."""
        return tuple(*self.edges_at(body, node) for node in self.resolution.nodes(body))

    def callees(self, body: Body) -> list[Body]:
        """Return the bodies that `body` may call directly."""
        return [edge.callee for edge in self.steps(body)]

    def named_callees(self, body: Body) -> list[Body]:
        """Return the callees without the candidates of a computed `delegate`, for warnings."""
        return [edge.callee for edge in self.steps(body) if not edge.computed]

    @tracked
    def callers(self, body: Body) -> Sequence[CallEdge]:
        """Return the edges that lead to `body`."""
        return self._incoming().get(id(body.root), ())

    @per_program
    def _incoming(self) -> dict[int, list[CallEdge]]:
        found: dict[int, list[CallEdge]] = {}
        for body in self.bodies:
            for edge in self.steps(body):
                found.setdefault(id(edge.callee.root), []).append(edge)
        return found

    def reachable(
        self, bodies: Iterable[Body], successors: Callable[[Body], Iterable[Body]] | None = None
    ) -> list[Body]:
        """Return `bodies` and their transitive `successors`, by default callees, nearest first."""
        found: dict[int, Body] = {}
        queue = list(bodies)
        for body in queue:  # grows during iteration
            if id(body.root) not in found:
                found[id(body.root)] = body
                queue += (successors or self.callees)(body)
        return list(found.values())

    def reaching(self, bodies: Iterable[Body]) -> list[Body]:
        """Return `bodies` and all that may run one of them, nearest first."""
        return self.reachable(bodies, lambda body: (edge.caller for edge in self.callers(body)))

    def paths_from(self, start: Body) -> Iterator[tuple[Body, CallEdge | None]]:
        """Yield the bodies reachable from `start`, each with the first edge of a shortest path."""
        first: dict[int, CallEdge | None] = {id(start.root): None}
        for body in self.reachable([start]):
            yield body, first[id(body.root)]
            for edge in self.steps(body):
                first.setdefault(id(edge.callee.root), first[id(body.root)] or edge)

    @per_program
    def components(self) -> list[list[Body]]:
        """Return the groups of mutually recursive bodies, callees first."""
        bodies = self.bodies
        number = {root: at for at, root in enumerate(self._by_root)}
        successors = [[number[id(one.root)] for one in self.callees(body)] for body in bodies]
        found = strongly_connected_components(successors, [True] * len(bodies))
        return [[bodies[at] for at in component] for component in found]

    @per_program
    def recursive(self) -> set[int]:
        """Return the ids of the roots of the bodies that may call themselves."""
        return {
            id(body.root)
            for group in self.components()
            for body in group
            if len(group) > 1 or any(one.root is body.root for one in self.callees(body))
        }

    def edges_at(self, body: Body, node: n.Node) -> Iterator[CallEdge]:
        """Yield the edges that start at `node`, excluding those of its descendants."""
        if isinstance(node, n.Call):
            yield from self._called(body, node)
        elif isinstance(node, n.Emit):
            for callee in self.resolution.receivers(body.cell, node.name):
                yield CallEdge(body, callee, node, "emit", node.args)
        elif isinstance(node, n.Method) and node.name in WRITES:
            for rule in self._invariants(body, node):
                yield CallEdge(body, self._by_root[id(rule)], node, "invariant")

    def returns(self, body: Body, part: n.Node) -> bool:
        """Return whether `part` may call `body` again, directly or indirectly."""
        callees = (edge.callee for node in walk(part) for edge in self.edges_at(body, node))
        return any(one.root is body.root for one in self.reachable(callees))

    def _called(self, body: Body, node: n.Call) -> Iterator[CallEdge]:
        target, name, args = self.resolution.call(body, node), node.name, node.args
        if isinstance(target, HandlerCall):
            yield CallEdge(body, target.body, node, "call", args)
        elif isinstance(target, BuiltinCall):
            given = args[2:] if name == "delegate" else ()
            computed = name == "delegate" and None in map(literal_string, args[:2])
            for callee in self.run_by_builtin(body, name, args):
                yield CallEdge(body, callee, node, name, given, computed)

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
            for transition in machine.transitions:
                if state in (None, transition.target):
                    yield from (
                        part for part in (transition.guard, transition.effect) if part is not None
                    )

    def _invariants(self, body: Body, write: n.Method) -> Iterator[n.Node]:
        """Yield the invariants that a write to a slot checks, also where it cascades."""
        if (found := self.resolution.slot(body, write.target)) is None:
            return
        is_deletion = write.name == "delete"
        cascades = cascades_from(self.program, found[1]) if is_deletion else ()
        for cell, written in (found, *((one.cell, one.slot) for one in cascades)):
            for memory in sections(cell, n.Memory):
                if any(slot is written for slot in memory.slots):
                    yield from memory.invariants


def machines_with(machines: Sequence[n.Machine], state: str) -> tuple[n.Machine, ...]:
    """Return the machine that a transition to `state` acts on, as a tuple.

    This is the first machine that has the state, or else the first machine.
    """
    having = (m for m in machines if state == m.initial or _names(m, state))
    return tuple(machines[:1]) if (found := next(having, None)) is None else (found,)


def _names(machine: n.Machine, state: str) -> bool:
    return any(
        state in (transition.source, transition.target) for transition in machine.transitions
    )
