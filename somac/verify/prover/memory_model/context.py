"""What all executions of one program share."""

from collections.abc import Iterator, Sequence

from ....frontend.catalogue.builtins import Effect
from ....frontend.program import Program
from ....manifest import Manifest
from ....resolve import resolve
from ....resolve.code.bodies import Body
from ....resolve.code.callgraph import call_graph
from ....resolve.code.effects import effects_of
from ....resolve.code.jobs import job_calls
from ..budget import EvaluationCount
from .tables import RowTypes, Table, Tables


class Context:
    """A program with its resolution, its tables and their types."""

    def __init__(self, program: Program, manifest: Manifest) -> None:
        self.program = program
        self.resolution = resolve(program)
        self.graph = call_graph(program)
        self.jobs = [
            call
            for call in job_calls(program)
            if call.callee and not call.cancels and call.caller.cell.kind != "test"
        ]
        self.tables = Tables(program, (call.callee for call in self.jobs if call.callee))
        self.types = RowTypes(self.tables)
        self.evaluations = EvaluationCount()
        self.unit_variants = [
            name for name, info in program.variants.items() if info.decl.shape == "unit"
        ]

    def may_write(self, bodies: Sequence[Body] | None) -> list[Table]:
        """Return the tables that these bodies, or any code, may write directly or indirectly."""
        if bodies is None:
            return list(self.tables)
        found = {*self._writes(body) for body in self.graph.reachable(bodies)}
        return [table for table in self.tables if table in found]

    def written_slots(self, bodies: Sequence[Body]) -> set[int]:
        """Return the ids of the slots that these bodies or their callees write by name."""
        effects, reached = effects_of(self.program), self.graph.reachable(bodies)
        live = (body for body in reached if body.cell.kind != "test")
        return {
            id(x.slot[1]) for body in live for x in effects.own(body, Effect.WRITE_SLOT) if x.slot
        }

    def _writes(self, body: Body) -> Iterator[Table]:
        for one in effects_of(self.program).own(body):
            if one.slot is not None and one.effects & Effect.WRITE_SLOT:
                yield from (self.tables.of(kind, one.slot[1]) for kind in ("slot", "log"))
                yield from self.tables.following(self.tables.of("slot", one.slot[1]))
            elif one.effects & (Effect.WRITE_DATA | Effect.NEXT_ID):
                yield from (table for table in self.tables if table.kind not in ("slot", "log"))
            elif one.effects & Effect.INDIRECT_CALL:
                yield from self.tables  # A lambda from elsewhere may do anything.
