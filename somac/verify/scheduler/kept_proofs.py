"""The proofs of rules that any earlier run has found, each until an edit affects it.

A proof is stored with all the facts on which it rests. The code at that time has preserved them, so
only the entry points that were edited since have to be checked.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from ..prover.budget import WorkBudget
from ..prover.edits.code_digests import CodeDigests
from ..prover.edits.recheck import EditedModel, amended, general_facts, invariant_of
from ..prover.goals.program_model import ProgramModel
from ..prover.invariants.queries import Fact
from ..prover.results import Proof
from ..prover.smt.reply_cache import ReplyCache
from .program_version import ProgramVersion
from .stored_values import Outdated, Unpacker, pack

GENERATIONS = 8
"""The runs whose proofs are kept, if each has one that no later run has found."""
_KEY = "the proofs of earlier runs"


class _Generation(NamedTuple):
    """The JSON of one run. Its `invariant` has no facts, and `proofs` has those of each rule."""

    digests: Sequence[Any]
    texts: Mapping[str, str]
    invariant: str
    proofs: Mapping[str, str]


class KeptProofs:
    """The entry in the cache for one version of a program."""

    def __init__(self, version: ProgramVersion) -> None:
        self._version = version
        stored = (_Generation(*parts) for parts in version.cache.results.get(_KEY, ()))
        declarations = version.digests.declarations
        self._generations = [
            run for run in stored if CodeDigests(*run.digests).declarations == declarations
        ]

    def store(self, model: ProgramModel, proofs: Mapping[str, Proof]) -> None:
        """Keep some proofs about the model of this version, each with its facts."""
        version, facts = self._version, model.facts_of_proofs()
        packed = {
            name: pack((proof, general_facts(model, facts[name])))
            for name, proof in proofs.items()
            if not proof.vacuous
        }
        plain = pack(invariant_of(model, ())._replace(groups=()))
        runs = [_Generation(list(version.digests), version.texts(), plain, packed)]
        for run in self._generations:
            others = {name: text for name, text in run.proofs.items() if name not in proofs}
            runs.append(run._replace(proofs=others))
        version.cache.store(_KEY, [list(run) for run in runs if run.proofs][:GENERATIONS])

    def recall(self, names: Collection[str], budget: WorkBudget) -> dict[str, Proof]:
        """Return those proofs of some rules that still hold."""
        proofs: dict[str, Proof] = {}
        replies = ReplyCache(self._version.cache, "kept proofs")
        replies.budget = budget
        for run in self._generations:
            if wanted := [name for name in run.proofs if name in names]:
                with suppress(Outdated):
                    proofs |= self._after_edits(run, wanted, replies)
        replies.save()
        return proofs

    def _after_edits(
        self, run: _Generation, names: Sequence[str], replies: ReplyCache
    ) -> dict[str, Proof]:
        version = self._version
        unpack = Unpacker(run.texts, version.sources())
        stored: dict[str, tuple[Proof, list[Fact]]] = {x: unpack(run.proofs[x]) for x in names}
        edited = version.digests.edited_since(CodeDigests(*run.digests))
        if not edited:
            return {name: proof for name, (proof, _) in stored.items()}
        model = EditedModel(version.program, version.manifest, unpack(run.invariant), edited)
        if not model.preserves_types():
            return {}
        proofs = {}
        for name, (proof, facts) in stored.items():
            tables = frozenset(*fact.tables for fact in facts)
            if model.has_all_writers(tables) and model.preserves([facts], replies):
                proofs[name] = amended(proof, tables, model)
        return {} if model.context.types.widen() else proofs
