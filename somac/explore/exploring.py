"""The door of the explorer: a program and its manifest in, findings out."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from collections.abc import Set as Names
from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from ..codegen import generate, load_in_memory
from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.frozen import Frozen
from ..frontend.program import Program
from ..manifest import Manifest
from ..verify.demanded import has_demands
from .deeds import Deeds
from .demands import Demand, Demands, as_handlers, with_rules
from .going import shortened, why_broken
from .happening import RESTART
from .outside import nothing_outside
from .rounds import (
    AGAIN,
    FAR,
    FOR_FAILURES,
    FOR_INVARIANTS,
    MISHAPS,
    NEAR,
    NODES,
    WIDE,
    Round,
    rounds_for_demands,
)
from .search import Broken, Budget, Findings, Search
from .seen import Seen, seen_in
from .symmetry import interchangeable, words_of
from .telling import Teller, Told
from .values import Values, has_limits, hints_of
from .world import World

if TYPE_CHECKING:
    from .parts import Part
    from .replicas import Replicas

BEFORE_REPEATING = 3
"""So many steps may prepare a call that is then made again and again."""


class Exploration(Frozen):
    """All that was found. `diagnostics` are about demands that cannot be read, and then nothing was
    tried; `notes` are what else there is to know. `late`: there was no time to see all."""

    findings: tuple[Told, ...] = ()
    diagnostics: tuple[Diagnostic, ...] = ()
    notes: tuple[str, ...] = ()
    late: bool = False


def explore(program: Program, manifest: Manifest, budget: Budget | None = None) -> Exploration:
    """Tries what can happen to a program."""
    program, wrong = with_rules(program, manifest)
    if wrong:
        return Exploration(diagnostics=tuple(wrong))
    place = Explored(program, manifest)
    try:
        seen = place.search(budget or Budget())
        teller = Teller(program, place.world.app.spec.source_map, place.forgotten_on)
        told = tuple(teller.all(seen, place.demands.all))
        return Exploration(told, notes=tuple(place.notes()), late=seen.alone.late)
    finally:
        place.world.close()


class Explored:
    """A program that can be explored, with what is demanded of it."""

    def __init__(self, program: Program, manifest: Manifest) -> None:
        self.program, self._manifest = program, manifest
        demanding = has_demands(program, manifest)
        self._parts: list[Part] = []
        self._rules: dict[str, n.DataRule] = {}
        runnable = program  # the same object keeps what `resolve` knows of it
        if demanding:
            from .parts import with_marks

            runnable, self._parts = with_marks(program)
            runnable, self._rules = as_handlers(runnable)
        spec = load_in_memory(generate(runnable, manifest, runtime="somart"))
        forgetful = replace(spec.manifest, history={"keep": 0})  # the past is no part of a state
        self._spec = replace(spec, manifest=forgetful)
        self.world = World(self._spec)
        self.demands = Demands(self.world, self._rules, manifest)
        self.hints = hints_of(program, inside=demanding)
        self.world.luck.answer = self.hints.answer if demanding else {}
        self._words = words_of(program) if interchangeable(program, self.hints.ids) else None
        self._left_out: list[str] = []

    def search(self, budget: Budget) -> Seen:
        """Goes through the rounds, each with its share of the time and what others have left."""
        open_ = [demand for demand in self.demands.all if not demand.mistake]
        demanding = bool(open_) or budget.thorough
        done: list[tuple[Round, Findings]] = []
        near, seconds = Findings(), 0.0
        limited = has_limits(self.program)
        for_failures = FOR_INVARIANTS if limited else FOR_FAILURES
        for one in rounds_for_demands(self._needless(open_)) if demanding else for_failures:
            seconds += budget.seconds * one.share
            wanted = open_ or one.kind == NEAR or (one.kind == AGAIN and limited)
            if not wanted or (one.kind == FAR and near.whole):
                continue
            begin = time.thread_time()
            found = self._round(one, replace(budget, seconds=seconds), open_)
            seconds -= time.thread_time() - begin
            done.append((one, found))
            near = found if one.kind == NEAR else near
            settled = {broken.demand.name for broken in found.broken if not broken.by_mishap}
            open_ = [demand for demand in open_ if demand.name not in settled]
            enough = one.kind == NEAR and one.edges and (not found.whole or not open_)
            if (enough and demanding) or budget.pace.stopped:
                break
        return seen_in(done, self._parts)

    def _needless(self, demands: Sequence[Demand]) -> set[str]:
        """The kinds of rounds in which nothing else can happen to this program."""
        from .mishaps import forgotten, goes_in_steps
        from .replicas import nodes_differ

        remembered = self.world.app.persistent or any(demand.kind == "once" for demand in demands)
        happen = {
            NODES: nodes_differ(self._spec),
            MISHAPS: bool(remembered and forgotten(self.world)) or goes_in_steps(self.program),
        }
        return {kind for kind, can in happen.items() if not can}

    def _round(self, one: Round, budget: Budget, demands: list[Demand]) -> Findings:
        if one.kind == NEAR:
            return self.walk(budget, one.edges, one.entities, demands)
        lasting = [demand for demand in demands if not demand.wish]
        values = Values(self.hints, one.edges, one.entities, wide=one.kind == WIDE)
        if one.kind in (NODES, MISHAPS) and not lasting:
            return Findings()
        if one.kind == NODES:
            with self.nodes(one.entities, {demand.name for demand in lasting}) as nodes:
                return nodes.run(budget)
        if one.kind == MISHAPS:
            from .mishaps import Mishaps

            deeds = Mishaps(self.world, self.program, values)
            with self._searching(deeds, lasting, budget) as search:
                return replace(search.run(), failing=[])
        return self._far(Deeds(self.world, self.program, values), demands, budget, one.kind)

    def walk(
        self,
        budget: Budget,
        edges: bool = True,
        count: int = 2,
        demands: list[Demand] | None = None,
        alike: bool = True,
    ) -> Findings:
        """One search of all states. Without `alike`, nothing is left out for being the same with
        other ids."""
        deeds = Deeds(self.world, self.program, Values(self.hints, edges, count))
        self._left_out = deeds.left_out
        wanted = self.demands.all if demands is None else demands
        with self._searching(deeds, wanted, budget, alike) as search:
            return search.run()

    def _far(self, deeds: Deeds, demands: list[Demand], budget: Budget, kind: str) -> Findings:
        """One search that passes over states. What it finds is gone again with fewer steps."""
        end = time.thread_time() + (budget.seconds if demands else budget.aside)
        if kind == AGAIN:
            budget = replace(budget, seconds=budget.seconds / 2, depth=BEFORE_REPEATING)
        with self._searching(deeds, demands, budget, far=True) as search:
            found = search.run()
            if kind == AGAIN:
                search.repeat(self.hints.limit, end)
            else:
                found.broken = [shortened(one, self.world, deeds) for one in found.broken]
        return found

    @contextmanager
    def _searching(
        self,
        deeds: Deeds,
        demands: list[Demand],
        budget: Budget,
        alike: bool = True,
        far: bool = False,
    ) -> Iterator[Search]:
        world = self.world
        world.go_to(frozenset())
        world.passed = set()
        with nothing_outside(world.luck), world.patience.watching():
            search = Search(world, deeds, demands, budget, self._words if alike else None, far)
            search.found.passed = world.passed
            yield search

    @contextmanager
    def nodes(self, count: int, names: Names[str]) -> Iterator[Replicas]:
        """Two nodes with so many entities, and the demands of these names."""
        from .replicas import Replicas, merged_tables

        world = World(self._spec, merged_tables(self._spec))
        world.luck.answer = self.world.luck.answer
        demands = Demands(world, self._rules, self._manifest).all
        wanted = [demand for demand in demands if demand.name in names]
        deeds = Deeds(world, self.program, Values(self.hints, False, count))
        with nothing_outside(world.luck), world.patience.watching():
            yield Replicas(world, deeds, wanted)
        world.close()

    def forgotten_on(self, broken: Broken) -> list[str]:
        """What a way needs and a restart forgets: one `soma run` after the other does not go it."""
        from .mishaps import Mishaps, forgotten

        names = sorted(set(filter(None, forgotten(self.world).values())))
        if not names or broken.by_mishap or any(step.node for step in broken.steps):
            return []
        titles = [title for step in broken.steps for title in (RESTART, step.title)]
        deeds = Mishaps(self.world, self.program, Values(self.hints))
        deeds.allow(titles)
        with nothing_outside(self.world.luck), suppress(ValueError):
            if bool(why_broken(broken.demand, titles, self.world, deeds)) is not broken.demand.wish:
                return []
        return names

    def notes(self) -> list[str]:
        """What was not tried."""
        if not self._left_out:
            return []
        return [f"not explored, for want of values: {', '.join(self._left_out)}"]
