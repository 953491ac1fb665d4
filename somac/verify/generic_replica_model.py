"""Replicas on a *free* lifecycle, in which each step leads to a state of its own: a *place*.

Replicas decide by stamps, by revisions, and by who has heard of what, never by the state that an
entity is in. So what they do with a lifecycle is what they do with the free one, with states for
places; one state may stand at several places. The free systems are small and depend on the
consistency alone: they are explored once, and `named` has the rest.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any

from somart.protocols.conflict_resolution import tick

from .kripke import Kripke
from .model_cache import ModelCache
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

# How much happens in the systems that are examined.
RUNS = (
    ModelBounds(replicas=2, transitions=2, crash=True),
    ModelBounds(replicas=2, transitions=2, client=True),
    ModelBounds(replicas=3, transitions=2),
    ModelBounds(replicas=2, transitions=3),
)
AMISS = "amiss"
"""What the log must never let happen."""


def merge_results(memory: ModelCache, setting: ModelBounds, causal: bool, histories: bool) -> Any:
    """What replicas do that acknowledge alone, as `explore_merge_system` has it."""
    question = ["merging", causal, setting, histories]
    return memory.recall(question, lambda: explore_merge_system(setting, causal, histories))


def log_results(memory: ModelCache, setting: ModelBounds, histories: bool) -> Any:
    """What replicas do that share a log, as `explore_log_system` has it."""
    question = ["logging", setting, histories]
    return memory.recall(question, lambda: explore_log_system(setting, histories))


class _FreeObserver(HistoryObserver):
    """Notes what is shown after what, instead of judging it. With `histories` it also keeps which
    places have been shown, as bits."""

    def __init__(self, histories: bool) -> None:
        super().__init__(Kripke(["free"], [[0]]), ())
        self.histories = histories

    def starts(self, state: int) -> int:
        """The place that a place adds to a history."""
        return 1 << state if self.histories else 0


class _VisibleStates(_FreeObserver):
    def _wrong(self, started: int, before: int, after: int) -> Iterator[Finding]:
        yield "shown", before, after, started


class _OrderedStates(_FreeObserver):
    def _wrong(self, started: int, before: int, after: int) -> Iterator[Finding]:
        if before > after or started >> after > 1:
            yield (AMISS,)


class FreeMergeSystem(MergeSystem):
    """Places are those of the writes, and 0 what all agreed on."""

    def __init__(self, setting: ModelBounds, causal: bool, histories: bool) -> None:
        super().__init__(_VisibleStates(histories), setting, causal)

    def repeats(self, now: Merging) -> tuple[Finding, ...]:
        """The last write with each that its replica had not heard of."""
        *before, last = (self.table[number] for number in now[0])
        steps = [(last.source, last.target, w.source, w.target) for w in before[1:]]
        return tuple(
            ("again", *step)
            for place, step in enumerate(steps, start=1)
            if not last.seen >> place & 1
        )

    def _possible(self, mine: int, at: int, seen: int) -> Iterator[tuple[Action, int, int]]:
        shown, place = self.table[mine], seen.bit_length() - 1
        for clock in CLOCKS:
            write = AcknowledgedWrite(
                at, shown.target, place, tick(shown.stamp, clock, str(at + 1)), seen
            )
            yield ("acknowledges", at, shown.target, place), self.number(write), place

    def _reads(self, now: Merging, found: list[tuple[Action, Merging]]) -> None:
        """Notes what the client has seen before: where one state stands at two places, a read
        may change nothing."""
        writes, shown, heard, started, down, cut, (saw, token, watching), _ = now
        for at in range(self.replicas):
            if at != down and self._can_serve(writes, heard[at], token):
                after = self.table[writes[shown[at]]].target
                seen = heard[at] | token if self.causal else 1
                client = (after, seen, watching | self.observer.starts(after))
                read: Finding = ("read", saw, after, token, watching)
                state = (writes, shown, heard, started, down, cut, client, (read,))
                found.append((("reads", at, after), state))


def explore_merge_system(setting: ModelBounds, causal: bool, histories: bool) -> list[Any]:
    """What replicas do that acknowledge alone, as JSON: per *script* (from which place each write
    starts) the states with their number, and what is to be judged with the first way to it.

    States that differ only in what was shown, what the client knows and what the last step did are
    one group: with states for places, some of them become the same.
    """
    system = FreeMergeSystem(setting, causal, histories)
    queue = list(system.initial())
    found: dict[Merging, tuple[int, int]] = dict.fromkeys(queue, (-1, -1))
    groups: dict[Any, set[Any]] = {}
    firsts: dict[tuple[int, ...], dict[Finding, list[Any]]] = {}
    for number, state in enumerate(queue):  # grows while it is walked
        writes, shown, heard, started, down, cut, client, wrong = state
        groups.setdefault((writes, shown, heard, down, cut), set()).add((started, client, wrong))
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
    """The steps to a state: the number of each among those possible, and for a write, its place
    and which of the clock's readings it has. The numbers are of the first reading."""
    way = []
    while (came := found[queue[number]])[0] >= 0:
        before, index = came
        grown = len(queue[number][0]) - len(queue[before][0])
        place = len(queue[before][0]) if grown else 0
        steps = system.steps(queue[before])
        first = next(k for k, step in enumerate(steps) if step[0] == steps[index][0])
        way.append((first, place, index - first) if grown else (index, 0, 0))
        number = before
    return way[::-1]


class FreeLogSystem(LogSystem):
    """Places are those of the log, and 0 what all agreed on.

    Of the proposals that a replica has made at one place, only the first may take effect: the
    others are like it. They have negative places.
    """

    def __init__(self, setting: ModelBounds, histories: bool) -> None:
        super().__init__(_OrderedStates(histories), setting)

    def steps(self, now: Logging) -> list[tuple[Action, Logging]]:
        """All that may happen next."""
        return [s for s in super().steps(now) if s[0][0] != "takes" or int(s[0][3]) > 0]

    def _proposes(self, now: Logging, at: int, found: list[tuple[Action, Logging]]) -> None:
        agreed, log, underway, made, applied, started, down, behind, cut, client, _ = now
        if made >= self.setting.transitions or (at >= self.beginners and not made):
            return
        place = applied[at]
        known = sum(sent.node == at and sent.revision == place for sent in underway)
        new = Proposal(at, place, -known if known else place + 1, place)
        for sent in [underway] * bool(known) + [tuple(sorted((*underway, new)))]:
            after = (agreed, log, sent, made + 1, applied, started, down, behind, cut, client, ())
            found.append((("proposes", at, place), after))


def explore_log_system(setting: ModelBounds, histories: bool) -> list[Any] | None:
    """What replicas do that share a log, as JSON: how many states there are of each kind. A kind
    is the length of the log, the proposals at each place by their replica (how many, and whether
    one has taken effect), and what was shown. None when something is amiss."""
    system = FreeLogSystem(setting, histories)
    queue = list(system.initial())
    found = set(queue)
    groups: dict[Any, set[Any]] = {}
    for state in queue:  # grows while it is walked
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
        choices = sorted((place, n, (place, node) in taken) for (place, node), n in made.items())
        counted[len(log), tuple(choices), tuple(sorted(variants))] += 1
    return [[number, *kind] for kind, number in counted.items()]
