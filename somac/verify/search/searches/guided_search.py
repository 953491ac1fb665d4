"""Coverage-guided search for counterexamples that are too long for breadth-first search.

Like a fuzzer, it keeps the states that show something new as starting points, and takes short
random walks from them. The random generator has a fixed seed, so the results are reproducible.

"New" means that two features (`state_features.py`) occur together for the first time, such as "an
order is paid" and "the stock is 0". Walks start from states with rare features, and use only the
handlers in the slice of one undecided property. From time to time, an *epoch* ends and the search
starts afresh.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping
from dataclasses import replace
from decimal import Decimal
from functools import partial
from random import Random
from typing import NamedTuple

from ..inputs.argument_sampler import ArgumentSampler, SuccessRate, has_large_number
from ..inputs.related_times import periods_of
from ..model.actions import EntryPoint
from ..model.external_stubs import EXHAUSTED
from ..model.input_values import IDS, LIMIT_MAX, MANY_IDS
from ..model.program_state import Action, CallTimedOut, State
from ..model.properties import StateProperty
from ..model.search_budget import SearchBudget
from ..model.slicing import Footprint, Slice
from ..model.trace_runner import NodeModel, Step, Trace
from ..model.trace_step import FAILURE, RESTART, Script, TraceEvent, starts_from_test
from .guard_search import GuardSearch
from .minimization import Minimizer
from .search import FailedCall, OnViolations, SearchResult, Violation, failure_of
from .seed_variations import SeedVariations
from .state_features import FeatureMap, bits_of
from .visits import Visit

WALK = 24
"""Maximum number of attempted steps in a walk."""
TRIES = 3
"""The number of argument lists with which a handler is tried until it succeeds."""
DEPTH_MAX = 60
"""The length of the longest trace that leads to a starting point."""
DRAWS_MAX = 8
"""The number of draws in a step whose outcomes vary."""
STALE = 4_000
"""Minimum number of attempts without a new feature after which the search ends."""
ATTEMPTS_PER_STATE = 10
"""The number of attempts that count as one state of the budget."""
STEP_COST = 60
"""The nominal microseconds of the bookkeeping for a step."""
SAMPLE_COST = 20
"""The nominal microseconds that it takes to sample a call."""
BATCHES = 0.04
"""The share of the walks that call handlers for many ids."""
SWEEPS = 0.1
"""The share of the walks that call one handler with all its candidate values."""
CONTESTS = 4
"""The traces to each path through a handler that are repeated with a second user, per epoch."""
RESTARTS = 0.25
"""The probability that a restart is among the events from which one is chosen."""
EPOCH = 15_000
"""Minimum number of attempts after which the search starts again from the initial state."""
RARITY = 6
"""The number of random features, of which a walk starts from the one with the fewest states."""
RELATED = 0.4
"""The share of the walks that start from a feature of the slots that their property reads."""
FOCUSED = 0.5
"""The share of the walks that use the writers of these slots and only some other handlers."""
TOURNAMENT = 3
"""The number of random states with that feature, of which it starts from the least used."""
DEPTH_COST = 0.5
"""The uses that each step of its trace counts as. Calls succeed more often among few rows."""
RECENT = 0.8
"""The probability that a handler that nearly always fails gets values from the newest rows."""
LARGE = 0.2
"""The share of the walks that try large numbers first. With small ones, limits are met sooner."""
WIDENING = 0.25
"""The probability that a walk uses one more id than the trace that leads to its start."""
UNLIKELY = 0.2
"""The probability of making a call in a state unlike those in which it has committed."""
PREPARED = 0.5
"""The probability of first calling the handlers that lead to a more likely state."""
LED = 0.3
"""The share of the walks that follow the lead of their property."""
SWEPT_MAX = 600
"""The number of calls with candidate values, which all handlers share."""
SEEDS_SECONDS = 0.7
"""The nominal time after which a short search follows no further seeds."""
LONGER = 5
"""The factor by which any other search has more time for them."""
FOLLOWED_MAX = 8
"""The number of steps of one kind in a seed, after which only its last state is checked."""
VARIED = 4
"""The work on variations of the seeds, as a multiple of that on walks."""
STATES_MAX = 100_000
"""Maximum number of `reachable` states that are kept."""
WEIGHT_MAX = 4
"""The largest factor by which a handler that rarely succeeds is tried more often."""


class _StartingPoints(NamedTuple):
    """The starting points with one feature, by whether their trace has a large number."""

    small: list[Visit]
    large: list[Visit]


_DONE = sentinel("_DONE")
_ALL = 0
"""The pseudo feature that every starting point has."""


class GuidedSearch:
    """A search of `model` that can be resumed. `slices` are by property name.

    The states along the traces `seeds` become starting points. A test's data may lack a fact that
    all handlers maintain, so a violation from there is held back until the prover has failed.
    """

    def __init__(
        self,
        model: NodeModel,
        slices: Mapping[str, Slice],
        footprints: Mapping[tuple[str, str], Footprint],
        seeds: Iterator[Trace],
    ) -> None:
        self._leads: Mapping[str, str] = {}
        self._unproved: Collection[str] = ()
        self._suspected: dict[str, Violation] = {}
        """The violations from a test's data, by their properties."""
        self.reachable: dict[State, None] = {}
        """The states on one node that calls alone have led to, oldest first."""
        self._model = model
        self._world = model.world
        self._rng = Random(0)
        self._sampler = ArgumentSampler(model.actions, self._rng)
        hints = model.actions.values.hints
        self._features = FeatureMap(model.world, hints.literals, periods_of(hints))
        self._limits = [size for size in hints.compared if 1 < size <= LIMIT_MAX] or [len(IDS)]
        self._slices = slices
        self._root = Visit(model.start)
        self._starts = {_ALL: _StartingPoints([self._root], [])}
        """The starting points that have each feature."""
        self._rates = {entry: SuccessRate() for entry in model.actions.entry_points}
        self._needs: dict[EntryPoint, int] = {}
        """The features of all the states in which a handler has committed."""
        self._supplies: dict[EntryPoint, int] = {}
        """The features of the rows that a handler has written in all its commits."""
        self._contested: dict[int, Visit] = {}
        """The calls of users in the last walk that a rival will repeat, by the code they ran."""
        self._contests: Counter[int] = Counter()
        self._list_sizes: set[tuple[EntryPoint, int]] = set()
        self._new_seeds = seeds
        self._seeds: list[Trace] = []
        self._followed: dict[tuple[Visit, Hashable], Visit] = {}
        """The calls of the seeds in this epoch. Most seeds begin alike."""
        self._budget = SearchBudget()
        self._tasks: Iterator[object] = iter(())
        """The work with which the current epoch begins. It pauses after each small part."""
        self._varied: set[str] = set()
        """The kinds of steps in the seeds of which variations have been tried."""
        self._attempts = 0
        self._last_progress = 0
        """The value of `_attempts` when the latest new pair of features was seen."""
        self._epoch_end = 0
        self._width = 1
        """The number of ids that the current walk uses."""
        self._prefers_large = False
        self._checks_each_step = True
        self._inconclusive: set[str] = set()
        """The properties that a trace with invented Python results violates."""
        self._failed: set[object] = set()
        self._result = SearchResult()
        self._guard_search = GuardSearch(model, self._sampler.fields, self._rng, self._visit)
        self._variations = SeedVariations(
            model, footprints, self._sampler.fields, self._rng, self._visit
        )
        self._walked = 0
        """The work of all walks."""
        self._credit = 0.0
        """The work that the guard search may do before the next walk."""

    def size(self, props: Iterable[StateProperty]) -> int:
        """Return the largest number of handlers that can influence one of `props`."""
        return max(
            (len(self._entries(self._slices[prop.name].handlers)) for prop in props), default=0
        )

    def learn_of_proofs(self, unproved: Collection[str], leads: Mapping[str, str]) -> None:
        """Note the properties without a proof, and the handlers at which their inductions fail."""
        self._unproved, self._leads = unproved, leads
        self._last_progress = self._attempts

    def run(
        self, budget: SearchBudget, props: Iterable[StateProperty], on_violations: OnViolations
    ) -> SearchResult:
        """Search until `props` are decided, the budget is spent or nothing new turns up."""
        model = self._model
        names = {prop.name for prop in props}
        model.props = [prop for prop in model.props if prop.name in names]
        result = self._result = SearchResult()
        self._budget = budget
        end = self._world.meter.seconds() + budget.seconds
        max_attempts = budget.states * ATTEMPTS_PER_STATE
        stale_limit = STALE * (LIMIT_MAX if budget.is_deep else 1)
        self._release_suspected()
        on_violations(result.violations)
        # Without any property, the search goes on to look for failing calls.
        while (model.props or not names) and self._attempts < max_attempts:
            stale = self._attempts - self._last_progress > max(stale_limit, self._last_progress)
            if (
                stale
                or self._world.meter.seconds() >= end
                or not budget.monitor.may_continue_walk()
            ):
                break
            if self._attempts >= self._epoch_end:
                self._begin_epoch()
            if next(self._tasks, _DONE) is _DONE:
                self._run_turn()
            self._release_suspected()
            on_violations(result.violations)
        return result

    def _run_turn(self) -> None:
        """Take a walk or work on a guard, whichever is behind its share of the work."""
        meter = self._world.meter
        model = self._model
        guards = self._guard_search
        begin = meter.work
        if self._variations.work <= VARIED * self._walked and self._vary_seeds():
            return
        if self._credit > 0:
            names = {*self._slices[prop.name].handlers for prop in model.props}
            guards.advance(self._entries(names) or model.actions.entry_points)
            self._credit -= meter.work - begin
            self._contested.clear()
            return
        self._explore_once()
        for change, visit in list(self._contested.items()):
            self._contests[change] += 1
            self._with_rival_user(visit)
        self._contested.clear()
        self._walked += meter.work - begin
        if len(model.nodes) == 1:  # The guard search supports only one node.
            self._credit += guards.share * (meter.work - begin)

    def _vary_seeds(self) -> bool:
        """Work on one variation of a seed. Return False if none is left."""
        slices = [self._slices[prop.name] for prop in self._model.props]
        has_varied = self._variations.advance({*part.writers for part in slices})
        self._contested.clear()
        return has_varied

    def _begin_epoch(self) -> None:
        """Forget the starting points, because their early choices can rule out a bug for good."""
        is_first = not self._epoch_end
        self._epoch_end = self._attempts + max(EPOCH, self._attempts // 4)
        self._starts = {_ALL: _StartingPoints([self._root], [])}
        self._width = 2
        self._contests.clear()
        self._followed.clear()
        self._tasks = self._first_tasks() if is_first else map(self._follow, self._seeds)

    def _first_tasks(self) -> Iterator[object]:
        """Follow the seeds, and call each handler in the initial state."""
        for entry in self._model.actions.entry_points:
            self._sweep(self._root, entry)
            yield entry
        meter = self._world.meter
        end = meter.seconds() + SEEDS_SECONDS * (1 if self._budget.is_short else LONGER)
        for trace in self._new_seeds:
            self._seeds.append(trace)
            self._follow(trace)
            yield trace
            if meter.seconds() > end:
                break

    def _follow(self, trace: Trace) -> None:
        """Replay a seed trace, and make each state along it a starting point."""
        visit = self._root
        kinds = Counter[str]()
        for event in trace:
            start = visit
            kinds[_kind_of(event)] += 1
            key = start, event.call_key if event.handler else (event.description, event.script)
            if key in self._followed:
                visit = self._followed[key]
                continue
            step = self._model.repeat(start.state, event)
            path = _kind_of(event), self._world.guard_log.branches()
            # A loop may fill a slot, whose rules would take seconds to check after each step.
            self._checks_each_step = kinds[_kind_of(event)] <= FOLLOWED_MAX
            visit = self._followed[key] = (step and self._visit(start, step)) or start
            if not self._checks_each_step:
                self._checks_each_step = True
                continue
            self._add_starting_point(visit, visit.features)
            if step and len(self._model.nodes) == 1:
                self._variations.note(start, step.event, visit, path)
            if visit is not start and _kind_of(event) not in self._varied:
                self._varied.add(_kind_of(event))
                self._vary(start, event)
                self._repeat(visit, event)  # A client may send a request twice.
        self._check(visit, 0)
        self._contested.clear()

    def _vary(self, start: Visit, event: TraceEvent) -> None:
        """Try what tests tend to omit in a step: a failed request, or an item that occurs twice."""
        for index, arg in enumerate(event.args if event.handler else ()):
            if type(arg) is list and arg:
                args = (*event.args[:index], [*arg, arg[0]], *event.args[index + 1 :])
                self._repeat(start, replace(event, args=args))
        for position, draw in enumerate(event.draws):
            for index in range(1, min(draw.outcomes, EXHAUSTED.get(draw.kind, 0))):
                draws = (*event.draws[:position], draw._replace(index=index))
                if other := self._repeat(start, replace(event, draws=draws)):
                    self._run_new_jobs(start, other)

    def _run_new_jobs(self, start: Visit, visit: Visit) -> None:
        """Run each job that one step has added, such as the handler for a failed job."""
        waiting = {action.event.title for action in self._model.events(start.state, 0)}
        for action in self._model.events(visit.state, 0):
            if not (action.event.wait or action.event.title in waiting):
                self._visit(visit, self._model.step(visit.state, 0, action))

    def _repeat(self, visit: Visit, event: TraceEvent) -> Visit | None:
        """Take and record a given step. Return None if it is not enabled or changes nothing."""
        step = self._model.repeat(visit.state, event)
        return None if step is None else self._visit(visit, step)

    # --- Walks ------------------------------------------------------------------------------------

    def _entries(self, names: Collection[tuple[str, str]]) -> list[EntryPoint]:
        """Return the entry points among some handlers, which are given as (cell, name)."""
        every = self._model.actions.entry_points
        return [entry for entry in every if entry.name in names]

    def _explore_once(self) -> None:
        """Take one walk with the handlers that can influence a random undecided property."""
        rng = self._rng
        model = self._model
        name = rng.choice(model.props).name if model.props else ""
        target = self._slices.get(name)
        lead = self._leads[name] if name in self._leads and rng.random() < LED else ""
        entries = self._entries(target.handlers) if target else model.actions.entry_points
        self._prefers_large = rng.random() < LARGE
        visit = self._starting_point(target)
        visit.picks += 1
        self._attempts += 1
        width = visit.width + 1 if rng.random() < WIDENING else visit.width
        self._width = min(width, len(IDS))
        self._sampler.ids = IDS[: self._width]
        if entries and rng.random() < BATCHES:
            self._batch(rng.choice((visit, self._root)), entries)
            return
        writers = self._entries(target.writers) if target else []
        if entries and rng.random() < SWEEPS:
            self._sweep(visit, rng.choice(writers or entries))
            return
        if len(entries) > 2 and rng.random() < FOCUSED:  # Few handlers interact more often.
            entries = writers + rng.sample(entries, rng.randint(1, len(entries) // 2))
        suspects = [entry for entry in writers if entry.info.name == lead]
        # The handler of the failed induction is listed several times, to be chosen more often.
        self._walk(visit, entries + suspects * (len(entries) // 3))

    def _starting_point(self, target: Slice | None) -> Visit:
        """Choose a state with a rare feature, or with one of the slots that the target reads."""
        rng = self._rng
        if target and rng.random() < RELATED:
            related = bits_of(self._features.of_slots(target.slots))
            group = self._starts.get(rng.choice([_ALL, *related]), self._starts[_ALL])
        else:
            groups = rng.choices(list(self._starts.values()), k=RARITY)
            group = min(groups, key=lambda group: len(group.small) + len(group.large))
        preferred = group.large if self._prefers_large else group.small
        starts = rng.choices(preferred or group.small or group.large, k=TOURNAMENT)
        return min(starts, key=lambda visit: visit.picks + visit.depth * DEPTH_COST)

    def _walk(self, visit: Visit, entries: list[EntryPoint]) -> None:
        """Take random steps from `visit`: calls of `entries`, jobs, timers and deliveries."""
        rng = self._rng
        event_probability = rng.choice((0.05, 0.2, 0.5))
        delivery_probability = rng.choice((0, 0.5, 1))
        rates = (self._rates[entry] for entry in entries)
        weights = [min(1 / rate.share, WEIGHT_MAX) for rate in rates]
        for _ in range(rng.randint(1, WALK)):
            node = rng.randrange(len(self._model.nodes))
            wants_event = not entries or rng.random() < event_probability
            events = self._model.events(visit.state, node) if wants_event else []
            if events:
                self._attempts += 1
                visit = self._take(visit, node, self._event_among(events)) or visit
            elif entries:
                [entry] = rng.choices(entries, weights)
                if self._missing_features(entry, visit) and rng.random() < PREPARED:
                    visit = self._prepare(visit, node, entry)
                if not self._missing_features(entry, visit) or rng.random() < UNLIKELY:
                    visit = self._call(visit, node, entry) or visit
            if rng.random() < delivery_probability:
                visit = self._deliver_all(visit)
        self._deliver_all(visit)

    def _missing_features(self, entry: EntryPoint, visit: Visit) -> int:
        """Return the features that `visit` lacks, of those that every commit of `entry` had."""
        return self._needs.get(entry, 0) & ~visit.features

    def _prepare(self, visit: Visit, node: int, entry: EntryPoint) -> Visit:
        """Call the handlers that have supplied what another one needs, such as an open order."""
        for other, supplied in list(self._supplies.items()):
            is_useful = supplied & self._missing_features(entry, visit)
            if is_useful and not self._missing_features(other, visit):
                visit = self._call(visit, node, other) or visit
        return visit

    def _with_rival_user(self, last: Visit) -> None:
        """Replay a trace, and have another user repeat each user's call on rows of their own."""
        visit = self._root
        # Generated ids differ in the replay, so map the original ones to those of each user.
        original_ids: dict[object, object] = {}
        rival_ids: dict[object, object] = {}
        for original, event in zip(last.path(), last.trace(), strict=True):
            callers = [(event.user, original_ids)]
            if event.user:
                callers.append((IDS[-1], rival_ids))
            for user, own_ids in callers:
                self._attempts += 1
                known = original_ids | own_ids
                args = tuple(
                    known.get(arg, arg) if type(arg) in (str, int) else arg for arg in event.args
                )
                if reached := self._repeat(visit, replace(event, user=user, args=args)):
                    visit = reached
                    own_ids.update(
                        zip(self._new_keys(original), self._new_keys(visit), strict=False)
                    )

    def _new_keys(self, visit: Visit) -> list[object]:
        """Return the keys that the step to `visit` has added, with numeric ones as Ints."""
        parent = visit.parent or visit
        before = self._world.keys(self._model.facts(parent.state, 0))
        after = self._world.keys(self._model.facts(visit.state, 0))
        return [int(key) if key.isdecimal() else key for key in after if key not in before]

    def _sweep(self, visit: Visit, entry: EntryPoint) -> None:
        """Call a handler with each candidate value of each parameter, or the simplest ones."""
        actions = entry.actions(self._world, IDS[: self._width])
        for action in actions[: SWEPT_MAX // len(self._rates) + 1]:
            self._try_call(visit, 0, action)

    def _try_call(self, visit: Visit, node: int, action: Action) -> Visit | None:
        """Make a call, unless it is memoized as having no effect. Return None if it has none."""
        world = self._world
        self._attempts += 1
        world.load_state(self._model.facts(visit.state, node))
        if action.memo and world.memoized_successor(action.memo) is world.state:
            return None
        return self._take(visit, node, action)

    def _event_among(self, events: list[Action]) -> Action:
        """Choose the kind of event first, so that the many waits do not crowd out a job."""
        kinds: dict[object, list[Action]] = {}
        candidates = [action for action in events if not action.event.is_restart]
        if not candidates or self._rng.random() <= RESTARTS:
            candidates = events
        for action in candidates:
            kinds.setdefault(_kind_of(action.event), []).append(action)
        return self._rng.choice(self._rng.choice(list(kinds.values())))

    def _deliver_all(self, visit: Visit) -> Visit:
        """Deliver all replicated writes that are in flight, and return the resulting visit."""
        for node in range(len(self._model.nodes)):
            while pending := self._model.deliveries(visit.state, node):
                visit = self._take(visit, node, pending[0]) or visit
        return visit

    def _batch(self, visit: Visit, entries: list[EntryPoint]) -> None:
        """Call a few handlers in turn, each more often than a limit of the program allows."""
        rng = self._rng
        [limit] = rng.choices(self._limits, [1 / size for size in self._limits])
        for entry in rng.choices(entries, k=rng.randint(1, 4)):
            args = self._sampler.arguments(entry, self._model.facts(visit.state, 0))
            varied = [index for index, arg in enumerate(args) if isinstance(arg, str)]
            varied_index = rng.choice(varied) if varied and rng.random() < 0.8 else None
            for name in MANY_IDS[: limit + 1]:
                if varied_index is not None:
                    args = (*args[:varied_index], name, *args[varied_index + 1 :])
                    if not entry.accepts(varied_index, name):
                        break
                # With many rows, checking a rule over pairs after each step would take seconds.
                self._checks_each_step = name in IDS
                reached = self._try_call(visit, 0, self._sampler.call(entry, args))
                if reached is None and name not in IDS:
                    break
                visit = reached or visit
            self._checks_each_step = True
            self._check(visit, 0)

    def _call(self, visit: Visit, node: int, entry: EntryPoint) -> Visit | None:
        """Call a handler with up to `TRIES` random argument lists, until one changes the state.

        Return the resulting visit, or None.
        """
        facts = self._model.facts(visit.state, node)
        tries = TRIES if entry.domains else 1  # Without parameters, all calls are the same.
        for tries_left in reversed(range(tries)):
            if self._rng.random() < RECENT * (1 - self._rates[entry].share):
                args = self._sampler.fields.arguments(
                    entry, facts, self._sampler.ids, self._newest_rows(visit, node)
                )
            else:
                args = self._sampler.arguments(entry, facts)
            # Unless this walk is about large numbers, usually draw again to avoid them.
            while (
                tries_left
                and not self._prefers_large
                and has_large_number(args)
                and self._rng.random() > LARGE / 2
            ):
                args = self._sampler.arguments(entry, facts)
            self._world.meter.work += SAMPLE_COST
            features_before = len(self._starts)
            reached = self._try_call(visit, node, self._sampler.call(entry, args))
            self._sampler.learn(
                entry, args, reached is not None, len(self._starts) > features_before
            )
            if reached is not None:
                self._needs[entry] = self._needs.get(entry, visit.features) & visit.features
                written = self._features.of(self._model.facts(reached.state, node) - facts)
                self._supplies[entry] = self._supplies.get(entry, written) & written
                self._sweep_numbers(visit, node, entry, args)
                break
        self._rates[entry].add(reached is not None)
        return reached

    def _sweep_numbers(
        self, visit: Visit, node: int, entry: EntryPoint, args: tuple[object, ...]
    ) -> None:
        """Try each candidate number in the first call that commits with a List of some size.

        Several valid items are rare, and so is an amount that cannot be divided among them.
        """
        size = max((len(set(map(repr, arg))) for arg in args if type(arg) is list), default=0)
        if size < 2 or (entry, size) in self._list_sizes:
            return
        self._list_sizes.add((entry, size))
        for index, values in enumerate(entry.domains):
            for number in (value for value in values or () if type(value) in (int, float, Decimal)):
                action = self._sampler.call(entry, (*args[:index], number, *args[index + 1 :]))
                self._try_call(visit, node, action)

    def _newest_rows(self, visit: Visit, node: int) -> State:
        """Return the last written row of each table, so that an id and its owner go together."""
        remaining = self._model.facts(visit.state, node)
        newest = dict[object, int]()
        while remaining and visit.parent is not None:
            visit = visit.parent
            earlier = self._model.facts(visit.state, node)
            for number in sorted(remaining - earlier):
                newest.setdefault(self._world.facts[number].table, number)
            remaining &= earlier
        return remaining.union(newest.values())

    def _take(self, visit: Visit, node: int, action: Action) -> Visit | None:
        """Take an action with random outcomes. Return None if it changes nothing."""
        if action.event.handler in self._world.timed_out_handlers:
            return None
        script = self._script() if self._world.stubs.simulated else ()
        return self._visit(visit, self._model.step(visit.state, node, action, script))

    def _script(self) -> Script:
        """Return random outcomes for a step's draws: ordinary, a failure, or any other."""
        rng = self._rng
        outcomes = rng.choices((0, FAILURE, None), (3, 1, 2), k=DRAWS_MAX)
        return tuple(rng.randrange(1 << 16) if outcome is None else outcome for outcome in outcomes)

    # --- Results of a step ------------------------------------------------------------------------

    def _visit(self, parent: Visit, step: Step) -> Visit | None:
        """Record a step, check the properties after it, and keep its state if that is new.

        Return the visit, or None if the step has changed nothing.
        """
        world = self._world
        model = self._model
        event = step.event
        self._result.calls += 1
        if isinstance(step.error, CallTimedOut):
            world.timed_out_handlers.add(event.handler)
        # A fixture may omit the rows that its test does not need.
        if step.error is not None and not parent.has_test_data:
            self._note_error(parent, step)
        if step.state == parent.state:
            return None
        world.meter.work += STEP_COST
        # The step is a feature too: its kind, the code that it ran, and its first outcomes.
        outcomes = tuple(min(draw.index, FAILURE + 1) for draw in event.draws[:2])
        change = self._features.bit((_kind_of(event), world.guard_log.branches(), outcomes))
        features = 0
        for node in range(len(model.nodes)):
            features |= self._features.of(model.facts(step.state, node))
        invented = parent.invented or any(draw.is_invented for draw in event.draws)
        visit = Visit(step.state, features, parent, event, parent.depth + 1, invented, self._width)
        visit.large = parent.large or has_large_number(event.args)
        visit.has_test_data = parent.has_test_data or event.is_test_data
        if len(model.nodes) == 1 and not visit.has_test_data and len(self.reachable) < STATES_MAX:
            self.reachable[step.state] = None
        self._result.longest = max(self._result.longest, visit.depth)
        if len(model.nodes) == 1 and visit.depth <= WALK:
            self._guard_search.note(visit)
        if self._checks_each_step:
            self._check(visit, step.node)
        changed = features & ~parent.features | change
        is_new = partial(self._features.is_new, features | change, changed)
        # Novelty counts per epoch and per size of numbers, but progress over the whole search.
        if visit.depth <= DEPTH_MAX and is_new((self._epoch_end, visit.large)):
            self._add_starting_point(visit, features | change)
            if is_new(None):
                self._last_progress = self._attempts
        # The data of a test would give a rival no rights.
        has_rival = event.user and 1 < visit.depth <= WALK and not visit.has_test_data
        if has_rival and self._contests[change] < CONTESTS:
            self._contested.setdefault(change, visit)
        return visit

    def _check(self, visit: Visit, node: int) -> None:
        """Report each undecided property that the state of `visit` decides."""
        for prop, _ in self._model.decided(visit.state, node):
            if visit.has_test_data and (prop.is_goal or prop.name in self._suspected):
                continue
            if not (visit.invented and prop.name in self._inconclusive):
                self._report(prop, visit.trace())

    def _add_starting_point(self, visit: Visit, features: int) -> None:
        """Make `visit` a starting point for each of `features`."""
        for bit in (_ALL, *bits_of(features)):
            if bit not in self._starts:
                self._starts[bit] = _StartingPoints([], [])
            group = self._starts[bit]
            starts = group.large if visit.large else group.small
            starts.append(visit)

    def _report(self, prop: StateProperty, trace: Trace) -> None:
        """Minimize a violation, and record it or hold it back."""
        violation = _minimal_violation(
            self._model.only_for(prop), trace, self._budget.for_minimizing
        )
        if violation is None:
            return
        if starts_from_test(violation.steps):
            self._suspected[prop.name] = violation
        else:
            self._add_violation(violation)

    def _release_suspected(self) -> None:
        """Repeat the violations from a test's data without it, or record those without a proof."""
        props = self._model.props
        for violation in [self._suspected[x.name] for x in props if x.name in self._suspected]:
            self._variations.without_test_data(self._root, violation)
            if violation.prop in props and violation.prop.name in self._unproved:
                self._add_violation(self._suspected.pop(violation.prop.name))

    def _add_violation(self, violation: Violation) -> None:
        """Record a violation. It decides its property unless it needs invented results."""
        self._result.violations.append(violation)
        if violation.has_invented_results:
            self._inconclusive.add(violation.prop.name)
        else:
            self._model.props.remove(violation.prop)

    def _note_error(self, parent: Visit, step: Step) -> None:
        """Record the error of a step with a minimal trace, if it is a bug that is not yet known."""
        assert step.error is not None
        self._world.note_reachable_error(step.error)
        failure = self._failure(step)
        if failure is None or failure.key in self._failed or parent.invented:
            return
        trace = (*parent.trace(), step.event)
        self._failed.add(failure.key)
        # Minimizing would repeat a call that times out.
        if not isinstance(step.error, CallTimedOut):
            is_same_failure = partial(self._is_failure, failure.key)
            minimizer = Minimizer(self._model, is_same_failure, self._budget.for_minimizing)
            trace = tuple(minimal.event for minimal in minimizer.minimize(trace))
        if trace and not any(event.is_fault or event.node for event in trace):
            self._result.failing.append(replace(failure, steps=trace))

    def _failure(self, step: Step) -> FailedCall | None:
        """Return the failure that a step shows, or None if it has no error that is a bug."""
        facts = self._model.facts(step.state, step.node)
        if step.error is None:
            return None
        return failure_of(self._model.actions, facts, step.event, step.error)

    def _is_failure(self, key: object, step: Step) -> bool:
        """Return whether a step shows the failure with this `FailedCall.key`."""
        failure = self._failure(step)
        return failure is not None and failure.key == key


def _kind_of(event: TraceEvent) -> str:
    """Return what a step does, without its arguments and durations."""
    if event.is_restart:
        return RESTART
    if event.wait:
        return ""
    return event.handler or event.activity or event.description


def _minimal_violation(model: NodeModel, trace: Trace, seconds: float) -> Violation | None:
    """Replay and minimize a trace that decides a model's only property, or else return None."""

    def reasons(step: Step) -> list[str]:
        return [reason for _, reason in model.decided(step.state, step.node)]

    steps = Minimizer(model, reasons, seconds).minimize(trace)
    if not steps:
        return None
    return Violation(model.props[0], reasons(steps[-1])[0], tuple(step.event for step in steps))
