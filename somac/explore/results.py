"""What the searches of an exploration have found, taken together."""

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
    """`alone` and `nodes` say how far was looked on one node and on two. `broken` has the gravest
    way for the name of a demand; `missed` are the parts of handlers that no call has run.
    `closed`: there is no other state with these calls, be it that they do not run all parts."""

    alone: SearchResult
    nodes: SearchResult | None
    broken: dict[str, Violation]
    missed: tuple[CoverageBlock, ...]
    closed: bool


def combine_results(
    done: Sequence[tuple[SearchRound, SearchResult]], parts: Sequence[CoverageBlock]
) -> CombinedResults:
    """All that some rounds have found, each failure once."""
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
    """The search with most entities that has seen all, or else the one that has seen most. With
    each comes whether all of it is enough: ordinary values alone are not, nor is one entity."""
    whole = [found for enough, found in every if enough and found.whole]
    if whole:
        return max(whole, key=lambda found: len(found.ids))
    return replace(max((found for _, found in every), key=lambda found: found.states), whole=False)
