"""The combined results of all searches in an exploration."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ..frontend.lazy_dataclass import Frozen
from ..verify.data_rules import ClientCall
from .search import SearchResult, Violation
from .search_schedule import NEAR, NODES, SearchRound
from .trace_step import TraceEvent

if TYPE_CHECKING:
    from .write_coverage import CoverageBlock


class PriorResults(Frozen):
    """What the prover knows before the search, by property name.

    Properties in `proved` are not searched, and those in `proved_alone` only on two nodes.
    `candidates` pairs a property with client calls that may violate it. They are replayed first.
    """

    proved: Collection[str] = ()
    proved_alone: Collection[str] = ()
    candidates: Sequence[tuple[str, Sequence[ClientCall]]] = ()


class SearchBounds(Frozen):
    """The limits within which a search found no violation.

    All sequences of up to `steps` steps were tried, and they reach `states` states. `exhausted`
    means that longer ones reach no others. `longest` is the length of the longest sampled sequence.
    `sampled` means that clients could send other values. `stand_ins` names what was simulated.
    """

    ids: tuple[str, ...]
    steps: int
    states: int
    exhausted: bool
    longest: int
    sampled: bool
    stand_ins: tuple[str, ...]


class LostUpdate(Frozen):
    """Two acknowledged read-modify-writes of one key on two nodes, of which one is overwritten."""

    slot: str
    key: str
    lost: TraceEvent
    kept: TraceEvent
    steps: tuple[TraceEvent, ...]


class CombinedResults(Frozen):
    """The merged results of all rounds.

    `alone` and `nodes` give the coverage on one node and on two. `broken` maps a property's name to
    its most serious counterexample. `missed` lists the coverage blocks that no call ran. `closed`
    means that the calls tried reach no other state, even if they miss some blocks.
    `unmodeled` maps a property's name to the Python functions that can influence it and whose
    results the search had to invent.
    """

    alone: SearchResult
    nodes: SearchResult | None
    broken: dict[str, Violation]
    missed: tuple[CoverageBlock, ...]
    closed: bool
    bounds: SearchBounds
    node_bounds: SearchBounds | None
    unmodeled: Mapping[str, tuple[str, ...]]
    lost_updates: tuple[LostUpdate, ...]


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
    nodes = _widest_search(apart) if apart else None
    return CombinedResults(
        alone,
        nodes,
        {one.demand.name: one for one in ways},
        tuple(part for number, part in enumerate(parts) if number not in passed),
        closed,
        _bounds(alone),
        None if nodes is None else _bounds(nodes),
        {},
        (),
    )


def _bounds(found: SearchResult) -> SearchBounds:
    stand_ins = ("HTTP responses",) if found.guessed else ()
    return SearchBounds(
        found.ids, found.depth, found.states, found.whole, found.depth, found.sampled, stand_ins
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
