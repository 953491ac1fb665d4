"""Decides how much work each data property gets."""

from typing import NamedTuple

from ...frontend.program import Program
from ...manifest import Manifest
from ..model_checker.selection import tenant_rules
from ..prover.goals.program_proofs import ProgramProofs
from ..search import SearchBudget
from .options import RunOptions, required_names


class ProofPlan(NamedTuple):
    """The names of the properties that get more or less than the usual budget.

    A `required` proof has its own. A `skipped` property only serves as a lemma. A rule in
    `tried_once` is enforced, and only requests can reach its check. It needs no search, and is
    proved only if that needs no lemma.
    """

    required: frozenset[str]
    skipped: frozenset[str]
    tried_once: frozenset[str]

    @property
    def unsearched(self) -> frozenset[str]:
        """The properties for which no counterexample is looked for."""
        return self.skipped | self.tried_once


def proof_plan(
    prover: ProgramProofs,
    program: Program,
    manifest: Manifest,
    budget: SearchBudget,
    options: RunOptions,
) -> ProofPlan:
    """Return the plan for the properties of a program that includes the rules of its manifest."""
    properties = prover.model.properties
    selection, required = options.selection, required_names(program, manifest, options)
    if required is None:
        required = frozenset(prop.name for prop in properties)
    of_tenant = tenant_rules(program)
    required -= of_tenant
    enforced: set[str] = set()
    if budget.is_short:
        enforced = {prop.name for prop in properties} - required
        enforced -= selection.requested | selection.skipped_rules | of_tenant
        for prop in properties:
            if prop.name in enforced and not prover.holds_by_rejection(prop):
                enforced.remove(prop.name)
    keys = enforced.intersection(prop.name for prop in properties if prop.is_reference)
    skipped = selection.skipped_rules | keys | of_tenant
    return ProofPlan(required, skipped, frozenset(enforced - skipped))
