"""Checks the prover's hints before they are printed (design/verifier.md)."""

from collections.abc import Collection, Mapping
from contextlib import closing
from dataclasses import replace

from ...frontend.program import Program
from ...manifest import Manifest
from ..prover.results import Obstacle, Proof
from ..search.counterexamples.example_runs import ExampleRunner
from ..search.explorer import ProgramExplorer
from ..search.searches.search_schedule import ONE_NODE
from .options import RunOptions
from .suggested_rules import is_helpful


def with_checked_hints(
    program: Program,
    manifest: Manifest,
    options: RunOptions,
    proofs: Mapping[str, Proof],
    violated: Collection[str],
) -> dict[str, Proof]:
    """Return the results with only those states and suggested rules that have passed a check.

    A `violated` property has a counterexample, and needs no hint.
    """
    checked = dict(proofs)
    for name, proof in proofs.items():
        if proof.obstacle is None or name in violated:
            continue
        hint = _confirmed(program, manifest, name, proof.obstacle)
        rule = proof.obstacle.suggestion
        is_kept = bool(rule) and is_helpful(program, manifest, rule, name, options)
        hint = replace(hint, suggestion=rule if is_kept else "")
        checked[name] = replace(proof, obstacle=hint)
    return checked


def _confirmed(program: Program, manifest: Manifest, name: str, hint: Obstacle) -> Obstacle:
    """Return a hint with its call and state only if they break the property on the runtime."""
    if hint.example is not None:
        with (
            closing(ProgramExplorer(program, manifest)) as explorer,
            explorer.model(ONE_NODE, explorer.props.all) as model,
        ):
            if ExampleRunner(model).breaks(hint.example, name):
                return replace(hint, note=None)
    return replace(hint, step="", state=())
