"""Decides whether the first seed may found a cluster (design/replicas.md). No I/O.

Without data, it cannot tell a first start from the loss of its disk. So it dials the other seeds as
a joining node does, and founds a cluster only if each of them replies that it has none.
"""

from collections.abc import Mapping, Sequence

from ...core.bus.program_fingerprint import ITSELF

NO_CLUSTER = "has not joined a cluster either"
"""Part of a rejection on the wire, which Soma 0.9.0 sends too. It must not change."""

_SHOWN = 3


def undecided_seeds(seeds: Sequence[str], failures: Mapping[str, str]) -> list[str]:
    """Return the seeds that may belong to a cluster, given why the last dial of each has failed."""
    replies = ((seed, failures.get(seed, "")) for seed in seeds)
    return [seed for seed, reply in replies if not (NO_CLUSTER in reply or reply.endswith(ITSELF))]


def survey_status(own: str, seeds: Sequence[str], failures: Mapping[str, str]) -> str:
    """Return what the first seed, whose address is `own`, waits for, and the way out."""
    undecided = undecided_seeds(seeds, failures)
    if not undecided:
        return "no seed belongs to a cluster, so this node founds one"
    shown = [f"{seed} ({failures.get(seed) or 'no response yet'})" for seed in undecided[:_SHOWN]]
    more = f" and {len(undecided) - _SHOWN} more" if len(undecided) > _SHOWN else ""
    return (
        f"this node has no data, and cannot tell whether a cluster exists at {', '.join(shown)}"
        f"{more}: start or repair those seeds, or, only if there is no cluster yet, start this "
        f"node once with SOMA_SEEDS={own}"
    )
