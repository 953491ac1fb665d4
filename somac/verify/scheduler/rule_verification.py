"""The work on data properties: the proofs here, and the search on a second core.

The search is imported where it runs, because a run that reuses it would spend a quarter of its time
on those imports.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.program import Program, sections
from ...manifest import Manifest
from ..model_checker.logic.model_cache import ModelCache
from ..model_checker.machines.state_graph import state_names
from ..model_checker.results.findings import PROVED, VIOLATED
from ..prover.budget import WorkBudget
from ..prover.edits.code_digests import code_digests
from ..prover.edits.recheck import blame, without_client
from ..prover.goals.program_proofs import ProgramProofs
from ..prover.memory_model.context import Context
from ..prover.results import Proof, SeenState
from ..prover.smt.workers import in_background
from ..search import ExplorationResult, SearchBudget
from ..search.model.findings import TracedFinding
from .options import RunOptions, run_resources
from .own_sources import with_own_sources
from .progress import Progress, Stage
from .proof_plan import ProofPlan, proof_plan
lazy from ..search.model.compilation import compiled_program
lazy from ..search.model.properties import compared_statuses
lazy from .rule_search import RuleSearch, prior_results

Results = tuple[ExplorationResult, dict[str, Proof]]
_ASSUMPTIONS = "the assumptions of the proofs of rules"


class OpenRules(NamedTuple):
    """The failed attempts and the fruitless searches of an earlier run, by the names of rules."""

    failures: Mapping[str, Proof]
    searches: Mapping[str, TracedFinding]


def assumptions_of(program: Program, manifest: Manifest, cache: ModelCache) -> dict[str, str]:
    """Return what the proof of each rule assumes about stored data, as JSON.

    The result of the last call still holds if no declaration and no code that writes has changed.
    """
    digests = code_digests(Context(program, manifest), manifest)
    inputs = [digests.declarations, digests.writers]
    if cache.results.get(_ASSUMPTIONS, [None])[0] != inputs:
        proofs = proofs_of(program, manifest, cache)
        facts = {name: proof.facts for name, proof in proofs.items() if proof.facts}
        cache.store(_ASSUMPTIONS, [inputs, facts])
    return dict(cache.results[_ASSUMPTIONS][1])


def proofs_of(program: Program, manifest: Manifest, cache: ModelCache) -> dict[str, Proof]:
    """Return the proofs that `soma verify` finds, with their lemmas."""
    options = RunOptions(cache=cache, is_short=True, trusts_proofs=True)
    budget = SearchBudget(is_short=True)
    with RuleVerification(program, manifest, budget, options, Progress()) as verification:
        verification.begin(WorkBudget(run_resources(program, options)))
        return verification.proofs()


class RuleVerification(ExitStack):
    """The proofs of one program, and the `ConcurrentSearch` that they consult while it is entered.

    The program includes the rules of its manifest. If the run trusts proofs, it is compiled and
    searched only once a proof needs that.
    """

    def __init__(
        self,
        program: Program,
        manifest: Manifest,
        budget: SearchBudget,
        options: RunOptions,
        progress: Progress,
    ) -> None:
        super().__init__()
        self._program, self._manifest, self._budget = program, manifest, budget
        self._options, self._progress = options, progress
        self._prover: ProgramProofs | None = None
        self._earlier_failures: Mapping[str, Proof] = {}
        self._earlier_search: ExplorationResult | None = None
        self.results: dict[str, Proof] = {}
        self.searches: dict[str, TracedFinding] = {}
        """The findings on the properties that were searched to the end."""

    def begin(self, budget: WorkBudget, earlier: OpenRules | None = None) -> None:
        """Start the search, and attempt each property without lemmas.

        The `budget` is also that of the later attempts. An attempt or a search that has failed
        `earlier` is not repeated.
        """
        program, manifest, options = self._program, self._manifest, self._options
        prover = self._prover = ProgramProofs(program, manifest, options.cache, budget)
        self.plan = proof_plan(prover, program, manifest, self._budget, options)
        required, skipped, tried_once = self.plan
        if earlier:
            # An enforced rule is attempted again, because an edit may change its plan.
            enforced = {prop.name for prop in prover.model.properties if prop.enforced}
            failures = earlier.failures.items()
            self._earlier_failures = {x: y for x, y in failures if x not in enforced}
            self.searches = dict(earlier.searches)
        self._start_search({*self.plan.unsearched, *self.searches})
        if not (self._search.is_forked or options.trusts_proofs):
            self._first_rounds()  # It finds most violations sooner than any proof ends.
        self._progress.begin(Stage.FIRST_ATTEMPTS, budget)
        self.results |= self._earlier_failures
        skipped = skipped.union(self._earlier_failures)
        prover.begin(self._note, required, options.minimizes, skipped, tried_once)

    def reuse(
        self,
        plan: ProofPlan,
        proofs: Mapping[str, Proof],
        earlier: OpenRules,
        whole_search: ExplorationResult | None,
    ) -> None:
        """Take the results of an earlier run, and start the search for what they lack."""
        self.plan, self.searches, self._earlier_search = plan, dict(earlier.searches), whole_search
        if whole_search is None:
            self._start_search({*plan.unsearched, *proofs, *earlier.searches})
        for proof in (*proofs.values(), *earlier.failures.values()):
            self._note(proof)

    def reach(self) -> dict[str, frozenset[str]]:
        """Return the tables behind each result.

        A failure without lemmas depends on one handler. So does one in a run that has used up its
        budget, because another run would hardly get further.
        """
        assert self._prover is not None
        reach = {name: self._prover.tables_behind(proof) for name, proof in self.results.items()}
        cut_off = set(self.plan.tried_once)
        if any(proof.is_over_budget for proof in self.results.values()):
            cut_off = reach.keys() - self.plan.required
        for name in cut_off:
            if (obstacle := self.results[name].obstacle) and obstacle.handler:
                reach[name] = frozenset([blame(obstacle.handler)])
        for prop in self._prover.model.properties:
            if prop.name in self.plan.tried_once:  # An edited job or timer may reach its check.
                reach[prop.name] |= {without_client(table) for table in prop.tables}
        return reach

    def new_proofs(self) -> dict[str, Proof]:
        """Return the proofs that this run has found, those of foreign keys last."""
        properties = self._prover.model.properties if self._prover else []
        ordered = sorted(properties, key=lambda prop: prop.is_reference)
        results = (self.results.get(prop.name) for prop in ordered)
        return {proof.name: proof for proof in results if proof and proof.proved}

    def _start_search(self, skipped: Collection[str]) -> None:
        program, manifest, is_lazy = self._program, self._manifest, self._options.trusts_proofs
        if not is_lazy:
            compiled_program(program, manifest)  # Each process would otherwise do that for itself.
        on_violation = partial(self._progress.note, verdict=VIOLATED)
        search = RuleSearch(program, manifest, self._budget, on_violation, skipped)
        # The owner of a deep search watches its progress and may stop it, which needs one process.
        may_fork = not (self._budget.is_deep or is_lazy)
        self._search = self.enter_context(in_background(search, may_fork))
        self._first_rounds = self._search.submit(RuleSearch.first_rounds)
        self._rejecting_rules = self._search.submit(RuleSearch.rejecting_rules)

    def violated(self) -> Collection[str]:
        return () if self._earlier_search else self._first_rounds()

    def rejecting(self) -> Collection[str]:
        return self._rejecting_rules()

    def states(self) -> Sequence[SeenState]:
        return self._search.submit(RuleSearch.states)()

    def proofs(self) -> dict[str, Proof]:
        """Prove the open properties, without waiting for the end of their search."""
        if self._prover is None:
            return dict(self.results)
        return {**self._earlier_failures, **self._prover.finish(self)}

    def finish(self) -> Callable[[], Results]:
        """Prove the open properties, and return a function that waits for the end of their search.

        If the run trusts proofs, there is no search when all are proved.
        """
        proofs, trusts_proofs = self.proofs(), self._options.trusts_proofs
        shown = {x: y for x, y in proofs.items() if y.proved or x not in self.plan.tried_once}
        if earlier := self._earlier_search:
            return lambda: (earlier, shown)
        if trusts_proofs and (result := _without_search(self._program, proofs)):
            return lambda: (result, proofs)
        known = prior_results(proofs)
        if self._budget.is_deep:  # It trusts no proof.
            distrusted = *known.proved, *known.proved_alone
            known = replace(known, proved=(), proved_alone=(), distrusted=distrusted)
        last_rounds = self._search.submit(RuleSearch.last_rounds, known)

        def finish() -> Results:
            result = last_rounds()
            findings = tuple(map(self._own_finding, result.findings))
            self.results = proofs
            is_open = shown.keys() - known.proved
            self.searches = {x.prop: x for x in findings if x.prop in is_open}
            return replace(result, findings=findings), shown

        return finish

    def _own_finding(self, finding: TracedFinding) -> TracedFinding:
        """Return a finding of the search, or the one that it has skipped, with current spans."""
        finding = with_own_sources(finding, self._program, self._manifest)
        earlier = self.searches.get(finding.prop)
        return finding if earlier is None else replace(earlier, declared=finding.declared)

    def _note(self, proof: Proof) -> None:
        self.results[proof.name] = proof
        if proof.proved and not proof.vacuous:
            self._progress.note(proof.name, PROVED)
        elif not (
            proof.proved or proof.name in self.plan.tried_once or proof.name in self.violated()
        ):
            self._progress.note(proof.name, "searching further")


def _without_search(program: Program, proofs: dict[str, Proof]) -> ExplorationResult | None:
    """Return a finding for each of the rules, or None if the search has to judge one of them."""
    findings = []
    for cell in program.all_cells:
        states = {*state_names(machine) for machine in sections(cell, n.Machine)[:1]}
        for rule in (rule for rule in sections(cell, n.DataRule) if rule.name in proofs):
            # A misspelt state can make a rule true.
            if not (proofs[rule.name].proved and states.issuperset(compared_statuses(rule))):
                return None
            findings.append(TracedFinding("pass", "", rule.name, kind="rule", declared=rule.span))
    return ExplorationResult(tuple(findings))
