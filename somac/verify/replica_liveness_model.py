"""A lifecycle on two replicas that go on for ever, for properties of whole paths.

Here the number of transitions has no bound, the number of those under way has: a replica does not
acknowledge another one while a whole window of its own have not reached the other. What all have
heard and nobody shows is dropped, and stamps are told apart by their order only, so there are
finitely many states. A crash is a delay: what a replica has stored survives.

Assumed are that the network is fair (what it could deliver again and again it delivers, a link that
is cut heals again and again) and that somebody keeps calling, as on one node.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple, cast

from somart.protocols.conflict_resolution import (
    BEGINNING,
    HlcTimestamp,
    LwwRegister,
    deliverable,
    find_conflicting_key,
    latest,
    tick,
)

from .ctl import parse
from .kripke import Kripke
from .path_queries import ProductGraph
from .replica_model import Action
from .state_space import Trace, Unfolded, unfold

REPLICAS = 2
EVERYBODY = (1 << REPLICAS) - 1
# How many own transitions of a replica the other may not have heard of, and how many states a model
# with so wide a window may have: a tenth of a second each.
WINDOWS = ((2, 8_000), (1, 25_000))
WIDE_MAX = 1_000
"""States with the narrowest window: of lifecycles that have more, none is known that has not too
many with a wider one."""
CALLS_AND_CUTS = ("acknowledges", "proposes", "cut")


class LiveWrite(NamedTuple):
    """A transition that matters: some replica shows it, or has not heard of it."""

    node: int
    source: int
    target: int
    heard: int  # replicas, as bits
    seen: int  # under `causal`: the live transitions that its author had seen, as bits of places


class AbstractState(NamedTuple):
    """What is live, earliest stamp first; per replica the place of what it shows; whether the link
    is cut. Instead of states it has numbers: twice the place for the source of a transition, and
    one more for its target."""

    live: tuple[LiveWrite, ...]
    shown: tuple[int, ...]
    cut: bool


Merged = tuple[int, tuple[int, ...]]
"""A state under `eventual` or `causal`: the number of its form, and the states behind the numbers
in it."""


class _UnboundedModel(ABC):
    """What both models share: a graph, a window, and what is shown."""

    replicas = REPLICAS

    def __init__(self, graph: Kripke, window: int) -> None:
        self.graph = graph
        self.window = window

    @abstractmethod
    def shows(self, now: Any, at: int) -> int:
        """The state that a replica shows."""

    @abstractmethod
    def replica_positions(self, now: Any) -> tuple[int, ...]:
        """Where each replica stands among the transitions, whatever states these lead to."""

    def view(self, now: Any) -> list[str]:
        """What each replica shows."""
        return [self.graph.names[self.shows(now, at)] for at in range(REPLICAS)]


class AbstractStep(NamedTuple):
    """A step of a form: what happens at which replica, the numbers of the states concerned, the
    next form, and for each of its numbers the one that it was."""

    kind: str
    at: int
    states: tuple[int, ...]
    form: int
    was: tuple[int, ...]


class UnboundedMergeModel(_UnboundedModel):
    """Replicas that acknowledge alone; the latest transition wins.

    What they do depends on the form alone, so each form is looked at once.
    """

    def __init__(self, graph: Kripke, window: int, causal: bool) -> None:
        super().__init__(graph, window)
        self.causal = causal
        self.forms: list[AbstractState] = []
        self._numbers: dict[AbstractState, int] = {}
        self._moves: dict[int, list[tuple[AbstractStep, ...]]] = {}

    def initial(self) -> Iterator[Merged]:
        start = self.graph.initial
        yield self._number(
            AbstractState((LiveWrite(-1, 1, 1, EVERYBODY, 0),), (0,) * REPLICAS, False)
        ), (start,) * 2

    def _number(self, form: AbstractState) -> int:
        found = self._numbers.setdefault(form, len(self.forms))
        if found == len(self.forms):
            self.forms.append(form)
        return found

    def shows(self, now: Merged, at: int) -> int:
        """The state that a replica shows."""
        form, states = now
        return states[2 * self.forms[form].shown[at] + 1]

    def replica_positions(self, now: Merged) -> tuple[int, ...]:
        """The places of what each replica shows."""
        return self.forms[now[0]].shown

    def settled(self, now: Merged) -> bool:
        """Whether nothing is under way."""
        return all(write.heard == EVERYBODY for write in self.forms[now[0]].live)

    def steps(self, now: Merged) -> Iterator[tuple[Action, Merged]]:
        form, states = now
        moves = self._moves.get(form)
        if moves is None:
            moves = self._moves[form] = list(self._enabled_steps(self.forms[form]))
        state_of = states.__getitem__
        for choices in moves:
            kind, at, about, following, was = choices[0]
            if kind != "acknowledges":
                action: Action = (kind, at, *map(state_of, about))
                yield action, (following, tuple(map(state_of, was)))
                continue
            source = states[about[0]]
            for target in self.graph.successors[source]:
                known = (*states, target).__getitem__
                for move in choices:  # with each reading of the clock
                    yield (kind, at, source, target), (move.form, tuple(map(known, move.was)))

    def _enabled_steps(self, now: AbstractState) -> Iterator[tuple[AbstractStep, ...]]:
        """What may happen next, in groups that differ by the clock alone."""
        if now.cut or any(write.heard != EVERYBODY for write in now.live):
            yield (
                self._make_step(
                    "heals" if now.cut else "cut", 0, (), now._replace(cut=not now.cut)
                ),
            )
        for at in range(REPLICAS):
            own = sum(w.node == at and w.heard != EVERYBODY for w in now.live)
            if own < self.window:
                yield tuple(self._writes(now, at))
            if not now.cut:
                yield from ((move,) for move in self._deliveries(now, at))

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
        place = now.shown[at]
        mine = now.live[place]
        known = sum(1 << k for k, write in enumerate(now.live) if write.heard >> at & 1)
        ahead, new = 2 * len(now.live), 2 * len(now.live)
        for clock in (0, ahead) if place + 1 < len(now.live) else (0,):
            stamp = tick(_stamp(place, mine), clock, str(at))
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
        known = sum(1 << k for k, write in enumerate(now.live) if write.heard >> at & 1)
        for place, write in enumerate(now.live):
            if write.heard >> at & 1 or (
                self.causal and not self._is_deliverable(now, known, write)
            ):
                continue
            kept = latest(
                LwwRegister(mine, _stamp(mine, now.live[mine])),
                LwwRegister(place, _stamp(place, write)),
            ).value
            live = list(now.live)
            live[place] = write._replace(heard=write.heard | 1 << at)
            shown = list(now.shown)
            shown[at] = kept
            yield self._make_step(
                "hears", at, (write.source, write.target), _normalize(live, shown, now.cut)
            )

    def _is_deliverable(self, now: AbstractState, known: int, write: LiveWrite) -> bool:
        """Whether causal delivery lets a transition through. What is no longer live has been
        delivered everywhere, and counts on neither side."""
        return deliverable(_counts(now.live, known), str(write.node), _counts(now.live, write.seen))


def _stamp(place: int, write: LiveWrite) -> HlcTimestamp:
    """A stamp in the order of the places, with room in between."""
    return (
        BEGINNING if write.node < 0 and not place else HlcTimestamp(2 * place, 0, str(write.node))
    )


def _counts(live: Sequence[LiveWrite], which: int) -> dict[str, int]:
    found: dict[str, int] = {}
    for place, write in enumerate(live):
        if which >> place & 1 and write.node >= 0:
            found[str(write.node)] = found.get(str(write.node), 0) + 1
    return found


def _shifted(bits: int, at: int) -> int:
    """Bits of places after one has been put in at a place."""
    low = bits & ((1 << at) - 1)
    return low | (bits & ~((1 << at) - 1)) << 1


def _without(bits: int, at: int) -> int:
    """Bits of places after one has been taken out."""
    low = bits & ((1 << at) - 1)
    return low | bits >> (at + 1) << at


def _normalize(live: list[LiveWrite], shown: list[int], cut: bool) -> AbstractState:
    """Drops what all have heard and nobody shows; nobody asks where the rest was seen."""
    for place in range(len(live) - 1, -1, -1):
        if live[place].heard == EVERYBODY and place not in shown:
            del live[place]
            live = [w._replace(seen=_without(w.seen, place)) for w in live]
            shown = [k - (k > place) for k in shown]
    kept = (
        w._replace(node=-1, source=w.target, seen=0) if w.heard == EVERYBODY else w for w in live
    )
    return AbstractState(tuple(kept), tuple(shown), cut)


class PendingProposal(NamedTuple):
    """A transition on its way to the log, decided on an entry of the tail. Of one that was decided
    on an older entry (-1) it does not matter which it is."""

    node: int
    source: int
    target: int
    revision: int


class LogState(NamedTuple):
    """A state under `strong`: the states after the entries of the log that some replica has not
    applied, the one before them first; how many of them each has applied; what is on its way, one
    of each replica at most; whether the link is cut."""

    tail: tuple[int, ...]
    applied: tuple[int, ...]
    underway: tuple[PendingProposal, ...]
    cut: bool


class UnboundedLogModel(_UnboundedModel):
    """Replicas that send each transition through one log, and learn what took effect."""

    def initial(self) -> Iterator[LogState]:
        yield LogState((self.graph.initial,), (0,) * REPLICAS, (), False)

    def shows(self, now: LogState, at: int) -> int:
        """The state that a replica shows."""
        return now.tail[now.applied[at]]

    def replica_positions(self, now: LogState) -> tuple[int, ...]:
        """How much of the log each replica has applied."""
        return now.applied

    def settled(self, now: LogState) -> bool:
        """Whether nothing is under way."""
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
    """The model of two replicas under some consistency."""
    if consistency == "strong":
        return UnboundedLogModel(graph, window)
    return UnboundedMergeModel(graph, window, consistency == "causal")


def unbounded_model(graph: Kripke, consistency: str) -> tuple[Endless, Unfolded[Any]] | None:
    """The model of two replicas and its graph, with as wide a window as it takes; None if even the
    narrowest has too many states."""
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
    """Whether replicas come to show the same once calls and cuts have ceased, whatever lifecycle
    they have.

    It is enough that they show the same transition, or as much of the log, at last. That does not
    depend on states, so a lifecycle of one state has all there is.
    """
    model = model_of(Kripke(["any"], [[0]]), consistency, WINDOWS[0][0])
    unfolded: Unfolded[Any] = unfold(model.initial(), cast(Any, model.steps))
    agree = bytearray(len(set(model.replica_positions(state))) == 1 for state in unfolded.states)
    return _divergent_trace(unfolded, agree) is None


def find_divergence(
    model: Endless, unfolded: Unfolded[Any]
) -> tuple[Trace[Any], int | None] | None:
    """Why replicas may go on differing after calls and cuts have ceased, wherever they were by
    then; None if they come to show the same, in whichever order the last steps are taken."""
    agree = bytearray(len(set(model.view(state))) == 1 for state in unfolded.states)
    return _divergent_trace(unfolded, agree)


def _divergent_trace(
    unfolded: Unfolded[Any], agree: bytearray
) -> tuple[Trace[Any], int | None] | None:
    calm = ProductGraph(
        unfolded, {"agree": agree}, kept=lambda action: action[0] not in CALLS_AND_CUTS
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
    """The graph with its fairness, labelled with the states that the first replica shows: the other
    is like it. `fair` are the user's constraints: arrows of which one is taken at last if they are
    possible again and again, on a replica that decides alone, or else at the end of the log."""
    graph = model.graph
    arrows = [frozenset(edges) for edges in fair]

    def constraints(action: Action) -> Iterator[Hashable]:
        kind, at, *arrow = action
        if kind in ("acknowledges", "proposes"):
            yield "somebody calls"
        elif kind != "cut":
            yield action
        if kind in (
            "acknowledges",
            "takes",
        ):  # alone, each replica is fair; through the log, all are
            who = at if kind == "acknowledges" else "the log"
            yield from ((who, k) for k, edges in enumerate(arrows) if tuple(arrow) in edges)

    def offers(state: Any) -> Iterator[Hashable]:
        if isinstance(state, LogState):
            for k, edges in enumerate(arrows):
                if any(source == state.tail[-1] for source, _ in edges):
                    yield "the log", k

    def rests(state: Any) -> bool:
        return model.settled(state) and bool(graph.ends[model.shows(state, 0)])

    shown = [model.shows(state, 0) for state in unfolded.states]
    labels = {name: bytearray(map(number.__eq__, shown)) for number, name in enumerate(graph.names)}
    return ProductGraph(unfolded, labels, constraints, rests, offers)
