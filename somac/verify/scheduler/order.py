"""The order of work on rules, policies, liveness and access, and the budget that they share.

1. The access table is compared.
2. The program is translated, as far as the budget allows, and the search begins.
3. Each rule, policy and liveness property is attempted without lemmas.
4. The open rules get lemmas and hints, while the search for them goes on.
5. The open policies and liveness properties get lemmas, and those of the rules.

After an edit, the results of the last run take the place of all proofs, if they still hold for the
edited handlers. Otherwise only those rules are skipped whose own proofs still hold.

A proof that the program requires comes first in each stage, and has a budget of its own.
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
from ..model_checker.results.findings import PROVED
from ..model_checker.results.report import VerifyReport
from ..model_checker.selection import EVERYTHING, declared_rules
from ..prover.budget import WorkBudget
from ..verdicts.access_verdict import AccessReview
from ..verdicts.property_verdicts import with_findings, with_policies
from .liveness_verdicts import LivenessProofs
from .options import RunOptions, required_names, run_resources
from .progress import Progress, Stage
lazy from ..prover.goals.program_model import model_of, translate
lazy from ..prover.results import Proof
lazy from ..search import ExplorationResult, PriorResults, SearchBudget, explore
lazy from ..verdicts.policy_verdicts import PolicyVerdicts
lazy from .kept_proofs import KeptProofs
lazy from .policy_verification import PolicyVerification
lazy from .program_version import ProgramVersion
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
        limit = run_resources(ruled, options)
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
        self._whole = WorkBudget(run_resources(program, options))
        self._kept: dict[str, Proof] = {}
        """The proofs of earlier runs that this one shows, but does not attempt."""
        self._of_rules = WorkBudget()
        self._is_recorded = options.reuses_results

    def verdicts(self, report: VerifyReport, is_complete: bool) -> VerifyReport:
        """Return the report with all verdicts or, unless it `is_complete`, with stuck entities."""
        program, manifest, progress = self._program, self._manifest, self._progress
        with self._work:
            progress.begin(Stage.TRANSLATION)
            if not (reused := self._reuse_results()):
                self._attempt_without_lemmas()
            of_rules = self._finish_rules()
            has_both = bool(self._policies and self._policies.has_proofs and self._liveness.is_open)
            share = self._whole.left / (1 + has_both)
            of_policies = self._finish_policies(WorkBudget(share))
            report = self._liveness.finish(report, WorkBudget(share))
            if verdicts := of_policies():
                report = with_policies(report, program, manifest, verdicts)
            progress.begin(Stage.SEARCH)
            searched, proofs = of_rules()
        self._store(searched, reused)
        proofs = proofs | self._kept
        if self._budget.is_short and (self._rules or self._policies):
            report = replace(report, is_short=True)
        selection = self._options.selection
        report = with_findings(report, program, manifest, searched, proofs, is_complete, selection)
        return self._access.added_to(report, verdicts.shown if verdicts else ())

    def _new_rules(self) -> RuleVerification | None:
        if not has_properties(self._program, self._manifest):
            return None
        selection = self._options.selection
        selection = selection._replace(skipped_rules=selection.skipped_rules.union(self._kept))
        options = self._options._replace(selection=selection)
        rules = RuleVerification(
            self._program, self._manifest, self._budget, options, self._progress
        )
        return self._work.enter_context(rules)

    def _new_policies(self, options: RunOptions) -> PolicyVerification | None:
        if not options.selection.policies_in(self._program):
            return None
        return PolicyVerification(
            self._program, self._manifest, self._budget, options, self._progress
        )

    def _attempt_without_lemmas(self) -> None:
        self._kept = self._kept_proofs(self._rule_names)
        self._rules, self._policies = self._new_rules(), self._new_policies(self._options)
        if self._rules or self._policies or self._liveness.is_open:
            self._translate()
        self._note_kept_proofs()
        has_others = self._liveness.is_open or bool(self._policies and self._policies.has_proofs)
        self._of_rules = WorkBudget(self._whole.left * (RULES_SHARE if has_others else 1))
        if self._rules:
            self._rules.begin(self._of_rules, self._record.open_rules if self._record else None)
        # The rules have their share for certain, and leave the others what they do not need.
        others = WorkBudget(self._whole.left * (1 - RULES_SHARE if self._rules else 1))
        self._progress.begin(Stage.FIRST_ATTEMPTS, others)
        self._liveness.begin(others)
        if self._policies:
            self._policies.begin(others)
        self._whole.spent += int(min(others.spent, others.limit))

    def _translate(self) -> None:
        """Translate what the budget allows, or everything if a proof is required."""
        program, manifest, options = self._program, self._manifest, self._options
        required = required_names(program, manifest, options)
        is_whole = required is None or bool(required - self._kept.keys())
        is_whole |= self._policies is not None and self._policies.requires_proofs
        skipped = options.selection.skipped_rules.union(self._kept)
        translate(program, manifest, WorkBudget() if is_whole else self._whole, skipped)

    def _finish_rules(self) -> Callable[[], Results]:
        """Prove the open rules, and return a function that waits for the end of their search."""
        if self._rules is None:
            budget = replace(self._budget, is_short=False)
            return lambda: (explore(self._program, self._manifest, budget, PriorResults()), {})
        own = self._of_rules
        self._progress.begin(Stage.RULES, own)
        results = self._rules.finish()
        self._whole.spent += int(min(own.spent, own.limit))  # The last attempts may exceed it.
        return results

    def _finish_policies(self, budget: WorkBudget) -> Callable[[], PolicyVerdicts | None]:
        """Continue with the policies on a second core, and return a function that waits for it."""
        if self._policies is None:
            return lambda: None
        if self._record and (quiet := self._record.quiet_leak_search):
            self._policies.reuse_search(*quiet)
        # The owner of a deep search watches its progress and may stop it, which needs one process.
        may_fork = self._rules is not None and not self._budget.is_deep
        self._progress.begin(Stage.OTHERS, budget)
        return self._work.enter_context(self._policies.finishing(budget, self._access, may_fork))

    # --- The results of an earlier run ------------------------------------------------------------

    @cached_property
    def _version(self) -> ProgramVersion | None:
        """The version, if results can be reused. Proofs about merges depend on all handlers."""
        program, manifest, options = self._program, self._manifest, self._options
        has_proofs = has_properties(program, manifest) or options.selection.policies_in(program)
        has_merges = any(consistency_of(cell) not in (None, "strong") for cell in program.all_cells)
        is_wanted = options.reuses_results or self._budget.is_deep
        if has_merges or not (options.cache and is_wanted and (has_proofs or self._has_liveness)):
            return None
        return ProgramVersion(program, manifest, options.cache)

    @cached_property
    def _record(self) -> RunRecord | None:
        """The record of the last run with these options."""
        version = self._version if self._options.reuses_results else None
        return None if version is None else RunRecord(version, self._options)

    @cached_property
    def _rule_names(self) -> frozenset[str]:
        return declared_rules(self._program, self._manifest) - self._options.selection.skipped_rules

    def _kept_proofs(self, names: frozenset[str]) -> dict[str, Proof]:
        if self._version is None or not self._options.reuses_results:
            return {}
        return KeptProofs(self._version).recall(names, WorkBudget(self._whole.limit))

    def _note_kept_proofs(self) -> None:
        self._progress.has_reused |= bool(self._kept)
        for name in self._kept:
            self._progress.note(name, PROVED)

    def _reuse_results(self) -> RunResults | None:
        """Take the results of an earlier run, if the edits since then affect none of its proofs."""
        if self._version is None or self._record is None:
            return None
        if self._options.has_short_searches:
            options = self._options._replace(is_short=False, budget=None)
            thorough = RunRecord(self._version, options)
            if results := self._reuse(thorough, options):
                self._record, self._is_recorded = thorough, False  # Its searches were longer.
                return results
        return self._reuse(self._record, self._options)

    def _reuse(self, record: RunRecord, options: RunOptions) -> RunResults | None:
        if (edit := record.recall()) is None:
            return None
        results, policies = edit.results, self._new_policies(options)
        kept = self._kept_proofs(self._rule_names.difference(results.proofs))
        if not results.borrowed <= kept.keys():
            return None
        if policies and not policies.reuse(results.groups, edit.model, edit.cut_off):
            return None
        self._kept, self._policies = kept, policies
        self._rules = self._new_rules()
        self._note_kept_proofs()
        if self._rules and results.plan:
            self._rules.reuse(results.plan, results.proofs, record.open_rules, edit.search)
        self._liveness.decided.update(results.machines)
        self._progress.has_reused = True
        return results

    def _store(self, searched: ExplorationResult, reused: RunResults | None) -> None:
        if self._version is None or self._progress.is_interrupted:
            return
        violated = {finding.prop for finding in searched.findings if finding.trace}
        proofs = self._rules.new_proofs() if self._rules else {}
        if proofs := {name: proof for name, proof in proofs.items() if name not in violated}:
            KeptProofs(self._version).store(model_of(self._program, self._manifest), proofs)
        self._progress.has_new_proofs = bool(proofs) or not (reused or self._budget.is_short)
        is_recorded = self._is_recorded and (self._policies is None or self._policies.is_reusable)
        if self._record and is_recorded and self._is_worth_storing(searched):
            parts = self._rules, self._policies, self._liveness
            self._record.store(*parts, searched, reused, frozenset(self._kept))

    def _is_worth_storing(self, searched: ExplorationResult) -> bool:
        """After a violation, the next edit is best compared with the last version without one."""
        if searched.timed_out:
            return False
        machines = self._liveness.decided.values()
        has_example = any(verdict.example for machine in machines for verdict in machine.verdicts)
        safety = (x for x in searched.findings if x.prop and x.kind != "possible")
        return not (has_example or any(finding.trace for finding in safety))
