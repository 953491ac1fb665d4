"""The order of work on rules, policies, liveness and access, and the budget that they share.

1. The access table is compared.
2. Each rule, policy and liveness property is attempted without lemmas, beside a short search.
3. The open rules get lemmas and hints, while the search for them goes on.
4. The open policies and liveness properties get lemmas, and those of the rules.

After an edit, the results of the last run take the place of all proofs, if they still hold for the
edited handlers.

The second stage is always complete, and each of its queries has a limit. The later ones end when
the budget is used up. Only a proof that the program requires has no budget.
"""

from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from functools import cached_property

from ...frontend.program import Program
from ...manifest import Manifest
from ...properties.data_rules import as_verified, final_states_of, has_properties
from ...resolve.access.policies import policies_of
from ...resolve.annotations.scale_settings import consistency_of
from ..model_checker.results.report import VerifyReport
from ..model_checker.selection import EVERYTHING
from ..prover.budget import WorkBudget
from ..verdicts.access_verdict import AccessReview
from ..verdicts.property_verdicts import with_findings, with_policies
from .liveness_verdicts import LivenessProofs
from .options import RunOptions, run_resources
from .progress import Progress, Stage
lazy from ..search import ExplorationResult, PriorResults, SearchBudget, explore
lazy from ..verdicts.policy_verdicts import PolicyVerdicts
lazy from .policy_verification import PolicyVerification
lazy from .rule_verification import Results, RuleVerification
lazy from .run_record import RunRecord, RunResults

RULES_SHARE = 0.65
"""The part of the budget that rules may use if other properties wait for it."""


def with_verdicts(
    report: VerifyReport,
    program: Program,
    manifest: Manifest,
    options: RunOptions = RunOptions(),  # noqa: B008 (immutable)
    progress: Progress | None = None,
) -> VerifyReport:
    """Add the verdicts on the data of a program that compiles to the model checker's report."""
    progress = progress or Progress()
    ruled = as_verified(program)
    access = AccessReview(ruled)
    if options.selection == EVERYTHING and not options.trusts_proofs:
        progress.begin(Stage.ACCESS)
        access.decide(manifest)
        for finding in access.findings()[:1]:
            if finding.status == "fail":
                progress.note(finding.prop, finding.verdict)
    machines = report if options.decides_liveness else VerifyReport()
    liveness = LivenessProofs(machines, program, manifest, options.cache, progress)
    is_complete = options.failing_calls or has_properties(program, manifest)
    is_complete = is_complete or bool(policies_of(program))
    if not (is_complete or _has_liveness(report, manifest)):
        limit = run_resources(ruled, manifest, options)
        return access.added_to(liveness.finish(report, WorkBudget(limit)))
    return _Run(ruled, manifest, options, progress, access, liveness).verdicts(report, is_complete)


def _has_liveness(report: VerifyReport, manifest: Manifest) -> bool:
    return any(final_states_of(manifest.verify, one.machine) is not None for one in report.temporal)


class _Run:
    """The stages from the second on, for a program that includes the rules of its manifest."""

    def __init__(
        self,
        program: Program,
        manifest: Manifest,
        options: RunOptions,
        progress: Progress,
        access: AccessReview,
        liveness: LivenessProofs,
    ) -> None:
        self._program, self._manifest, self._options = program, manifest, options
        self._progress, self._access, self._liveness = progress, access, liveness
        self._budget = options.budget or SearchBudget(is_short=options.is_short)
        self._has_liveness = liveness.is_open
        self._rules: RuleVerification | None = None
        self._policies: PolicyVerification | None = None
        self._work = ExitStack()

    def verdicts(self, report: VerifyReport, is_complete: bool) -> VerifyReport:
        """Return the report with all verdicts or, unless it `is_complete`, with stuck entities."""
        program, manifest, progress = self._program, self._manifest, self._progress
        with self._work:
            progress.begin(Stage.TRANSLATION)
            if not (reused := self._reuse_results()):
                self._attempt_without_lemmas()
            whole = WorkBudget(run_resources(program, manifest, self._options))
            of_rules = self._finish_rules(whole)
            share = whole.left / (1 + bool(self._policies and self._liveness.is_open))
            of_policies = self._finish_policies(WorkBudget(share))
            report = self._liveness.finish(report, WorkBudget(share))
            if verdicts := of_policies():
                report = with_policies(report, program, manifest, verdicts)
            progress.begin(Stage.SEARCH)
            searched, proofs = of_rules()
        if self._record and self._is_worth_storing(searched):
            self._record.store(self._rules, self._policies, self._liveness, searched, reused)
        if self._budget.is_short and (self._rules or self._policies):
            report = replace(report, is_short=True)
        selection = self._options.selection
        report = with_findings(report, program, manifest, searched, proofs, is_complete, selection)
        return self._access.added_to(report, verdicts.shown if verdicts else ())

    def _new_rules(self) -> RuleVerification | None:
        if not has_properties(self._program, self._manifest):
            return None
        rules = RuleVerification(
            self._program, self._manifest, self._budget, self._options, self._progress
        )
        return self._work.enter_context(rules)

    def _new_policies(self) -> PolicyVerification | None:
        if not self._options.selection.policies_in(self._program):
            return None
        return PolicyVerification(
            self._program, self._manifest, self._budget, self._options, self._progress
        )

    def _attempt_without_lemmas(self) -> None:
        self._rules, self._policies = self._new_rules(), self._new_policies()
        if self._rules:
            self._rules.begin(self._record.open_rules if self._record else None)
        self._progress.begin(Stage.FIRST_ATTEMPTS)
        if self._policies:
            self._policies.begin()
        self._liveness.begin()

    def _finish_rules(self, whole: WorkBudget) -> Callable[[], Results]:
        """Prove the open rules, and return a function that waits for the end of their search."""
        if self._rules is None:
            budget = replace(self._budget, is_short=False)
            return lambda: (explore(self._program, self._manifest, budget, PriorResults()), {})
        has_others = self._policies is not None or self._liveness.is_open
        own = WorkBudget(whole.limit * (RULES_SHARE if has_others else 1))
        self._progress.begin(Stage.RULES, own)
        results = self._rules.finish(own)
        whole.spent = int(min(own.spent, own.limit))  # The last attempts may exceed their share.
        return results

    def _finish_policies(self, budget: WorkBudget) -> Callable[[], PolicyVerdicts | None]:
        """Continue with the policies on a second core, and return a function that waits for it."""
        if self._policies is None:
            return lambda: None
        # The owner of a deep search watches its progress and may stop it, which needs one process.
        may_fork = self._rules is not None and not self._budget.is_deep
        self._progress.begin(Stage.OTHERS, budget)
        return self._work.enter_context(self._policies.finishing(budget, self._access, may_fork))

    # --- The results of an earlier run ------------------------------------------------------------

    @cached_property
    def _record(self) -> RunRecord | None:
        """The record of the last run. Proofs about merges depend on all handlers at once."""
        program, manifest, options = self._program, self._manifest, self._options
        has_proofs = has_properties(program, manifest) or options.selection.policies_in(program)
        has_merges = any(consistency_of(cell) not in (None, "strong") for cell in program.all_cells)
        if has_merges or not (options.reuses_results and (has_proofs or self._has_liveness)):
            return None
        return RunRecord(program, manifest, options)

    def _reuse_results(self) -> RunResults | None:
        """Take the place of the second stage, if the edits since the last run affect no proof."""
        if self._record is None or (edit := self._record.recall()) is None:
            return None
        results, policies = edit.results, self._new_policies()
        if policies and not policies.reuse(results.groups, edit.model, edit.cut_off):
            return None
        self._rules, self._policies = self._new_rules(), policies
        if self._rules and results.plan:
            self._rules.reuse(results.plan, results.proofs, self._record.open_rules, edit.search)
        self._liveness.decided.update(results.machines)
        self._progress.has_reused = True
        return results

    def _is_worth_storing(self, searched: ExplorationResult) -> bool:
        """After a violation, the next edit is best compared with the last version without one."""
        if self._progress.is_interrupted or searched.timed_out:
            return False
        machines = self._liveness.decided.values()
        has_example = any(verdict.example for machine in machines for verdict in machine.verdicts)
        safety = (x for x in searched.findings if x.prop and x.kind != "possible")
        return not (has_example or any(finding.trace for finding in safety))
