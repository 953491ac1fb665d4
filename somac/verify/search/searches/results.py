"""The combined results of all searches in an exploration."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field, replace

from somart.core.base.lazy_dataclass import Frozen

from .search import SearchResult, Violation
from .search_schedule import EXHAUSTIVE, ONE_NODE, TWO_NODES, SearchRound
lazy from .lost_updates import LostUpdate


class PriorResults(Frozen):
    """What the prover knows before the search, by property name.

    Properties in `proved` are not searched, and those in `proved_alone` only on two nodes.
    `leads` pairs a property with the handler at which its induction has failed. `on_violation`
    gets each property as soon as it is violated.
    Those in `distrusted` have a proof, but are searched anyway.
    """

    proved: Collection[str] = ()
    proved_alone: Collection[str] = ()
    leads: Sequence[tuple[str, str]] = ()
    on_violation: Callable[[str], None] | None = None
    distrusted: Collection[str] = ()


class SearchBounds(Frozen):
    """The limits within which a search found no violation.

    The sequences of up to `steps` steps reach `states` states. `exhausted` means that longer ones
    reach no others. `longest` is the length of the longest sampled sequence. `sampled` means that
    other steps are possible than those tried. `stubbed` names what was simulated.
    """

    ids: tuple[str, ...]
    steps: int
    states: int
    exhausted: bool
    longest: int
    sampled: bool
    stubbed: tuple[str, ...]


class CombinedResults(Frozen):
    """The merged results of all rounds.

    `one_node` and `two_nodes` are the widest exhaustive searches. `violations` maps a property's
    name to its most serious counterexample. `unmodeled` maps it to the Python functions that can
    influence the property, and whose results the search had to invent. `writers` maps it to the
    writing handlers that can influence it, each with whether it has committed.
    """

    one_node: SearchResult
    two_nodes: SearchResult | None
    violations: dict[str, Violation]
    bounds: SearchBounds
    node_bounds: SearchBounds | None
    unmodeled: Mapping[str, tuple[str, ...]]
    lost_updates: tuple[LostUpdate, ...]
    timed_out: bool = False
    writers: Mapping[str, Mapping[str, bool]] = field(default_factory=dict)


def combine_results(
    done: Sequence[tuple[SearchRound, SearchResult]], stubbed: tuple[str, ...]
) -> CombinedResults:
    """Merge the results of the rounds in `done`, removing duplicate failures."""
    results = [result for _, result in done]
    one_node_results = [result for round_, result in done if round_.environment != TWO_NODES]
    two_node_results = [result for round_, result in done if round_.environment == TWO_NODES]
    one_node_searches = []
    two_node_searches = []
    for round_, result in done:
        if round_.kind == EXHAUSTIVE and round_.environment == ONE_NODE:
            one_node_searches.append((round_.edges, result))
        elif round_.kind == EXHAUSTIVE and round_.environment == TWO_NODES and result.calls:
            two_node_searches.append((round_.entities > 1, result))
    failing = [*result.failing for result in results]
    violations = [*result.violations for result in results]
    violations.sort(key=_seriousness)  # The last one of each property is kept below.
    one_node = replace(
        _widest_search(one_node_searches),
        is_frontier_empty=any(result.is_frontier_empty for _, result in one_node_searches),
        # Of the failures with the same key, the first is kept.
        failing=list({failure.key: failure for failure in reversed(failing)}.values())[::-1],
    )
    two_nodes = _widest_search(two_node_searches) if two_node_searches else None
    return CombinedResults(
        one_node=one_node,
        two_nodes=two_nodes,
        violations={violation.prop.name: violation for violation in violations},
        bounds=_bounds(one_node, one_node_results, stubbed),
        node_bounds=None if two_nodes is None else _bounds(two_nodes, two_node_results, stubbed),
        unmodeled={},
        lost_updates=(),
    )


def _seriousness(violation: Violation) -> tuple[bool, bool, bool]:
    """Return a sort key that is highest for a confirmed violation without stubs or faults."""
    is_assumed = violation.assumes or violation.assumed_user
    return not violation.difference, not is_assumed, not violation.needs_fault


def _bounds(
    widest: SearchResult, results: list[SearchResult], stubbed: tuple[str, ...]
) -> SearchBounds:
    """Return the bounds of the `widest` exhaustive search, with the longest trace of any."""
    longest = max(max(result.longest, result.depth) for result in results)
    return SearchBounds(
        widest.ids,
        widest.depth,
        widest.states,
        widest.is_complete,
        longest,
        widest.sampled,
        stubbed,
    )


def _widest_search(searches: list[tuple[bool, SearchResult]]) -> SearchResult:
    """Return the exhaustive search with the most entities, or else the one with the most states.

    Each search is paired with whether exhausting it counts as a proof. It does not if the search
    omitted edge values or had only one entity.
    """
    complete = [result for is_proof, result in searches if is_proof and result.is_complete]
    if complete:
        return max(complete, key=lambda result: len(result.ids))
    return replace(
        max((result for _, result in searches), key=lambda result: result.states), is_complete=False
    )
