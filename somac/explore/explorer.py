"""The explorer's entry point, which turns a program and its manifest into findings."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING

from ..codegen import generate, load_in_memory
from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.lazy_dataclass import Frozen
from ..frontend.program import Program
from ..manifest import Manifest
from ..resolve.stored_names import without_former_names
from ..verify.data_rules import as_handlers, final_states_of, has_properties, with_rules
from .actions import ActionGenerator
from .counterexample_report import FindingFormatter, TracedFinding
from .external_stubs import sandboxed
from .fault_injection import FaultInjector, has_each_loop, volatile_tables
from .guided_search import GuidedSearch, minimal_violation
from .input_values import ValueGenerator, has_limits, hints_of
from .lost_updates import LostUpdate, LostUpdateSearch
from .program_state import ModelWorld
from .properties import StateProperties, StateProperty, with_compared_values
from .replicas import ReplicaModel, merged_tables, nodes_differ, search_replicas
from .response_values import ResponseShape, assumed_functions, invented_results
from .results import CombinedResults, PriorResults, combine_results
from .scenario_traces import traces_of_tests, with_assertions_as_tests
from .search import SearchBudget, SearchResult, StateSearch, Violation
from .search_schedule import (
    AGAIN,
    ALONE,
    FAULTS,
    FOR_FAILURES,
    FOR_INVARIANTS,
    GUIDED,
    NEAR,
    NODES,
    SearchRound,
    growth,
    plan_rounds,
)
from .slicing import Slice, Slicer
from .symmetry import interchangeable, words_of
from .timer_actions import keeps_job_keys
from .trace_runner import NodeModel
from .trace_step import RESTART, TraceEvent

if TYPE_CHECKING:
    from somart.txn.entity_state_machine import Machine

    from .write_coverage import CoverageBlock

BEFORE_REPEATING = 3
"""Maximum number of setup steps before a call is repeated."""
LOST_UPDATES = 0.1
"""The share of the budget that is added for the search for lost updates."""
Done = list[tuple[SearchRound, SearchResult]]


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
        place.close()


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

            runnable, self._parts = instrument_coverage(with_assertions_as_tests(program))
            runnable, self._rules = as_handlers(with_compared_values(runnable))
        spec = load_in_memory(generate(without_former_names(runnable), manifest, runtime="somart"))
        forgetful = replace(spec.manifest, history={"keep": 0})  # History is not state.
        self._spec = replace(spec, manifest=forgetful)
        self.hints = hints_of(program, inside=demanding)
        self._shape = ResponseShape(program)
        self._worlds: dict[bool, tuple[ModelWorld, StateProperties]] = {}
        self.world, self.demands = self._world_for(ALONE)
        self._words = words_of(program) if interchangeable(program, self.hints.ids) else None
        self._left_out: list[str] = []
        self._guided: dict[str, GuidedSearch] = {}

    def _world_for(self, environment: str) -> tuple[ModelWorld, StateProperties]:
        merges = environment == NODES
        if merges not in self._worlds:
            meter = self.world.meter if merges else None
            world = ModelWorld(self._spec, merged_tables(self._spec) if merges else (), meter)
            if self._rules and keeps_job_keys(self.program):
                world.never_reuse_job_keys()
            world.luck.numbers, world.luck.bodies = self.hints.compared, self._shape.bodies
            world.luck.results = invented_results(self.program, world, self.hints, self._shape)
            self._worlds[merges] = world, StateProperties(world, self._rules, self._manifest)
        return self._worlds[merges]

    def close(self) -> None:
        """Shut down the program."""
        for world, _ in self._worlds.values():
            world.close()

    @cached_property
    def _slicer(self) -> Slicer:
        return Slicer(self.program)

    @cached_property
    def _slices(self) -> dict[str, Slice]:
        return {one.name: self._slicer.slice(one.rule) for one in self.demands.all}

    def search(self, budget: SearchBudget, prior: PriorResults | None = None) -> CombinedResults:
        """Run the search rounds and combine their results.

        A thorough exploration starts with a normal one, so that it finds at least as much even if
        interrupted. It continues only if a property is undecided or none is declared.
        """
        prior = prior or PriorResults()
        demands = [one for one in self.demands.all if not (one.mistake or one.name in prior.proved)]
        usual = replace(budget, seconds=min(budget.seconds, SearchBudget.seconds), thorough=False)
        done = list(self._replay_candidates(prior, demands))
        done += self._rounds(usual if budget.thorough else budget, _undecided(demands, done), prior)
        self._extend(done, usual, demands, prior)
        open_ = _undecided(demands, done)
        if budget.thorough and (open_ or not demands) and not budget.pace.stopped:
            # A guided search never ends by itself, but a program with few states must.
            is_finite = any(one.kind == NEAR and one.edges and found.whole for one, found in done)
            done += self._rounds(budget, open_, prior, guided=not is_finite)
        return replace(
            combine_results(done, self._parts, self._stand_ins()),
            unmodeled={d.name: found for d in demands if (found := self._slices[d.name].python)},
            lost_updates=self._lost_updates(usual),
        )

    def _replay_candidates(
        self, prior: PriorResults, demands: list[StateProperty]
    ) -> Iterator[tuple[SearchRound, SearchResult]]:
        """Yield the violations that the real handlers show for the prover's calls."""
        environments = self._environments(demands) if prior.candidates else []
        for name, calls in prior.candidates:
            wanted = [one for one in demands if one.name == name]
            events = [
                TraceEvent("", one.cell, one.handler, one.args, user=one.user) for one in calls
            ]
            for environment in environments if wanted else ():
                with self.model(environment, wanted) as model:
                    trace = model.complete(model.demands[0], events) if model.demands else None
                    found = trace and minimal_violation(model, model.demands[0], trace)
                if found:
                    result = self._with_assumptions(SearchResult([found]), environment)
                    yield SearchRound(GUIDED, 0, environment=environment), result
                    break

    def _rounds(
        self,
        budget: SearchBudget,
        open_: list[StateProperty],
        prior: PriorResults,
        guided: bool = True,
    ) -> Iterator[tuple[SearchRound, SearchResult]]:
        """Yield each round with its result. A round gets its share of time plus any left over."""
        demanding = budget.thorough or bool(_applicable(open_, ALONE, prior))
        limited = has_limits(self.program)
        if demanding:
            rounds = plan_rounds(self._environments(open_))
        else:
            rounds = list(FOR_INVARIANTS if limited else FOR_FAILURES)
            rounds += plan_rounds({NODES} if open_ and nodes_differ(self._spec) else ())
        seconds, widens, meter = 0.0, True, self.world.meter
        for one in (one for one in rounds if guided or one.kind != GUIDED):
            seconds += budget.seconds * one.share * (demanding or one.environment == NODES)
            demands = _applicable(open_, one.environment, prior)
            for_failures = budget.thorough or one.kind == NEAR or (one.kind == AGAIN and limited)
            if not (demands or (for_failures and one.environment == ALONE)):
                continue
            if (
                one.kind == NEAR
                and one.entities > 2
                and not (widens and (demands or budget.thorough))
            ):
                continue
            begin = meter.seconds()
            allowed = seconds if demanding or one.environment == NODES else budget.seconds
            found = self._run_round(one, replace(budget, seconds=allowed), demands)
            seconds -= meter.seconds() - begin
            yield one, found
            open_ = _undecided(open_, [(one, found)])
            widens = found.whole
            if budget.pace.stopped:
                break

    def _extend(
        self, done: Done, budget: SearchBudget, demands: list[StateProperty], prior: PriorResults
    ) -> None:
        """Continue the guided searches of a large program until they find a violation.

        The user then has something to fix, and should not wait for the other properties.
        """
        searches = {key: one for key, one in self._guided.items() if key != FAULTS}
        for environment, search in searches.items():
            wanted = _applicable(_undecided(demands, done), environment, prior)
            left = budget.seconds * growth(search.size(wanted)) / len(searches)
            one = SearchRound(GUIDED, 0, environment=environment)
            while left > 0 and wanted:
                part = replace(budget, seconds=min(left, budget.seconds))
                done.append((one, self._run_round(one, part, wanted)))
                open_ = _undecided(demands, done)
                wanted = _applicable(open_, environment, prior)
                is_violated = any(not (demand.wish or demand in open_) for demand in demands)
                left = 0 if is_violated else left - part.seconds

    def _environments(self, demands: Sequence[StateProperty]) -> list[str]:
        """Return the environments in which this program can behave differently."""
        remembered = self.world.app.persistent or any(demand.kind == "once" for demand in demands)
        faults = bool(remembered and volatile_tables(self.world)) or has_each_loop(self.program)
        return [ALONE, *[NODES] * nodes_differ(self._spec), *[FAULTS] * faults]

    def _run_round(
        self, one: SearchRound, budget: SearchBudget, demands: list[StateProperty]
    ) -> SearchResult:
        values = ValueGenerator(self.hints, one.edges, one.entities)
        if one.kind == GUIDED:
            found = self._guided_search(one.environment, budget, demands)
        elif one.kind == AGAIN:
            found = self._repetition(values, budget, demands)
        elif one.environment == NODES:
            with self.model(NODES, demands, values) as model:
                assert isinstance(model, ReplicaModel)
                found = search_replicas(model, budget)
        elif one.environment == FAULTS:
            with self._isolated(self.world):
                actions = FaultInjector(self.world, self.program, values)
                found = replace(self._search(actions, demands, budget).run(), failing=[])
        else:
            found = self.walk(budget, one.edges, one.entities, demands)
        return self._with_assumptions(found, one.environment)

    def walk(
        self,
        budget: SearchBudget,
        edges: bool = True,
        count: int = 2,
        demands: list[StateProperty] | None = None,
        alike: bool = True,
    ) -> SearchResult:
        """Run one exhaustive search. `alike` enables symmetry reduction."""
        values = ValueGenerator(self.hints, edges, count)
        actions = FaultInjector(self.world, self.program, values, faulty=False)
        self._left_out = actions.left_out
        wanted = self.demands.all if demands is None else demands
        with self._isolated(self.world):
            return self._search(actions, wanted, budget, alike).run()

    def _repetition(
        self, values: ValueGenerator, budget: SearchBudget, demands: list[StateProperty]
    ) -> SearchResult:
        """Repeat each call from the first few states."""
        end = self.world.meter.seconds() + (budget.seconds if demands else budget.aside)
        budget = replace(budget, seconds=budget.seconds / 2, depth=BEFORE_REPEATING)
        with self._isolated(self.world):
            actions = ActionGenerator(self.world, self.program, values)
            search = self._search(actions, demands, budget, quick=True)
            found = search.run()
            search.repeat(self.hints.limit, end)
        return found

    def _search(
        self,
        actions: ActionGenerator,
        demands: list[StateProperty],
        budget: SearchBudget,
        alike: bool = True,
        quick: bool = False,
    ) -> StateSearch:
        search = StateSearch(
            self.world, actions, demands, budget, self._words if alike else None, quick
        )
        search.found.passed = self.world.passed
        return search

    def _guided_search(
        self, environment: str, budget: SearchBudget, demands: list[StateProperty]
    ) -> SearchResult:
        if environment in self._guided:
            with self._isolated(self._world_for(environment)[0]):
                return self._guided[environment].run(budget, demands)
        with self.model(environment, demands) as model:
            search = self._guided[environment] = GuidedSearch(model, self._slices)
            return search.run(budget, demands, traces_of_tests(model))

    @contextmanager
    def _isolated(self, world: ModelWorld) -> Iterator[None]:
        world.passed = set()
        with sandboxed(world.luck), world.patience.watching():
            yield

    @contextmanager
    def model(
        self,
        environment: str,
        demands: Sequence[StateProperty],
        values: ValueGenerator | None = None,
    ) -> Iterator[NodeModel]:
        """Set up a model that checks `demands`. Without `values`, it samples from all values."""
        world, properties = self._world_for(environment)
        places = {(one.kind, one.name, one.place) for one in demands}
        wanted = [one for one in properties.all if (one.kind, one.name, one.place) in places]
        sampling = values is None
        values = values or ValueGenerator(self.hints, wide=True)
        with self._isolated(world):
            actions = FaultInjector(world, self.program, values, sampling, environment == FAULTS)
            yield (ReplicaModel if environment == NODES else NodeModel)(actions, wanted)

    def _with_assumptions(self, found: SearchResult, environment: str) -> SearchResult:
        for at, broken in enumerate(found.broken):
            assumed = set(self._slicer.of_rule(broken.demand.rule).python)
            if self.world.luck.results:
                with self.model(environment, [broken.demand]) as model:
                    assumed |= assumed_functions(model, broken.steps)
            found.broken[at] = replace(broken, assumes=tuple(sorted(assumed)))
        return found

    def _stand_ins(self) -> tuple[str, ...]:
        """Return what the searches have simulated."""
        kinds = {kind for world, _ in self._worlds.values() for kind in world.luck.simulated}
        return tuple(sorted(kinds))

    def _lost_updates(self, budget: SearchBudget) -> tuple[LostUpdate, ...]:
        if not merged_tables(self._spec) or budget.pace.stopped:
            return ()
        with self.model(NODES, (), ValueGenerator(self.hints, False, 1)) as model:
            assert isinstance(model, ReplicaModel)
            return tuple(LostUpdateSearch(model).run(budget.seconds * LOST_UPDATES))

    def volatile_dependencies(self, broken: Violation) -> list[str]:
        """Return the names of the volatile memory that a counterexample depends on.

        If there are any, separate `soma run` commands cannot reproduce the trace.
        """
        names = sorted(set(filter(None, volatile_tables(self.world).values())))
        if not names or broken.needs_fault or any(step.node for step in broken.steps):
            return []
        with self.model(FAULTS, [broken.demand]) as model:
            state = model.start
            for event in broken.steps:
                for one in (TraceEvent(RESTART), event):
                    step = model.repeat(state, one)
                    state = state if step is None else step.state
            return [] if model.decided(state) else names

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
        return [
            f"not explored, because no arguments could be generated: {', '.join(self._left_out)}"
        ]


def _undecided(demands: list[StateProperty], done: Done) -> list[StateProperty]:
    """Return the undecided properties. One violated only by a fault may still fail without one."""
    violations = (one for _, found in done for one in found.broken)
    settled = {one.demand.name for one in violations if not (one.needs_fault or one.assumes)}
    return [demand for demand in demands if demand.name not in settled]


def _applicable(
    demands: list[StateProperty], environment: str, prior: PriorResults
) -> list[StateProperty]:
    """Return the properties that a search in `environment` can decide."""
    proved = () if environment == NODES else prior.proved_alone
    return [
        one for one in demands if one.name not in proved and (environment == ALONE or not one.wish)
    ]
