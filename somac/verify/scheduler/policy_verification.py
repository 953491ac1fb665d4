"""The work on row policies: proofs that hidden rows pass no check, and a search for faults."""

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.program import Program
from ...frontend.source import Span
from ...manifest import Manifest
from ...resolve.access.absence_checks import AbsenceCheck, HiddenRead, absence_checks
from ...resolve.access.defeated_checks import is_accepted, is_scoped_query
from ...resolve.access.policies import policies_of, restricting
from ...resolve.access.policy_gaps import PolicyGaps, policy_gaps
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import call_graph
from ..prover.budget import WorkBudget
from ..prover.edits.code_digests import entry_name
from ..prover.edits.recheck import EditedModel
from ..prover.goals.access import AccessProver
from ..prover.goals.program_model import ProgramModel, model_of
from ..prover.goals.prover import Effort
from ..prover.invariants.queries import Fact
from ..prover.results import Obstacle, Proof
from ..prover.smt.reply_cache import Replies, ReplyCache
from ..prover.smt.workers import in_background
from ..search import SearchBudget
from ..search.access_search import AccessResults, PolicyCounterexample, find_faults
from ..search.model.access_faults import HIDDEN_ROW, SCOPED_QUERY
from ..search.model.slicing import Slicer
from ..search.searches.search_schedule import SHORT
from ..verdicts.access_verdict import AccessReview
from ..verdicts.policy_verdicts import (
    CheckGroup,
    PolicyEvidence,
    PolicyVerdicts,
    ShownAccess,
    judged_policies,
)
from .options import RunOptions, required_names
from .own_sources import with_own_sources
from .progress import Progress

DEEP_SECONDS = 30.0
"""The most nominal time that `--deep` spends on policies."""
_TOPIC = "policies"
_NOT_ATTEMPTED = Proof("policy", "", Obstacle("limit", "this run has not attempted it"))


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
_ForReuse = tuple[StoredGroups, list[list[Fact]], list[str] | None, bool]


class PolicyVerification:
    """The work on the selected policies of a program that includes the rules of its manifest.

    With short searches, only the policies that require a proof get an attempt.
    """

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
        marked = {id(x.slot) for x in self.policies if "proved" in x.node.annotations}
        has_all = required_names(program, manifest, options) is None
        self._required = {slot for slot in self._hiding if has_all or slot in marked}
        is_short = options.has_short_searches
        self._attempted = set(self._required if is_short else self._hiding)
        self.is_reusable = True
        """Whether the groups so far are all that a run with these options would have."""
        self.earlier_search: AccessResults | None = None
        """The result of the last run's search, if no edit affects it."""
        self.unreached: list[str] | None = None
        """The slots that the search has left empty, unless it has found a fault."""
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

    @property
    def has_proofs(self) -> bool:
        return bool(self._attempted)

    @property
    def requires_proofs(self) -> bool:
        return bool(self._required)

    def begin(self, budget: WorkBudget) -> None:
        """Attempt each group of checks without lemmas."""
        self._replies.budget = budget
        if self._attempted:
            self._prover = self._first_attempts(model_of(self._program, self._manifest, _TOPIC))

    def _first_attempts(
        self, model: ProgramModel, edited: Collection[str] | None = None
    ) -> AccessProver:
        groups = [x for x in _groups(self._program) if id(x[0].read.slot) in self._attempted]
        groups = [x for x in groups if edited is None or entry_name(x[0].entry) in edited]
        budget, evaluations = self._replies.budget, model.context.evaluations
        payer = WorkBudget() if self._attempted <= self._required else budget
        with evaluations.charged_to(payer):
            prover = AccessProver(model, groups, self._replies, self._options.minimizes)
        with budget.apart():
            comparisons = self._comparisons(prover, self._required)
        comparisons += self._comparisons(prover, self._attempted - self._required)
        every = [*groups, *comparisons]
        required = [at for at, x in enumerate(every) if id(x[0].read.slot) in self._required]
        proofs = prover.begin(required)
        self.groups = [CheckGroup(x, proofs[at], at >= len(groups)) for at, x in enumerate(every)]
        return prover

    def _comparisons(self, prover: AccessProver, wanted: set[int]) -> list[list[AbsenceCheck]]:
        """Compare the calls for some slots. These get no proof unless the budget covers all."""
        budget, evaluations = self._replies.budget, prover.model.context.evaluations
        calls = prover.compare_outcomes(self._scoped, [x for x in self._slots if id(x) in wanted])
        groups: list[list[AbsenceCheck]] = []
        while wanted and budget.left:
            with evaluations.charged_to(budget):
                own = next(calls, None)
            if own is None:
                return groups
            groups += own
        self._attempted -= wanted
        self.is_reusable &= not wanted
        return groups

    @property
    def _slots(self) -> list[n.Slot]:
        return list(self._hiding.values())

    def reuse(self, stored: StoredGroups, model: EditedModel, cut_off: Collection[str]) -> bool:
        """Take the proofs about unchanged entry points, and return whether the others have some.

        An edited one gets no new lemmas, and may stay open only if it was `cut_off` before.
        """
        if not self._attempted:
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
        slots, groups = self._slots, []
        for checks in (x for x in _groups(self._program) if id(x[0].read.slot) in self._attempted):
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

        def work() -> tuple[PolicyVerdicts, Replies, _ForReuse]:
            evidence, prover = self.evidence(budget), self._prover
            verdicts = judged_policies(
                program, self.policies, evidence, access.accounts_for, access.routes_around
            )
            for finding, _ in verdicts.results:
                self._progress.note(finding.prop, finding.verdict)
            findings = (*verdicts.warnings, *(finding for finding, _ in verdicts.results))
            is_quiet = not (evidence.timed_out or any(finding.calls for finding in findings))
            unreached = [slot.name for slot in evidence.search.unreached] if is_quiet else None
            stored = self._stored_groups(prover) if prover else self.stored
            facts = prover.proved_groups() if prover else []
            return verdicts, self._replies.used, (stored, facts, unreached, self.is_reusable)

        def finish() -> PolicyVerdicts:
            verdicts, self._replies.used, for_reuse = outcome()
            self.stored, self.proved_facts, self.unreached, self.is_reusable = for_reuse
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
        search = self.earlier_search or self._search(gaps)
        # Calls from a test's data count only without a proof, so it has to be attempted.
        doubted = {id(x.fault.policy.slot) for x in search.examples if _needs_open_check(x)}
        if doubted := (doubted & self._hiding.keys()) - self._attempted:
            self._attempted |= doubted
            self._required |= doubted
            self.is_reusable = False
            self._begin_with_whole_model()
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
        groups = [*self.groups, *self._unattempted()]
        open_entries = {group.first.entry.name for group in groups if not group.proof.proved}
        examples = [
            x
            for x in search.examples
            if not _needs_open_check(x) or x.calls[-1].handler in open_entries
        ]
        search, timed_out = search._replace(examples=examples), self._budget.monitor.timed_out
        left_out = [slot for slot in self._slots if id(slot) not in self._attempted]
        return PolicyEvidence(groups, self._scoped, gaps, search, timed_out, left_out)

    def _begin_with_whole_model(self) -> None:
        self._prover = self._first_attempts(ProgramModel(self._program, self._manifest))
        self._prove(Effort.CHEAP_FACTS, lambda _: True)

    def _unattempted(self) -> list[CheckGroup]:
        """Return the groups that this run does not try to prove."""
        known = {id(group.first.read.slot) for group in self.groups} | self._attempted
        wanted = self._hiding.keys() - known
        groups = (x for x in _groups(self._program) if id(x[0].read.slot) in wanted)
        return [CheckGroup(checks, _NOT_ATTEMPTED) for checks in groups]

    def _suspected_checks(self) -> list[AbsenceCheck]:
        # Calls can show that a job gets other arguments, but not that this is a fault.
        groups = (x for x in (*self.groups, *self._unattempted()) if not x.first.is_handover)
        return [*x.checks for x in groups if self._budget.is_deep or not x.proof.proved]

    def _search(self, gaps: PolicyGaps) -> AccessResults:
        checks = self._suspected_checks()
        if not (checks or gaps.has_candidates):
            return AccessResults([])
        budget = _for_policies(self._budget, any(not x.proof.proved for x in self.groups))
        return find_faults(self._program, self._manifest, checks, gaps, budget)

    def reuse_search(self, unreached: Collection[str], edited: Collection[str]) -> None:
        """Take the result of a search without a fault, unless it would run an edited handler."""
        gaps, slicer = policy_gaps(self._program), Slicer(self._program)
        suspects: list[tuple[Body, str]] = [(x.entry, "") for x in self._suspected_checks()]
        suspects += ((grant.entry, grant.policy.slot.name) for grant in gaps.grants)
        suspects += ((entry, "") for entry, _ in gaps.bypasses)
        suspects += ((exposure.entry, exposure.slot[1].name) for exposure in gaps.exposures)
        called = (".".join(name) for suspect in suspects for name in slicer.leading_to(*suspect))
        # Any route may show a copy.
        if not (edited and (gaps.copies or any(name in edited for name in called))):
            slots = {id(policy.slot): policy.slot for policy in policies_of(self._program)}
            self.earlier_search = AccessResults(
                [], [x for x in slots.values() if x.name in unreached]
            )

    def _prove(self, effort: Effort, is_wanted: Callable[[CheckGroup], bool]) -> None:
        groups = self.groups
        numbers = [at for at, x in enumerate(groups) if not x.proof.proved and is_wanted(x)]
        if self._prover is None or not numbers:
            return
        required = [at for at in numbers if self._is_required(groups[at])]
        self._prover.model.context.types.read_as(_TOPIC)
        for at, proof in self._prover.prove(numbers, effort, required).items():
            groups[at] = groups[at]._replace(proof=proof)

    def _is_required(self, group: CheckGroup) -> bool:
        return id(group.first.read.slot) in self._required


def _as_over_budget(proof: Proof) -> Proof:
    assert proof.obstacle is not None
    return replace(proof, obstacle=replace(proof.obstacle, is_cut_short=True, is_over_budget=True))


def _needs_open_check(example: PolicyCounterexample) -> bool:
    return example.starts_from_test and example.fault.kind in (HIDDEN_ROW, SCOPED_QUERY)


def _for_policies(budget: SearchBudget, has_failed: bool) -> SearchBudget:
    """Return the budget of the search. Even a short one takes longer where a proof has failed."""
    if not budget.is_short:
        return replace(budget, seconds=min(budget.seconds, DEEP_SECONDS))
    return replace(budget, seconds=budget.seconds * SHORT * (3 if has_failed else 1))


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
