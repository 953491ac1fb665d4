"""What all executions of one program share."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from ..codegen.reserved_keys import slots_without_reserved_keys
from ..frontend import nodes as n
from ..frontend.program import Program
from ..frontend.slot_operations import WRITES
from ..manifest import Manifest
from ..resolve import CallGraph, resolve
from ..resolve.bodies import Body
from ..resolve.call_syntax import calls
from ..resolve.jobs import job_calls
from ..resolve.name_resolution import HandlerCall
from .tables import RowTypes, Table, Tables

_CHANGE_STATES = frozenset({"transition", "forget", "next_id"})


class Context:
    """A program with its resolution, its tables and their types."""

    def __init__(self, program: Program, manifest: Manifest) -> None:
        self.program = program
        self.fully_listed = slots_without_reserved_keys(program, manifest)
        self.resolution = resolve(program)
        self.graph = CallGraph(program)
        self.jobs = [
            call
            for call in job_calls(program)
            if call.callee and not call.cancels and call.caller.cell.kind != "test"
        ]
        self.tables = Tables(program, (call.callee for call in self.jobs if call.callee))
        self.types = RowTypes()
        self.unit_variants = [
            name for name, info in program.variants.items() if info.decl.shape == "unit"
        ]

    def may_write(self, bodies: Sequence[Body] | None) -> list[Table]:
        """Return the tables that these bodies, or any code, may write directly or indirectly."""
        if bodies is None:
            return list(self.tables)
        found = {table for body in self.reachable(bodies) for table in self._writes(body)}
        return [table for table in self.tables if table in found]

    def reachable(self, bodies: Sequence[Body]) -> list[Body]:
        """Return these bodies and those that they may run within their transaction."""
        reached, seen = list(bodies), {id(body.root) for body in bodies}
        for body in reached:  # The list grows during iteration.
            for edge in self.graph.steps(body):
                if id(edge.callee.root) not in seen:
                    seen.add(id(edge.callee.root))
                    reached.append(edge.callee)
        return reached

    def _writes(self, body: Body) -> Iterator[Table]:
        resolution, nodes = self.resolution, self.resolution.nodes(body)
        internal = [table for table in self.tables if table.kind not in ("slot", "log")]
        for node in nodes:
            if isinstance(node, n.Later):
                yield from internal
            is_write = isinstance(node, n.Method | n.Field) and node.name in WRITES
            if is_write and (slot := resolution.slot(body, getattr(node, "target", node))):
                yield from (self.tables.of("slot", slot[1]), self.tables.of("log", slot[1]))
        for name, args, node in calls(nodes):
            is_handler = isinstance(resolution.call(body, node, name, args), HandlerCall)
            if name in _CHANGE_STATES:
                yield from internal
            elif (
                name != "delegate"
                and not is_handler
                and resolution.runs_code(body, node, name, args)
            ):
                yield from self.tables  # A lambda from elsewhere may do anything.
