"""The verdicts on `eventually` and `deadlock_free` for machines that timeouts or jobs drive.

The state graph has no data, so it can neither prove nor refute that these do their part. See
design/verifier.md.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, cached_property
from typing import NamedTuple

lazy from somart.core.model.program_spec import SourceMap

from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program
from ...manifest import Manifest
from ...properties.data_rules import as_verified
from ...resolve.access.policies import policies_of
from ...resolve.code.bodies import Body
from ..model_checker.logic.model_cache import ModelCache
from ..model_checker.machines.handler_graph import EffectiveMachine
from ..model_checker.machines.properties import TemporalProperty
from ..model_checker.machines.waiting_states import (
    LIVENESS,
    clients_remark,
    route_names,
    waiting_states,
)
from ..model_checker.results.finding_messages import describe_property, entity_noun, with_article
from ..model_checker.results.report import (
    PropertyVerdict,
    TemporalResults,
    VerifyReport,
    verdict_of,
)
from ..prover.budget import WorkBudget
from ..verdicts.property_verdicts import continuation
from .progress import Progress, Stage
lazy from ..prover.edits.recheck import CONTROL
lazy from ..prover.goals.liveness import LivenessModel, MachineLiveness, NeedsMoreWork, Reason
lazy from ..prover.goals.program_model import model_of
lazy from ..prover.goals.workflow_liveness import WorkflowLiveness
lazy from ..prover.smt.reply_cache import ReplyCache
lazy from ..prover.smt.solver import Solver
lazy from ..search.counterexamples.counterexample_report import FindingFormatter
lazy from ..search.liveness_search import LivenessCounterexample, LivenessTarget, liveness_search
lazy from ..search.model.trace_step import HTTP

ASSUMPTIONS = (
    "a node keeps running, and no transaction exceeds a limit on its size",
    "no operator pauses or cancels a timer or job",
    "only this version's handlers, timers and jobs have put entities into their states",
    "this version could have written every stored row, so none violates a field constraint",
)
_SHORT_REQUESTS = "no call that is needed exceeds a limit on the size of its URL, headers or body"
_UNSENDABLE = {
    "empty": (
        'no call of {routes} needs an empty String in its path, such as the id ""',
        "declare ids as `String [min_length(1)]` in the routes that store them, and take other"
        " values that may be empty from the body",
    ),
    "other": (
        "no call of {routes} needs a value that its URL, headers or cookies cannot carry, or that"
        " selects a more specific route",
        "take ids and other stored values from the body",
    ),
}
"""The assumption and the fix for each `Reason.unsendable`."""
_NO_DEADLOCK = TemporalProperty("deadlock_free")
_TOPIC = "liveness"


class MachineVerdicts(NamedTuple):
    """The verdicts on the properties of one machine, and the notes about it."""

    verdicts: tuple[PropertyVerdict, ...]
    diagnostics: tuple[Diagnostic, ...]


def with_liveness(
    report: VerifyReport, program: Program, manifest: Manifest, cache: ModelCache | None = None
) -> VerifyReport:
    """Return the report with the liveness of a program that compiles decided for its runs."""
    return LivenessProofs(report, program, manifest, cache, Progress()).finish(report, WorkBudget())


class LivenessProofs:
    """The work on those machines of a report that timeouts or jobs drive."""

    def __init__(
        self,
        report: VerifyReport,
        program: Program,
        manifest: Manifest,
        cache: ModelCache | None,
        progress: Progress,
    ) -> None:
        self._program, self._manifest = program, manifest
        self._cache, self._progress = cache, progress
        self._machines = {
            at: results
            for at, results in enumerate(report.temporal)
            if (machine := results.effective)
            if machine.owner.program is program and machine.is_automatic
        }
        self._judges: dict[int, _Judge] = {}
        self.decided: dict[int, MachineVerdicts] = {}
        """The results so far, by the position of their machine in the report."""

    @property
    def is_open(self) -> bool:
        return len(self.decided) < len(self._machines)

    @cached_property
    def _replies(self) -> ReplyCache:
        return ReplyCache(self._cache, _TOPIC)

    @cached_property
    def _solver(self) -> Solver:
        return self._replies()

    @cached_property
    def model(self) -> LivenessModel:
        ruled = as_verified(self._program)
        return LivenessModel(model_of(ruled, self._manifest, _TOPIC), self._solver)

    def begin(self, budget: WorkBudget) -> None:
        """Decide the machines that need neither lemmas nor a search."""
        if not self.is_open:
            return
        self._progress.begin(Stage.FIRST_ATTEMPTS, budget)
        self.model.is_first_attempt = True
        for at in self._machines:
            with suppress(NeedsMoreWork):
                self._decide(at, budget)
        self.model.is_first_attempt = False

    def finish(self, report: VerifyReport, budget: WorkBudget) -> VerifyReport:
        """Decide the other machines, and return the report with the verdicts on all."""
        temporal, diagnostics = list(report.temporal), list(report.diagnostics)
        for at in self._machines:
            if at not in self.decided:
                self._progress.begin(Stage.OTHERS, budget)
                self.model.context.types.read_as(_TOPIC)
                self._decide(at, budget)
            temporal[at] = replace(temporal[at], verdicts=self.decided[at].verdicts)
            diagnostics += self.decided[at].diagnostics
        return replace(report, temporal=tuple(temporal), diagnostics=tuple(diagnostics))

    def deciding_tables(self) -> frozenset[str]:
        """Return the tables whose writers can change a verdict, as long as shared lemmas hold."""
        if not self._machines:
            return frozenset()
        tables = {CONTROL, *self.model.lemma_tables}
        for at, (verdicts, diagnostics) in self.decided.items():
            if diagnostics or any(x.inconclusive or not x.passed for x in verdicts):
                effective = self._machines[at].effective
                assert effective is not None
                tables.update(self.model.tables_near(effective.owner.cell))
        return frozenset(tables)

    def _decide(self, at: int, budget: WorkBudget) -> None:
        self._solver.budget = budget
        results = self._machines[at]
        assert results.effective is not None
        if at not in self._judges:
            self._judges[at] = _Judge(self.model, self._manifest, results.effective, results)
        judge = self._judges[at]
        judge.notes.clear()
        with self.model.context.evaluations.charged_to(budget):
            verdicts = tuple(map(judge.decide, results.verdicts))
        if not budget.left or any(step.is_over_budget for step in self.model.steps):
            cell = results.effective.owner.cell.name
            verdicts = tuple(_with_continuation(self._program, cell, x) for x in verdicts)
        self.decided[at] = MachineVerdicts(verdicts, tuple(judge.notes))
        self._replies.save()
        for verdict in verdicts:
            if verdict.prop:
                name = describe_property(verdict.prop, entity_noun(results.machine))
                self._progress.note(name, verdict_of(verdict))


def _with_continuation(program: Program, cell: str, verdict: PropertyVerdict) -> PropertyVerdict:
    """Say how to continue the work on a property that the budget may have left inconclusive."""
    if not verdict.inconclusive:
        return verdict
    return replace(verdict, remarks=(*verdict.remarks, continuation(program, "--cell", cell)))


def without_liveness(report: VerifyReport, program: Program) -> VerifyReport:
    """Return the report on a program with `check` errors, in which no workflow is said to loop.

    The state graph of a workflow has a cycle even for a `for` loop, so it proves no violation.
    """
    message = f"not explored: `soma check` finds errors in {program.source.path}"
    workflows = {(workflow.cell, workflow.spec.name) for workflow in program.workflows}

    def undecided(verdict: PropertyVerdict) -> PropertyVerdict:
        if verdict.passed or verdict.prop is None or verdict.prop.kind not in LIVENESS:
            return verdict
        open_ = PropertyVerdict(verdict.property, True, message, inconclusive=True)
        return replace(open_, prop=verdict.prop, is_about_graph=False)

    temporal = []
    for results in report.temporal:
        if results.effective and (results.effective.owner.cell.name, results.machine) in workflows:
            results = replace(results, verdicts=tuple(map(undecided, results.verdicts)))
        temporal.append(results)
    return replace(report, temporal=tuple(temporal))


class _Judge:
    """Decides the properties of one machine."""

    def __init__(
        self,
        model: LivenessModel,
        manifest: Manifest,
        machine: EffectiveMachine,
        results: TemporalResults,
    ) -> None:
        self._program, self._manifest, self._machine = model.context.program, manifest, machine
        self._model = model
        declared, name = machine.declared.machine, (machine.owner.cell.name, results.machine)
        self._workflow = next(
            (x for x in self._program.workflows if (x.cell, x.spec.name) == name), None
        )
        self._prover = (
            WorkflowLiveness(model, declared, self._workflow)
            if self._workflow
            else MachineLiveness(model, declared)
        )
        self._revocable_slot = ""
        if isinstance(self._prover, WorkflowLiveness):
            self._revocable_slot = self._prover.revocable_slot
        self._exits = cache(self._prover.exits)
        self._blocked = cache(self._why_blocked)
        self._entity, self._is_fair = with_article(entity_noun(results.machine)), results.is_fair
        self._has_liveness = any(x.prop and x.prop.kind in LIVENESS for x in results.verdicts)
        self.notes: list[Diagnostic] = []

    def decide(self, verdict: PropertyVerdict) -> PropertyVerdict:
        """Return the verdict on the running program, given that on the graph."""
        if verdict.prop is None:
            return verdict if self._has_liveness else self._with_note(verdict)
        prop = verdict.prop
        if prop.kind not in LIVENESS or verdict.inconclusive or verdict.fails_only_on_replicas:
            return verdict
        states = waiting_states(self._machine, prop)
        reasons = self._reasons(states, prop)
        if self._workflow:  # Its cycles are judged on the source, and its ends by the prover.
            verdict = PropertyVerdict(verdict.property, True, "no run gets stuck", prop=prop)
        if verdict.passed and not reasons:
            return self._without_call(verdict, states) or self._proved(verdict, states)
        # A route that can still advance the entity makes its wait no violation.
        finals = self._machine.declared.final or ()
        if self._workflow:
            finals = (*finals, *self._workflow.spec.ends)
        suspects = [
            x for x in states if x in finals or (x in reasons and not self._exits(x).routes)
        ]
        loops = not (verdict.passed or self._is_fair or prop.kind == _NO_DEADLOCK.kind)
        if example := self._search(prop, suspects, loops):
            return self._violated(verdict, example, reasons.get(example.state))
        open_ = PropertyVerdict(verdict.property, True, "", inconclusive=True, prop=prop)
        if not verdict.passed:
            path = " → ".join(verdict.counter_example)
            message = f"the state graph has the path {path}, but no calls were found that follow it"
            return replace(open_, message=message, is_about_graph=False)
        state, reason = next(iter(reasons.items()))
        message = f"{self._entity} may remain in '{state}' forever: {reason.text}"
        if routes := self._exits(state).routes:
            message += f"; a client must then call {route_names(routes)}"
        return replace(open_, message=message, is_about_graph=False, location=reason.span)

    def _reasons(self, states: Sequence[str], prop: TemporalProperty) -> dict[str, Reason]:
        """Return why an entity may remain in each state for which there is no proof."""
        exits = {}
        for state in states:
            exits[state] = self._exits(state)
            if self._workflow and exits[state].reasons:  # Its steps share their `undo` code.
                break
        loops = {x: self._prover.endless_loop(x) for x in states if prop.kind != _NO_DEADLOCK.kind}
        return {state: loop for state, loop in loops.items() if loop} | {
            state: own.reasons[0]
            for state, own in exits.items()
            if own.reasons and not (own.routes and prop.kind == _NO_DEADLOCK.kind)
        }

    def _why_blocked(self, state: str) -> Reason | None:
        routes = self._exits(state).routes
        return self._prover.blocked_routes(state, routes) if routes else None

    def _without_call(
        self, verdict: PropertyVerdict, states: Sequence[str]
    ) -> PropertyVerdict | None:
        """Return an inconclusive verdict if an entity may wait for a call that cannot succeed."""
        for state in states:
            if (reason := self._blocked(state)) and not reason.unsendable:
                message = f"{self._entity} may remain in '{state}' forever: {reason.text}"
                open_ = PropertyVerdict(verdict.property, True, message, inconclusive=True)
                return replace(open_, prop=verdict.prop, is_about_graph=False, location=reason.span)
        return None

    def _proved(self, verdict: PropertyVerdict, states: Sequence[str]) -> PropertyVerdict:
        exits = {state: self._exits(state) for state in states}
        routes: dict[str, Sequence[Body]] = {
            state: own.routes for state, own in exits.items() if not own.is_certain
        }
        jobs = dict.fromkeys(*own.retried for own in exits.values())
        needs = [f"an attempt of `{name}` succeeds in the end" for name in jobs]
        if self._is_fair:
            needs.append("the transitions in `fair` are taken")
        assumptions = [*ASSUMPTIONS]
        if slot := self._revocable_slot:
            needs.append(f"no run parks because its user has lost access to its row in `{slot}`")
        if self._workflow and self._workflow.calls_outside:
            needs.append("an operator resolves a run that parks after calls without a response")
        fixes = []
        for kind, (assumption, fix) in _UNSENDABLE.items():
            blocked = (x for x in states if (why := self._blocked(x)) and why.unsendable == kind)
            if bodies := [*exits[state].routes for state in blocked]:
                needs.append(assumption.format(routes=route_names(bodies)))
                fixes.append(fix)
        remarks = clients_remark(self._machine, routes)
        if remarks:
            assumptions.append(_SHORT_REQUESTS)
        if remarks and self._workflow and policies_of(self._program):
            assumptions.append("no operator hands a waiting run over to another user")
        remarks += (("assumes", "; ".join(needs)),) if needs else ()
        remarks += (("fix", "; ".join(fixes)),) if fixes else ()
        remarks += (("assumptions", "; ".join(assumptions)),)
        return replace(verdict, is_about_graph=False, remarks=remarks)

    def _violated(
        self, verdict: PropertyVerdict, example: LivenessCounterexample, reason: Reason | None
    ) -> PropertyVerdict:
        calls = list(
            FindingFormatter(self._program, SourceMap(), lambda _: []).lines(example.trace)
        )
        message = f"{self._entity} remains in '{example.state}' forever"
        if example.loop is not None:
            calls.insert(example.loop, "# repeat from here")
            message, reason = f"{self._entity} can loop forever through '{example.state}'", None
        draws = (*step.draws for step in example.trace)
        is_assumed = bool(reason and reason.reads_result and any(x.kind == HTTP for x in draws))
        if is_assumed:
            message += ", if the service responds as shown"
        return replace(
            verdict,
            passed=is_assumed,
            inconclusive=is_assumed,
            message=f"{message}: {reason.text}" if reason else message,
            is_about_graph=False,
            location=reason.span if reason else None,
            calls=tuple(calls),
            example=example,
            remarks=(),
        )

    def _with_note(self, verdict: PropertyVerdict) -> PropertyVerdict:
        """Report an entity that gets stuck, although no property forbids it."""
        if not verdict.passed or verdict.inconclusive:
            return verdict
        reasons = self._reasons(waiting_states(self._machine, _NO_DEADLOCK), _NO_DEADLOCK)
        if example := self._search(_NO_DEADLOCK, list(reasons), loops=False):
            stuck = self._violated(verdict, example, reasons[example.state])
            if stuck.inconclusive:
                return verdict
            note = Diagnostic("N285", Severity.NOTE, stuck.message, stuck.location, counted=False)
            self.notes.append(replace(note, notes=stuck.calls))
            return replace(verdict, inconclusive=True, message=stuck.message, example=example)
        return verdict

    def _search(
        self, prop: TemporalProperty, suspects: Sequence[str], loops: bool
    ) -> LivenessCounterexample | None:
        if not (suspects or loops):
            return None
        self._model.begin_costly_work()
        names = self._machine.owner.cell.name, self._machine.declared.name
        with liveness_search(self._program, self._manifest, *names) as search:
            return search.find(LivenessTarget(prop.names, prop.start, suspects, loops))
