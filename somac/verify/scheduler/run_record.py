"""The results of a run with what they depend on, from which the next run starts after an edit.

The proofs are reused together or not at all: a run that cannot confirm one of them starts anew, and
still has the solver's replies. A rule's failed attempt and its search are each reused on their own.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import Any, NamedTuple

from somart.core.base.source_digests import digest_of

from ...frontend import nodes as n
from ...frontend.program import sections
from ...input_files import access_path
from ...resolve.code.effects import effects_of, reads_files_or_variables
from ..prover.edits.code_digests import CodeDigests, entry_name
from ..prover.edits.recheck import EditedModel, Invariant, amended, blame, invariant_of, written_by
from ..prover.goals.program_model import model_of
from ..prover.results import Proof
from ..prover.smt.reply_cache import ReplyCache
from ..search import ExplorationResult
from ..search.model.slicing import Slicer
from .liveness_verdicts import LivenessProofs, MachineVerdicts
from .options import RunOptions
from .program_version import ProgramVersion
from .proof_plan import ProofPlan
from .rule_verification import OpenRules, RuleVerification
from .stored_values import Outdated, Unpacker, pack
lazy from .policy_verification import PolicyVerification, StoredGroups


class RunResults(NamedTuple):
    """The results of a run, apart from the searches for failing calls and for faults of policies.

    * `proofs`: those of the rules that are proved.
    * `reach`: for each rule, the tables that its proof is about, or that its failure depends on.
    * `groups`: the proofs about policies, by their entry point.
    * `watched`: the tables whose writers can change the verdicts on `machines`.
    * `borrowed`: the rules that were skipped because an earlier run has proved them.
    """

    invariant: Invariant
    plan: ProofPlan | None
    proofs: Mapping[str, Proof]
    reach: Mapping[str, frozenset[str]]
    groups: StoredGroups
    machines: Mapping[int, MachineVerdicts]
    watched: frozenset[str]
    borrowed: frozenset[str]


class _Record(NamedTuple):
    """The JSON of a run. Its `results` lack the parts that an edit may outdate alone.

    `failures` has the failed attempt of each rule without a proof, and `slices` the entry points
    that its search depends on. `cut_off` has the entry points with a proof about policies that the
    budget has ended. If the search for leaks has found none that the `access` file lacks, it has
    left the slots in `unreached` empty. Its callers came from the `logins`.
    """

    digests: Sequence[Any]
    texts: Mapping[str, str]
    results: str
    groups: Mapping[str, str]
    whole_search: str
    failures: Mapping[str, str]
    searches: Mapping[str, str]
    slices: Mapping[str, Sequence[str]]
    cut_off: Sequence[str]
    unreached: Sequence[str] | None
    access: str | None
    logins: Sequence[str]


class Edit(NamedTuple):
    """The `results` that an edit has left valid, and the `model` of the edited entry points.

    The policies have yet to be checked for those. Some were `cut_off` by the budget before.
    The whole `search` for rules and failing calls is kept if it would call no edited handler, and
    has found no failing call.
    """

    results: RunResults
    model: EditedModel
    cut_off: Collection[str]
    search: ExplorationResult | None


class RunRecord:
    """The entry in the cache for one program, which includes the rules of its manifest."""

    def __init__(self, version: ProgramVersion, options: RunOptions) -> None:
        self._version, self._cache = version, version.cache
        self._program, self._manifest = version.program, version.manifest
        selection = options.selection
        policies = [policy.node.name for policy in selection.policies_in(self._program)]
        chosen = [sorted(selection.skipped_rules), sorted(selection.requested), policies]
        effort = options.has_short_searches, sorted(selection.skipped_cells)
        self._key = f"the results of the run {[chosen, effort]!a}"
        self.quiet_leak_search: tuple[Sequence[str], set[str]] | None = None
        """The slots that the last search for leaks has left empty, and what was edited since."""
        self.open_rules = OpenRules({}, {})
        """What `recall` has found to be still valid of the work on the rules without a proof."""

    @property
    def _digests(self) -> CodeDigests:
        return self._version.digests

    @property
    def _access_digest(self) -> str | None:
        return digest_of(str(access_path(self._program.source.path)))

    @cached_property
    def _slicer(self) -> Slicer:
        return Slicer(self._program)

    def _slice(self, name: str) -> list[str]:
        """Return the entry points that can influence a property."""
        rules = (*sections(cell, n.DataRule) for cell in self._program.all_cells)
        handlers = self._slicer.influencing(next((x for x in rules if x.name == name), None))
        return sorted(f"{cell}.{handler}" for cell, handler in handlers)

    def _logins(self) -> list[str]:
        return sorted(map(".".join, self._slicer.logins()))

    def store(
        self,
        rules: RuleVerification | None,
        policies: PolicyVerification | None,
        liveness: LivenessProofs,
        search: ExplorationResult,
        reused: RunResults | None,
        borrowed: frozenset[str],
    ) -> None:
        """Record a run that has ended. What it has `reused` keeps its dependencies."""
        if reused:
            invariant, reach, watched = reused.invariant, reused.reach, reused.watched
            borrowed = reused.borrowed
        else:
            model = model_of(self._program, self._manifest)
            invariant = invariant_of(model, policies.proved_facts if policies else ())
            reach, watched = rules.reach() if rules else {}, liveness.deciding_tables()
        plan, proofs = (rules.plan, rules.results) if rules else (None, {})
        searches = rules.searches if rules else {}
        groups = policies.stored if policies else {}
        proved = {name: proof for name, proof in proofs.items() if proof.proved}
        results = RunResults(
            invariant, plan, proved, reach, {}, liveness.decided, watched, borrowed
        )
        record = _Record(
            list(self._digests),
            self._version.texts(),
            pack(results),
            {name: pack(own) for name, own in groups.items()},
            pack(search if rules and all(finding.prop for finding in search.findings) else None),
            {name: pack(proof) for name, proof in proofs.items() if not proof.proved},
            {name: pack(finding) for name, finding in searches.items()},
            {name: self._slice(name) for name in searches},
            [name for name in groups if any(x.is_cut_off for x in groups[name])],
            policies.unreached if policies else None,
            self._access_digest,
            self._logins(),
        )
        self._cache.store(self._key, list(record))

    def recall(self) -> Edit | None:
        """Return the results of the last run if all its proofs and failures still stand."""
        if (stored := self._cache.results.get(self._key)) is None:
            return None
        record = _Record(*stored)
        earlier = CodeDigests(*record.digests)
        if earlier.declarations != self._digests.declarations:
            return None
        with suppress(Outdated):
            return self._after_edit(
                record, earlier, Unpacker(record.texts, self._version.sources())
            )
        return None

    def _after_edit(self, record: _Record, earlier: CodeDigests, unpack: Unpacker) -> Edit | None:
        edited = self._digests.edited_since(earlier)
        is_same_search = self._has_same_inputs(earlier) and record.access == self._access_digest
        has_same_callers = edited.isdisjoint((*record.logins, *self._logins()))
        if is_same_search and has_same_callers and record.unreached is not None:
            self.quiet_leak_search = record.unreached, edited
        results: RunResults = unpack(record.results)
        model = EditedModel(self._program, self._manifest, results.invariant, edited)
        before, now = results.invariant.written, written_by(model)
        written = (tables for name in edited for tables in (before.get(name), now.get(name)))
        blamed = (blame(name.rpartition(".")[2]) for name in edited)
        touched = frozenset(blamed).union(*filter(None, written))
        untouched = {
            x: y for x, y in record.failures.items() if touched.isdisjoint(results.reach[x])
        }
        searches = self._searches(record, edited) if self._has_same_inputs(earlier) else {}
        self.open_rules = OpenRules(_current(untouched, unpack), _current(searches, unpack))
        if self.open_rules.failures.keys() != record.failures.keys():
            return None
        if not model.has_all_writers():
            return None
        groups = {name: unpack(x) for name, x in record.groups.items() if name not in edited}
        results = results._replace(groups=groups)
        has_other_routes = bool(results.machines) and earlier.routes != self._digests.routes
        if has_other_routes or not touched.isdisjoint(_deciding_tables(results)):
            return None
        replies = ReplyCache(self._cache, "edits")
        is_preserved = model.preserves_invariant(replies)
        replies.save()
        if not is_preserved:
            return None
        invariant = results.invariant._replace(written={**before, **now})
        proofs = {x: amended(y, results.reach[x], model) for x, y in results.proofs.items()}
        results = results._replace(invariant=invariant, proofs=proofs)
        search = None
        has_all_searches = self.open_rules.searches.keys() == record.searches.keys()
        has_all_searches &= earlier.python == self._digests.python
        if has_all_searches and self._are_never_searched(edited, before):
            with suppress(Outdated):
                search = unpack(record.whole_search)
        return Edit(results, model, record.cut_off, search)

    def _are_never_searched(self, edited: set[str], written: Mapping[str, frozenset[str]]) -> bool:
        """Return whether entry points have no effects or callees, and have `written` nothing."""
        effects = effects_of(self._program)
        entries = [body for body in effects.graph.bodies if entry_name(body) in edited]
        has_work = effects.in_bodies(entries) or any(map(effects.graph.callees, entries))
        return self._runs_only_digested_code and not (has_work or any(map(written.get, edited)))

    @cached_property
    def _runs_only_digested_code(self) -> bool:
        return not reads_files_or_variables(self._program)

    def _has_same_inputs(self, earlier: CodeDigests) -> bool:
        """Return whether a search would draw the same inputs, and runs only code with a digest."""
        now = self._digests
        is_same = (earlier.examples, earlier.python) == (now.examples, now.python)
        return self._runs_only_digested_code and is_same

    def _searches(self, record: _Record, edited: set[str]) -> dict[str, str]:
        """Return the findings of the searches that have run no edited code, and would run none."""
        return {
            name: finding
            for name, finding in record.searches.items()
            if edited.isdisjoint((*record.slices[name], *self._slice(name)))
        }


def _current(stored: Mapping[str, str], unpack: Unpacker) -> dict[str, Any]:
    """Return the stored values that point at no edited line."""
    values = {}
    for name, text in stored.items():
        with suppress(Outdated):
            values[name] = unpack(text)
    return values


def _deciding_tables(results: RunResults) -> set[str]:
    """Return the tables whose writers may decide liveness, a policy or a vacuous rule."""
    tables = set(results.watched)
    for name, proof in results.proofs.items():
        if proof.vacuous:
            tables |= results.reach[name]
    for groups in results.groups.values():
        tables.update(*group.reach for group in groups)
    return tables
