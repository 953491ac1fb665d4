"""The accesses of a transaction, and of the jobs and runs that it starts.

A job runs with the arguments that it was given, but in any later state.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

from ...frontend.program import LoweredWorkflow
from ...resolve.access.rights import rights_of
from ...resolve.access.unchecked_code import unchecked_operations
from ...resolve.annotations.routes import ERROR_HANDLER
from ...resolve.code.bodies import Body
from ..limits import TRACED_JOBS
from ..memory_model import values as v
from ..memory_model.state import BEFORE
from ..memory_model.type_paths import validated_types
from ..smt import terms as t
from ..smt.terms import TRUE, Term
from ..symbolic.callers import request_to
from ..symbolic.execution import Caller, Execution, Gap, Progress, Unmodelled
from ..symbolic.steps import Step
from .outcome_log import OutcomeLog
from .rows import Access, AccessContext
from .traced_memory import Job, Run
from .tracer import Tracer, Untraced, fingerprint

LATER = "later "
"""Begins the version of the columns in the state in which a job starts."""


@dataclass
class Trace:
    """What some transactions may do, each with the condition that it happens and is committed."""

    context: AccessContext
    run: Execution
    accesses: dict[int, tuple[Access, Term]] = field(default_factory=dict)  # by their ids
    untraced: list[Untraced] = field(default_factory=list)
    jobs: list[tuple[Job, Term]] = field(default_factory=list)
    log: OutcomeLog = field(default_factory=OutcomeLog)
    passwords: list[Term] = field(default_factory=list)
    new_ids: dict[Term, str] = field(default_factory=dict)

    def add(self, entry: Body, action: Callable[[Tracer], object], condition: Term) -> None:
        """Run a transaction that starts if `condition` holds. `jobs` are then its own."""
        is_system = self.run.is_job and self.run.caller is None
        tracer = Tracer(self.context, self.run, entry, self.log)
        self.jobs = []
        try:
            action(tracer)
        except (Unmodelled, RecursionError):
            self.untraced.append(Untraced((entry,), is_system))
            return
        self.passwords += tracer.passwords
        self.new_ids |= tracer.memory.new_ids
        for subject, happens in self._committed():
            if isinstance(subject, Access):
                self.accesses[id(subject)] = subject, t.and_(condition, happens)
            elif isinstance(subject, Job):
                self.jobs.append((subject, t.and_(condition, happens)))
            elif isinstance(subject, Untraced):
                self.untraced.append(subject)

    def _committed(self) -> list[tuple[object, Term]]:
        conditions: dict[int, tuple[object, Term]] = {}
        for seen in self.run.now.observations:
            if seen.is_final and seen.condition is not t.FALSE:
                _, earlier = conditions.get(id(seen.subject), (None, t.FALSE))
                conditions[id(seen.subject)] = seen.subject, t.or_(earlier, seen.condition)
        return list(conditions.values())


def trace_of(context: AccessContext, step: Step) -> Trace:
    """Return the trace of one transaction."""
    assert step.body is not None
    trace = Trace(context, Execution("access", context.types))
    trace.add(step.body, step.action, TRUE)
    return trace


def caller_in(trace: Trace, route: Body) -> Caller:
    """Return whom a route runs for, even if it bypasses the policies."""
    assert route.handler is not None
    if ERROR_HANDLER in route.handler.annotations:
        return Caller(v.of_map({"user": v.NULL}, t.ONE, trace.run.unknown((v.MAP,))))
    request = request_to(trace.run, trace.context.program, route.handler)
    return Caller(request, trace.run.caller.is_system if trace.run.caller else t.FALSE)


def with_jobs(trace: Trace, caller: Caller) -> Trace:
    """Return a trace that also has the jobs of a transaction, and theirs."""
    whole = replace(trace, accesses=dict(trace.accesses), untraced=list(trace.untraced))
    _JobTracer(whole, caller).follow()
    return whole


class _Started(NamedTuple):
    """A job with the condition that it is enqueued, and the job that has enqueued it."""

    job: Job
    condition: Term
    parent: _Started | None = None

    def ancestry(self) -> Iterator[_Started]:
        yield self
        if self.parent:
            yield from self.parent.ancestry()


class _JobTracer:
    def __init__(self, trace: Trace, caller: Caller) -> None:
        self._trace, self._caller = trace, caller
        self._context, self._run = trace.context, trace.run
        self._seen: set[object] = set()
        self._forgotten: set[object] = set()  # the fingerprints of arguments that are arbitrary

    def follow(self) -> None:
        pending = [_Started(job, condition) for job, condition in self._trace.jobs]
        for count, started in enumerate(pending):  # grows during iteration
            job = started.job
            for body in self._bodies(job):
                if count >= TRACED_JOBS:
                    self._trace.untraced.append(Untraced((body,), job.is_system))
                    continue
                self._begin_transaction(job, body)
                self._trace.add(body, partial(self._call, job, body), started.condition)
                children = (self._child(started, *new) for new in self._trace.jobs)
                pending += filter(None, children)

    def _bodies(self, job: Job) -> list[Body]:
        """Return the job's handler and callbacks, as far as they can get around a policy."""
        program, bodies = self._context.program, [job.callee]
        for call in self._context.jobs:
            if call.callee and call.callee.root is job.callee.root:
                bodies[1:] = filter(None, (call.done, call.failed))
        return [x for x in bodies if any(unchecked_operations(program, [x], job.is_system))]

    def _begin_transaction(self, job: Job, body: Body) -> None:
        run = self._run
        state = BEFORE.arbitrary(self._context.tables.by_name, LATER + run.new_name())
        run.now, run.is_job, run.bound = Progress(state, origin=state), True, ()
        kept = rights_of(self._context.program).kept_slots(body)
        run.caller = None if job.is_system else replace(self._caller, kept=kept)

    def _call(self, job: Job, body: Body, tracer: Tracer) -> None:
        tracer.memory.workflow_run = job.run
        results = [self._run.unknown() for _ in body.params[len(job.args) :]]
        tracer.call(body, [*job.args[: len(body.params)], *results], body.root)

    def _child(self, parent: _Started, job: Job, condition: Term) -> _Started | None:
        """Return a job that another has enqueued, or None if an earlier one covers it.

        Jobs that repeat themselves, and the steps of a run, have no longest chain. They keep only
        the condition under which the first one began, and the arguments that it had too.
        """
        flow = self._workflow_of(job)
        if flow and job.run is None and flow is self._workflow_of(parent.job):
            first, job = parent, job._replace(run=parent.job.run)
        elif same := [x for x in parent.ancestry() if x.job.callee.root is job.callee.root]:
            first, job = same[-1], job._replace(run=None)
        else:
            return _Started(job, condition, parent)
        known = _known_values(first.job, job.run) - self._forgotten
        kept = [mark if (mark := fingerprint(arg)) in known else None for arg in job.args]
        identity = id(job.callee.root), job.is_system, id(job.run), first.condition, *kept
        if identity in self._seen:
            return None
        self._seen.add(identity)
        args = (x if kept[at] else self._any_argument(job, at) for at, x in enumerate(job.args))
        return _Started(job._replace(args=tuple(args)), first.condition, parent)

    def _any_argument(self, job: Job, position: int) -> v.Value:
        assert job.callee.handler is not None
        param = job.callee.handler.params[position]
        declared = param.type if self._context.enforces_types else None
        types = validated_types(self._context.program, declared, ())
        value = self._run.unknown(types, Gap("an argument from an earlier job", param.span))
        self._forgotten.add(fingerprint(value))
        return value

    def _workflow_of(self, job: Job) -> LoweredWorkflow | None:
        flows = (x for x in self._context.program.workflows if x.cell == job.callee.cell.name)
        return next((flow for flow in flows if job.callee.name in flow.names), None)


def _known_values(job: Job, run: Run | None) -> set[object]:
    return set(map(fingerprint, (*job.args, *(run.constants.values() if run else ()))))
