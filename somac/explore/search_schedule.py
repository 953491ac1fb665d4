"""The order of an exploration's search rounds and their shares of its time.

Rounds with the simplest counterexamples come first: two entities and ordinary values. Long traces,
unusual values, two nodes and faults follow. Rounds with more entities get the remaining time.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

NEAR = "near"
"""Exhaustive breadth-first search. Only this kind determines the coverage reported for one node."""
FAR = "far"
"""A search that expands only novel states."""
WIDE = "wide"
"""Like `FAR`, but with every value that the program mentions."""
AGAIN = "again"
"""Repetition of one call until it reaches the program's limits."""
NODES = "nodes"
MISHAPS = "mishaps"


class SearchRound(NamedTuple):
    """One search: its kind, share of the time, number of entities, and use of edge values."""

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
"""The rounds for a program without properties. Most failing calls need only one entity."""
FOR_INVARIANTS = (*FOR_FAILURES, SearchRound(AGAIN, 0.05, 1))
"""The rounds for a program whose invariants have a limit that repeated calls can reach."""


def plan_rounds(without: Collection[str]) -> list[SearchRound]:
    """Return the rounds whose kind is not in `without`, with shares rescaled to sum to 1."""
    kept = [one for one in FOR_DEMANDS if one.kind not in without]
    whole = sum(one.share for one in kept)
    return [one._replace(share=one.share / whole) for one in kept]
