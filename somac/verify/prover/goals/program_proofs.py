"""The proofs of one program, within their budgets and through the cache."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress

from ....frontend.program import Program
from ....manifest import Manifest
from ...model_checker.logic.model_cache import ModelCache
from ..budget import WorkBudget
from ..invariants.induction import FAILURES, Induction
from ..invariants.properties import Property
from ..limits import RULE_RESOURCES, WIDE_CONE_TABLES
from ..results import ConcurrentSearch, Proof
from ..smt.reply_cache import ReplyCache
from .program_model import model_of
from .prover import ONE_ATTEMPT, fact_of
from .verdicts import Verdicts

_TOPIC = "rules"


class ProgramProofs:
    """A translated program. It must have passed `check`, and include the rules of its manifest."""

    def __init__(
        self,
        program: Program,
        manifest: Manifest,
        cache: ModelCache | None,
        budget: WorkBudget | None = None,
    ) -> None:
        self.model = model_of(program, manifest, _TOPIC)
        self._replies = ReplyCache(cache, _TOPIC)
        self._replies.budget = budget or WorkBudget()

    def prove(
        self,
        on_proof: Callable[[Proof], None] | None = None,
        required: Collection[str] | None = None,
        minimizes: bool = True,
    ) -> dict[str, Proof]:
        """Do the work of `begin` and `finish`."""
        self.begin(on_proof, required, minimizes)
        return self.finish()

    def begin(
        self,
        on_proof: Callable[[Proof], None] | None = None,
        required: Collection[str] | None = None,
        minimizes: bool = True,
        skipped: Collection[str] = (),
        tried_once: Collection[str] = (),
    ) -> None:
        """Attempt each property without lemmas. `on_proof` gets each result, now and in `finish`.

        The `required` properties have budgets of their own; None requires all. The `skipped`
        ones serve as lemmas, and those in `tried_once` get none.
        """
        properties = self.model.properties
        allowances = {
            prop: ONE_ATTEMPT if prop.name in tried_once else RULE_RESOURCES
            for prop in properties
            if prop.name in skipped or not (required is None or prop.name in required)
        }
        self._verdicts = Verdicts(
            self.model, self._replies, allowances=allowances, minimizes=minimizes
        )
        self._on_proof = on_proof
        self._proofs: dict[str, Proof] = {}
        self._pending = Counter(prop.name for prop in properties if prop.name not in skipped)
        self._collect(self._verdicts.begin({x for x in properties if x.name in skipped}))

    def finish(self, search: ConcurrentSearch | None = None) -> dict[str, Proof]:
        """Attempt the open properties with lemmas, and return all results by name.

        Of several properties with one name, the result is that of one that is not proved.
        """
        self.model.context.types.read_as(_TOPIC)
        self._collect(self._verdicts.finish(search))
        return {name: self._proofs[name] for name in self._pending}

    def _collect(self, results: Iterator[Proof]) -> None:
        proofs = self._proofs
        try:
            for proof in results:
                if proof.name not in proofs or proofs[proof.name].proved:
                    proofs[proof.name] = proof
                self._pending[proof.name] -= 1
                self._replies.save_progress()
                if self._on_proof is not None and not self._pending[proof.name]:
                    self._on_proof(proofs[proof.name])
        finally:
            self._replies.save()  # so that Ctrl-C loses no proof that was shown

    def tables_behind(self, proof: Proof) -> frozenset[str]:
        """Return the tables that a proof is about, or about which a failed one has used lemmas."""
        model, tables = self.model, set[str]()
        proved = {group[0].rule: group for group in map(list, model.proved_groups()) if group}
        for prop in (prop for prop in model.properties if prop.name == proof.name):
            tables.update(prop.tables, *(fact.tables for fact in proved.get(prop.number, ())))
            if not (proof.proved or proof.is_over_budget):
                tables.update(model.cones.near(prop.tables, limit=WIDE_CONE_TABLES))
        return frozenset(tables)

    def holds_by_rejection(self, prop: Property) -> bool:
        """Return whether only requests can reach the check of an enforced rule, and none evades it.

        No start, expiry, job or timer then violates it. A job may rely on a foreign key, though.
        """
        if not prop.is_checked:
            return False
        events = [step for step in self.model.steps if not step.is_transaction]
        if not prop.is_reference:
            events += (step for step in self.model.steps if step.body and not step.is_call)
        duties = [(step, obligation) for step in events for obligation in step.obligations]
        facts = [fact_of(prop)]
        with suppress(*FAILURES), self._replies.budget.apart():  # It saves a search.
            tables = self.model.context.tables.by_name
            return Induction(self._replies(), duties, facts, tables).proves(lambda *_: None)
        return False
