"""The combined results of all searches in an exploration."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ..frontend.lazy_dataclass import Frozen
from .search import SearchResult, Violation
from .search_schedule import NEAR, NODES, SearchRound

if TYPE_CHECKING:
    from .write_coverage import CoverageBlock


class CombinedResults(Frozen):
    """The merged results of all rounds.

    `alone` and `nodes` give the coverage on one node and on two. `broken` maps a property's name to
    its most serious counterexample. `missed` lists the coverage blocks that no call ran. `closed`
    means that the calls tried reach no other state, even if they miss some blocks.
    """

    alone: SearchResult
    nodes: SearchResult | None
    broken: dict[str, Violation]
    missed: tuple[CoverageBlock, ...]
    closed: bool


def combine_results(
    done: Sequence[tuple[SearchRound, SearchResult]], parts: Sequence[CoverageBlock]
) -> CombinedResults:
    """Merge the results of the rounds in `done`, removing duplicate failures."""
    every = [found for _, found in done]
    alone = _widest_search([(one.edges, found) for one, found in done if one.kind == NEAR])
    apart = [(one.entities > 1, found) for one, found in done if one.kind == NODES and found.calls]
    failing = [one for found in every for one in found.failing]
    ways = [one for found in every for one in found.broken]
    ways.sort(key=lambda one: not one.needs_fault)
    passed = {number for found in every for number in found.passed}
    closed = alone.whole
    alone = replace(
        alone,
        dry=any(found.dry for one, found in done if one.kind == NEAR),
        failing=list({one.key: one for one in reversed(failing)}.values())[::-1],
        whole=alone.whole and len(alone.passed) == len(parts),
    )
    return CombinedResults(
        alone,
        _widest_search(apart) if apart else None,
        {one.demand.name: one for one in ways},
        tuple(part for number, part in enumerate(parts) if number not in passed),
        closed,
    )


def _widest_search(every: list[tuple[bool, SearchResult]]) -> SearchResult:
    """Return the exhaustive search with the most entities, or else the one with the most states.

    Each search is paired with whether exhausting it counts as a proof. It does not if the search
    omitted edge values or had only one entity.
    """
    whole = [found for enough, found in every if enough and found.whole]
    if whole:
        return max(whole, key=lambda found: len(found.ids))
    return replace(max((found for _, found in every), key=lambda found: found.states), whole=False)
