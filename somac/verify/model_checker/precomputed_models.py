"""Precomputed results for the models that depend only on the consistency level.

These are the cluster model and the replicas of the free state machine, which take about a second to
explore. `models.json` stores the results with a digest of the source files that determine them, and
is ignored if any of those has changed.
"""

import hashlib
import json
from functools import partial
from pathlib import Path
from typing import Any

from .checks.replica_liveness import check_convergence
from .logic.model_cache import ModelCache
from .replicas.cluster_model import NODES, check_membership
from .replicas.generic_replica_model import RUNS, log_results, merge_results

FILE = Path(__file__).with_name("models.json")
_RULES = (
    "somart/core/base/graphs.py",
    "somart/core/protocols/cluster_phase.py",
    "somart/core/protocols/conflict_resolution.py",
)
_MODELS = (
    "logic/ctl",
    "logic/fairness",
    "logic/kripke",
    "logic/model_checker",
    "logic/path_queries",
    "logic/state_space",
    "logic/witness_paths",
    "replicas/cluster_model",
    "replicas/generic_replica_model",
    "replicas/replica_liveness_model",
    "replicas/replica_model",
)
LEVELS = ("strong", "causal", "eventual")


def precomputed_results() -> dict[str, Any]:
    """Return the stored results for a `ModelCache`, or {} if they are missing or stale."""
    try:
        found = json.loads(FILE.read_text("utf-8"))
    except OSError, ValueError:
        return {}
    results = found["answers"] if found["rules"] == digest() else {}
    return dict(results)


def digest() -> str:
    """Return a digest of the source files of the protocol rules and the models."""
    here = Path(__file__).parent
    files = [*(here.parents[2] / rule for rule in _RULES), *(here / f"{m}.py" for m in _MODELS)]
    return hashlib.sha256(b"\0".join(file.read_bytes() for file in files)).hexdigest()


def recompute_results() -> str:
    """Explore the models and return the new contents of `models.json`."""
    memory = ModelCache()
    for level in LEVELS:
        for sizes in (NODES[:1], NODES):
            memory.recall(["cluster", level, sizes], partial(check_membership, level, sizes))
        check_convergence(memory, level)
        for run in RUNS:
            if level == "strong":
                log_results(memory, run, False)
            else:
                merge_results(memory, run, level == "causal", False)
    results = ",\n".join(
        f"{json.dumps(cache_key)}: {json.dumps(result, separators=(',', ':'))}"
        for cache_key, result in memory.results.items()
    )
    return f'{{"rules": "{digest()}",\n"answers": {{\n{results}\n}}}}\n'
