"""Shares work on a program and its manifest among liveness, rules and policies."""

from collections.abc import Callable
from functools import wraps

from ..frontend.program import Program, per_program
from ..manifest import Manifest


def per_manifest[R](analysis: Callable[[Program, Manifest], R]) -> Callable[[Program, Manifest], R]:
    """Compute a result once for a program, and again only for another manifest."""

    @per_program
    def latest(_program: Program) -> list[tuple[Manifest, R]]:
        return []

    @wraps(analysis)
    def cached(program: Program, manifest: Manifest) -> R:
        known = latest(program)
        if not known or known[0][0] is not manifest:
            known[:] = [(manifest, analysis(program, manifest))]
        return known[0][1]

    return cached
