"""Proves the data properties of a program for all data, by induction over its steps.

z3 and the translation are imported only for a program that has such properties.
See design/verifier.md.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any

from ..frontend import nodes as n
from ..frontend.program import Program, sections
from ..manifest import Manifest
from ..verify.data_rules import ClientCall
from ..verify.model_cache import ModelCache
from .results import Obstacle, Proof

__all__ = ["Obstacle", "Proof", "candidates", "prove"]


def prove(
    program: Program,
    manifest: Manifest,
    cache: ModelCache | None = None,
    on_proof: Callable[[Proof], None] | None = None,
) -> dict[str, Proof]:
    """Return the result for each rule and each `together`, `at_most_one` and `once`, by name.

    The program must have passed `check`, and include the rules of its manifest. Of several
    properties with one name, the result is that of one that is not proved. If all are,
    `cache` keeps the results until code changes on which they depend. `on_proof` gets each
    result as soon as it is decided.
    """
    has_rules = any(sections(cell, n.DataRule) for cell in program.all_cells)
    if not has_rules and manifest.verify.keys().isdisjoint(("together", "at_most_one", "once")):
        return {}
    from .verdicts import ProgramModel, Verdicts, slice_digest

    model, found = ProgramModel(program, manifest), dict[str, Proof]()
    pending = Counter(one.name for one in model.properties)

    def record(proof: Proof) -> None:
        if proof.name not in found or found[proof.name].proved:
            found[proof.name] = proof
        pending[proof.name] -= 1
        if on_proof is not None and not pending[proof.name]:
            on_proof(found[proof.name])

    def complete_proofs() -> list[list[Any]] | None:
        """Return the results as JSON, unless there is an obstacle, whose span an edit can move."""
        rows: list[list[Any]] = []
        for p in Verdicts(model).proofs():
            record(p)
            rows.append([p.kind, p.name, p.lemmas, p.rules, p.assumptions])
            rows[-1] += p.confluent, p.facts, p.vacuous
        return rows if all(proof.proved for proof in found.values()) else None

    if cache is not None:
        rows = cache.recall(["proofs", slice_digest(model, manifest)], complete_proofs)
        for kind, name, lemmas, rules, assumed, *rest in () if found else rows or ():
            record(Proof(kind, name, None, tuple(lemmas), tuple(rules), tuple(assumed), *rest))
    if not found:
        complete_proofs()
    return {name: found[name] for name in pending}


def candidates(
    program: Program, manifest: Manifest, names: Collection[str]
) -> list[tuple[str, list[ClientCall]]]:
    """Return calls that may violate the named properties. Only a replay can tell if they do."""
    from .bounded_search import find_calls
    from .solver import Solver, SolverError
    from .verdicts import ProgramModel

    model, solver, found = ProgramModel(program, manifest), Solver(), []
    for one in (one for one in model.properties if one.name in names and one.gap is None):
        with suppress(RecursionError, SolverError):
            if calls := find_calls(model, solver, one):
                found.append((one.name, calls))
    return found
