"""Reports a job that still runs after its entity has left the state that waits for it.

    on pay(id: String) { transition(id, "paying")  later charge(id) }
    after 1h in paying { transition(_id, "expired") }

An order that has expired is charged. See design/jobs.md.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ...flow import values as v
from ...flow.calls import Outcome, parts
from ...flow.folding import Folder
from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, sections
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import machines_with
from ...resolve.code.effects import effects_of
from ...resolve.code.jobs import ANY_STATE, JobCall, is_outside, job_calls
from ..access import condition_shapes as s
from ..access.call_shapes import CallShapes, Step, call_shapes, steps_of
from ..access.insertions import is_new
from ..context import CheckContext, diagnose


class _Move(NamedTuple):
    """A `step` that makes a transition of a `machine` to a known `target`."""

    step: Step
    machine: n.Machine
    target: str


def check_outliving_jobs(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each job once, with the first code that leaves its state."""
    program, reported = context.program, set()
    for call in job_calls(program):
        job = call.callee
        if call.cancels or job is None or job.handler is None or id(job.root) in reported:
            continue
        if ANY_STATE in job.handler.annotations or program.is_in_workflow(call.node.span):
            continue
        for state, rival in _AwaitedJob(program, call, job).rivals():
            reported.add(id(job.root))
            message = (
                f"job '{job.name}' still runs if `{rival.name}` leaves the state '{state}', which"
                " waits for it"
            )
            fix = (
                f"write `cancel {job.name}(…)` there, or test `get_status` in '{job.name}'; if it"
                f" should run anyway, add `{ANY_STATE}` to '{job.name}'"
            )
            yield diagnose("W286", message, call.node, fix)
            break


class _AwaitedJob:
    """A `later` whose job or callbacks may make a transition."""

    def __init__(self, program: Program, call: JobCall, job: Body) -> None:
        self._program = program
        self._effects = effects_of(program)
        self._call = call
        self._job = job
        self._outcomes = [body for body in (job, call.done, call.failed) if body]

    def rivals(self) -> Iterator[tuple[str, Body]]:
        """Yield each state that waits for the job, with code that leaves it and not the job."""
        summaries = list(map(self._effects.summary, self._outcomes))
        if not any(summary & Effect.TRANSITION for summary in summaries):
            return
        if summaries[0] & Effect.READ_STATE:  # the job is taken to expect any state
            return
        ends = [*_moves(call_shapes(self._program, body)) for body in self._outcomes]
        transitions = self._effects.in_bodies(self._effects.graph.bodies, Effect.TRANSITION)
        calls = dict.fromkeys(step.call for step in steps_of(self._program, transitions))
        later = self._effects.at(self._call.caller, self._call.node)
        for start in steps_of(self._program, [later] if later else []):
            for machine, state in _waiting_states(start, ends):
                for move in (*_moves(call) for call in calls):
                    if move.machine is not machine or not _may_leave(move, state, start):
                        continue
                    if not self._expects(move, state, ends):
                        yield state, move.step.call.entry

    def _expects(self, move: _Move, state: str, ends: Sequence[_Move]) -> bool:
        """Return whether the program provides for a job that is pending after a move."""
        program, rival = self._program, move.step.call
        if any(rival.entry.root is body.root for body in self._outcomes):
            return True
        cancels = (x.operation.node for x in rival.steps if x.operation.effects & Effect.CANCEL)
        if any(isinstance(x, n.Cancel) and self._is_job(x) for x in cancels):
            return True
        job = call_shapes(program, self._job)
        if any(_tests_writes(step, rival) for step in job.steps if step.acts):
            return True
        bodies = self._effects.graph.reachable(self._outcomes)
        if not self._effects.summary(self._job) & Effect.IRREVOCABLE:
            nodes = (*self._effects.resolution.nodes(body) for body in bodies)
            is_caught = any(isinstance(node, n.Try) for node in nodes)
            if is_caught or self._effects.in_bodies(bodies, Effect.READ_STATE):
                return True
        if self._call.done is None or not is_outside(self._job):
            return False
        # A late result is handled, as by a refund, or has a transition of its own.
        done = call_shapes(program, self._call.done)
        targets = {end.target for end in ends if end.step.call is done}
        return any(
            edge.source == move.target and edge.target in targets
            for edge in move.machine.transitions
        ) or any(
            step.acts and _may_run(step, move.target) and not _may_run(step, state)
            for step in done.steps
        )

    def _is_job(self, cancel: n.Cancel) -> bool:
        jobs = (call.callee for call in job_calls(self._program) if call.node is cancel)
        return any(job is not None and job.root is self._job.root for job in jobs)


def _moves(call: CallShapes) -> Iterator[_Move]:
    """Yield the transitions of a call's own transaction."""
    for step in call.steps:
        if step.operation.effects & Effect.TRANSITION and not step.position.is_in_job:
            owner, target = call.effects.owner(step.operation), step.args[-1].literal
            if owner and target:
                for machine in machines_with(sections(owner, n.Machine), target):
                    yield _Move(step, machine, target)


def _waiting_states(start: Step, ends: Sequence[_Move]) -> Iterator[tuple[n.Machine, str]]:
    """Yield the states in which a `later` leaves its entity, and which its job leads out of."""
    if start.position.is_in_job:
        return
    arguments = {part.digest for part in parts(*start.args)}
    moves = [move for move in _moves(start.call) if not _are_exclusive(move.step, start)]
    for machine in {id(end.machine): end.machine for end in ends}.values():
        own = [move for move in moves if move.machine is machine]
        states = [move.target for move in own if move.step.args[0].digest in arguments]
        if not (own or start.call.effects.summary(start.call.entry) & Effect.STATE):
            is_creation = start.call.effects.summary(start.call.entry) & Effect.WRITE_SLOT
            states = [machine.initial] if is_creation and start.call.entry.handler else []
        for state in states:
            if any(_has_edge(machine, state, x.target) for x in ends if x.machine is machine):
                yield machine, state


def _may_leave(move: _Move, state: str, start: Step) -> bool:
    """Return whether a move can take an entity out of a state, as far as its conditions tell."""
    step, entry = move.step, move.step.call.entry
    if not _has_edge(move.machine, state, move.target) or is_new(step.args[0]):
        return False
    timeouts = (timer for timer in sections(entry.cell, n.After) if timer.body is entry.root)
    if any(timer.state not in (None, state) for timer in timeouts):
        return False
    for earlier in _moves(step.call):
        if earlier.step is step:
            break
        if earlier.machine is move.machine and not _are_exclusive(earlier.step, step):
            return False
    folder = _in_state(step.call, state)
    facts = [folder.folded(fact) for fact in step.call.code.known(step.position)]
    is_undecided = any(map(_reads_state, parts(*facts, step.args[0])))
    return _may_run(step, state) and not (is_undecided or _tests_writes(step, start.call))


def _has_edge(machine: n.Machine, source: str, target: str) -> bool:
    edges = (edge for edge in machine.transitions if edge.guard is None)
    return source != target and any(x.source in (source, "*") and x.target == target for x in edges)


def _are_exclusive(first: Step, second: Step) -> bool:
    opposites = {v.negation(test.value).digest for test in first.position.path}
    return any(test.value.digest in opposites for test in second.position.path)


def _reads_state(value: v.Value) -> bool:
    operation = value.operation if isinstance(value, Outcome) else None
    return operation is not None and bool(operation.effects & Effect.READ_STATE)


def _in_state(call: CallShapes, state: str) -> Folder:
    reads = (step.outcome for step in call.steps if step.operation.name == "get_status")
    return Folder({read.digest: v.string(state) for read in reads})


def _may_run(step: Step, state: str) -> bool:
    return not any(map(_in_state(step.call, state).is_false, step.call.code.known(step.position)))


def _tests_writes(step: Step, other: CallShapes) -> bool:
    """Return whether a step tests data that another call writes, which may mirror the state."""
    writes = [x for x in other.steps if x.operation.effects & Effect.WRITE_SLOT]
    written = {id(write.outcome.slot) for write in writes}
    deleted = {id(write.outcome.slot) for write in writes if write.operation.name == "delete"}
    for atom in s.atoms_in(*step.known):
        finds_row = atom.operator in ("", s.PRESENT) and not (atom.fields or atom.is_negated)
        if atom.slots & (deleted if finds_row else written) and not atom.under(s.CALLER):
            return True
    return False
