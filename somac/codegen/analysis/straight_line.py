"""Decides which handlers get straight-line code, and which helpers and policies that needs.

Straight-line code is a second method that never waits, and reads from a
`somart.core.txn.slots.snapshots.Snapshot`. See design/postgres.md.
"""

from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property

from somart.core.model.read_plan import Terms

from ...analyses.file_uses import file_uses
from ...frontend import nodes as n
from ...frontend.program import Program
from ...plan.pipelines import Instance, pipelines_of
from ...plan.read_plans import read_plan, roles_handler
from ...plan.read_tracing import READING
from ...resolve.access.policies import policies_at
from ...resolve.code.bodies import Body
from ...resolve.code.name_resolution import BuiltinCall
from ..naming.routines import Routine, Routines
from .effect_analysis import EffectAnalysis


def straight_line_code(program: Program) -> StraightLineCode:
    """Return the decisions for a program, without generating its code."""
    routines = Routines(program)
    EffectAnalysis(routines)
    return StraightLineCode(routines)


class StraightLineCode:
    """The read plans of a program. The effects of its `routines` must have been analyzed.

    Unless it `may_use_database`, no handler has a plan.
    """

    def __init__(self, routines: Routines, may_use_database: bool = True) -> None:
        self._may_use_database = may_use_database
        self.routines, self._program = routines, routines.program
        self._code = pipelines_of(routines.program).code
        self._starts: dict[Routine, bool] = {}
        self._live = set(map(id, self._program.live))

    def plan(self, routine: Routine) -> Terms | str:
        """Return the plan of a handler, or why it has none.

        That is "" unless clients can call it and it reads the database.
        """
        if not self._may_use_database:
            return ""
        is_outer = id(routine.cell) in self._live and id(routine.body) not in self.routines.inner
        roles = roles_handler(self._program)
        gives_roles = roles is not None and roles.root is routine.body
        has_plan = gives_roles or (is_outer and routine.handler is not None)
        return read_plan(self._program, routine.source) if has_plan else ""

    def starts(self, routine: Routine) -> bool:
        """Return whether the calls of a handler start in straight-line code."""
        if routine not in self._starts:
            is_planned = routine.is_async and not isinstance(self.plan(routine), str)
            self._starts[routine] = is_planned and not self.obstacle(routine)
        return self._starts[routine]

    def instances_of(self, routine: Routine) -> list[Instance]:
        """Return those of a routine's original and its copies that have straight-line code."""
        original = pipelines_of(self._program).of(routine.source)
        instances = (original, *self.routines.copies_of(routine)) if routine.is_async else ()
        origins = {x: self.routines.origins.get(x, routine) for x in instances}
        return [x for x, origin in origins.items() if any(map(self.starts, self.users(origin)))]

    def users(self, routine: Routine) -> list[Routine]:
        """Return a routine, and those whose straight-line code would need its own."""
        graph = self._code.graph
        bodies = graph.reachable([routine.source], lambda x: self._predecessors[id(x.root)])
        return [self.routines.of(body.root) for body in bodies]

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
        bodies = self._code.graph.reachable([handler.source], self._successors)
        return [self.routines.of(body.root) for body in bodies]

    def _successors(self, body: Body) -> Iterator[Body]:
        yield from self._code.graph.callees(body)
        for read in self._code.effects.own(body, READING):
            yield from (policy.body for policy in policies_at(self._program, read))

    @cached_property
    def _predecessors(self) -> defaultdict[int, list[Body]]:
        predecessors = defaultdict(list)
        for body in self._code.graph.bodies:
            for successor in self._successors(body):
                predecessors[id(successor.root)].append(body)
        return predecessors

    def _waiting_builtins(self, routine: Routine) -> Iterator[str]:
        for call in (node for node in routine.nodes if isinstance(node, n.Call)):
            target = self.routines.call(routine, call)
            if isinstance(target, BuiltinCall) and target.builtin.convention == "async":
                yield call.name
