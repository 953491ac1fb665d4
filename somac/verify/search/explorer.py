"""The explorer's entry point, which turns a program and its manifest into findings.

An exploration is a series of *rounds* (`search_schedule.py`), each one search with a share of the
budget. A property stays *undecided* until a round finds a decisive counterexample or, for a goal, a
witness. Later rounds search only for the undecided properties.
"""

import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import closing, contextmanager, redirect_stderr, redirect_stdout
from dataclasses import replace
from functools import cached_property, partial

lazy from somart.core.txn.machines.entity_state_machine import Machine

from ...frontend.declarations.foreign_keys import REFERENCES
from ...frontend.program import Program
from ...manifest import Manifest
from ...properties.data_rules import as_verified, final_states_of, has_properties
from .counterexamples.confirmation import Confirmation
from .counterexamples.counterexample_report import FindingFormatter
from .inputs.response_values import assumed_functions, invented_results, response_shape
from .inputs.scenario_traces import ScenarioTraces
from .model.actions import ActionGenerator
from .model.callers import claim_names, logins_of, tested_roles
from .model.compilation import compiled_program
from .model.drawn_settings import compared_words
from .model.external_stubs import sandboxed
from .model.findings import ExplorationResult
from .model.input_values import ValueGenerator, has_limits, hints_of
from .model.program_state import ModelWorld
from .model.properties import StateProperties, StateProperty
from .model.search_budget import SearchBudget
from .model.slicing import Slice, Slicer
from .model.timer_actions import keeps_job_keys
from .model.trace_runner import NodeModel
from .model.trace_step import RESTART, TraceEvent
from .searches.fault_injection import FaultInjector, has_each_loop, volatile_tables
from .searches.guided_search import GuidedSearch
from .searches.lost_updates import LostUpdate, LostUpdateSearch
from .searches.replicas import ReplicaModel, merged_tables, nodes_differ, search_replicas
from .searches.results import CombinedResults, PriorResults, combine_results
from .searches.search import OnViolations, SearchResult, StateSearch, Violation
from .searches.search_schedule import (
    BEFORE_PROOFS,
    EXHAUSTIVE,
    FAULTS,
    FOR_FAILURES,
    FOR_INVARIANTS,
    GUIDED,
    LARGE,
    ONE_NODE,
    REPETITION,
    SHORT,
    TWO_NODES,
    SearchRound,
    growth,
    plan_rounds,
)
from .searches.seen_states import seen_states
from .searches.symmetry import interchangeable, words_of
lazy from ..prover.results import SeenState
lazy from .searches.stuck_entities import StateGraph

BEFORE_REPEATING = 3
"""Maximum number of setup steps before a call is repeated."""
LOST_UPDATES = 0.1
"""The share of the budget that is added for the search for lost updates."""
RoundResults = list[tuple[SearchRound, SearchResult]]
"""The rounds that have run, each with its result."""


def explore(
    program: Program,
    manifest: Manifest,
    budget: SearchBudget | None = None,
    prior: PriorResults | None = None,
) -> ExplorationResult:
    """Explore the program's state space and check its properties."""
    with closing(ProgramExplorer(as_verified(program), manifest)) as explorer:
        return explorer.findings(budget or SearchBudget(), prior)


class ProgramExplorer:
    """A compiled program and its properties, ready for exploration."""

    def __init__(self, program: Program, manifest: Manifest) -> None:
        self.program = program
        self._manifest = manifest
        self._spec, self._rules, self._guard_log = compiled_program(program, manifest)
        self.hints = hints_of(program, inside=has_properties(program, manifest))
        self._shape = response_shape(program)
        self._logins = logins_of(program, manifest)
        self._worlds: dict[bool, tuple[ModelWorld, StateProperties]] = {}
        self.world, self.props = self._world_for(ONE_NODE)
        self._source_words = words_of(program) if interchangeable(program, self.hints.ids) else None
        """The words of the source, or None if symmetry reduction would be unsound."""
        self._skipped_handlers: list[str] = []
        self._public: set[tuple[str, str]] = set()
        self._guided: dict[str, GuidedSearch] = {}
        self._prior = PriorResults()
        self._output = sys.stdout, sys.stderr
        self._unproved: set[str] = set()
        """The safety properties for which the prover has failed, once it has finished."""
        self._early: RoundResults = []
        """The rounds that have run before `search`."""

    def _world_for(self, environment: str) -> tuple[ModelWorld, StateProperties]:
        """Return the running program and its properties. Two nodes need a world of their own."""
        merges = environment == TWO_NODES
        if merges not in self._worlds:
            meter = self.world.meter if merges else None
            merged = merged_tables(self._spec) if merges else ()
            world = ModelWorld(self._spec, merged, meter, self._guard_log)
            world.logins = self._logins
            world.tested_roles = tested_roles(self.program)
            world.untyped_claims = claim_names(self.program) if world.app.policies else ()
            if self._rules and keeps_job_keys(self.program):
                world.never_reuse_job_keys()
            world.stubs.numbers = self.hints.compared
            world.stubs.bodies = self._shape.bodies
            world.stubs.words = compared_words(self.program)
            world.stubs.results = invented_results(self.program, world, self.hints, self._shape)
            self._worlds[merges] = (
                world,
                StateProperties(
                    world, self._rules, self._manifest, lambda rule: self._slicer.unread_slots(rule)
                ),
            )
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
        return {prop.name: self._slicer.slice(prop.rule) for prop in self.props.all}

    def search_before_proofs(
        self,
        budget: SearchBudget,
        on_violation: Callable[[str], None],
        skipped: Collection[str] = (),
    ) -> set[str]:
        """Search for the other properties, and return the names of the violated ones."""
        self._prior = PriorResults(skipped, on_violation=on_violation)
        props = self._searchable(self._prior)
        self._early += self._first_rounds(BEFORE_PROOFS, _normal(budget), props)
        return _violated(props, self._early)

    def seen_states(self) -> list[SeenState]:
        """Return some of the states that the guided search has reached on one node."""
        search = self._guided.get(ONE_NODE)
        return seen_states(self.world, search.reachable) if search else []

    def findings(self, budget: SearchBudget, prior: PriorResults | None) -> ExplorationResult:
        """Run the search, and return a finding for each property and each failing call."""
        results = self.search(budget, prior)
        reporter = FindingFormatter(
            self.program, self.world.app.spec.source_map, self.volatile_dependencies
        )
        findings = tuple(reporter.all(results, self.props.all))
        if results.one_node.is_frontier_empty:
            findings += tuple(reporter.stuck(*entity) for entity in self.stuck())
        return ExplorationResult(findings, tuple(self.notes()), self.world.meter.timed_out)

    def search(self, budget: SearchBudget, prior: PriorResults | None = None) -> CombinedResults:
        """Run the search rounds and combine their results.

        A deep exploration starts with a normal one, so that it finds at least as much even if
        interrupted. It continues only if a property is undecided or none is declared.
        """
        prior = self._prior = prior or PriorResults()
        props = self._searchable(prior)
        self._unproved = {prop.name for prop in props if not prop.is_goal} - {*prior.distrusted}
        if budget.is_short:
            budget = replace(budget, seconds=budget.seconds * (SHORT + LARGE * self._growth(props)))
        normal_budget = _normal(budget)
        done = list(self._early)
        undecided = _applicable(_undecided(props, done), ONE_NODE, prior)
        if undecided and (search := self._guided.get(ONE_NODE)) is not None:
            search.learn_of_proofs(self._unproved, dict(prior.leads))
            # A round without time announces the violations that have waited for the prover.
            round_, no_time = SearchRound(GUIDED, 0), replace(budget, seconds=0)
            done.append((round_, self._run_round(round_, no_time, undecided)))
        done += self._rounds(
            normal_budget if budget.is_deep else budget, _undecided(props, done), prior
        )
        if not budget.is_short:
            self._extend(done, normal_budget, props, prior)
        undecided = _undecided(props, done)
        if budget.is_deep and (undecided or not props) and not budget.monitor.stopped:
            # A guided search never ends by itself, but a program with few states must.
            is_finite = any(
                round_.kind == EXHAUSTIVE and round_.edges and result.is_complete
                for round_, result in done
            )
            done += self._rounds(budget, undecided, prior, guided=not is_finite)
        return replace(
            combine_results(done, self._stubbed()),
            unmodeled={
                prop.name: functions
                for prop in props
                if (functions := self._slices[prop.name].python)
            },
            writers={prop.name: self._writers_of(prop) for prop in props},
            lost_updates=self._lost_updates(normal_budget),
            timed_out=self.world.meter.timed_out,
        )

    def _writers_of(self, prop: StateProperty) -> dict[str, bool]:
        """Return whether each handler has committed by which clients can influence a property."""
        committed = {*world.committed for world, _ in self._worlds.values()}
        names = sorted(self._slices[prop.name].handlers & self._public)
        return {".".join(name): name in committed for name in names}

    def _searchable(self, prior: PriorResults) -> list[StateProperty]:
        """Return the properties that are well-formed and not proved."""
        return [
            prop
            for prop in self.props.all
            if not (prop.definition_error or prop.name in prior.proved)
        ]

    def _growth(self, props: list[StateProperty]) -> float:
        """Return the part of a share that a program of this size gets, which is at most all."""
        sizes = (len(self._slices[prop.name].handlers) for prop in props)
        return min(growth(max(sizes, default=0)), 1)

    def _first_rounds(
        self, rounds: Sequence[SearchRound], budget: SearchBudget, props: list[StateProperty]
    ) -> RoundResults:
        """Search for as long as a proof would take, which grows with the program."""
        done: RoundResults = []
        for round_ in rounds:
            if undecided := _undecided(props, done):
                seconds = budget.seconds * round_.share * self._growth(props)
                done.append(
                    (round_, self._run_round(round_, replace(budget, seconds=seconds), undecided))
                )
        return done

    def _rounds(
        self,
        budget: SearchBudget,
        undecided: list[StateProperty],
        prior: PriorResults,
        guided: bool = True,
    ) -> Iterator[tuple[SearchRound, SearchResult]]:
        """Run the rounds for the `undecided` properties, and yield each with its result.

        A round gets its share of the time plus what earlier ones have left over. Without `guided`,
        the guided rounds are skipped.
        """
        # Without a property to decide on one node, its rounds only look for failing calls.
        is_full_search = budget.is_deep or bool(_applicable(undecided, ONE_NODE, prior))
        limited = has_limits(self.program)
        if is_full_search:
            rounds = plan_rounds(self._environments())
        else:
            rounds = list(FOR_INVARIANTS if limited else FOR_FAILURES)
            rounds += plan_rounds({TWO_NODES} if undecided and nodes_differ(self._spec) else ())
        meter = self.world.meter
        seconds_left = 0.0
        was_complete = True
        for round_ in rounds:
            if round_.kind == GUIDED and not guided:
                continue
            has_share = is_full_search or round_.environment == TWO_NODES
            if has_share:
                seconds_left += budget.seconds * round_.share
            props = _applicable(undecided, round_.environment, prior)
            seeks_failures = (
                budget.is_deep
                or round_.kind == EXHAUSTIVE
                or (round_.kind == REPETITION and limited)
            )
            if not (props or (seeks_failures and round_.environment == ONE_NODE)):
                continue
            # More entities are tried only if the previous round has exhausted its state space.
            is_wider = round_.kind == EXHAUSTIVE and round_.entities > 2
            if is_wider and not (was_complete and (props or budget.is_deep)):
                continue
            begin = meter.seconds()
            allowed = seconds_left if has_share else budget.seconds
            result = self._run_round(round_, replace(budget, seconds=allowed), props)
            seconds_left -= meter.seconds() - begin
            yield round_, result
            undecided = _undecided(undecided, [(round_, result)])
            was_complete = result.is_complete
            if budget.monitor.stopped:
                break

    def _extend(
        self,
        done: RoundResults,
        budget: SearchBudget,
        props: list[StateProperty],
        prior: PriorResults,
    ) -> None:
        """Continue the guided searches of a large program until they find a violation.

        The user then has something to fix, and should not wait for the other properties.
        """
        props = [prop for prop in props if not (prop.rule and REFERENCES in prop.rule.annotations)]
        searches = {
            environment: search
            for environment, search in self._guided.items()
            if environment != FAULTS
        }
        for environment, search in searches.items():
            wanted = _applicable(_undecided(props, done), environment, prior)
            seconds_left = budget.seconds * growth(search.size(wanted)) / len(searches)
            round_ = SearchRound(GUIDED, 0, environment=environment)
            while seconds_left > 0 and wanted:
                part = replace(budget, seconds=min(seconds_left, budget.seconds))
                done.append((round_, self._run_round(round_, part, wanted)))
                undecided = _undecided(props, done)
                wanted = _applicable(undecided, environment, prior)
                if any(not (prop.is_goal or prop in undecided) for prop in props):
                    break  # A property is violated.
                seconds_left -= part.seconds

    def _environments(self) -> list[str]:
        """Return the environments in which this program can behave differently."""
        # Losing ephemeral memory matters only if stored data outlasts it.
        loses_a_part = self.world.app.persistent and bool(volatile_tables(self.world))
        faults = loses_a_part or has_each_loop(self.program)
        environments = [ONE_NODE]
        if nodes_differ(self._spec):
            environments.append(TWO_NODES)
        if faults:
            environments.append(FAULTS)
        return environments

    def _run_round(
        self, round_: SearchRound, budget: SearchBudget, props: list[StateProperty]
    ) -> SearchResult:
        """Run one round for `props`, and confirm its violations on ordinary nodes."""
        values = ValueGenerator(self.hints, round_.edges, round_.entities)
        confirm = partial(self._confirm_new, round_.environment, set())
        if round_.kind == GUIDED:
            result = self._guided_search(round_.environment, budget, props, confirm)
        elif round_.kind == REPETITION:
            result = self._repetition(values, budget, props, confirm)
        elif round_.environment == TWO_NODES:
            with self.model(TWO_NODES, props, values) as model:
                assert isinstance(model, ReplicaModel)
                result = search_replicas(model, budget, confirm)
        elif round_.environment == FAULTS:
            with self._isolated(self.world, props):
                actions = FaultInjector(self.world, self.program, values)
                search = StateSearch(
                    self.world, actions, props, budget, self._source_words, confirm
                )
                result = replace(search.run(), failing=[])
        else:
            result = self.search_exhaustively(
                budget, round_.edges, round_.entities, props, confirm=confirm
            )
        confirm(result.violations)
        return result

    def search_exhaustively(
        self,
        budget: SearchBudget,
        edges: bool = True,
        count: int = 2,
        props: list[StateProperty] | None = None,
        use_symmetry: bool = True,
        confirm: OnViolations = lambda _: None,
    ) -> SearchResult:
        """Run one breadth-first search with `count` ids, for `props` or else for all properties.

        `edges` adds edge cases to the arguments, and `use_symmetry` enables symmetry reduction.
        """
        values = ValueGenerator(self.hints, edges, count)
        actions = FaultInjector(self.world, self.program, values, faulty=False)
        self._skipped_handlers = actions.skipped_handlers
        self._public = {entry.name for entry in actions.entry_points}
        wanted = self.props.all if props is None else props
        words = self._source_words if use_symmetry else None
        with self._isolated(self.world, wanted):
            return StateSearch(self.world, actions, wanted, budget, words, confirm).run()

    def _repetition(
        self,
        values: ValueGenerator,
        budget: SearchBudget,
        props: list[StateProperty],
        confirm: OnViolations,
    ) -> SearchResult:
        """Search a few steps deep, and then repeat each call from each state that was reached."""
        end = self.world.meter.seconds() + (budget.seconds if props else budget.query_share)
        budget = replace(budget, seconds=budget.seconds / 2, depth=BEFORE_REPEATING)
        with self._isolated(self.world, props):
            actions = ActionGenerator(self.world, self.program, values)
            search = StateSearch(
                self.world, actions, props, budget, self._source_words, confirm, quick=True
            )
            result = search.run()
            search.repeat(self.hints.limit, end)
        return result

    def _guided_search(
        self,
        environment: str,
        budget: SearchBudget,
        props: list[StateProperty],
        confirm: OnViolations,
    ) -> SearchResult:
        """Continue the guided search of an environment, or start it from the program's tests."""
        if environment not in self._guided:
            with self.model(environment, props) as model:
                tests = ScenarioTraces(model)
                uses_data = environment == ONE_NODE and any(not prop.is_goal for prop in props)
                seeds = tests.all(self.props.all) if uses_data else tests.reachable()
                search = GuidedSearch(model, self._slices, self._slicer.footprints, seeds)
            search.learn_of_proofs(self._unproved, dict(self._prior.leads))
            self._guided[environment] = search
        world, _ = self._world_for(environment)
        with self._isolated(world, props):
            return self._guided[environment].run(budget, props, confirm)

    @contextmanager
    def _isolated(self, world: ModelWorld, props: Sequence[StateProperty]) -> Iterator[None]:
        """Run a search for `props` with stubs and a time limit on calls."""
        outer_rules = world.searched_rules
        world.searched_rules = {prop.name for prop in props if _has_stated_rule(prop)}
        with sandboxed(world.stubs), world.watchdog.watching():
            yield
        world.searched_rules = outer_rules

    @contextmanager
    def model(
        self,
        environment: str,
        props: Sequence[StateProperty],
        values: ValueGenerator | None = None,
    ) -> Iterator[NodeModel]:
        """Set up a model that checks `props`. Without `values`, it samples from all values."""
        world, properties = self._world_for(environment)
        locations = {(prop.kind, prop.name, prop.location) for prop in props}
        wanted = [
            prop for prop in properties.all if (prop.kind, prop.name, prop.location) in locations
        ]
        sampling = values is None
        values = values or ValueGenerator(self.hints, wide=True)
        with self._isolated(world, props):
            actions = FaultInjector(world, self.program, values, sampling, environment == FAULTS)
            yield (ReplicaModel if environment == TWO_NODES else NodeModel)(actions, wanted)

    def _confirm_new(self, environment: str, done: set[int], violations: list[Violation]) -> None:
        """Confirm and announce the violations of a round, except at the indexes that are `done`."""
        for index in range(len(done), len(violations)):
            done.add(index)
            violation = violations[index] = self._confirmed(violations[index], environment)
            if violation.is_decisive and not violation.prop.is_goal and self._prior.on_violation:
                stdout, stderr = self._output  # The search discards what handlers print.
                with redirect_stdout(stdout), redirect_stderr(stderr):
                    self._prior.on_violation(violation.prop.name)

    def _confirmed(self, violation: Violation, environment: str) -> Violation:
        """Note what a violation assumes, and replay it on ordinary nodes if it is decisive."""
        assumed = set(self._slicer.of_rule(violation.prop.rule).python)
        with self.model(environment, [violation.prop]) as model:
            if self.world.stubs.results:
                assumed |= assumed_functions(model, violation.steps)
            assumes, user = tuple(sorted(assumed)), self._assumed_user(violation)
            violation = replace(violation, assumes=assumes, assumed_user=user)
            if violation.prop.is_goal or not violation.is_decisive:
                return violation
            runtime = Confirmation(self.program, self._manifest, model)
            difference = runtime.of_violation(model.props[0], violation.steps)
        return replace(violation, difference=difference)

    def _assumed_user(self, violation: Violation) -> str:
        """Return a user whose roles or claims the rule's own data may rule out, or "".

        The search does not log in, so it cannot tell what a login would make of that data. Nor
        can it tell whether computed roles exclude each other.
        """
        combining = [step.user for step in violation.steps if len(step.roles) > 1]
        if combining and self._logins.computes_roles:
            return combining[0]
        if self._logins.slots.isdisjoint(self._slices[violation.prop.name].slots):
            return ""
        has_fixed_roles = not self._logins.has_session_roles
        entitled = (
            step.user
            for step in violation.steps
            if (step.roles and has_fixed_roles)
            or not self._logins.configured_roles.isdisjoint(step.roles)
            or (step.claims and claim_names(self.program))
        )
        return next(entitled, "")

    def _stubbed(self) -> tuple[str, ...]:
        """Return the kinds of things that the searches have replaced by stubs."""
        kinds = {*world.stubs.simulated for world, _ in self._worlds.values()}
        return tuple(sorted(kinds))

    def _lost_updates(self, budget: SearchBudget) -> tuple[LostUpdate, ...]:
        """Search two nodes for lost updates, if the program has tables that replicas merge."""
        if not merged_tables(self._spec) or budget.monitor.stopped:
            return ()
        with self.model(TWO_NODES, (), ValueGenerator(self.hints, False, 1)) as model:
            assert isinstance(model, ReplicaModel)
            return tuple(LostUpdateSearch(model).run(budget.seconds * LOST_UPDATES))

    def volatile_dependencies(self, violation: Violation) -> list[str]:
        """Return the names of the volatile memory that a counterexample depends on.

        If there are any, separate `soma run` commands cannot reproduce the trace.
        """
        names = sorted(set(filter(None, volatile_tables(self.world).values())))
        if not names or violation.needs_fault or any(step.node for step in violation.steps):
            return []
        with self.model(FAULTS, [violation.prop]) as model:
            state = model.start
            # Replay the trace with a restart before each step, as separate commands would run it.
            for event in violation.steps:
                for next_event in (TraceEvent(RESTART, kind="restart"), event):
                    step = model.repeat(state, next_event)
                    state = state if step is None else step.state
            return [] if model.decided(state) else names

    def stuck(self) -> Iterator[tuple[str, str, tuple[TraceEvent, ...]]]:
        """Yield (machine, state, trace) for each state in which data blocks an entity's progress.

        Only machines with a liveness property are checked, and only if the earlier searches suggest
        that an entity may be stuck.
        """
        world = self.world
        wanted = self._manifest.verify
        machines = [*cell.soma_bound for cell in world.app.cells.values()]
        final_states = {
            machine: finals
            for machine in machines
            if (finals := final_states_of(wanted, machine.decl.name)) is not None
        }
        timers = (*cell.soma_timers for cell in world.app.top_level)
        has_one_shot_timer = any(info.kind == "after" and not info.state for info in timers)
        if not any(
            has_one_shot_timer or self._never_left(machine) - finals
            for machine, finals in final_states.items()
        ):
            return
        values = ValueGenerator(hints_of(self.program, inside=True), wide=True)
        with self._isolated(world, ()):
            graph = StateGraph(world, ActionGenerator(world, self.program, values))
        if not graph.is_complete:  # A way out may lie in the part that is missing.
            return
        for machine, finals in final_states.items():
            for state, trace in graph.stuck(machine, values.ids[0], finals | machine.decl.final):
                yield machine.decl.name, state, trace

    def _never_left(self, machine: Machine) -> set[str]:
        """Return the non-final states that some entity has entered and none has left."""
        facts = [
            (number, fact)
            for number, fact in enumerate(self.world.facts)
            if fact.table is machine.table
        ]
        left = {fact.entry.value for number, fact in facts if number in self.world.overwritten}
        return {fact.entry.value for _, fact in facts} - left - machine.decl.final

    def notes(self) -> list[str]:
        """Return notes about the handlers that were not explored."""
        if not self._skipped_handlers:
            return []
        names = ", ".join(self._skipped_handlers)
        return [f"not explored, because no arguments could be generated: {names}"]


def _normal(budget: SearchBudget) -> SearchBudget:
    """Return the budget of the rounds with which even a deep search begins."""
    return replace(budget, seconds=min(budget.seconds, SearchBudget.seconds), is_deep=False)


def _has_stated_rule(prop: StateProperty) -> bool:
    """Return whether a property is a rule, and no foreign key, on which a job too may rely."""
    return prop.rule is not None and REFERENCES not in prop.rule.annotations


def _undecided(props: list[StateProperty], done: RoundResults) -> list[StateProperty]:
    """Return the properties without a decisive violation.

    One that is violated only after a fault may still be violated without one.
    """
    violations = (*result.violations for _, result in done)
    settled = {violation.prop.name for violation in violations if violation.is_decisive}
    return [prop for prop in props if prop.name not in settled]


def _violated(props: list[StateProperty], done: RoundResults) -> set[str]:
    """Return the names of the properties that a round has decided."""
    return {prop.name for prop in props if not _undecided([prop], done)}


def _applicable(
    props: list[StateProperty], environment: str, prior: PriorResults
) -> list[StateProperty]:
    """Return the properties that a search in `environment` can decide."""
    proved = () if environment == TWO_NODES else prior.proved_alone
    return [
        prop
        for prop in props
        if prop.name not in proved and (environment == ONE_NODE or not prop.is_goal)
    ]
