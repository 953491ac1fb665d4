"""What the caller of a run chooses, and the budget that follows from it."""

from __future__ import annotations

import math
from typing import NamedTuple

from ...frontend.program import Program
from ...manifest import REQUIRE_PROOF, Manifest
from ...resolve.code.callgraph import call_graph
from ..model_checker.logic.model_cache import ModelCache
from ..model_checker.selection import EVERYTHING, Selection
from ..prover.limits import RESOURCES_PER_HANDLER, RUN_RESOURCES, THOROUGH_FACTOR
lazy from ..search import SearchBudget


class RunOptions(NamedTuple):
    """How to verify a program.

    * `budget`: that of the searches. By default it is normal, or short if the run `is_short`. A
      deep one also searches what is proved.
    * `failing_calls`: whether a program without data properties gets findings about its calls.
    * `lists_lemmas`: whether the report can be shown in full, or be used for a certificate.
    * `trusts_proofs`: whether the search runs only for a selected rule that has no proof.
    * `reuses_results`: whether it starts from the results of the last run that the cache has.
    """

    budget: SearchBudget | None = None
    cache: ModelCache | None = None
    selection: Selection = EVERYTHING
    failing_calls: bool = False
    is_short: bool = False
    lists_lemmas: bool = True
    decides_liveness: bool = False
    trusts_proofs: bool = False
    reuses_results: bool = False

    @property
    def has_short_searches(self) -> bool:
        return self.budget.is_short if self.budget else self.is_short


def run_resources(program: Program, manifest: Manifest, options: RunOptions) -> float:
    """Return the budget of a run, which grows with a large program."""
    budget = options.budget
    if (budget and budget.is_deep) or manifest.verify.get(REQUIRE_PROOF) is True:
        return math.inf
    handlers = sum(body.is_entry for body in call_graph(program).bodies)
    resources = max(RUN_RESOURCES, RESOURCES_PER_HANDLER * handlers)
    return resources if options.has_short_searches else THOROUGH_FACTOR * resources
