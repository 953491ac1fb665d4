"""What is known about the user of a workflow's run (design/verifier.md).

    on ask(req: Request, id: String) [PUT "/asks/{id}", role(staff)] {
        asks.set(id, { user: req.user })
        review(id)
    }

The user of a `review` has the role `staff`, and is `asks[id].user` if nothing changes that field.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from ....frontend.program import LoweredWorkflow
from ....resolve.access.rights import rights_of
from ....resolve.annotations.claims import claims_record
from ..invariants.facts import locations_of
from ..invariants.queries import Fact
from ..memory_model import values as v
from ..memory_model.state import BEFORE
from ..memory_model.tables import Table
from ..memory_model.values import Value
from ..smt import terms as t
from ..smt.terms import TRUE, Term
from ..symbolic.callers import passes_guards
from ..symbolic.execution import Caller, Execution
from ..symbolic.steps import Step
from .liveness import ENTITY, LivenessModel

_Mismatch = Callable[[Value], Term]
"""Returns the condition that something stored for the run differs from a caller's request."""


class RunUsers:
    """The facts about whoever has started the run `ENTITY`, whose row is in the table `runs`."""

    def __init__(
        self, model: LivenessModel, workflow: LoweredWorkflow, runs: Table, lemmas: Sequence[Fact]
    ) -> None:
        self._model = model
        self._context = model.context
        self._lemmas = lemmas
        self._is_running = BEFORE.has(runs.name, ENTITY)
        graph, rights = self._context.graph, rights_of(self._context.program)
        starts = (
            x for x in graph.bodies if (x.cell.name, x.name) == (workflow.cell, workflow.start)
        )
        roots = {
            id(body.root) for body in graph.reaching(list(starts)) if rights.is_restricted(body)
        }
        self._starters = [step for step in model.steps if step.body and id(step.body.root) in roots]

    def facts_about(self, user: Caller) -> Term:
        """Return a condition that holds for the user of every run."""
        program, scratch = self._context.program, Execution("the guards", self._context.types)
        guards = []
        for step in self._starters:
            handler = step.body.handler if step.body and step.is_call else None
            guards.append(passes_guards(scratch, handler, user.request) if handler else TRUE)
        if not guards:
            return TRUE
        mismatches = (
            x for x in self._mismatches(claims_record(program)) if self._is_excluded(x, user)
        )
        matches = t.and_(*(t.not_(mismatch(user.request)) for mismatch in mismatches))
        return t.or_(user.is_system, t.and_(t.or_(*guards), t.implies(self._is_running, matches)))

    def _mismatches(self, claims: str) -> Iterator[_Mismatch]:
        """Guess that the run's id, or a field of a row under it, is the user or a claim."""
        types, program = self._context.types, self._context.program
        paths: list[t.Path] = [(".user",)]
        if claims:
            paths += ((".claims", f".{field.name}") for field in program.records[claims].fields)
        used = {table: None for step in self._starters for table, _ in step.run.now.reads}
        used |= {write.table: None for step in self._starters for write in step.run.now.writes}
        stored = [(TRUE, v.of_string(ENTITY))]
        for table in used:
            if table.kind == "slot" and table.persistent and not table.is_weak:
                locations = locations_of(types, table, types.paths(table), ENTITY)
                stored += ((location.exists, location.value) for location in locations)
        for exists, value in stored:
            if value.may_be(v.STRING, v.INT):
                yield from (partial(_differs, exists, value, path) for path in paths)

    def _is_excluded(self, mismatch: _Mismatch, user: Caller) -> bool:
        """Return whether no run starts with a mismatch, and no step causes one later."""
        for step in self._starters:
            caller, after = step.run.caller, step.run.now.state.resolve
            if caller is None:  # Its code is not modelled.
                return False
            starts = t.and_(t.not_(self._is_running), after(self._is_running))
            if self._may_commit(
                step, starts, t.not_(caller.is_system), after(mismatch(caller.request))
            ):
                return False
        differs = mismatch(user.request)
        tables = t.tables_of(differs)
        for step in self._model.steps:
            if any(write.table.name in tables for write in step.run.now.writes):
                after = step.run.now.state.resolve
                continues = t.and_(self._is_running, after(self._is_running))
                if self._may_commit(step, continues, t.not_(differs), after(differs)):
                    return False
        return True

    def _may_commit(self, step: Step, *conditions: Term) -> bool:
        return self._model.is_possible(step.run.alive, *conditions, given=self._lemmas)


def _differs(exists: Term, stored: Value, path: t.Path, request: Value) -> Term:
    """Return the condition that a stored String or Int is not the value at a path of a request."""
    own = v.descend(request, path, ())
    is_same_string = t.and_(own.is_(v.STRING), t.eq(own.atom, stored.atom))
    is_same_int = t.and_(own.is_(v.INT), t.eq(own.number, stored.number))
    other_string = t.and_(stored.is_(v.STRING), t.not_(is_same_string))
    other_int = t.and_(stored.is_(v.INT), t.not_(is_same_int))
    return t.and_(exists, t.or_(other_string, other_int))
