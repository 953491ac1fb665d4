"""Proves the data properties of a program for all data, by induction over its steps.

z3 and the translation are imported only for a program that has such properties.
See design/verifier.md.

Read `results` first for what a proof is. Reading order, from the lowest layer up:

1. `limits`, `budget` and `results`: budgets and results, which need no z3.
2. `smt/`: logical terms, and the connection to z3.
3. `memory_model/`: symbolic values, tables and states.
4. `symbolic/`: the symbolic execution of the steps of a program.
5. `invariants/`: guesses lemmas, and keeps those that are inductive.
6. `goals/`: the proofs of rules, policies and liveness, and hints when they fail.
7. `access/`: the access table, which says who can read and write each slot.
8. `edits/`: checks edited handlers against the proofs of an earlier run.
"""

from collections.abc import Callable

from ...frontend.program import Program, stated_rules
from ...manifest import Manifest
from ..model_checker.logic.model_cache import ModelCache
from .results import Obstacle, Proof
lazy from .goals.program_proofs import ProgramProofs

__all__ = ["Obstacle", "Proof", "prove"]


def prove(
    program: Program,
    manifest: Manifest,
    cache: ModelCache | None = None,
    on_proof: Callable[[Proof], None] | None = None,
) -> dict[str, Proof]:
    """Return the result for each rule and each `together`, `at_most_one` and `once`, by name.

    Each gets the full budget; see `ProgramProofs.prove`.
    """
    has_rules = any(stated_rules(cell) for cell in program.all_cells)
    if not has_rules and manifest.verify.keys().isdisjoint(("together", "at_most_one", "once")):
        return {}
    return ProgramProofs(program, manifest, cache).prove(on_proof)
