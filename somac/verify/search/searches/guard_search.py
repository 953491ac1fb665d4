"""A search that works towards the conditions that no call has passed yet.

A *path* is a combination of outcomes of the conditions in a handler. From each new path, the search
repeats the call, tries its other branches, and calls the other handlers for the same rows.

Paths wait in a priority queue by rank, so that those with a new outcome are followed up first.
`guard_solver.py` makes each of these calls commit.
"""

from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from random import Random
from typing import Any

from ..inputs.call_edits import NUMBERS
from ..inputs.field_sampler import FieldSampler
from ..model.actions import EntryPoint
from ..model.guard_log import COMPARISON
from ..model.trace_runner import NodeModel, Trace
from .attempts import Attempt
from .guard_repairs import GuardRepairs
from .guard_solver import GuardSolver, Recorder
from .trace_growth import TraceGrowth
from .visits import Visit

FLIPS_MAX = 4
"""Maximum number of comparisons of a path whose other outcome is tried at a time."""
EDITS_MAX = 16
"""Maximum number of edits that are tried for each of them."""
OTHER_CALLERS = 3
"""The number of other users who take the place of the last caller of a path."""
SHARES = (2.5, 1.0, 0.3, 0.3, 0.1)
"""The work relative to that of random walks, by the rank of the most promising path."""
GUARD_COST = 1
"""The nominal microseconds that it takes to record one condition."""
TURN_COST = 20
"""The nominal microseconds that it takes to choose the next call."""
_EXHAUSTED = sentinel("_EXHAUSTED")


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

    `record` must pass each visit to `note` before it runs anything else. A search that only wants
    new paths, and no larger states, sets `grows` to False.
    """

    def __init__(
        self,
        model: NodeModel,
        sampler: FieldSampler,
        rng: Random,
        record: Recorder,
        grows: bool = True,
    ) -> None:
        self._grows = grows
        self._model = model
        self._world = model.world
        self._rng = rng
        self.solver = GuardSolver(model, sampler, rng, record)
        self._growth = TraceGrowth(model.world, self.solver)
        self._paths: dict[Hashable, _Path] = {}
        self._outcomes: set[Hashable] = set()
        """The outcomes of conditions in the calls that have committed."""
        self._turns: Counter[EntryPoint] = Counter()
        self._flips: Counter[int] = Counter()
        """How often the other outcome of each comparison has been tried."""
        self._root = Visit(model.start)
        self._tasks: Iterator[object] = iter(())
        self._entries: Sequence[EntryPoint] = ()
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

    @property
    def paths(self) -> dict[Hashable, tuple[EntryPoint, Attempt]]:
        """The handler and the shortest call of each path so far, oldest first."""
        return {key: (path.entry, path.attempt) for key, path in self._paths.items()}

    def note(self, visit: Visit) -> bool:
        """Remember the path of the step that has just led to `visit`. Return whether it is new."""
        call = visit.event
        start = visit.parent
        guards = self._world.guard_log.guards
        assert call is not None
        assert start is not None
        if (entry := self._model.actions.entry_point_of(call)) is None:
            return False
        self._world.meter.work += GUARD_COST * len(guards)
        outcomes = frozenset((entry, *_outcome(site, *guard)) for site, guard in guards.items())
        # A handler may confuse its caller with the user whose rows it changes.
        key = entry, outcomes, call.user in ("", visit.first_user)
        path = self._paths.get(key)
        if path is None:
            is_new = not outcomes or not outcomes <= self._outcomes
            self._outcomes |= outcomes
            attempt = Attempt(start, call, self.solver.guards(), visit)
            self._paths[key] = _Path(entry, attempt, 0 if is_new else 1)
            # Remember who writes what, so that the solver can create and change rows.
            self.solver.fields.note(call, start.state, visit.state)
            for number in sorted(visit.state ^ start.state):
                table = self._world.facts[number].table
                self.solver.writers.setdefault(table, {}).setdefault(entry, call)
        elif start.depth < path.attempt.start.depth:
            path.attempt = Attempt(start, call, self.solver.guards(), visit)
        return path is None

    def advance(self, entries: Sequence[EntryPoint]) -> None:
        """Work on one call of one of `entries`, or choose the next path if the last one is done."""
        self._entries = entries
        self.solver.steps = 0
        self._world.meter.work += TURN_COST
        if next(self._tasks, _EXHAUSTED) is _EXHAUSTED:
            self._tasks = self._follow_up()

    def _follow_up(self) -> Iterator[object]:
        """Follow up the most promising path, and pause after each call that is tried.

        Its call is repeated, with other outcomes of its comparisons, by other users and with
        negated Bools. Then each handler is called after it, and its trace grows. The yielded values
        are not used.
        """
        paths = [path for path in self._paths.values() if path.entry in self._entries]
        if not paths:
            self._rank = self._rounds
            self._rounds += 1
            yield from (
                self.solver.solve(self._root, self.solver.sample(entry, self._root))
                for entry in self._entries
            )
            return
        path = min(paths, key=self._priority)
        self._rank = path.rank
        path.rank += 2
        self._shorten(path)
        start, _, _, visit = path.attempt
        assert visit is not None
        self._turns[path.entry] += 1
        yield from self._growth.repeated(visit, path.attempt.call)
        for site in self._unflipped(path):
            yield self._flip(path.attempt, site)
        repairs = GuardRepairs(self._world, self._rng, start.state, visit.trace())
        for trace in self._with_other_callers(visit):
            attempt = self.solver.replay(start, trace)
            # `climb` would change the caller back.
            yield None if attempt is None else self.solver.enable(attempt)
        for trace in repairs.toggled():
            attempt = self.solver.replay(start, trace)
            yield None if attempt is None else self.solver.climb(attempt)
        committed = {other.entry for other in self._paths.values()}
        entries = self._rng.sample(self._entries, len(self._entries))
        # The handlers that have never committed come first.
        for entry in sorted(entries, key=committed.__contains__):
            yield self.solver.solve(
                visit, self.solver.sample(entry, visit, visit.state - start.state)
            )
            if entry not in committed and entry in self.solver.furthest:
                yield self.solver.climb(self.solver.furthest[entry])
        if self._grows:
            yield from self._growth.with_longer_lists(visit)
            yield from self._growth.twins(visit)
            yield from self._growth.after_repetitions(visit)

    def _shorten(self, path: _Path) -> None:
        """Drop the steps that a path does not need. `note` adopts each shorter trace to it."""
        if path.rank >= 4:  # It was shortened at its first follow-up.
            return
        for index in reversed(range(path.attempt.start.depth)):
            start = path.attempt.start
            call = path.attempt.call
            if index < start.depth:  # The trace may have become shorter meanwhile.
                trace = start.trace()
                self.solver.replay(start, (*trace[:index], *trace[index + 1 :], call))

    def _flip(self, attempt: Attempt, site: int) -> Visit | None:
        """Make a call commit with the other outcome of the comparison at `site`, or return None."""
        start = attempt.start
        guard = attempt.guards[site]
        repairs = GuardRepairs(self._world, self._rng, start.state, (*start.trace(), attempt.call))
        self._flips[site] += 1
        for trace in islice(repairs.of(guard), EDITS_MAX):
            other = self.solver.replay(start, trace)
            if other and other.guards.get(site, guard).outcome != guard.outcome:
                if other.reached or other.suspects[0] is not other.guards[site]:
                    return self.solver.climb(other)
                self._flips[site] += FLIPS_MAX  # It is a guard, whose other outcome rejects.
                break
        return None

    def _with_other_callers(self, visit: Visit) -> Iterator[Trace]:
        """Yield a trace with all the calls of its last caller made by others, such as a role."""
        trace = visit.trace()
        last = trace[-1]
        users = self.solver.other_users(visit, last) if trace[1:] else []
        for user in users[:OTHER_CALLERS]:
            yield tuple(
                replace(event, user=user) if event.user == last.user else event for event in trace
            )

    def _priority(self, path: _Path) -> tuple[int, int, int]:
        """Return a sort key: the rank, the handler's turns so far, and then the most new rows.

        New rows enable more calls than changed ones.
        """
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
        # A comparison is tried less often the more it has been tried.
        sites = [site for site in sites if self._rng.randint(0, self._flips[site]) <= 1]
        return sorted(sites, key=self._flips.__getitem__)[:FLIPS_MAX]


def _outcome(site: int, _: str, outcome: bool, left: Any, right: Any) -> tuple[int, bool, bool]:
    """Return the outcome of a condition, and whether it has compared equal numbers."""
    return site, outcome, type(left) in NUMBERS and left == right
