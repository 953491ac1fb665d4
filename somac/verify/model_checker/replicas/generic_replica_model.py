"""Replica models over a *free* state machine, in which each step leads to a new state, a *place*.

Replicas decide by timestamps, revisions and the writes that they have seen, never by an entity's
state. Their behavior on any machine is therefore their behavior on the free one with states
substituted for places; one state may fill several places. The free systems are small and depend
only on the consistency level, so they are explored once. `replica_instantiation` does the
substitution.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Any

from somart.core.protocols.conflict_resolution import tick

from ..logic.kripke import Kripke
from ..logic.model_cache import ModelCache
from .replica_model import (
    CLOCKS,
    AcknowledgedWrite,
    Action,
    Finding,
    HistoryObserver,
    Logging,
    LogSystem,
    MergeSystem,
    Merging,
    ModelBounds,
    Proposal,
)

# The bounds of the models that are checked.
RUNS = (
    ModelBounds(replicas=2, transitions=2, crash=True),
    ModelBounds(replicas=2, transitions=2, client=True),
    ModelBounds(replicas=3, transitions=2),
    ModelBounds(replicas=2, transitions=3),
)
AMISS = "amiss"
"""The finding for a safety violation of the replicated log."""


def merge_results(memory: ModelCache, setting: ModelBounds, causal: bool, histories: bool) -> Any:
    """Return the cached result of `explore_merge_system`."""
    cache_key = ["merging", causal, setting, histories]
    return memory.recall(cache_key, lambda: explore_merge_system(setting, causal, histories))


def log_results(memory: ModelCache, setting: ModelBounds, histories: bool) -> Any:
    """Return the cached result of `explore_log_system`."""
    cache_key = ["logging", setting, histories]
    return memory.recall(cache_key, lambda: explore_log_system(setting, histories))


class _FreeObserver(HistoryObserver):
    """An observer that records which place is shown after which, instead of checking it.

    With `histories` it also tracks the places shown so far, as a bitmask.
    """

    def __init__(self, histories: bool) -> None:
        super().__init__(Kripke(["free"], [[0]]), ())
        self.histories = histories

    def starts(self, state: int) -> int:
        """Return the bit that a place adds to a history."""
        return 1 << state if self.histories else 0


class _VisibleStates(_FreeObserver):
    def _wrong(self, started: int, before: int, after: int) -> Iterator[Finding]:
        yield "shown", before, after, started


class _OrderedStates(_FreeObserver):
    def _wrong(self, started: int, before: int, after: int) -> Iterator[Finding]:
        if before > after or started >> after > 1:
            yield (AMISS,)


class FreeMergeSystem(MergeSystem):
    """The free merge system. Place 0 is the agreed initial state, and each write adds a place."""

    def __init__(self, setting: ModelBounds, causal: bool, histories: bool) -> None:
        super().__init__(_VisibleStates(histories), setting, causal)

    def repeats(self, now: Merging) -> tuple[Finding, ...]:
        """Pair the last write with each earlier one that its replica had not seen."""
        *before, last = (self.table[number] for number in now[0])
        steps = [(last.source, last.target, w.source, w.target) for w in before[1:]]
        return tuple(
            ("again", *step)
            for position, step in enumerate(steps, start=1)
            if not last.seen >> position & 1
        )

    def _possible(self, mine: int, at: int, seen: int) -> Iterator[tuple[Action, int, int]]:
        shown, position = self.table[mine], seen.bit_length() - 1
        for clock in CLOCKS:
            write = AcknowledgedWrite(
                at, shown.target, position, tick(shown.stamp, clock, str(at + 1)), seen
            )
            yield ("acknowledges", at, shown.target, position), self.number(write), position

    def _reads(self, now: Merging, found: list[tuple[Action, Merging]]) -> None:
        """Add the client's reads, each recording what the client saw before.

        If one state fills two places, a read may turn out to change nothing.
        """
        writes, shown, received, started, down, cut, (saw, token, watching), _ = now
        for at in range(self.replicas):
            if at != down and self._can_serve(writes, received[at], token):
                after = self.table[writes[shown[at]]].target
                seen = received[at] | token if self.causal else 1
                client = (after, seen, watching | self.observer.starts(after))
                read: Finding = ("read", saw, after, token, watching)
                state = (writes, shown, received, started, down, cut, client, (read,))
                found.append((("reads", at, after), state))


def explore_merge_system(setting: ModelBounds, causal: bool, histories: bool) -> list[Any]:
    """Explore replicas that acknowledge writes locally, and return the result as JSON data.

    For each *script* (the place that each write starts from), the result counts the states and
    lists each observation to check, with the first trace that leads to it. States that differ only
    in their history, the client's knowledge and the last step's observations form one group,
    because substituting states for places can make some of them equal.
    """
    system = FreeMergeSystem(setting, causal, histories)
    queue = list(system.initial())
    found: dict[Merging, tuple[int, int]] = dict.fromkeys(queue, (-1, -1))
    groups: dict[Any, set[Any]] = {}
    firsts: dict[tuple[int, ...], dict[Finding, list[Any]]] = {}
    for number, state in enumerate(queue):  # The queue grows during iteration.
        writes, shown, received, started, down, cut, client, wrong = state
        groups.setdefault((writes, shown, received, down, cut), set()).add((started, client, wrong))
        script = tuple(system.table[write].source for write in writes[1:])
        first = firsts.setdefault(script, {})
        noted = (*system.breaks(state), *system.repeats(state))
        for order, finding in enumerate(noted):
            if finding not in first:
                first[finding] = [order, _choices_to(system, queue, found, number)]
        for index, (_, following) in enumerate(system.steps(state)):
            if following not in found:
                found[following] = (number, index)
                queue.append(following)
    counted: dict[tuple[int, ...], Counter[Any]] = {script: Counter() for script in firsts}
    for (writes, *_), variants in groups.items():
        script = tuple(system.table[write].source for write in writes[1:])
        counted[script][tuple(sorted(variants))] += 1
    return [
        [script, [[n, v] for v, n in counted[script].items()], [[f, *w] for f, w in first.items()]]
        for script, first in firsts.items()
    ]


def _choices_to(
    system: FreeMergeSystem,
    queue: list[Merging],
    found: dict[Merging, tuple[int, int]],
    number: int,
) -> list[tuple[int, int, int]]:
    """Return the steps that lead to a state, each as (index, place, clock reading).

    The index is that among the enabled steps; for a write it is that of the first clock reading.
    Other steps have 0 for the place and the reading.
    """
    path = []
    while (came := found[queue[number]])[0] >= 0:
        before, index = came
        grown = len(queue[number][0]) - len(queue[before][0])
        position = len(queue[before][0]) if grown else 0
        steps = system.steps(queue[before])
        first = next(k for k, step in enumerate(steps) if step[0] == steps[index][0])
        path.append((first, position, index - first) if grown else (index, 0, 0))
        number = before
    return path[::-1]


class FreeLogSystem(LogSystem):
    """The free log system. Place 0 is the agreed initial state, and each log entry adds a place.

    Of a replica's proposals at one place, only the first may take effect, since the others are
    symmetric to it. The others have negative places.
    """

    def __init__(self, setting: ModelBounds, histories: bool) -> None:
        super().__init__(_OrderedStates(histories), setting)

    def steps(self, now: Logging) -> list[tuple[Action, Logging]]:
        """Return the enabled steps, except those that commit a symmetric proposal."""
        return [s for s in super().steps(now) if s[0][0] != "takes" or int(s[0][3]) > 0]

    def _proposes(self, now: Logging, at: int, found: list[tuple[Action, Logging]]) -> None:
        agreed, log, underway, made, applied, started, down, behind, cut, client, _ = now
        if made >= self.setting.transitions or (at >= self.beginners and not made):
            return
        position = applied[at]
        known = sum(sent.node == at and sent.revision == position for sent in underway)
        new = Proposal(at, position, -known if known else position + 1, position)
        outcomes = [tuple(sorted((*underway, new)))]
        if known:
            outcomes.insert(0, underway)
        for sent in outcomes:
            after = (agreed, log, sent, made + 1, applied, started, down, behind, cut, client, ())
            found.append((("proposes", at, position), after))


def explore_log_system(setting: ModelBounds, histories: bool) -> list[Any] | None:
    """Explore replicas that share a log, and count the states of each kind, as JSON data.

    A kind consists of the log's length, the proposals per place and replica (their number, and
    whether one took effect), and the history shown. Return None if the log violates safety.
    """
    system = FreeLogSystem(setting, histories)
    queue = list(system.initial())
    found = set(queue)
    groups: dict[Any, set[Any]] = {}
    for state in queue:  # The queue grows during iteration.
        if system.breaks(state):
            return None
        groups.setdefault((*state[:5], *state[6:9]), set()).add((state[5], state[9]))
        for _, following in system.steps(state):
            if following not in found:
                found.add(following)
                queue.append(following)
    counted: Counter[Any] = Counter()
    for (_, log, underway, *_), variants in groups.items():
        made = Counter((sent.revision, sent.node) for sent in underway)
        taken = {(sent.revision, sent.node) for sent in log}
        choices = sorted(
            (position, n, (position, node) in taken) for (position, node), n in made.items()
        )
        counted[len(log), tuple(choices), tuple(sorted(variants))] += 1
    return [[number, *kind] for kind, number in counted.items()]
