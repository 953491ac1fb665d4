"""What the caller of a run chooses, and the budget that follows from it."""

from __future__ import annotations

import math
from typing import NamedTuple

from ...frontend.program import Program
from ...manifest import REQUIRE_PROOF, Manifest
from ...resolve.code.callgraph import call_graph
from ..model_checker.logic.model_cache import ModelCache
from ..model_checker.selection import EVERYTHING, Selection, required_rules
from ..prover.limits import (
    LARGE_PROGRAM,
    RESOURCES_PER_HANDLER,
    RUN_RESOURCES,
    SEARCHES_SHARE,
    THOROUGH_RESOURCES,
)
lazy from ..search import SearchBudget


class RunOptions(NamedTuple):
    """How to verify a program.

    * `budget`: that of the searches. By default it is normal, or short if the run `is_short`. A
      deep one also searches what is proved.
    * `failing_calls`: whether a program without data properties gets findings about its calls.
    * `trusts_proofs`: whether the search runs only for a selected rule that has no proof.
    * `reuses_results`: whether it starts from the results of the last run that the cache has.
    """

    budget: SearchBudget | None = None
    cache: ModelCache | None = None
    selection: Selection = EVERYTHING
    failing_calls: bool = False
    is_short: bool = False
    decides_liveness: bool = False
    trusts_proofs: bool = False
    reuses_results: bool = False

    @property
    def has_short_searches(self) -> bool:
        return self.budget.is_short if self.budget else self.is_short

    @property
    def minimizes(self) -> bool:
        """Whether each proof lists as few lemmas as possible, as a certificate should."""
        return self.trusts_proofs or not self.has_short_searches


def run_resources(program: Program, options: RunOptions) -> float:
    """Return the part of the budget of a run that the searches leave to the prover."""
    if options.budget and options.budget.is_deep:
        return math.inf
    entries = sum(body.is_entry for body in call_graph(program).bodies)
    if not options.has_short_searches:
        return max(THOROUGH_RESOURCES, RESOURCES_PER_HANDLER * entries)
    return RUN_RESOURCES * (1 - SEARCHES_SHARE * min(entries / LARGE_PROGRAM, 1))


def required_names(
    program: Program, manifest: Manifest, options: RunOptions
) -> frozenset[str] | None:
    """Return the rules whose proofs have their own budgets, or None if all properties have."""
    if (options.budget and options.budget.is_deep) or manifest.verify.get(REQUIRE_PROOF) is True:
        return None
    selection = options.selection
    return required_rules(program) - selection.excused - selection.skipped_rules
