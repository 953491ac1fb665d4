"""The explorer's entry point, which turns a program and its manifest into findings."""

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
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.stored_names import without_former_names
from ..verify.data_rules import as_handlers, with_rules
from ..verify.declared_properties import final_states_of, has_properties
from .actions import ActionGenerator
from .counterexample_report import FindingFormatter, TracedFinding
from .external_stubs import sandboxed
from .input_values import ValueGenerator, has_limits, hints_of
from .program_state import ModelWorld
from .properties import StateProperties, StateProperty
from .results import CombinedResults, PriorResults, combine_results
from .search import SearchBudget, SearchResult, StateSearch, Violation
from .search_schedule import (
    AGAIN,
    FAR,
    FOR_FAILURES,
    FOR_INVARIANTS,
    MISHAPS,
    NEAR,
    NODES,
    WIDE,
    SearchRound,
    plan_rounds,
)
from .symmetry import interchangeable, words_of
from .trace_runner import minimize_trace, replay_violation
from .trace_step import RESTART, TraceEvent

if TYPE_CHECKING:
    from somart.txn.entity_state_machine import Machine

    from .replicas import ReplicaSearch
    from .write_coverage import CoverageBlock

BEFORE_REPEATING = 3
"""Maximum number of setup steps before a call is repeated."""


class ExplorationResult(Frozen):
    """The result of an exploration.

    `diagnostics` report malformed properties, in which case nothing was explored. `notes` say what
    was skipped. `late` is set if the search ran out of budget.
    """

    findings: tuple[TracedFinding, ...] = ()
    diagnostics: tuple[Diagnostic, ...] = ()
    notes: tuple[str, ...] = ()
    late: bool = False


def explore(
    program: Program,
    manifest: Manifest,
    budget: SearchBudget | None = None,
    prior: PriorResults | None = None,
) -> ExplorationResult:
    """Explore the program's state space and check its properties."""
    program, wrong = with_rules(program, manifest)
    if wrong:
        return ExplorationResult(diagnostics=tuple(wrong))
    place = ProgramExplorer(program, manifest)
    try:
        seen = place.search(budget or SearchBudget(), prior)
        teller = FindingFormatter(
            program, place.world.app.spec.source_map, place.volatile_dependencies
        )
        told = tuple(teller.all(seen, place.demands.all))
        if seen.alone.dry:
            told += tuple(teller.stuck(*found) for found in place.stuck())
        return ExplorationResult(told, notes=tuple(place.notes()), late=seen.alone.late)
    finally:
        place.world.close()


class ProgramExplorer:
    """A compiled program and its properties, ready for exploration."""

    def __init__(self, program: Program, manifest: Manifest) -> None:
        self.program, self._manifest = program, manifest
        demanding = has_properties(program, manifest)
        self._parts: list[CoverageBlock] = []
        self._rules: dict[str, n.DataRule] = {}
        runnable = program  # Reusing the object keeps the cached result of `resolve`.
        if demanding:
            from .write_coverage import instrument_coverage

            runnable, self._parts = instrument_coverage(program)
            runnable, self._rules = as_handlers(runnable)
        spec = load_in_memory(generate(without_former_names(runnable), manifest, runtime="somart"))
        forgetful = replace(spec.manifest, history={"keep": 0})  # History is not state.
        self._spec = replace(spec, manifest=forgetful)
        self.world = ModelWorld(self._spec)
        self.demands = StateProperties(self.world, self._rules, manifest)
        self.hints = hints_of(program, inside=demanding)
        self.world.luck.answer = self.hints.answer if demanding else {}
        self._words = words_of(program) if interchangeable(program, self.hints.ids) else None
        self._left_out: list[str] = []

    def search(self, budget: SearchBudget, prior: PriorResults | None = None) -> CombinedResults:
        """Run the search rounds and combine their results.

        A thorough exploration starts with a normal one, so that it finds at least as much even if
        interrupted. It continues only if a property is undecided or none is declared.
        """
        proved = prior.proved if prior else ()
        demands = [one for one in self.demands.all if not (one.mistake or one.name in proved)]
        usual = replace(budget, seconds=min(budget.seconds, SearchBudget.seconds), thorough=False)
        done = list(self._rounds(usual if budget.thorough else budget, demands))
        open_ = _undecided(demands, (found for _, found in done))
        if budget.thorough and (open_ or not demands) and not budget.pace.stopped:
            done += self._rounds(budget, open_)
        return combine_results(done, self._parts)

    def _rounds(
        self, budget: SearchBudget, open_: list[StateProperty]
    ) -> Iterator[tuple[SearchRound, SearchResult]]:
        """Yield each round with its result. A round gets its share of time plus any left over."""
        demanding = bool(open_) or budget.thorough
        near, seconds = SearchResult(), 0.0
        limited = has_limits(self.program)
        for_failures = FOR_INVARIANTS if limited else FOR_FAILURES
        for one in plan_rounds(self._redundant_rounds(open_)) if demanding else for_failures:
            seconds += budget.seconds * one.share
            wanted = open_ or budget.thorough or one.kind == NEAR or (one.kind == AGAIN and limited)
            if not wanted or (one.kind == FAR and near.whole):
                continue
            begin = time.thread_time()
            found = self._run_round(one, replace(budget, seconds=seconds), open_)
            seconds -= time.thread_time() - begin
            yield one, found
            near = found if one.kind == NEAR else near
            open_ = _undecided(open_, [found])
            enough = one.kind == NEAR and one.edges and (not found.whole or not open_)
            if (enough and demanding) or budget.pace.stopped:
                break

    def _redundant_rounds(self, demands: Sequence[StateProperty]) -> set[str]:
        """Return the kinds of round that cannot reveal new behavior in this program."""
        from .fault_injection import has_each_loop, volatile_tables
        from .replicas import nodes_differ

        remembered = self.world.app.persistent or any(demand.kind == "once" for demand in demands)
        happen = {
            NODES: nodes_differ(self._spec),
            MISHAPS: bool(remembered and volatile_tables(self.world))
            or has_each_loop(self.program),
        }
        return {kind for kind, can in happen.items() if not can}

    def _run_round(
        self, one: SearchRound, budget: SearchBudget, demands: list[StateProperty]
    ) -> SearchResult:
        if one.kind == NEAR:
            return self.walk(budget, one.edges, one.entities, demands)
        lasting = [demand for demand in demands if not demand.wish]
        values = ValueGenerator(self.hints, one.edges, one.entities, wide=one.kind == WIDE)
        if one.kind in (NODES, MISHAPS) and not lasting:
            return SearchResult()
        if one.kind == NODES:
            with self.nodes(one.entities, {demand.name for demand in lasting}) as nodes:
                return nodes.run(budget)
        if one.kind == MISHAPS:
            from .fault_injection import FaultInjector

            actions = FaultInjector(self.world, self.program, values)
            with self._search_context(actions, lasting, budget) as search:
                return replace(search.run(), failing=[])
        return self._deep_search(
            ActionGenerator(self.world, self.program, values), demands, budget, one.kind
        )

    def walk(
        self,
        budget: SearchBudget,
        edges: bool = True,
        count: int = 2,
        demands: list[StateProperty] | None = None,
        alike: bool = True,
    ) -> SearchResult:
        """Run one exhaustive search. `alike` enables symmetry reduction."""
        actions = ActionGenerator(
            self.world, self.program, ValueGenerator(self.hints, edges, count)
        )
        self._left_out = actions.left_out
        wanted = self.demands.all if demands is None else demands
        with self._search_context(actions, wanted, budget, alike) as search:
            return search.run()

    def _deep_search(
        self,
        actions: ActionGenerator,
        demands: list[StateProperty],
        budget: SearchBudget,
        kind: str,
    ) -> SearchResult:
        """Run one non-exhaustive search: repeat calls, or go deep and minimize the traces found."""
        end = time.thread_time() + (budget.seconds if demands else budget.aside)
        if kind == AGAIN:
            budget = replace(budget, seconds=budget.seconds / 2, depth=BEFORE_REPEATING)
        with self._search_context(actions, demands, budget, far=True) as search:
            found = search.run()
            if kind == AGAIN:
                search.repeat(self.hints.limit, end)
            else:
                found.broken = [minimize_trace(one, self.world, actions) for one in found.broken]
        return found

    @contextmanager
    def _search_context(
        self,
        actions: ActionGenerator,
        demands: list[StateProperty],
        budget: SearchBudget,
        alike: bool = True,
        far: bool = False,
    ) -> Iterator[StateSearch]:
        world = self.world
        world.load_state(frozenset())
        world.passed = set()
        with sandboxed(world.luck), world.patience.watching():
            search = StateSearch(
                world, actions, demands, budget, self._words if alike else None, far
            )
            search.found.passed = world.passed
            yield search

    @contextmanager
    def nodes(self, count: int, names: Names[str]) -> Iterator[ReplicaSearch]:
        """Set up a two-node search with `count` entities for the properties in `names`."""
        from .replicas import ReplicaSearch, merged_tables

        world = ModelWorld(self._spec, merged_tables(self._spec))
        world.luck.answer = self.world.luck.answer
        demands = StateProperties(world, self._rules, self._manifest).all
        wanted = [demand for demand in demands if demand.name in names]
        actions = ActionGenerator(world, self.program, ValueGenerator(self.hints, False, count))
        with sandboxed(world.luck), world.patience.watching():
            yield ReplicaSearch(world, actions, wanted)
        world.close()

    def volatile_dependencies(self, broken: Violation) -> list[str]:
        """Return the names of the volatile memory that a counterexample depends on.

        If there are any, separate `soma run` commands cannot reproduce the trace.
        """
        from .fault_injection import FaultInjector, volatile_tables

        names = sorted(set(filter(None, volatile_tables(self.world).values())))
        if not names or broken.needs_fault or any(step.node for step in broken.steps):
            return []
        titles = [title for step in broken.steps for title in (RESTART, step.title)]
        actions = FaultInjector(self.world, self.program, ValueGenerator(self.hints))
        actions.allow(titles)
        with sandboxed(self.world.luck), suppress(ValueError):
            if (
                bool(replay_violation(broken.demand, titles, self.world, actions))
                is not broken.demand.wish
            ):
                return []
        return names

    def stuck(self) -> Iterator[tuple[str, str, tuple[TraceEvent, ...]]]:
        """Yield (machine, state, trace) for each state in which data blocks an entity's progress.

        Only machines with a liveness property are checked, and only if the earlier searches suggest
        that an entity may be stuck.
        """
        world, wanted = self.world, self._manifest.verify
        machines = [machine for cell in world.app.cells.values() for machine in cell.soma_bound]
        asked = {
            m: rests
            for m in machines
            if (rests := final_states_of(wanted, m.decl.name)) is not None
        }
        timers = (info for cell in world.app.top_level for info in cell.soma_timers)
        once = any(info.kind == "after" and not info.state for info in timers)
        if not any(once or self._never_left(one) - rests for one, rests in asked.items()):
            return
        from .stuck_entities import StateGraph

        values = ValueGenerator(hints_of(self.program, inside=True), wide=True)
        world.luck.answer = self.hints.answer
        with sandboxed(world.luck), world.patience.watching():
            graph = StateGraph(world, ActionGenerator(world, self.program, values))
        for machine, rests in asked.items() if graph.whole else ():
            for state, way in graph.stuck(machine, values.ids[0], rests | machine.decl.final):
                yield machine.decl.name, state, way

    def _never_left(self, machine: Machine) -> set[str]:
        """Return the non-final states that some entity has entered and none has left."""
        facts = [(at, f) for at, f in enumerate(self.world.facts) if f.table is machine.table]
        left = {fact.entry.value for at, fact in facts if at in self.world.moved}
        return {fact.entry.value for _, fact in facts} - left - machine.decl.final

    def notes(self) -> list[str]:
        """Return notes about the handlers that were not explored."""
        if not self._left_out:
            return []
        return [f"not explored, for want of values: {', '.join(self._left_out)}"]


def _undecided(demands: list[StateProperty], every: Iterable[SearchResult]) -> list[StateProperty]:
    """Return the undecided properties. One violated only by a fault may still fail without one."""
    settled = {one.demand.name for found in every for one in found.broken if not one.needs_fault}
    return [demand for demand in demands if demand.name not in settled]
