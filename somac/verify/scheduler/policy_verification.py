"""The work on row policies: proofs that hidden rows pass no check, and a search for faults."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.program import Program
from ...frontend.source import Span
from ...manifest import REQUIRE_PROOF, Manifest
from ...resolve.access.absence_checks import AbsenceCheck, HiddenRead, absence_checks
from ...resolve.access.defeated_checks import is_accepted, is_scoped_query
from ...resolve.access.policies import policies_of, restricting
from ...resolve.access.policy_gaps import policy_gaps
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ..prover.budget import WorkBudget
from ..prover.edits.code_digests import entry_name
from ..prover.edits.recheck import EditedModel
from ..prover.goals.access import AccessProver
from ..prover.goals.program_model import ProgramModel, model_of
from ..prover.goals.prover import Effort
from ..prover.invariants.queries import Fact
from ..prover.results import Proof
from ..prover.smt.reply_cache import Replies, ReplyCache
from ..prover.smt.workers import in_background
from ..search import SearchBudget
from ..search.access_search import AccessResults, PolicyCounterexample, find_faults
from ..search.model.access_faults import HIDDEN_ROW, SCOPED_QUERY
from ..search.searches.search_schedule import SHORT
from ..verdicts.access_verdict import AccessReview
from ..verdicts.policy_verdicts import (
    CheckGroup,
    PolicyEvidence,
    PolicyVerdicts,
    ShownAccess,
    judged_policies,
)
from .options import RunOptions
from .own_sources import with_own_sources
from .progress import Progress

DEEP_SECONDS = 30.0
"""The most nominal time that `--deep` spends on policies."""
_TOPIC = "policies"


class StoredGroup(NamedTuple):
    """A `CheckGroup` without syntax. `slot` is the position of its slot among those that hide rows.

    A `comparison` has the span of its condition. If it is open, a writer of one of the tables in
    `reach` may complete its proof.
    """

    slot: int
    comparison: Span | None
    is_handover: bool
    proof: Proof
    reach: frozenset[str]

    @property
    def is_cut_off(self) -> bool:
        """Whether the group is open in a run that has used up its budget."""
        return not (self.proof.proved or self.reach)


StoredGroups = Mapping[str, list[StoredGroup]]
"""The groups of each entry point."""


class PolicyVerification:
    """The work on the selected policies of a program that includes the rules of its manifest."""

    def __init__(
        self,
        program: Program,
        manifest: Manifest,
        budget: SearchBudget,
        options: RunOptions,
        progress: Progress,
    ) -> None:
        self._program, self._manifest = program, manifest
        self._budget, self._options, self._progress = budget, options, progress
        self.policies = options.selection.policies_in(program)
        hiding = (x.slot for x in self.policies if restricting(program, x.slot))
        self._hiding = {id(slot): slot for slot in hiding}
        self._scoped = [
            check
            for check in absence_checks(program)
            if is_scoped_query(program, check) or is_accepted(program, check)
        ]
        self._replies = ReplyCache(options.cache, _TOPIC)
        self._prover: AccessProver | None = None
        self.groups: list[CheckGroup] = []
        # What a later run can reuse, once the verdicts are known.
        self.stored: StoredGroups = {}
        self.proved_facts: list[list[Fact]] = []

    def begin(self) -> None:
        """Attempt each group of checks without lemmas."""
        if self._hiding:
            self._prover = self._first_attempts(model_of(self._program, self._manifest, _TOPIC))

    def _first_attempts(
        self, model: ProgramModel, edited: Collection[str] | None = None
    ) -> AccessProver:
        groups = [x for x in _groups(self._program) if id(x[0].read.slot) in self._hiding]
        groups = [x for x in groups if edited is None or entry_name(x[0].entry) in edited]
        prover = AccessProver(model, groups, self._replies, self._options.lists_lemmas)
        comparisons = prover.compare_outcomes(self._scoped, list(self._hiding.values()))
        proofs = prover.begin()
        for at, checks in enumerate((*groups, *comparisons)):
            self.groups.append(CheckGroup(checks, proofs[at], is_comparison=at >= len(groups)))
        return prover

    def reuse(self, stored: StoredGroups, model: EditedModel, cut_off: Collection[str]) -> bool:
        """Take the proofs about unchanged entry points, and return whether the others have some.

        An edited one gets no new lemmas, and may stay open only if it was `cut_off` before.
        """
        if not self._hiding:
            return True
        prover = self._first_attempts(model, model.names)
        for at, group in enumerate(self.groups):
            proof = (
                group.proof if group.proof.proved else prover.prove_from(at, model.earlier.facts)
            )
            if proof is None and entry_name(group.first.entry) not in cut_off:
                return False
            self.groups[at] = group._replace(proof=proof or _as_over_budget(group.proof))
        self.stored = {**stored, **self._stored_groups(prover)}
        with suppress(LookupError):
            self.groups = self._restored_groups(list(model.context.graph.bodies))
            return True
        return False

    def _stored_groups(self, prover: AccessProver | None) -> StoredGroups:
        stored: dict[str, list[StoredGroup]] = {}
        # Another run would hardly get further than one that has used up its budget.
        is_over_budget = any(group.proof.is_over_budget for group in self.groups)
        for at, (checks, proof, is_comparison) in enumerate(self.groups):
            assert prover is not None
            check = checks[0]
            is_cut_off = is_over_budget and not self._is_required(self.groups[at])
            is_settled = proof.proved or proof.is_over_budget or is_cut_off
            slot = list(self._hiding).index(id(check.read.slot))
            condition = check.condition.span if is_comparison else None
            reach = frozenset() if is_settled else prover.tables_read(at)
            group = StoredGroup(slot, condition, check.is_handover, proof, reach)
            stored.setdefault(entry_name(check.entry), []).append(group)
        return stored

    def _restored_groups(self, bodies: list[Body]) -> list[CheckGroup]:
        """Return the `stored` groups with their checks. Raises LookupError if one is missing."""
        remaining = {name: list(own) for name, own in self.stored.items()}
        slots, groups = list(self._hiding.values()), []
        for checks in (x for x in _groups(self._program) if id(x[0].read.slot) in self._hiding):
            group = remaining[entry_name(checks[0].entry)].pop(0)
            if group.comparison or slots[group.slot] is not checks[0].read.slot:
                raise LookupError
            groups.append(CheckGroup(checks, group.proof))
        for body in bodies:
            for group in remaining.pop(entry_name(body), ()):
                if group.comparison is None:
                    raise LookupError
                read = HiddenRead(slots[group.slot], None, column="")
                condition = replace(body.root, span=group.comparison)
                check = AbsenceCheck(body, read, condition, False, is_handover=group.is_handover)
                groups.append(CheckGroup([check], group.proof, is_comparison=True))
        return groups

    @contextmanager
    def finishing(
        self, budget: WorkBudget, access: AccessReview, may_fork: bool
    ) -> Iterator[Callable[[], PolicyVerdicts]]:
        """Yield a function that returns the verdicts. The work may begin on another core."""
        program, manifest = self._program, self._manifest

        def work() -> tuple[PolicyVerdicts, Replies, StoredGroups, list[list[Fact]]]:
            evidence, prover = self.evidence(budget), self._prover
            verdicts = judged_policies(
                program, self.policies, evidence, access.accounts_for, access.routes_around
            )
            for finding, _ in verdicts.results:
                self._progress.note(finding.prop, finding.verdict)
            if prover is None:
                return verdicts, self._replies.used, self.stored, []
            return verdicts, self._replies.used, self._stored_groups(prover), prover.proved_groups()

        def finish() -> PolicyVerdicts:
            verdicts, self._replies.used, self.stored, self.proved_facts = outcome()
            self._replies.save()
            results = [(with_own_sources(x, program, manifest), y) for x, y in verdicts.results]
            return verdicts._replace(
                results=results,
                warnings=[with_own_sources(x, program, manifest) for x in verdicts.warnings],
                shown=[_with_own_nodes(shown, program) for shown in verdicts.shown],
            )

        with in_background(work, may_fork) as background:
            outcome = background.submit(_call)
            if may_fork and not background.is_forked:
                outcome()  # Otherwise it would have the lemmas of later proofs, on one core only.
            yield finish

    def evidence(self, budget: WorkBudget) -> PolicyEvidence:
        """Try cheap lemmas for the open groups, search for faults, and try harder for the rest."""
        program, gaps = self._program, policy_gaps(self._program)
        self._replies.budget = budget
        self._prove(Effort.CHEAP_FACTS, lambda _: True)
        # Calls can show that a job gets other arguments, but not that this is a fault.
        searchable = [group for group in self.groups if not group.first.is_handover]
        unproved = [x for x in searchable if self._budget.is_deep or not x.proof.proved]
        search = AccessResults([])
        if unproved or gaps.has_candidates:
            checks = [*group.checks for group in unproved]
            search_budget = _for_policies(self._budget, checks)
            search = find_faults(program, self._manifest, checks, gaps, search_budget)
        refuted = {
            x.calls[-1].handler
            for x in search.examples
            if x.fault.kind == HIDDEN_ROW and not x.starts_from_test
        }

        def is_promising(group: CheckGroup) -> bool:
            """A search for lemmas can take minutes, and no query or handover fails `[proved]`."""
            check = group.first
            if check.is_handover or check.entry.name in refuted or is_scoped_query(program, check):
                return False
            return self._is_required(group) or not group.proof.is_cut_short

        self._prove(Effort.FEW_LEMMAS, is_promising)
        # A test's data may lack a fact that all handlers maintain, so it cannot refute a proof.
        open_entries = {group.first.entry.name for group in self.groups if not group.proof.proved}
        examples = [
            x
            for x in search.examples
            if not _needs_open_check(x) or x.calls[-1].handler in open_entries
        ]
        search, timed_out = search._replace(examples=examples), self._budget.monitor.timed_out
        return PolicyEvidence(self.groups, self._scoped, gaps, search, timed_out)

    def _prove(self, effort: Effort, is_wanted: Callable[[CheckGroup], bool]) -> None:
        groups = self.groups
        numbers = [at for at, x in enumerate(groups) if not x.proof.proved and is_wanted(x)]
        if self._prover is None or not numbers:
            return
        is_last = effort == Effort.FEW_LEMMAS
        required = [at for at in numbers if is_last and self._is_required(groups[at])]
        self._prover.model.context.types.read_as(_TOPIC)
        for at, proof in self._prover.prove(numbers, effort, required).items():
            groups[at] = groups[at]._replace(proof=proof)

    def _is_required(self, group: CheckGroup) -> bool:
        if self._budget.is_deep or self._manifest.verify.get(REQUIRE_PROOF) is True:
            return True
        marked = (x.slot for x in self.policies if "proved" in x.node.annotations)
        return any(slot is group.first.read.slot for slot in marked)


def _as_over_budget(proof: Proof) -> Proof:
    assert proof.obstacle is not None
    return replace(proof, obstacle=replace(proof.obstacle, is_cut_short=True, is_over_budget=True))


def _needs_open_check(example: PolicyCounterexample) -> bool:
    return example.starts_from_test and example.fault.kind in (HIDDEN_ROW, SCOPED_QUERY)


def _for_policies(budget: SearchBudget, unproved: Sequence[AbsenceCheck]) -> SearchBudget:
    """Return the budget of the search. Even a short one takes longer where a proof has failed."""
    if not budget.is_short:
        return replace(budget, seconds=min(budget.seconds, DEEP_SECONDS))
    return replace(budget, seconds=budget.seconds * SHORT * (2 if unproved else 1))


def _groups(program: Program) -> list[list[AbsenceCheck]]:
    """Return the checks that are proved together: those of one entry and slot.

    Each condition on a scoped query is a group, because it gets its own warning. One that
    `[per_user]` accepts needs no proof.
    """
    groups: dict[tuple[int, int, int | None], list[AbsenceCheck]] = {}
    for check in absence_checks(program):
        if is_accepted(program, check):
            continue
        condition = id(check.condition) if is_scoped_query(program, check) else None
        groups.setdefault((id(check.entry.root), id(check.read.slot), condition), []).append(check)
    return list(groups.values())


def _with_own_nodes(access: ShownAccess, program: Program) -> ShownAccess:
    """Return an access from another process with the program's route and slot, not their copies."""

    def position(slot: n.Slot) -> tuple[str, str, int]:
        return slot.name, slot.span.source.path, slot.span.start

    routes = {
        (body.cell.name, body.name): body for body in call_graph(program).bodies if body.handler
    }
    slots = {position(policy.slot): policy.slot for policy in policies_of(program)}
    route = routes[access.route.cell.name, access.route.name]
    return access._replace(route=route, slot=slots[position(access.slot)])


def _call[T](work: Callable[[], T]) -> T:
    return work()
