"""A finite model of a state machine on two replicas that run forever, for path properties.

The number of transitions is unbounded, but the number in flight is not: a replica acknowledges no
more while a full window of its own transitions is undelivered. A write that all replicas have
received and none shows is dropped, and timestamps are reduced to their order, so the state space is
finite. A crash is modeled as a delay, because stored data survives.

The model assumes a fair network (a message that is deliverable infinitely often is delivered, and a
cut link always heals eventually) and, as on one node, clients that keep calling.
"""

from abc import ABC, abstractmethod
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple, cast

from somart.core.protocols.conflict_resolution import (
    BEGINNING,
    HlcTimestamp,
    LwwRegister,
    deliverable,
    find_conflicting_key,
    latest,
    tick,
)

from ..logic.ctl import parse
from ..logic.kripke import Kripke
from ..logic.path_queries import ProductGraph
from ..logic.state_space import Trace, Unfolded, unfold
from .replica_model import Action

REPLICAS = 2
EVERYBODY = (1 << REPLICAS) - 1
# Pairs of a window (the undelivered transitions allowed per replica) and the state limit for a
# model with that window. Each takes about 0.1 s.
WINDOWS = ((2, 8_000), (1, 25_000))
WIDE_MAX = 1_000
"""A wider window is tried only if the narrowest gives at most this many states. Every known machine
above it exceeds the limit with a wider window.
"""
CALLS_AND_CUTS = ("acknowledges", "proposes", "cut")


class LiveWrite(NamedTuple):
    """A transition that is still relevant: some replica shows it or has not received it."""

    node: int
    source: int
    target: int
    received: int  # bitmask of the replicas that have received it
    seen: int  # under `causal`, bitmask of the live writes that its author had seen


class AbstractState(NamedTuple):
    """A *form*: a replica state with the machine's states abstracted away.

    `live` is in timestamp order, `shown` is the index of the write that each replica shows, and
    `cut` says whether the link is cut. Machine states are replaced by placeholders: twice a write's
    index for its source, and one more for its target.
    """

    live: tuple[LiveWrite, ...]
    shown: tuple[int, ...]
    cut: bool


Merged = tuple[int, tuple[int, ...]]
"""A state under `eventual` or `causal`: a form's number and the values of its placeholders."""


class _UnboundedModel(ABC):
    """The base of both models, with a graph and a window."""

    replicas = REPLICAS

    def __init__(self, graph: Kripke, window: int) -> None:
        self.graph = graph
        self.window = window

    @abstractmethod
    def shows(self, now: Any, at: int) -> int:
        """Return the state that replica `at` shows."""

    @abstractmethod
    def replica_positions(self, now: Any) -> tuple[int, ...]:
        """Return each replica's position among the transitions, regardless of their states."""

    def view(self, now: Any) -> list[str]:
        """Return the name of the state that each replica shows."""
        return [self.graph.names[self.shows(now, at)] for at in range(REPLICAS)]


class AbstractStep(NamedTuple):
    """A step between forms.

    `kind` happens at replica `at` and involves the placeholders `states`. `form` is the next form,
    and `was` maps each of its placeholders to the previous one.
    """

    kind: str
    at: int
    states: tuple[int, ...]
    form: int
    was: tuple[int, ...]


class UnboundedMergeModel(_UnboundedModel):
    """Replicas that acknowledge locally and merge by last writer wins.

    Their behavior depends only on the form, so the steps of each form are computed once.
    """

    def __init__(self, graph: Kripke, window: int, causal: bool) -> None:
        super().__init__(graph, window)
        self.causal = causal
        self.forms: list[AbstractState] = []
        self._numbers: dict[AbstractState, int] = {}
        self._step_cache: dict[int, list[tuple[AbstractStep, ...]]] = {}

    def initial(self) -> Iterator[Merged]:
        start = self.graph.initial
        yield (
            self._number(
                AbstractState((LiveWrite(-1, 1, 1, EVERYBODY, 0),), (0,) * REPLICAS, False)
            ),
            (start,) * 2,
        )

    def _number(self, form: AbstractState) -> int:
        found = self._numbers.setdefault(form, len(self.forms))
        if found == len(self.forms):
            self.forms.append(form)
        return found

    def shows(self, now: Merged, at: int) -> int:
        """Return the state that replica `at` shows."""
        form, states = now
        return states[2 * self.forms[form].shown[at] + 1]

    def replica_positions(self, now: Merged) -> tuple[int, ...]:
        """Return the index of the write that each replica shows."""
        return self.forms[now[0]].shown

    def settled(self, now: Merged) -> bool:
        """Return whether no write is in flight."""
        return all(write.received == EVERYBODY for write in self.forms[now[0]].live)

    def steps(self, now: Merged) -> Iterator[tuple[Action, Merged]]:
        form, states = now
        options = self._step_cache.get(form)
        if options is None:
            options = self._step_cache[form] = list(self._enabled_steps(self.forms[form]))
        state_of = states.__getitem__
        for choices in options:
            kind, at, about, following, was = choices[0]
            if kind != "acknowledges":
                action: Action = (kind, at, *map(state_of, about))
                yield action, (following, tuple(map(state_of, was)))
                continue
            source = states[about[0]]
            for target in self.graph.successors[source]:
                known = (*states, target).__getitem__
                for option in choices:  # One per clock reading.
                    yield (kind, at, source, target), (option.form, tuple(map(known, option.was)))

    def _enabled_steps(self, now: AbstractState) -> Iterator[tuple[AbstractStep, ...]]:
        """Yield the enabled steps, in groups that differ only in the clock reading."""
        if now.cut or any(write.received != EVERYBODY for write in now.live):
            yield (
                self._make_step(
                    "heals" if now.cut else "cut", 0, (), now._replace(cut=not now.cut)
                ),
            )
        for at in range(REPLICAS):
            own = sum(w.node == at and w.received != EVERYBODY for w in now.live)
            if own < self.window:
                yield tuple(self._writes(now, at))
            if not now.cut:
                yield from ((option,) for option in self._deliveries(now, at))

    def _make_step(
        self, kind: str, at: int, states: tuple[int, ...], after: AbstractState
    ) -> AbstractStep:
        was = tuple(number for write in after.live for number in (write.source, write.target))
        live = tuple(
            write._replace(source=2 * k + (write.source == write.target), target=2 * k + 1)
            for k, write in enumerate(after.live)
        )
        return AbstractStep(kind, at, states, self._number(after._replace(live=live)), was)

    def _writes(self, now: AbstractState, at: int) -> Iterator[AbstractStep]:
        position = now.shown[at]
        mine = now.live[position]
        known = sum(1 << k for k, write in enumerate(now.live) if write.received >> at & 1)
        ahead, new = 2 * len(now.live), 2 * len(now.live)
        clocks = (0, ahead) if position + 1 < len(now.live) else (0,)
        for clock in clocks:
            stamp = tick(_stamp(position, mine), clock, str(at))
            stamps = [_stamp(k, write) for k, write in enumerate(now.live)]
            rank = sum(other < stamp for other in stamps)
            seen = _shifted(known, rank) | 1 << rank if self.causal else 0
            live = [w._replace(seen=_shifted(w.seen, rank)) for w in now.live]
            live.insert(rank, LiveWrite(at, mine.target, new, 1 << at, seen))
            shown = [k + (k >= rank) for k in now.shown]
            shown[at] = rank
            yield self._make_step(
                "acknowledges", at, (mine.target,), _normalize(live, shown, now.cut)
            )

    def _deliveries(self, now: AbstractState, at: int) -> Iterator[AbstractStep]:
        mine = now.shown[at]
        known = sum(1 << k for k, write in enumerate(now.live) if write.received >> at & 1)
        for position, write in enumerate(now.live):
            if write.received >> at & 1 or (
                self.causal and not self._is_deliverable(now, known, write)
            ):
                continue
            retained = latest(
                LwwRegister(mine, _stamp(mine, now.live[mine])),
                LwwRegister(position, _stamp(position, write)),
            ).value
            live = list(now.live)
            live[position] = write._replace(received=write.received | 1 << at)
            shown = list(now.shown)
            shown[at] = retained
            yield self._make_step(
                "hears", at, (write.source, write.target), _normalize(live, shown, now.cut)
            )

    def _is_deliverable(self, now: AbstractState, known: int, write: LiveWrite) -> bool:
        """Return whether causal delivery allows a write to be delivered.

        Writes that are no longer live have been delivered everywhere, so neither vector counts
        them.
        """
        return deliverable(_counts(now.live, known), str(write.node), _counts(now.live, write.seen))


def _stamp(position: int, write: LiveWrite) -> HlcTimestamp:
    """Return a timestamp ordered by `position`, with gaps for new writes in between."""
    return (
        BEGINNING
        if write.node < 0 and not position
        else HlcTimestamp(2 * position, 0, str(write.node))
    )


def _counts(live: Sequence[LiveWrite], which: int) -> dict[str, int]:
    found: dict[str, int] = {}
    for position, write in enumerate(live):
        if which >> position & 1 and write.node >= 0:
            found[str(write.node)] = found.get(str(write.node), 0) + 1
    return found


def _shifted(bits: int, at: int) -> int:
    """Return the bitmask with a zero bit inserted at index `at`."""
    low = bits & ((1 << at) - 1)
    return low | (bits & ~((1 << at) - 1)) << 1


def _without(bits: int, at: int) -> int:
    """Return the bitmask with the bit at index `at` removed."""
    low = bits & ((1 << at) - 1)
    return low | bits >> (at + 1) << at


def _normalize(live: list[LiveWrite], shown: list[int], cut: bool) -> AbstractState:
    """Drop fully delivered writes that no replica shows, and erase the origin of the other ones."""
    for position in range(len(live) - 1, -1, -1):
        if live[position].received == EVERYBODY and position not in shown:
            del live[position]
            live = [w._replace(seen=_without(w.seen, position)) for w in live]
            shown = [k - (k > position) for k in shown]
    retained = (
        w._replace(node=-1, source=w.target, seen=0) if w.received == EVERYBODY else w for w in live
    )
    return AbstractState(tuple(retained), tuple(shown), cut)


class PendingProposal(NamedTuple):
    """A transition in flight to the log, based on entry `revision` of the tail.

    Proposals based on older entries are interchangeable and have revision -1.
    """

    node: int
    source: int
    target: int
    revision: int


class LogState(NamedTuple):
    """A state under `strong`.

    `tail` holds the last state that all replicas have applied, then the states after the later log
    entries. `applied` counts each replica's applied entries of the tail. `underway` holds at most
    one proposal per replica, and `cut` says whether the link is cut.
    """

    tail: tuple[int, ...]
    applied: tuple[int, ...]
    underway: tuple[PendingProposal, ...]
    cut: bool


class UnboundedLogModel(_UnboundedModel):
    """Replicas that propose each transition to one log and apply what it commits."""

    def initial(self) -> Iterator[LogState]:
        yield LogState((self.graph.initial,), (0,) * REPLICAS, (), False)

    def shows(self, now: LogState, at: int) -> int:
        """Return the state that replica `at` shows."""
        return now.tail[now.applied[at]]

    def replica_positions(self, now: LogState) -> tuple[int, ...]:
        """Return how much of the log each replica has applied."""
        return now.applied

    def settled(self, now: LogState) -> bool:
        """Return whether no proposal is in flight and every entry has been applied."""
        return not now.underway and len(now.tail) == 1

    def steps(self, now: LogState) -> Iterator[tuple[Action, LogState]]:
        if now.cut or not self.settled(now):
            yield ("heals" if now.cut else "cut", 0), now._replace(cut=not now.cut)
        for at in range(REPLICAS):
            if all(sent.node != at for sent in now.underway):
                value, revision = self.shows(now, at), now.applied[at]
                for target in self.graph.successors[value]:
                    sent = PendingProposal(at, value, target, revision)
                    underway = tuple(sorted((*now.underway, sent)))
                    yield ("proposes", at, value, target), now._replace(underway=underway)
            if now.applied[at] + 1 < len(now.tail) and not now.cut:
                yield self._apply_step(now, at)
        if not now.cut:
            yield from self._append_steps(now)

    def _append_steps(self, now: LogState) -> Iterator[tuple[Action, LogState]]:
        last = len(now.tail) - 1
        for sent in now.underway:
            left = tuple(other for other in now.underway if other is not sent)
            if find_conflicting_key(("entity",), {"entity": last}, sent.revision) is not None:
                yield ("refuses", *sent[:3]), now._replace(underway=left)
            elif last < self.window:
                tail = (*now.tail, sent.target)
                yield ("takes", *sent[:3]), now._replace(tail=tail, underway=left)

    def _apply_step(self, now: LogState, at: int) -> tuple[Action, LogState]:
        applied = list(now.applied)
        applied[at] += 1
        action = ("applies", at, self.shows(now, at), now.tail[applied[at]])
        done = min(applied)
        underway = tuple(
            (
                s._replace(revision=s.revision - done)
                if s.revision >= done
                else PendingProposal(s.node, 0, 0, -1)
            )
            for s in now.underway
        )
        return action, LogState(
            now.tail[done:], tuple(k - done for k in applied), underway, now.cut
        )


Endless = UnboundedMergeModel | UnboundedLogModel


def model_of(graph: Kripke, consistency: str, window: int) -> Endless:
    """Return the two-replica model for a consistency level."""
    if consistency == "strong":
        return UnboundedLogModel(graph, window)
    return UnboundedMergeModel(graph, window, consistency == "causal")


def unbounded_model(graph: Kripke, consistency: str) -> tuple[Endless, Unfolded[Any]] | None:
    """Return the two-replica model with the widest feasible window, and its state graph.

    Return None if even the narrowest window gives too many states.
    """
    (narrow, most), wider = WINDOWS[-1], WINDOWS[:-1]
    found = _try_unfold(model_of(graph, consistency, narrow), most)
    if found is None or len(found[1].states) > WIDE_MAX:
        return found
    tried = (_try_unfold(model_of(graph, consistency, window), limit) for window, limit in wider)
    return next((wide for wide in tried if wide is not None), found)


def _try_unfold(model: Endless, limit: int) -> tuple[Endless, Unfolded[Any]] | None:
    unfolded: Unfolded[Any] = unfold(model.initial(), cast(Any, model.steps), limit)
    return (model, unfolded) if unfolded.complete else None


def always_converges(consistency: str) -> bool:
    """Return whether the replicas of any machine converge once calls and partitions stop.

    It is enough that they eventually show the same write or log position. That does not depend on
    the states, so a one-state machine covers all cases.
    """
    model = model_of(Kripke(["any"], [[0]]), consistency, WINDOWS[0][0])
    unfolded: Unfolded[Any] = unfold(model.initial(), cast(Any, model.steps))
    agree = bytearray(len(set(model.replica_positions(state))) == 1 for state in unfolded.states)
    return _divergent_trace(unfolded, agree) is None


def find_divergence(
    model: Endless, unfolded: Unfolded[Any]
) -> tuple[Trace[Any], int | None] | None:
    """Return a trace in which replicas keep differing after calls and partitions have stopped.

    Return None if they converge from every state, in every order of the remaining steps.
    """
    agree = bytearray(len(set(model.view(state))) == 1 for state in unfolded.states)
    return _divergent_trace(unfolded, agree)


def _divergent_trace(
    unfolded: Unfolded[Any], agree: bytearray
) -> tuple[Trace[Any], int | None] | None:
    calm = ProductGraph(
        unfolded, {"agree": agree}, retained=lambda action: action[0] not in CALLS_AND_CUTS
    )
    settling = parse("AF AG agree")
    at = calm.checker.states(settling).find(0)
    if at < 0:
        return None
    stem = ProductGraph(unfolded, {}).graph.shortest_path(0, at.__eq__) or [at]
    path, loop = calm.counter_example(settling, at)
    trace = unfolded.trace(stem) + path[1:]
    return trace, None if loop is None else loop + len(stem) - 1


def product_of(
    model: Endless, unfolded: Unfolded[Any], fair: Iterable[Iterable[tuple[int, int]]] = ()
) -> ProductGraph[Any]:
    """Return the state graph with fairness, labelled with the states that the first replica shows.

    The second replica is symmetric. `fair` holds the user's constraints: sets of transitions, one
    of which is eventually taken if they are enabled infinitely often. They apply per replica if
    replicas acknowledge locally, and otherwise at the end of the log.
    """
    graph = model.graph
    transitions = [frozenset(edges) for edges in fair]

    def constraints(action: Action) -> Iterator[Hashable]:
        kind, at, *transition = action
        if kind in ("acknowledges", "proposes"):
            yield "client calls"
        elif kind != "cut":
            yield action
        if kind in ("acknowledges", "takes"):  # Fairness is per replica, or shared by the log.
            who = at if kind == "acknowledges" else "the log"
            yield from (
                (who, k) for k, edges in enumerate(transitions) if tuple(transition) in edges
            )

    def offers(state: Any) -> Iterator[Hashable]:
        if isinstance(state, LogState):
            for k, edges in enumerate(transitions):
                if any(source == state.tail[-1] for source, _ in edges):
                    yield "the log", k

    def finals(state: Any) -> bool:
        return model.settled(state) and bool(graph.ends[model.shows(state, 0)])

    shown = [model.shows(state, 0) for state in unfolded.states]
    labels = {name: bytearray(map(number.__eq__, shown)) for number, name in enumerate(graph.names)}
    return ProductGraph(unfolded, labels, constraints, finals, offers)
