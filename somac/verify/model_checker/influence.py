"""Finds the properties that an edit of some cells can break."""

from collections.abc import Collection, Iterable

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, sections
from ...frontend.source import Source
from ...resolve.access.policies import policies_of
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import job_targets


def users_of(program: Program, sources: Collection[Source]) -> set[Source]:
    """Return the other files that use a constant or a type of some files, directly or not."""
    uses = [
        (use.span.source, use.declaration.span.source)
        for use in program.imports.references
        if not (isinstance(use.declaration, n.Cell) and use.declaration.kind == "cell")
    ]
    reached = set(sources)
    while added := {user for user, owner in uses if owner in reached} - reached:
        reached |= added
    return reached.difference(sources)


class Influence:
    """The code that depends on some cells. Each `spread` follows their data through one write."""

    def __init__(self, program: Program, cells: Collection[str]) -> None:
        self._program = program
        self._graph = call_graph(program)
        self._effects = effects_of(program)
        self._bodies: dict[int, Body] = {}
        self._run: set[int] = set()  # the bodies whose writes have been followed
        self._add(body for body in self._graph.bodies if body.cell.name in cells)

    def reaches(self, node: n.DataRule | n.Policy) -> bool:
        """Return whether a condition depends on the code so far, or a policy applies to it."""
        if isinstance(node, n.DataRule):
            return id(node.value) in self._bodies
        policy = next((x for x in policies_of(self._program) if x.node is node), None)
        if policy is None:  # `check` reports it
            return False
        users = (operation.body for operation in self._effects.on_slot(policy.slot))
        return id(policy.body.root) in self._bodies or any(id(x.root) in self._run for x in users)

    def cells_of_machines(self) -> set[str]:
        """Return the cells whose state machines the code so far may advance or guard."""
        writes = self._effects.in_bodies(self._with_callees(), Effect.WRITE_STATE)
        guards = (body for body in self._bodies.values() if body.kind in ("guard", "effect"))
        bodies = (*guards, *(write.body for write in writes))
        return {*self._machines_of(body) for body in bodies}

    def _machines_of(self, body: Body) -> set[str]:
        """Return the cell of a body if that has a state machine, or else all cells that do."""
        if sections(body.cell, n.Machine):
            return {body.cell.name}
        return {cell.name for cell in self._program.all_cells if sections(cell, n.Machine)}

    def _with_callees(self) -> list[Body]:
        graph, jobs = self._graph, job_targets(self._program)
        return graph.reachable(self._bodies.values(), lambda x: graph.callees(x) + jobs[id(x.root)])

    def spread(self) -> bool:
        """Add the readers of what the code so far may write. Return whether there are new ones."""
        graph, effects = self._graph, self._effects
        run = self._with_callees()
        self._run = {id(body.root) for body in run if body.kind != "rule"}
        slots = {id(x.slot[1]) for x in effects.in_bodies(run, Effect.WRITE_SLOT) if x.slot}
        reads = effects.in_bodies(graph.bodies, Effect.READ_SLOT)
        dependent = [read for read in reads if read.slot and id(read.slot[1]) in slots]
        machines = self.cells_of_machines()
        uses = effects.in_bodies(graph.bodies, Effect.STATE)
        dependent += (use for use in uses if machines & self._machines_of(use.body))
        for policy in policies_of(self._program):
            if id(policy.body.root) in self._bodies:
                dependent += effects.on_slot(policy.slot)
        known = len(self._bodies)
        self._add(operation.body for operation in dependent)
        return len(self._bodies) > known

    def _add(self, bodies: Iterable[Body]) -> None:
        # A helper that writes nothing can still decide what its callers write.
        callers = self._graph.reaching(bodies)
        self._bodies |= {id(body.root): body for body in callers if body.cell.kind == "cell"}
