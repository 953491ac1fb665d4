"""Shares work on a program and its manifest among liveness, rules and policies."""

from collections.abc import Callable
from functools import wraps
from typing import cast

from ..frontend.program import Program
from ..manifest import Manifest


def per_manifest[R](analysis: Callable[[Program, Manifest], R]) -> Callable[[Program, Manifest], R]:
    """Compute a result once for a program, and again only for another manifest."""

    @wraps(analysis)
    def cached(program: Program, manifest: Manifest) -> R:
        known = cast("tuple[Manifest, R] | None", program.analyses.get(analysis))
        if known is None or known[0] is not manifest:
            known = program.analyses[analysis] = manifest, analysis(program, manifest)
        return known[1]

    return cached
