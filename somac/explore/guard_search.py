"""A search that works towards the conditions that no call has passed yet.

A random call rarely passes several guards at once: the caller must be a manager of this team, but
not the author of this claim. This search looks at the conditions that a rejected call evaluated
last, and changes its caller, its arguments or the earlier calls until it gets further. From each
new path through a handler, it then tries the other branches and the next calls on the same rows.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from random import Random
from typing import Any

from .actions import EntryPoint
from .attempts import Attempt
from .call_edits import CALLER, NUMBERS, Position, inputs_of, with_inputs
from .field_sampler import FieldSampler
from .guard_log import COMPARISON, LOOKUP, Guard
from .guard_repairs import GuardRepairs, parts_of, table_of
from .input_values import IDS
from .program_state import State, is_bookkeeping, key_parts
from .trace_runner import NodeModel, Step, Trace
from .trace_step import TraceEvent, uuid_numbers
from .visits import Visit

STEPS_MAX = 60
"""The number of steps after which the search gives up on one call."""
EDITS_MAX = 8
"""Maximum number of edits that are tried for one condition."""
HELPERS, NESTING = 3, 2
"""The preparing calls that are tried for one condition, and how deep these are prepared in turn."""
FLIPS_MAX = 4
"""Maximum number of conditions of a path whose other outcome is tried at a time."""
REPEATS = 3
"""How often the call of a path is repeated, which suffices for most quorums."""
DETOURS = 2
"""How many of the edits for one condition are pursued although an earlier guard rejects them."""
SHARES = (2.5, 1.0, 0.3, 0.3, 0.1)
"""The work relative to that of random walks, by the rank of the most promising path."""
STEP_COST, GUARD_COST = 50, 1
"""The nominal microseconds that it takes to propose a step, and to record one of its conditions."""


@dataclass(eq=False, repr=False, slots=True)
class _Path:
    """The shortest trace to one combination of outcomes.

    `rank` starts at 0 if one of the outcomes is new and else at 1. Each follow-up adds 2.
    """

    entry: EntryPoint
    attempt: Attempt
    rank: int


class GuardSearch:
    """The paths through the handlers of one node.

    `record` gets each step, and returns its visit if it has changed the state. It must pass that
    visit to `note` before it runs anything else.
    """

    def __init__(
        self,
        model: NodeModel,
        sampler: FieldSampler,
        rng: Random,
        record: Callable[[Visit, Step], Visit | None],
    ) -> None:
        self._model, self._world, self._sampler = model, model.world, sampler
        self._rng, self._record = rng, record
        self._paths: dict[Hashable, _Path] = {}
        self._outcomes: set[Hashable] = set()
        """The outcomes of conditions in the calls that have committed."""
        self._writers: dict[object, dict[EntryPoint, TraceEvent]] = {}
        """The handlers that have written each table, with their first such call."""
        self._turns: Counter[EntryPoint] = Counter()
        self._failures: Counter[Hashable] = Counter()
        """How often the search has given up at each guard."""
        self._flips: Counter[int] = Counter()
        self._furthest: dict[EntryPoint, Attempt] = {}
        """The rejected call that has got furthest in each handler."""
        self._root = Visit(model.start)
        self._tasks: Iterator[object] = iter(())
        self._entries: Sequence[EntryPoint] = ()
        self._steps = 0
        self._rank = 0
        """The rank of the path that is being followed up."""
        self._rounds = 0
        """How often the handlers have been tried while none had committed."""

    @property
    def share(self) -> float:
        """The work that this search deserves, as a multiple of that of random walks."""
        rank = min(
            (path.rank for path in self._paths.values() if path.entry in self._entries),
            default=self._rounds,
        )
        return SHARES[min(rank, self._rank, len(SHARES) - 1)]

    def note(self, visit: Visit) -> bool:
        """Remember the path of the step that has just led to `visit`. Return whether it is new."""
        call, start, guards = visit.event, visit.parent, self._world.guard_log.guards
        assert call is not None and start is not None
        if (entry := self._model.actions.entry_point_of(call)) is None:
            return False
        self._world.meter.work += GUARD_COST * len(guards)
        outcomes = frozenset((entry, *_outcome(site, *guard)) for site, guard in guards.items())
        path = self._paths.get((entry, outcomes))
        if path is None:
            is_new = not outcomes or not outcomes <= self._outcomes
            self._outcomes |= outcomes
            attempt = Attempt(start, call, self._guards(), visit)
            self._paths[entry, outcomes] = _Path(entry, attempt, 0 if is_new else 1)
            for number in sorted(visit.state ^ start.state):
                table = self._world.facts[number].table
                self._writers.setdefault(table, {}).setdefault(entry, call)
        elif start.depth < path.attempt.start.depth:
            path.attempt = Attempt(start, call, self._guards(), visit)
        return path is None

    def advance(self, entries: Sequence[EntryPoint]) -> int:
        """Work on one call of one of `entries`. Return the number of steps that this has taken."""
        self._entries, self._steps = entries, 0
        if next(self._tasks, self) is self:
            self._tasks = self._follow_up()
        return max(self._steps, 1)

    def _guards(self) -> dict[int, Guard]:
        return {site: Guard(*guard) for site, guard in self._world.guard_log.guards.items()}

    # --- Paths that have committed ----------------------------------------------------------------

    def _follow_up(self) -> Iterator[object]:
        """Repeat the call of one path, try its other branches, and continue it. Yield in between."""
        paths = [x for x in self._paths.values() if x.entry in self._entries]
        if not paths:
            self._rank = self._rounds
            self._rounds += 1
            yield from (self._solve(self._root, self._sample(x, self._root)) for x in self._entries)
            return
        path = min(paths, key=self._priority)
        self._rank = path.rank
        path.rank += 2
        self._shorten(path)
        start, _, _, visit = path.attempt
        assert visit is not None
        self._turns[path.entry] += 1
        yield from self._repeated(visit)
        for site in self._unflipped(path):
            yield self._flip(path.attempt, site)
        repairs = GuardRepairs(self._world, self._rng, start.state, visit.trace())
        for trace in (*self._recast(visit), *repairs.toggled()):
            attempt = self._replay(start, trace)
            yield attempt and self._climb(attempt, NESTING)
        committed = {other.entry for other in self._paths.values()}
        entries = self._rng.sample(self._entries, len(self._entries))
        for entry in sorted(entries, key=committed.__contains__):
            yield self._solve(visit, self._sample(entry, visit, visit.state - start.state))
            if entry not in committed and entry in self._furthest:
                yield self._climb(self._furthest[entry], NESTING)

    def _shorten(self, path: _Path) -> None:
        """Drop the steps that a path does not need. `note` adopts each shorter trace to it."""
        for at in reversed(range(path.attempt.start.depth) if path.rank < 4 else ()):
            start, call = path.attempt[:2]
            if at < start.depth:
                trace = start.trace()
                self._replay(start, (*trace[:at], *trace[at + 1 :], call))

    def _repeated(self, visit: Visit | None) -> Iterator[object]:
        """Repeat a call while it can be made to commit, as another user or for another key."""
        for _ in range(REPEATS):
            if visit is None or visit.event is None:
                return
            yield (visit := self._solve(visit, visit.event))

    def _flip(self, attempt: Attempt, site: int) -> Visit | None:
        """Make a call commit with the other outcome of one of its comparisons."""
        start, guard = attempt.start, attempt.guards[site]
        repairs = GuardRepairs(self._world, self._rng, start.state, (*start.trace(), attempt.call))
        self._flips[site] += 1
        for trace in islice(repairs.of(guard), 2 * EDITS_MAX):
            other = self._replay(start, trace)
            if other and other.guards.get(site, guard).outcome != guard.outcome:
                if other.reached or other.suspects[0] is not other.guards[site]:
                    return self._climb(other, NESTING)
                self._flips[site] += FLIPS_MAX  # It is a guard, whose other outcome rejects.
                break
        return None

    def _recast(self, visit: Visit) -> Iterator[Trace]:
        """Yield a trace with all the calls of its last caller made by others, such as a role."""
        trace = visit.trace()
        last = trace[-1]
        users = self._other_users(visit, last) if trace[1:] else []
        for user in self._rng.sample(users, min(len(users), HELPERS)):
            yield tuple(replace(x, user=user) if x.user == last.user else x for x in trace)

    def _priority(self, path: _Path) -> tuple[int, int, int]:
        """Give each handler its turn. New rows enable more calls than changed ones."""
        start, _, _, visit = path.attempt
        assert visit is not None
        return path.rank, self._turns[path.entry], len(start.state) - len(visit.state)

    def _unflipped(self, path: _Path) -> list[int]:
        """Return some comparisons of a call whose other outcome no committed call has had."""
        sites = []
        for site, guard in path.attempt.guards.items():
            others = [(path.entry, site, not guard.outcome, is_tie) for is_tie in (False, True)]
            if guard.kind == COMPARISON and self._outcomes.isdisjoint(others):
                sites.append(site)
        self._rng.shuffle(sites)
        sites = [site for site in sites if self._rng.randint(0, self._flips[site]) <= 1]
        return sorted(sites, key=self._flips.__getitem__)[:FLIPS_MAX]

    # --- Calls that are rejected ------------------------------------------------------------------

    def _solve(self, visit: Visit, call: TraceEvent, nesting: int = NESTING) -> Visit | None:
        attempt = self._attempt(visit, call)
        return attempt and self._climb(attempt, nesting)

    def _climb(self, attempt: Attempt, nesting: int) -> Visit | None:
        """Adopt each variation that gets further, until the call commits or the steps are spent."""
        while attempt.reached is None:
            further = self._further(attempt, nesting)
            if further is None:
                entry = self._model.actions.entry_point_of(attempt.call)
                if entry and attempt.progress >= self._furthest.get(entry, attempt).progress:
                    self._furthest[entry] = attempt
                return None
            attempt = further
        return attempt.reached

    def _further(self, attempt: Attempt, nesting: int) -> Attempt | None:
        """Return a variation that gets further. Guards that have resisted are tried less often."""
        tables = frozenset(self._world.facts[number].table for number in attempt.start.state)
        obstacle = attempt.call.cell, attempt.call.handler, frozenset(attempt.guards), tables
        if self._steps > STEPS_MAX or self._rng.randint(0, self._failures[obstacle]):
            return None
        for other in self._variations(attempt, nesting):
            if other and other.progress > attempt.progress:
                del self._failures[obstacle]
                return other
            if self._steps > STEPS_MAX:
                break
        self._failures[obstacle] += nesting == NESTING
        return None

    def _variations(self, attempt: Attempt, nesting: int) -> Iterator[Attempt | None]:
        start, call, rng = attempt.start, attempt.call, self._rng
        repairs = GuardRepairs(self._world, rng, start.state, (*start.trace(), call))
        for guard in attempt.suspects:
            detours = []
            for trace in islice(repairs.of(guard), EDITS_MAX):
                if nesting == NESTING or trace[-1] is not call:  # The outer call needs the rest.
                    yield (other := self._replay(start, trace))
                    detours += [other] if other and other.progress < attempt.progress else []
            yield from self._with_row(attempt, guard, nesting)
            for other in detours[:DETOURS] if nesting == NESTING else ():
                yield self._enabled(other)
        for trace in repairs.toggled() if nesting == NESTING else ():
            yield self._replay(start, trace)
        for user in self._other_users(start, call):
            yield self._attempt(start, replace(call, user=user))
        for other in self._resampled(start, call):
            yield self._attempt(start, other)
        if nesting:
            writers = {x: y for some in self._writers.values() for x, y in some.items()}
            yield from self._prepared(attempt, writers, list(inputs_of(call).values()), nesting)

    def _with_row(self, attempt: Attempt, guard: Guard, nesting: int) -> Iterator[Attempt | None]:
        """Repeat a call after a handler has written the row that `guard` looks up."""
        if nesting and guard.kind == LOOKUP and (writers := self._writers.get(table_of(guard))):
            yield from self._prepared(attempt, writers, parts_of(guard), nesting)

    def _enabled(self, attempt: Attempt) -> Attempt:
        """Advance a call only by preparing rows. A second voter must first become a member."""
        while attempt.reached is None and self._steps <= STEPS_MAX:
            others = (x for guard in attempt.suspects for x in self._with_row(attempt, guard, 1))
            further = next((x for x in others if x and x.progress > attempt.progress), None)
            if further is None:
                break
            attempt = further
        return attempt

    def _resampled(self, visit: Visit, call: TraceEvent) -> Iterator[TraceEvent]:
        """Yield the call with one new argument, for the operands that are computed from it."""
        entry = self._model.actions.entry_point_of(call)
        for _ in range(HELPERS if call.args else 0):
            assert entry is not None
            args = self._sample(entry, visit).args
            if changed := [at for at, old in enumerate(call.args) if args[at] != old]:
                at = self._rng.choice(changed)
                yield replace(call, args=(*call.args[:at], args[at], *call.args[at + 1 :]))

    def _other_users(self, visit: Visit, call: TraceEvent) -> list[str]:
        """Return the roles, the earlier callers and some stored names, if a call has a caller."""
        if not call.user:
            return []
        earlier = (event.user for event in reversed(visit.trace()))
        keys = (part for key in self._world.keys(visit.state) for part in key_parts(key))
        names = [name for name in keys if type(name) is str and not name.isdecimal()]
        stored = self._rng.sample(names, min(len(names), HELPERS))
        users = dict.fromkeys((*earlier, *self._world.tested_roles, *stored))
        return [user for user in users if user and user != call.user]

    def _prepared(
        self,
        attempt: Attempt,
        writers: dict[EntryPoint, TraceEvent],
        values: list[Any],
        nesting: int,
    ) -> Iterator[Attempt | None]:
        """Repeat a call after one of `writers` has been called with some of `values`."""
        rng, start = self._rng, attempt.start
        entries = rng.sample(list(writers), len(writers))
        for entry in (entries * HELPERS)[: max(HELPERS, len(entries))]:
            helper = writers[entry] if rng.random() < 1 / 2 else self._sample(entry, start)
            visit = self._solve(start, self._aimed(helper, values), nesting - 1)
            yield visit and self._attempt(visit, attempt.call)

    def _aimed(self, call: TraceEvent, values: list[Any]) -> TraceEvent:
        """Return a call with each value in place of a random input of its type, if that is valid."""
        inputs, changes = inputs_of(call), dict[Position, Any]()
        for value in values:
            free = [at for at, old in inputs.items() if type(old) is type(value)]
            if free := [at for at in free if at not in changes]:
                weights = [1 if at == CALLER else 2 for at in free]
                changes[self._rng.choices(free, weights)[0]] = value
        aimed = with_inputs(call, changes)
        return aimed if self._model.actions.call_of(aimed) else call

    # --- Steps ------------------------------------------------------------------------------------

    def _sample(self, entry: EntryPoint, visit: Visit, rows: State | None = None) -> TraceEvent:
        args = self._sampler.arguments(entry, visit.state, IDS[:2], rows)
        self._sampler.forget()
        return entry.make_action(self._world, args).happening

    def _attempt(self, start: Visit, call: TraceEvent) -> Attempt | None:
        """Take a step. Return None if it is not valid or not enabled."""
        self._steps += 1
        self._world.meter.work += STEP_COST
        if call.handler in self._world.endless or self._guesses_uuid(start, call):
            return None
        step = self._model.repeat(start.state, call)
        return step and Attempt(start, step.event, self._guards(), self._record(start, step))

    def _guesses_uuid(self, start: Visit, call: TraceEvent) -> bool:
        """Return whether a call has a UUID that is yet to be generated, which no client knows."""
        if not (numbers := uuid_numbers(f"{call.args} {call.user}")):
            return False
        self._world.load_state(start.state)
        generated = self._world.names.entry("given")
        return generated is None or bool(max(numbers) > generated.value)

    def _replay(self, last: Visit, trace: Trace) -> Attempt | None:
        """Run an edited trace from its first step that differs from those that lead to `last`."""
        visit, pairs = last, enumerate(zip(last.trace(), trace[:-1], strict=False))
        same = next((at for at, (x, y) in pairs if x is not y), min(last.depth, len(trace) - 1))
        while visit.parent is not None and visit.depth > same:
            visit = visit.parent
        for event in trace[same:-1]:
            attempt = self._attempt(visit, event)
            if attempt is None or attempt.reached is None:
                return None
            visit = attempt.reached
        return self._attempt(visit, trace[-1])


def _outcome(site: int, _: str, outcome: bool, left: Any, right: Any) -> tuple[int, bool, bool]:
    """Return the outcome of a condition, and whether it has compared equal numbers."""
    return site, outcome, type(left) in NUMBERS and left == right
