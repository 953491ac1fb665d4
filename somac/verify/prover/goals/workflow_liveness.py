"""Proves that a run leaves each step of a workflow (design/verifier.md).

The compiler enqueues a step's job with the transition, and nothing else can cancel it. What remains
to be proved is that each outcome of that job commits and continues the run.
"""

from collections.abc import Iterator, Sequence
from functools import cached_property, partial

from somart.core.model.workflow_spec import ALL, NEW, UNTIL, StepSpec, generated_name

from ....frontend import nodes as n
from ....frontend.ast_walk import walk
from ....frontend.catalogue.builtins import Effect
from ....frontend.program import LoweredWorkflow, slots_of
from ....resolve.access.policies import restricting
from ....resolve.access.rights import rights_of
from ....resolve.code.bodies import Body
from ....resolve.code.effects import effects_of
from ....resolve.code.jobs import is_outside
from ..invariants.properties import KEY
from ..invariants.queries import Fact
from ..invariants.workflow_facts import runs_table, workflow_facts
from ..memory_model.state import BEFORE
from ..memory_model.values import Value, of_string
from ..smt import terms as t
from ..smt.terms import TRUE, Term
from ..symbolic import assumptions
from ..symbolic.declared_types import argument
from ..symbolic.failures import FallibleInterpreter
from ..symbolic.input_checks import passes_checks
from ..symbolic.steps import Step
from .liveness import ENTITY, Attempt, Exits, Job, LivenessModel, MachineLiveness, Reason
from .run_users import RunUsers


class WorkflowLiveness(MachineLiveness):
    """The proofs about the steps of one workflow."""

    def __init__(self, model: LivenessModel, machine: n.Machine, workflow: LoweredWorkflow) -> None:
        super().__init__(model, machine)
        self._workflow = workflow
        self._spec, self._source = workflow.spec, workflow.node
        self._spans = {x.name: x.span for x in walk(workflow.node) if isinstance(x, n.Step)}
        self._runs = runs_table(self._context, self._table.cell, self._spec).name
        self._named: dict[str, Job] = {}
        for call in self._context.jobs:
            if call.callee and call.callee.cell is self._table.cell:
                self._named.setdefault(call.callee.name, Job(call.callee, [])).calls.append(call)

    @property
    def revocable_slot(self) -> str:
        """The slot of the runs' rows if a run parks once its user may not read its row, or ""."""
        program, kept = self._context.program, self._workflow.kept
        start = (x for x in self._context.graph.bodies if x.cell is self._table.cell)
        has_users = any(
            body.name == self._spec.name and rights_of(program).is_restricted(body)
            for body in start
        )
        slot = slots_of(self._table.cell).get(kept)
        return kept if has_users and slot and restricting(program, slot) else ""

    def endless_loop(self, state: str) -> Reason | None:
        """Return the `while` around a step. A `for` visits a List that is fixed when it begins."""
        for loop in (node for node in walk(self._source) if isinstance(node, n.While)):
            if any(isinstance(node, n.Step) and node.name == state for node in walk(loop)):
                return Reason("this `while` may never end; a `for` always does", loop.span)
        return None

    @cached_property
    def _run_lemmas(self) -> list[Fact]:
        """The few facts about a run's own rows, which suffice for most proofs."""
        names = [] if self._table.is_weak else [self._table.name, self._runs]
        steps, tables = self._model.steps, self._context.tables
        rows, guesses = tables.followed.get(self._table), []
        if names and rows and rows.consistency == self._table.consistency:
            # Its fields decide whether a route may delete it, and no new row may take its key.
            names.append(rows.name)
            ids = (x for x in tables if x.kind == "ids" and x.consistency == rows.consistency)
            unused = (t.not_(BEFORE.has(x.name, KEY)) for x in ids)
            guesses = [Fact(t.and_(BEFORE.has(rows.name, KEY), x), home=rows.name) for x in unused]
        return self._model.invariants(guesses + workflow_facts(self._context, steps, names), steps)

    def _is_reachable(self, *conditions: Term) -> bool:
        is_possible = partial(self._model.is_possible, *conditions)
        return is_possible(given=self._run_lemmas) and self._satisfies_lemmas(*conditions)

    def exits(self, state: str) -> Exits:
        exits = self._exits_of_new() if state == NEW else self._exits_if_reached(state)
        return (
            Exits(True) if exits.reasons and not self._is_reachable(self._is_in(state)) else exits
        )

    def _exits_of_new(self) -> Exits:
        """A run is `new` only if the row that its state follows was deleted."""
        has_run = BEFORE.has(self._runs, ENTITY)
        if self._table not in self._context.tables.followed or not self._is_reachable(
            self._is_in(NEW), has_run
        ):
            return Exits(True)
        cause = "a run may lose its state, since its row can be deleted before it ends"
        return Exits(reasons=[Reason(cause, self._source.span)])

    def _exits_if_reached(self, state: str) -> Exits:
        step = next((step for step in self._spec.steps if step.name == state), None)
        if step is None:
            return Exits(reasons=[Reason("the workflow ends there", self._source.span)])
        jobs = [self._named[name] for name in step.handlers.values() if name in self._named]
        reasons = (*self._step_obstacles(step, job, jobs) for job in jobs)
        if reason := next(reasons, None):
            return Exits(reasons=[reason])
        if step.kind == UNTIL:
            return self._wait_exits(step, has_timeout=bool(jobs))
        repeated = (job for job in jobs if is_outside(job.callee) and any(job.tries_forever))
        return Exits(True, retried=[job.callee.name for job in repeated])

    def _step_obstacles(self, step: StepSpec, job: Job, jobs: list[Job]) -> Iterator[Reason]:
        call = job.calls[0]
        is_cancellable = self._workflow.is_cancellable and not step.in_undo
        failed = None if all(job.tries_forever) and not is_cancellable else call.failed
        if is_outside(job.callee) and not (failed or all(job.tries_forever)):
            text = "it is parked if its last attempt fails; add `[tries forever]` or an `else`"
            yield Reason(text, self._spans[step.name])
        is_part = step.kind == ALL and job.callee.name != step.handlers["join"]
        others = [other for other in jobs if other is not job]
        for body in filter(None, (call.done if is_outside(job.callee) else job.callee, failed)):
            action, may_fail = partial(self._end, job, body), bool(failed) and body is job.callee
            may_fail &= not all(job.tries_forever)
            if reason := self._obstacle(body, action, step.name, others, may_fail, is_part):
                yield self._reworded(reason, body)._replace(reads_result=body is call.done)

    def _kept_slot(self, job: Job) -> n.Slot | None:
        return slots_of(self._table.cell).get(self._workflow.kept)

    def _take_job(self, job: Job, code: FallibleInterpreter) -> list[Value]:
        """The runtime enqueues wake-ups, so nothing is known about the pending ones."""
        if job.callee.name != self._spec.handlers["wake"]:
            return super()._take_job(job, code)
        return [argument(self._context.program, "the run", self._source.params[0].type)]

    def _result_type(self, job: Job) -> n.TypeRef | None:
        """The job of a step only calls the program's handler."""
        callees = self._context.graph.callees(job.callee)
        return super()._result_type(Job(callees[0], [])) if len(callees) == 1 else None

    def _reworded(self, reason: Reason, body: Body) -> Reason:
        text = reason.text.replace(f"`{body.name}`", "the code after this step")
        return reason._replace(text=text)

    def _wait_exits(self, step: StepSpec, has_timeout: bool) -> Exits:
        """A failed wake-up leaves the timeout pending, so only a wait without one needs it."""
        if has_timeout:
            return Exits(True)
        wake = self._named.get(self._spec.handlers.get("wake", ""))
        text = "the step has no `timeout`, and no route is known to satisfy its condition"
        unsatisfied = Exits(
            reasons=[self._with_policies(Reason(text, self._spans[step.name]), step.name)]
        )
        if wake is None:
            return unsatisfied
        action = partial(self._end, wake, wake.callee)
        if reason := self._obstacle(wake.callee, action, step.name, [], may_stay=True):
            return Exits(reasons=[self._reworded(reason, wake.callee)])
        calls = (x for x in self._steps.values() if x.is_call and self._may_wake(x, wake, step))
        routes = [call.body for call in calls if call.body]
        return Exits(routes=routes) if routes else unsatisfied

    def blocked_routes(self, state: str, routes: Sequence[Body]) -> Reason | None:
        reason = super().blocked_routes(state, routes)
        return self._with_policies(reason, state) if reason and not reason.unsendable else reason

    def _with_policies(self, reason: Reason, state: str) -> Reason:
        """Add to a reason the slots that the waits read, and whose rows a user may not see."""
        program, graph = self._context.program, self._context.graph
        wake = self._named.get(self._spec.handlers.get("wake", ""))
        if wake is None or self._user_of(wake.callee) is None:
            return reason
        span, effects = self._spans[state], effects_of(program)
        name = generated_name(self._spec.name, "holds")
        holds = (x for x in graph.bodies if x.cell is self._table.cell and x.name == name)
        reads = effects.in_bodies(graph.reachable(holds), Effect.READ_SLOT)
        slots = {x.slot[1].name: None for x in reads if x.slot and restricting(program, x.slot[1])}
        if not slots:
            return reason
        names = " or ".join(f"`{slot}`" for slot in slots)
        text = f"{reason.text}; a run acts as its user, who may not see the rows of {names}"
        return Reason(text, span)

    @cached_property
    def _user_facts(self) -> Term:
        """What is known about the user of a waiting run, if a policy may ask."""
        wake = self._named[self._spec.handlers["wake"]].callee
        user = self._user_of(wake)
        has_policies = assumptions.POLICIES in self._steps[id(wake.root)].run.assumptions
        if user is None or not has_policies or self._spec.adopts:
            return TRUE
        enqueuers = effects_of(self._context.program).in_bodies(
            (body for body in self._context.graph.bodies if not body.is_test), Effect.ENQUEUE
        )
        if any(use.name == "hand_over" for use in enqueuers):  # its user may not be its starter
            return TRUE
        runs = self._context.tables.by_name[self._runs]
        return RunUsers(self._model, self._workflow, runs, self._run_lemmas).facts_about(user)

    def _may_wake(self, call: Step, wake: Job, step: StepSpec) -> bool:
        """Return whether a call may satisfy a condition that did not hold before it."""
        read = self._steps[id(wake.callee.root)].run.tables_read
        if not any(write.table.name in read for write in call.run.now.writes):
            return False
        waits, [(run, goal)] = self._attempts(step.name, [call])
        return self._is_reachable(waits, *run.premises, run.alive, goal)

    def _attempts(self, state: str, calls: Sequence[Step]) -> tuple[Term, list[Attempt]]:
        """A run waits if a wake-up leaves it at its step. Another wake-up follows each call.

        Both act as the run's user, whom the client cannot choose.
        """
        job = self._named[self._spec.handlers["wake"]]
        wake = partial(self._end, job, job.callee)

        def action(call: Step, code: FallibleInterpreter) -> None:
            wake(code)
            code.kept, code.run.is_job = None, False
            call.action(code)
            wake(code)

        idle = self._model.run(wake).run
        stays = t.and_(*idle.premises, idle.alive, t.not_(self._has_moved(idle.now.state)))
        runs = (self._model.run(partial(action, call)).run for call in calls)
        attempts = [Attempt(run, self._has_moved(run.now.state)) for run in runs]
        id_type = self._source.params[0].type
        has_format = passes_checks(self._context.program, id_type, of_string(ENTITY))
        return t.and_(self._waits_in(state), has_format, stays, self._user_facts), attempts
