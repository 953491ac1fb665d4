"""The searches of an exploration, in their order, and how they share its time.

What is easiest to understand comes first: two entities and ordinary values. Then many steps, values
that are seldom sent, two nodes, and mishaps. More entities get the time that is left.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

NEAR = "near"
"""All states, the nearest first. Only this kind says how far a demand holds on one node."""
FAR = "far"
"""On from states alone that look new."""
WIDE = "wide"
"""The same with all values that the program speaks of."""
AGAIN = "again"
"""One call again and again, up to the limits that the program has."""
NODES = "nodes"
MISHAPS = "mishaps"


class SearchRound(NamedTuple):
    """One search: its kind, its share of the time, with how many entities, and whether with values
    at the edges."""

    kind: str
    share: float
    entities: int
    edges: bool = False


FOR_DEMANDS = (
    SearchRound(NEAR, 0.15, 2),
    SearchRound(FAR, 0.17, 1),
    SearchRound(NODES, 0.2, 1),
    SearchRound(FAR, 0.18, 2, edges=True),
    SearchRound(AGAIN, 0.05, 2),
    SearchRound(WIDE, 0.1, 2, edges=True),
    SearchRound(MISHAPS, 0.15, 2),
    SearchRound(NODES, 0.3, 2),
    SearchRound(NEAR, 0.35, 2, edges=True),
    SearchRound(NEAR, 0, 3, edges=True),
    SearchRound(NEAR, 0, 4, edges=True),
)
FOR_FAILURES = (SearchRound(NEAR, 0.5, 1), SearchRound(NEAR, 0.5, 2, edges=True))
"""Where nothing is demanded: most calls that fail need one entity alone."""
FOR_INVARIANTS = (*FOR_FAILURES, SearchRound(AGAIN, 0.05, 1))
"""Where an invariant names a limit that some calls in a row can reach."""


def plan_rounds(without: Collection[str]) -> list[SearchRound]:
    """The rounds but those of some kinds; their shares make up the whole time."""
    kept = [one for one in FOR_DEMANDS if one.kind not in without]
    whole = sum(one.share for one in kept)
    return [one._replace(share=one.share / whole) for one in kept]
