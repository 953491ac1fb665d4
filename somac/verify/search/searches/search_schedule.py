"""The order of an exploration's search rounds and their shares of its time.

Rounds with the simplest counterexamples come first: two entities and ordinary values. Long traces,
unusual values, two nodes and faults follow. Rounds with more entities get the remaining time.
"""

from collections.abc import Collection
from typing import NamedTuple

EXHAUSTIVE = "near"
"""Exhaustive breadth-first search. Only this kind determines the coverage reported for one node."""
GUIDED = "guided"
"""Coverage-guided search, with every value that the program mentions or stores."""
REPETITION = "again"
"""Repetition of one call until it reaches the program's limits."""
ONE_NODE = "alone"
"""The environment of one node without faults."""
TWO_NODES = "nodes"
"""The environment of two replicas."""
FAULTS = "faults"
"""The environment of one node that may lose memory or be interrupted."""

SHORT = 0.25
"""The share of its time that a short search has for its main rounds, or for policies."""
LARGE = 0.2
"""The share that is added to the main rounds of a short search in a large program."""
DOUBLED = 10
"""The number of handlers that can influence a property at which its budget is doubled."""
GROWTH_MAX = 4.0
"""The largest multiple of the usual budget that a large program gets in addition."""


class SearchRound(NamedTuple):
    """One search: its kind, share of the time, number of entities, and use of edge values."""

    kind: str
    share: float
    entities: int = 2
    edges: bool = False
    environment: str = ONE_NODE


FOR_PROPERTIES = (
    SearchRound(EXHAUSTIVE, 0.15),
    SearchRound(GUIDED, 0.35),
    SearchRound(EXHAUSTIVE, 0.15, 1, environment=TWO_NODES),
    SearchRound(REPETITION, 0.05),
    SearchRound(EXHAUSTIVE, 0.1, environment=FAULTS),
    SearchRound(EXHAUSTIVE, 0.2, environment=TWO_NODES),
    SearchRound(GUIDED, 0.6, environment=TWO_NODES),
    SearchRound(GUIDED, 0.15, environment=FAULTS),
    SearchRound(GUIDED, 0.4),
    SearchRound(EXHAUSTIVE, 0.25, edges=True),
    SearchRound(EXHAUSTIVE, 0, 3, edges=True),
    SearchRound(EXHAUSTIVE, 0, 4, edges=True),
    SearchRound(GUIDED, 0),
)
BEFORE_PROOFS = (SearchRound(EXHAUSTIVE, 0.04), SearchRound(GUIDED, 0.71))
"""The rounds for all properties, which would also expose a false proof."""
FOR_FAILURES = (SearchRound(EXHAUSTIVE, 0.5, 1), SearchRound(EXHAUSTIVE, 0.5, edges=True))
"""The rounds for a program without properties. Most failing calls need only one entity."""
FOR_INVARIANTS = (*FOR_FAILURES, SearchRound(REPETITION, 0.05, 1))
"""The rounds for a program whose invariants have a limit that repeated calls can reach."""


def plan_rounds(environments: Collection[str]) -> list[SearchRound]:
    """Return the rounds for these environments, with shares rescaled to sum to 1."""
    retained = [round_ for round_ in FOR_PROPERTIES if round_.environment in environments]
    total = sum(round_.share for round_ in retained)
    return [round_._replace(share=round_.share / total) for round_ in retained]


def growth(handlers: int) -> float:
    """Return the multiple of the budget that is added for a property with so many handlers."""
    return min((handlers / DOUBLED) ** 2, GROWTH_MAX)
