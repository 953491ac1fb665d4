"""The rules that `soma verify` or `soma build` has proved, by the digest of the sources.

A node that serves the same sources relies on them. This module does not import the compiler.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Any

from .result_cache import load_lasting, store_lasting
lazy from ...analyses.rule_checks import rules_kept_by_proof
lazy from ...frontend.program import Program
lazy from ...manifest import Manifest


def sources_digest(program: Program, manifest: Manifest) -> str:
    """Return a digest of all that a proof depends on. It assumes nothing about Python functions."""
    sources = (*program.sources, *filter(None, [manifest.source]))
    return hashlib.sha256(json.dumps([source.text for source in sources]).encode()).hexdigest()


def stored_proofs(digest: str) -> frozenset[str]:
    """Return the names of the rules that are proved for the sources with a `sources_digest`."""
    return frozenset(load_lasting(f"proofs {digest}") or ())


def store_proofs(program: Program, manifest: Manifest, summary: Mapping[str, Any]) -> None:
    """Add the proofs in the summary of a verification, which may have selected only some rules."""
    if rules_kept_by_proof(program):
        digest = sources_digest(program, manifest)
        proved = (x["demand"] for x in summary.get("rules", ()) if x["verdict"] == "proved")
        store_lasting(f"proofs {digest}", sorted(stored_proofs(digest).union(proved)))
