"""The combined results of all searches in an exploration."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from somart.core.errors import SomaError

from ..frontend.lazy_dataclass import Frozen
from ..verify.data_rules import ClientCall
from .search import SearchResult, Violation
from .search_schedule import ALONE, NEAR, NODES, SearchRound

if TYPE_CHECKING:
    from .lost_updates import LostUpdate
    from .write_coverage import CoverageBlock


Candidates = Sequence[tuple[str, Sequence[ClientCall]]]
Handlers = Collection[tuple[str, str]]


class Lead(NamedTuple):
    """The handler of a failed induction, and the unusual numbers in its call and state."""

    handler: str = ""
    numbers: tuple[object, ...] = ()


class PriorResults(Frozen):
    """What the prover knows before the search, by property name.

    Properties in `proved` are not searched, and those in `proved_alone` only on two nodes.
    `candidates` pairs a property with client calls that may violate it. They are replayed first.
    `failures` has the titles of the steps up to each call that has failed in an earlier search.
    `solve` returns more for the properties that remain open, and under "" calls that may commit
    for the handlers that never have. `on_violation` gets each property as soon as it is violated.
    With `prove`, a short search comes first. It gets the names of the properties that this has
    violated, and returns what is known for the main search. `prove_quickly` gets those names
    after its first rounds, and returns the properties that the other rounds can skip.
    """

    proved: Collection[str] = ()
    proved_alone: Collection[str] = ()
    candidates: Candidates = ()
    failures: Sequence[Sequence[str]] = ()
    leads: Sequence[tuple[str, Lead]] = ()
    solve: Callable[[Collection[str], Handlers], Candidates] | None = None
    on_violation: Callable[[str], None] | None = None
    prove: Callable[[Collection[str]], PriorResults] | None = None
    prove_quickly: Callable[[Collection[str]], Collection[str]] | None = None


class SearchBounds(Frozen):
    """The limits within which a search found no violation.

    The sequences of up to `steps` steps reach `states` states. `exhausted` means that longer ones
    reach no others. `longest` is the length of the longest sampled sequence. `sampled` means that
    other steps are possible than those tried. `stand_ins` names what was simulated.
    """

    ids: tuple[str, ...]
    steps: int
    states: int
    exhausted: bool
    longest: int
    sampled: bool
    stand_ins: tuple[str, ...]


class CombinedResults(Frozen):
    """The merged results of all rounds.

    `alone` and `nodes` give the coverage on one node and on two. `broken` maps a property's name to
    its most serious counterexample. `missed` lists the coverage blocks that no call ran. `closed`
    means that the calls tried reach no other state, even if they miss some blocks.
    `unmodeled` maps a property's name to the Python functions that can influence it and whose
    results the search had to invent, and `idle` to the handlers that write what it reads but have
    never committed a change. `rejections` has the error of the call that got furthest in a block.
    """

    alone: SearchResult
    nodes: SearchResult | None
    broken: dict[str, Violation]
    missed: tuple[CoverageBlock, ...]
    closed: bool
    bounds: SearchBounds
    node_bounds: SearchBounds | None
    unmodeled: Mapping[str, tuple[str, ...]]
    idle: Mapping[str, Handlers]
    lost_updates: tuple[LostUpdate, ...]
    rejections: Mapping[CoverageBlock, SomaError]
    timed_out: bool = False


def combine_results(
    done: Sequence[tuple[SearchRound, SearchResult]],
    parts: Sequence[CoverageBlock],
    stand_ins: tuple[str, ...],
) -> CombinedResults:
    """Merge the results of the rounds in `done`, removing duplicate failures."""
    every = [found for _, found in done]
    exhaustive = [(one, found) for one, found in done if one.kind == NEAR]
    near = [(one.edges, found) for one, found in exhaustive if one.environment == ALONE]
    alone = _widest_search(near)
    apart = [
        (one.entities > 1, found)
        for one, found in exhaustive
        if one.environment == NODES and found.calls
    ]
    on_nodes = [found for one, found in done if one.environment == NODES]
    failing = [one for found in every for one in found.failing]
    traces = [one for found in every for one in found.broken]
    traces.sort(key=lambda one: (not one.difference, not one.assumes, not one.needs_fault))
    passed = {number for found in every for number in found.passed}
    closed = alone.whole
    alone = replace(
        alone,
        dry=any(found.dry for _, found in near),
        failing=list({one.key: one for one in reversed(failing)}.values())[::-1],
        whole=alone.whole and len(alone.passed) == len(parts),
    )
    nodes = _widest_search(apart) if apart else None
    return CombinedResults(
        alone,
        nodes,
        {one.prop.name: one for one in traces},
        tuple(part for number, part in enumerate(parts) if number not in passed),
        closed,
        _bounds(alone, [found for one, found in done if one.environment != NODES], stand_ins),
        None if nodes is None else _bounds(nodes, on_nodes, stand_ins),
        {},
        {},
        (),
        {},
    )


def _bounds(
    found: SearchResult, every: list[SearchResult], stand_ins: tuple[str, ...]
) -> SearchBounds:
    longest = max(max(one.longest, one.depth) for one in every)
    return SearchBounds(
        found.ids, found.depth, found.states, found.whole, longest, found.sampled, stand_ins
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
