"""Decides which handlers get straight-line code, and which helpers and policies that needs.

Straight-line code is a second method that never waits, and reads from a
`somart.core.txn.slots.snapshots.Snapshot`. See design/postgres.md.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property

from somart.core.model.read_plan import Terms

from ...frontend import nodes as n
from ...frontend.program import Program
from ...plan.pipelines import Instance, pipelines_of
from ...plan.read_plans import read_plan
from ...plan.read_tracing import READING
from ...resolve.access.policies import policies_at
from ...resolve.code.bodies import Body, handler_bodies
from ...resolve.code.name_resolution import BuiltinCall
from ...typecheck.uses.file_uses import file_uses
from ..naming.routines import Routine, Routines
from .effect_analysis import EffectAnalysis


def straight_line_code(program: Program) -> StraightLineCode:
    """Return the decisions for a program, without generating its code."""
    routines = Routines(program)
    EffectAnalysis(routines)
    return StraightLineCode(routines)


class StraightLineCode:
    """The read plans of a program. The effects of its `routines` must have been analyzed."""

    def __init__(self, routines: Routines) -> None:
        self._routines, self._program = routines, routines.program
        self._code = pipelines_of(routines.program).code

    @cached_property
    def plans(self) -> dict[Routine, Terms | str]:
        """The plan of each handler that clients can call and that reads the database, or why it
        has none.
        """
        bodies = (body for cell in self._program.live for body in handler_bodies(cell))
        outer = (body for body in bodies if id(body.root) not in self._routines.inner)
        plans = ((body, read_plan(self._program, body)) for body in outer if body.handler)
        return {self._routines.of(body.root): plan for body, plan in plans if plan}

    @cached_property
    def handlers(self) -> set[Routine]:
        """The handlers whose calls start in straight-line code."""
        planned = (routine for routine, plan in self.plans.items() if not isinstance(plan, str))
        return {routine for routine in planned if routine.is_async and not self.obstacle(routine)}

    @cached_property
    def instances(self) -> set[Instance]:
        """The handlers, helpers and policies that have straight-line code, and their copies."""
        reached = {helper for handler in self.handlers for helper in self._reached(handler)}
        originals = (pipelines_of(self._program).of(routine.source) for routine in reached)
        instances = (instance for original in originals for instance in original.with_copies())
        return {x for x in instances if self._routines.of(x.body.root).is_async}

    def obstacle(self, handler: Routine) -> str:
        """Return why a handler with a read plan has no straight-line code, or ""."""
        for routine in self._reached(handler):
            name = "it" if routine is handler else f"'{routine.name}'"
            if any(isinstance(node, n.PythonCall) for node in routine.nodes):
                return f"{name} is a Python function"
            if builtin := next(self._waiting_builtins(routine), ""):
                return f"{name} waits for `{builtin}`"
            if not file_uses(self._program).waiting_reads.isdisjoint(map(id, routine.nodes)):
                return f"{name} waits for a file"
            if routine.is_async and id(routine.body) in self._code.recursive:
                return f"{name} reads recursively"
        return ""

    def _reached(self, handler: Routine) -> list[Routine]:
        def successors(body: Body) -> Iterator[Body]:
            yield from self._code.graph.callees(body)
            for read in self._code.effects.own(body, READING):
                yield from (policy.body for policy in policies_at(self._program, read))

        bodies = self._code.graph.reachable([handler.source], successors)
        return [self._routines.of(body.root) for body in bodies]

    def _waiting_builtins(self, routine: Routine) -> Iterator[str]:
        for call in (node for node in routine.nodes if isinstance(node, n.Call)):
            target = self._routines.call(routine, call)
            if isinstance(target, BuiltinCall) and target.builtin.convention == "async":
                yield call.name
