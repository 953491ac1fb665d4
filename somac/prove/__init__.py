"""Proves the data properties of a program for all data, by induction over its steps (decision 069).

z3 and the translation are imported only for a program that has such properties.
"""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.program import Program, sections
from ..manifest import Manifest
from .results import CandidateCall, Obstacle, Proof

__all__ = ["CandidateCall", "Obstacle", "Proof", "prove"]


def prove(program: Program, manifest: Manifest) -> dict[str, Proof]:
    """Return the result for each rule and each `together`, `at_most_one` and `once`, by name.

    The program must have passed `check`, and include the rules of its manifest. Of several
    properties with one name, the result is that of the first that is not proved.
    """
    has_rules = any(sections(cell, n.DataRule) for cell in program.all_cells)
    if not has_rules and manifest.verify.keys().isdisjoint(("together", "at_most_one", "once")):
        return {}
    from .solver import Solver
    from .verdicts import ProgramModel, Verdicts

    found: dict[str, Proof] = {}
    for proof in Verdicts(ProgramModel(program, manifest), Solver()).proofs():
        if proof.name not in found or found[proof.name].proved:
            found[proof.name] = proof
    return found
