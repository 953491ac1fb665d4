"""The door of the explorer: a program and its manifest in, findings out."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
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
from ..verify.demanded import has_demands, resting
from .deeds import Deeds
from .demands import Demand, Demands, as_handlers, with_rules
from .going import shortened, why_broken
from .happening import RESTART, Happening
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
    from somart.program.machine import Machine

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
        if seen.alone.dry:
            told += tuple(teller.stuck(*found) for found in place.stuck())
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
        """Goes through the rounds. A long exploration begins with a usual one, so that it has
        found no less whenever it is ended, and goes on only while a demand is open."""
        demands = [demand for demand in self.demands.all if not demand.mistake]
        usual = replace(budget, seconds=min(budget.seconds, Budget.seconds), thorough=False)
        done = list(self._rounds(usual if budget.thorough else budget, demands))
        open_ = _left_open(demands, (found for _, found in done))
        if budget.thorough and (open_ or not demands) and not budget.pace.stopped:
            done += self._rounds(budget, open_)
        return seen_in(done, self._parts)

    def _rounds(self, budget: Budget, open_: list[Demand]) -> Iterator[tuple[Round, Findings]]:
        """Each round has its share of the time, and what others have left."""
        demanding = bool(open_) or budget.thorough
        near, seconds = Findings(), 0.0
        limited = has_limits(self.program)
        for_failures = FOR_INVARIANTS if limited else FOR_FAILURES
        for one in rounds_for_demands(self._needless(open_)) if demanding else for_failures:
            seconds += budget.seconds * one.share
            wanted = open_ or budget.thorough or one.kind == NEAR or (one.kind == AGAIN and limited)
            if not wanted or (one.kind == FAR and near.whole):
                continue
            begin = time.thread_time()
            found = self._round(one, replace(budget, seconds=seconds), open_)
            seconds -= time.thread_time() - begin
            yield one, found
            near = found if one.kind == NEAR else near
            open_ = _left_open(open_, [found])
            enough = one.kind == NEAR and one.edges and (not found.whole or not open_)
            if (enough and demanding) or budget.pace.stopped:
                break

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

    def stuck(self) -> Iterator[tuple[str, str, tuple[Happening, ...]]]:
        """Machines that are demanded to go on, states in which data keep an entity, and the ways
        there. It is looked for where the searches have given a reason."""
        world, wanted = self.world, self._manifest.verify
        machines = [machine for cell in world.app.cells.values() for machine in cell.soma_bound]
        asked = {m: rests for m in machines if (rests := resting(wanted, m.decl.name)) is not None}
        timers = (info for cell in world.app.top_level for info in cell.soma_timers)
        once = any(info.kind == "after" and not info.state for info in timers)
        if not any(once or self._never_left(one) - rests for one, rests in asked.items()):
            return
        from .stuck import Graph

        values = Values(hints_of(self.program, inside=True), wide=True)
        world.luck.answer = self.hints.answer
        with nothing_outside(world.luck), world.patience.watching():
            graph = Graph(world, Deeds(world, self.program, values))
        for machine, rests in asked.items() if graph.whole else ():
            for state, way in graph.stuck(machine, values.ids[0], rests | machine.decl.final):
                yield machine.decl.name, state, way

    def _never_left(self, machine: Machine) -> set[str]:
        """The states with arrows that entities have come to, and none has gone on from."""
        facts = [(at, f) for at, f in enumerate(self.world.facts) if f.table is machine.table]
        left = {fact.entry.value for at, fact in facts if at in self.world.moved}
        return {fact.entry.value for _, fact in facts} - left - machine.decl.final

    def notes(self) -> list[str]:
        """What was not tried."""
        if not self._left_out:
            return []
        return [f"not explored, for want of values: {', '.join(self._left_out)}"]


def _left_open(demands: list[Demand], every: Iterable[Findings]) -> list[Demand]:
    """Those that some searches have not settled. What a mishap breaks may break without one."""
    settled = {one.demand.name for found in every for one in found.broken if not one.by_mishap}
    return [demand for demand in demands if demand.name not in settled]
