"""Proves the data properties of a program for all data, by induction over its steps (decision 069).

z3 and the translation are imported only for a program that has such properties.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from ..frontend import nodes as n
from ..frontend.program import Program, sections
from ..manifest import Manifest
from ..verify.data_rules import ClientCall
from .results import Obstacle, Proof

__all__ = ["Obstacle", "Proof", "candidates", "prove"]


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

    model, found = ProgramModel(program, manifest), dict[str, Proof]()
    try:
        proofs = list(Verdicts(model, Solver()).proofs())
    except RecursionError:
        obstacle = Obstacle("limit", "the formulas are nested too deeply")
        proofs = [Proof(one.kind, one.name, obstacle) for one in model.properties]
    for proof in proofs:
        if proof.name not in found or found[proof.name].proved:
            found[proof.name] = proof
    return found


def candidates(
    program: Program, manifest: Manifest, names: Collection[str]
) -> list[tuple[str, list[ClientCall]]]:
    """Return calls that may violate the named properties. Only a replay can tell if they do."""
    from .bounded_search import find_calls
    from .solver import Solver
    from .verdicts import ProgramModel

    model, solver, found = ProgramModel(program, manifest), Solver(), []
    for one in (one for one in model.properties if one.name in names and one.gap is None):
        with suppress(RecursionError):
            if calls := find_calls(model, solver, one):
                found.append((one.name, calls))
    return found
