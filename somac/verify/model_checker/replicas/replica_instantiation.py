"""Instantiation of the free replica models (`generic_replica_model`) for a concrete machine.

A *naming* assigns a state to each place of the free machine, such that each free step is a
transition. The size of the state space and its violations depend only on which places share a name
and which names can reach which. There are therefore few classes of namings, and nothing has to be
explored. The counterexamples are those that a search of the whole system would find first.
"""

from collections.abc import Iterator, Sequence
from functools import cached_property
from math import comb, prod
from operator import itemgetter
from typing import Any, NamedTuple

from ..logic.kripke import members
from ..logic.state_space import Trace
from .generic_replica_model import FreeMergeSystem
from .replica_model import NO_CLIENT, Finding, HistoryObserver, MergeSystem, Merging

NAMINGS_MAX = 30_000
"""Maximum namings per machine (about 0.5 s). Handwritten machines have hundreds."""

States = tuple[int, ...]
IndexPath = Sequence[
    Sequence[int]
]  # A trace of a free system, as `generic_replica_model` encodes it.
Course = tuple[Finding, States, IndexPath]
"""A violation, a naming and the free trace that the naming turns into a counterexample."""


class _NamingViolation(NamedTuple):
    """A violation shared by all namings of a class. `positions` still have to be named."""

    kind: Finding
    positions: States
    rank: tuple[int, int]  # order among the violations in one state
    path: IndexPath


class NamedSystem:
    """The replica models instantiated for an observer's state machine and properties."""

    def __init__(self, observer: HistoryObserver) -> None:
        self.observer = observer
        self.successors = [list(dict.fromkeys(t)) for t in observer.graph.successors]
        self._starts = [observer.starts(state) for state in range(len(self.successors))]

    @cached_property
    def _relation(self) -> list[list[int]]:
        """For each pair of states: 0 if equal, 1 if the first reaches the second, or else 2."""
        return [
            [0 if a == b else 2 - found[b] for b in range(len(found))]
            for a, found in enumerate(self.observer.reachable_sets)
        ]

    @cached_property
    def _marks(self) -> list[tuple[int, int]]:
        """For each state, the bitmasks of the watches that it starts and that forbid it."""
        forbidden = [
            sum(1 << k for k, watch in enumerate(self.observer.watches) if watch.forbidden == state)
            for state in range(len(self.successors))
        ]
        return list(zip(self._starts, forbidden, strict=True))

    # --- Replicas that acknowledge locally --------------------------------------------------------

    def merging(self, free: Sequence[Any]) -> tuple[int, list[Course]] | None:
        """Return the state count and the violations, in the order that a search finds them.

        Return None if there are too many namings.
        """
        scripts = {tuple(script): (groups, firsts) for script, groups, firsts in free}
        best: dict[Finding, tuple[Any, Course]] = {}
        known: dict[Any, tuple[int, list[_NamingViolation]]] = {}
        states = 0
        for number, (start, script, names, turns) in enumerate(self._namings(scripts)):
            if number == NAMINGS_MAX:
                return None
            kind = (script, *self._equivalence_key(names))
            if kind not in known:
                known[kind] = self._check_naming(*scripts[script], names)
            count, wrongs = known[kind]
            states += count
            for wrong in wrongs:
                finding = (*wrong.kind, *(names[position] for position in wrong.positions))
                length = len(wrong.path)
                if finding in best and best[finding][0][:2] < (length, start):
                    continue
                steps = [(first, turns[position], clock) for first, position, clock in wrong.path]
                rank = (length, start, steps, wrong.rank)
                if finding not in best or rank < best[finding][0]:
                    best[finding] = (rank, (finding, names, wrong.path))
        return states, [course for _, course in sorted(best.values(), key=itemgetter(0))]

    def _namings(self, scripts: Any) -> Iterator[tuple[int, States, States, States]]:
        """Yield each naming as (index of the agreed state, script, names, successor indexes)."""
        todo: list[tuple[int, States, States, States]] = [
            (start, (), (state,), (0,))
            for start, state in enumerate(members(self.observer.graph.reachable))
        ]
        todo.reverse()
        while todo:
            start, script, names, turns = naming = todo.pop()
            yield naming
            for position, name in enumerate(names):
                if (*script, position) in scripts:
                    for turn, target in enumerate(self.successors[name]):
                        longer = (*script, position), (*names, target), (*turns, turn)
                        todo.append((start, *longer))

    def _equivalence_key(self, names: States) -> tuple[Any, ...]:
        """Return a key that is equal for namings that behave identically."""
        relation = self._relation
        pairs = tuple([relation[a][b] for a in names for b in names])
        return (pairs, *(self._marks[a] for a in names)) if self.observer.watches else (pairs,)

    def _check_naming(
        self, groups: Sequence[Any], firsts: Sequence[Any], names: States
    ) -> tuple[int, list[_NamingViolation]]:
        """Return the state count and the violations under one naming."""
        wrongs = [
            _NamingViolation(kind, positions, (order, sub), path)
            for finding, order, path in firsts
            for sub, (kind, positions) in enumerate(self._violations(finding, names))
        ]
        states = 0
        for count, group in groups:
            # A lone state without findings always counts once.
            alone = len(group) == 1 and not group[0][2]
            states += count if alone else count * len(self._distinct(group, names))
        return states, wrongs

    def _distinct(self, group: Sequence[Any], names: States) -> set[Any]:
        """Return the states of a group that remain distinct under a naming."""
        found = set()
        for started, client, wrong in group:
            checked = []
            for finding in wrong:
                for kind, positions in self._violations(finding, names):
                    checked.append((*kind, *map(names.__getitem__, positions)))
            knows = self._client(client, names)
            if wrong and wrong[0][0] == "read" and not checked:
                _, saw, _, token, watching = wrong[0]
                if self._client((saw, token, watching), names) == knows:
                    continue  # The read has no observable effect.
            begun = tuple([self._started_watches(history, names) for history in started])
            found.add((begun, knows, tuple(checked)))
        return found

    def _client(self, client: Sequence[int], names: States) -> States:
        saw, token, watching = client
        return (names[saw] if saw >= 0 else saw, token, self._started_watches(watching, names))

    def _started_watches(self, history: int, names: States) -> int:
        """Return the watches that the places in `history` have started."""
        found = 0
        if not (history and self.observer.watches):
            return found
        for position, name in enumerate(names):
            if history >> position & 1:
                found |= self._starts[name]
        return found

    def _violations(
        self, finding: Sequence[Any], names: States
    ) -> Iterator[tuple[Finding, States]]:
        """Yield the violations that an observation of the free system becomes under a naming."""
        what, *about = finding
        if what == "lost":
            if names[about[1]] != names[about[3]]:
                yield ("lost",), tuple(about)
        elif what == "again":
            source, target, *other = about
            same = [names[position] for position in other] == [names[source], names[target]]
            if same and names[source] != names[target]:
                yield ("twice",), (source, target)
        elif what in ("shown", "read"):
            before, after, history = about[0], about[1], about[-1]
            who: Finding = () if what == "shown" else ("client",)
            if self._relation[names[before]][names[after]] == 2:
                yield (*who, "backwards"), (before, after)
            begun = self._started_watches(history, names)
            for k, watch in enumerate(self.observer.watches):
                if watch.forbidden == names[after] and (watch.start is None or begun >> k & 1):
                    yield (*who, "watch", k), ()
        else:
            yield (what,), tuple(about)

    # --- Replicas that share a log ----------------------------------------------------------------

    def logging(self, free: Sequence[Any]) -> int | None:
        """Return the state count, or None if there are too many namings."""
        longest = max(length for _, length, *_ in free)
        kinds: list[list[Any]] = [[] for _ in range(longest + 1)]
        for count, length, choices, variants in free:
            kinds[length].append((count, choices, variants))
        todo: list[States] = [(state,) for state in members(self.observer.graph.reachable)]
        known: dict[Any, int] = {}
        states = 0
        for number, names in enumerate(todo):  # The list grows during iteration.
            if number == NAMINGS_MAX:
                return None
            degrees = tuple([len(self.successors[name]) for name in names])
            kind = (degrees, *self._equivalence_key(names))
            if kind not in known:
                known[kind] = self._count(kinds[len(names) - 1], degrees, names)
            states += known[kind]
            if len(names) <= longest:
                todo += [(*names, target) for target in self.successors[names[-1]]]
        return states

    def _count(self, kinds: Sequence[Any], degrees: States, names: States) -> int:
        """Count the states in which the log passes through `names`.

        A replica with several proposals at one place has chosen among that state's transitions.
        """
        return sum(
            count
            * prod(
                comb(max(degrees[position] - took, 0), n - took) for position, n, took in choices
            )
            * len(
                {
                    (
                        tuple([self._started_watches(h, names) for h in started]),
                        self._client(client, names),
                    )
                    for started, client in variants
                }
            )
            for count, choices, variants in kinds
        )


def replay_named(
    names: States, path: IndexPath, system: MergeSystem, histories: bool
) -> Trace[Merging]:
    """Replay a free trace under a naming, and return the trace in the concrete `system`."""
    free = FreeMergeSystem(system.setting, system.causal, histories)
    position = next(iter(free.initial()))
    at = next(state for state in system.initial() if _same(free, position, system, state, names))
    trace: Trace[Merging] = [("", at)]
    for first, _, clock in path:
        position = free.steps(position)[first + clock][1]
        trace.append(
            next(step for step in system.steps(at) if _same(free, position, system, step[1], names))
        )
        at = trace[-1][1]
    return trace


def _same(
    free: FreeMergeSystem, position: Merging, system: MergeSystem, state: Merging, names: States
) -> bool:
    """Return whether `state` is the free state `position` under the naming `names`."""
    last, other = free.table[position[0][-1]], system.table[state[0][-1]]
    saw, token, _ = position[6]
    return (
        (len(position[0]), *position[1:3], *position[4:6])
        == (len(state[0]), *state[1:3], *state[4:6])
        and (last.node, last.stamp, names[last.target]) == (other.node, other.stamp, other.target)
        and (position[6] == NO_CLIENT or (names[saw], token) == state[6][:2])
    )
