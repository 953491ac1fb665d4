"""The proofs of one program, within their budgets and through the cache."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress

from ...frontend.program import Program
from ...manifest import Manifest
from ...verify.data_rules import ClientCall
from ...verify.logic.model_cache import ModelCache
from ..invariants.induction import FAILURES, Induction
from ..invariants.properties import Property
from ..invariants.queries import Fact
from ..limits import RULE_RESOURCES
from ..results import ConcurrentSearch, Proof
from ..smt.reply_cache import ReplyCache
from ..smt.solver import Solver, SolverError
from .bounded_search import find_calls
from .program_model import model_of
from .prover import ONE_ATTEMPT
from .verdicts import Verdicts


class ProgramProofs:
    """A translated program. It must have passed `check`, and include the rules of its manifest."""

    def __init__(self, program: Program, manifest: Manifest, cache: ModelCache | None) -> None:
        self.model = model_of(program, manifest)
        self._replies = ReplyCache(cache, "rules")

    def prove(
        self,
        on_proof: Callable[[Proof], None] | None = None,
        required: Collection[str] | None = None,
        search: ConcurrentSearch | None = None,
        lists_lemmas: bool = True,
        skipped: Collection[str] = (),
        tried_once: Collection[str] = (),
    ) -> dict[str, Proof]:
        """Return the results by name, and pass each to `on_proof` as soon as it is decided.

        Only the `required` properties have no budget; None requires all. The `skipped` ones serve
        as lemmas, and those in `tried_once` get none. Of several properties with one name, the
        result is that of one that is not proved.
        """
        properties = self.model.properties
        allowances = {
            prop: ONE_ATTEMPT if prop.name in tried_once else RULE_RESOURCES
            for prop in properties
            if prop.name in skipped or not (required is None or prop.name in required)
        }
        verdicts = Verdicts(
            self.model, self._replies, allowances=allowances, lists_lemmas=lists_lemmas
        )
        proofs: dict[str, Proof] = {}
        pending = Counter(prop.name for prop in properties if prop.name not in skipped)
        try:
            for proof in verdicts.proofs(search, {x for x in properties if x.name in skipped}):
                if proof.name not in proofs or proofs[proof.name].proved:
                    proofs[proof.name] = proof
                pending[proof.name] -= 1
                self._replies.save_progress()
                if on_proof is not None and not pending[proof.name]:
                    on_proof(proofs[proof.name])
        finally:
            self._replies.save()  # so that Ctrl-C loses no proof that was shown
        return {name: proofs[name] for name in pending}

    def holds_by_rejection(self, prop: Property) -> bool:
        """Return whether the check at commit suffices: no start or expiry violates a property."""
        if not prop.is_checked:
            return False
        events = (step for step in self.model.steps if not step.is_transaction)
        duties = [(step, obligation) for step in events for obligation in step.obligations]
        facts = [Fact(prop.violation, rule=prop.number)]
        with suppress(*FAILURES):
            tables = self.model.context.tables.by_name
            return Induction(self._replies(), duties, facts, tables).proves(lambda *_: None)
        return False

    def candidates(self, names: Collection[str]) -> list[tuple[str, list[ClientCall]]]:
        """Return calls that may violate the named properties. Only a replay can tell if they do."""
        solver, candidates = Solver(), []
        for one in (one for one in self.model.properties if one.name in names and one.gap is None):
            with suppress(RecursionError, SolverError):
                if calls := find_calls(self.model, solver, one):
                    candidates.append((one.name, calls))
        return candidates
