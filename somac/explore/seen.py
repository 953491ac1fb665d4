"""What the searches of an exploration have found, taken together."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ..frontend.frozen import Frozen
from .rounds import NEAR, NODES, Round
from .search import Broken, Findings

if TYPE_CHECKING:
    from .parts import Part


class Seen(Frozen):
    """`alone` and `nodes` say how far was looked on one node and on two. `broken` has the gravest
    way for the name of a demand; `missed` are the parts of handlers that no call has run.
    `closed`: there is no other state with these calls, be it that they do not run all parts."""

    alone: Findings
    nodes: Findings | None
    broken: dict[str, Broken]
    missed: tuple[Part, ...]
    closed: bool


def seen_in(done: Sequence[tuple[Round, Findings]], parts: Sequence[Part]) -> Seen:
    """All that some rounds have found, each failure once."""
    every = [found for _, found in done]
    alone = _furthest([(one.edges, found) for one, found in done if one.kind == NEAR])
    apart = [(one.entities > 1, found) for one, found in done if one.kind == NODES and found.calls]
    failing = [one for found in every for one in found.failing]
    ways = [one for found in every for one in found.broken]
    ways.sort(key=lambda one: not one.by_mishap)
    passed = {number for found in every for number in found.passed}
    closed = alone.whole
    alone = replace(
        alone,
        dry=any(found.dry for one, found in done if one.kind == NEAR),
        failing=list({one.key: one for one in reversed(failing)}.values())[::-1],
        whole=alone.whole and len(alone.passed) == len(parts),
    )
    return Seen(
        alone,
        _furthest(apart) if apart else None,
        {one.demand.name: one for one in ways},
        tuple(part for number, part in enumerate(parts) if number not in passed),
        closed,
    )


def _furthest(every: list[tuple[bool, Findings]]) -> Findings:
    """The search with most entities that has seen all, or else the one that has seen most. With
    each comes whether all of it is enough: ordinary values alone are not, nor is one entity."""
    whole = [found for enough, found in every if enough and found.whole]
    if whole:
        return max(whole, key=lambda found: len(found.ids))
    return replace(max((found for _, found in every), key=lambda found: found.states), whole=False)
