"""Which graph of a lifecycle is judged: the steps that handlers take.

A drawn arrow that no handler takes leads nobody on, and nobody astray. So properties, deadlocks,
liveness, fairness and replicas are all judged on what `effective_machine` gives. Where a target is
computed, or nothing moves the machine, the drawing is all there is to judge;
`EffectiveMachine.reason` says so.

A handler may take a step only right after another one: `fail` brings a job to `failed` and, while
it has tries left, back to `queued`. A job that was left in `failed` has no such way on. Where that
matters, the graph has the state twice: as one to stay in, and as one that a run passes through.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from ..frontend.diagnostics import Diagnostic
from .job_liveness import JobProgress
from .kripke import Kripke, members
from .machine_owner import MachineOwner
from .state_graph import MachineGraph
from .trace_steps import edges_taken
from .transition_calls import THE_ARROW, TransitionCall


@dataclass(eq=False, repr=False)
class EffectiveMachine:
    """A lifecycle as it is drawn, and as it is judged. `reason` says why these are the same; it is
    empty when the judged one has the steps of handlers only. `moved` says whether anything moves
    instances at all. `graph` is the judged one with the states that runs pass through; the states
    of the lifecycle come first in it. In `stays` an instance is left for good, since no stored call
    leads it on; `remarks` say why (`awaited`)."""

    drawn: MachineGraph
    judged: MachineGraph
    graph: Kripke
    reason: str = ""
    moved: bool = True
    stays: frozenset[int] = frozenset()
    remarks: tuple[Diagnostic, ...] = ()

    @cached_property
    def ends(self) -> list[int]:
        """Where a life may end: in final states, or (without `final`) in those that nothing leaves
        and no arrow of their own was drawn from. `* -> x` is short for "whatever is unfinished"."""
        if self.drawn.final is not None:
            index = self.judged.graph.index
            return [index[name] for name in self.drawn.final if name in index]
        left = self._states_with_edges | self.stays
        return [state for state in self._sinks if state not in left]

    @cached_property
    def stuck_states(self) -> list[str]:
        """The states that instances come to and nobody leads them on from, although they may not
        rest there; sorted."""
        ends, reachable = set(self.ends), self.graph.reachable
        stuck = [s for s in self._sinks if reachable[s] and s not in ends]
        return sorted(self.graph.names[state] for state in stuck)

    @cached_property
    def nonterminating_states(self) -> list[int]:
        """The states that instances come to and from which no life can end."""
        able = self.graph.backward(self.ends)
        return [state for state in members(self.graph.reachable) if not able[state]]

    @cached_property
    def _sinks(self) -> list[int]:
        return [state for state, targets in enumerate(self.graph.successors) if not targets]

    @cached_property
    def _states_with_edges(self) -> set[int]:
        return {edge.source for edge in self.drawn.edges if edge.arrow.source != "*"}


def effective_machine(driver: MachineOwner, life: MachineGraph) -> EffectiveMachine:
    """What handlers, timers, effects and guards that can run make of a drawn lifecycle."""
    moves = [move for _, found in driver.reachable_transitions_of(life.name) for move in found]
    if not moves:
        idle = driver.transitions_of(life.name)  # by private handlers that nobody calls
        reason = "no handler that ever runs moves it" if idle else "no handler moves it"
        return EffectiveMachine(life, life, life.graph, reason, moved=False)
    computed = next((move for move in moves if move.target is None), None)
    if computed is not None:
        reason = f"`{computed.body.name}` computes a target"
        return EffectiveMachine(life, life, life.graph, reason)
    moves = _feasible_transitions(moves, life)
    judged = MachineGraph(
        life.machine, life.final, {e for m in moves for e in edges_taken(m, life)}
    )
    awaited = JobProgress(driver.program, driver.running, judged, moves)
    graph, stays = awaited.graph_with_stuck_states(_RunGraphBuilder(judged, moves).graph())
    return EffectiveMachine(life, judged, graph, stays=stays, remarks=tuple(awaited.remarks))


def _feasible_transitions(moves: list[TransitionCall], life: MachineGraph) -> list[TransitionCall]:
    """The moves without those that only follow calls which always fail."""
    while True:
        works = {(id(m.body.root), m.number) for m in moves if edges_taken(m, life)}
        kept = [
            move
            for move in moves
            if not move.follows
            or THE_ARROW in move.follows
            or any((id(move.body.root), number) in works for number in move.follows)
        ]
        if len(kept) == len(moves):
            return moves
        moves = kept


class _RunGraphBuilder:
    """Makes the graph of what runs do, one call of `transition` after the other."""

    def __init__(self, life: MachineGraph, moves: Sequence[TransitionCall]) -> None:
        self.life = life
        self.moves = moves
        self.followers: dict[int, list[TransitionCall]] = (
            {}
        )  # by the identity of a call, or of an effect
        self.last: set[int] = set()  # those among them that nothing follows in some runs
        calls = {(id(move.body.root), move.number): id(move) for move in moves}
        for move in moves:
            block = id(move.body.root)
            for number in move.follows:
                key = block if number == THE_ARROW else calls.get((block, number))
                if key is None:
                    continue  # that call always fails
                self.followers.setdefault(key, []).append(move)
                if number in move.last:
                    self.last.add(key)
        self.states = list(range(len(life.names)))  # which state of the lifecycle each node is
        self.successors: list[list[int]] = [[] for _ in life.names]
        self.passed: dict[tuple[int, int], int] = {}  # nodes that runs pass through

    def graph(self) -> Kripke:
        """The lifecycle's own graph when every way on is there for those that stay, too."""
        life = self.life
        self.twofold = self._split_states() if self.followers else set()
        if not self.twofold:
            return life.graph
        for move in self.moves:
            for source, target in edges_taken(move, life):
                if not move.follows or source not in self.twofold:
                    self.step(source, target, source, move)
        self.undo()
        for state in life.loops:
            if self.successors[state] == [state]:  # there an instance rests
                self.successors[state] = []
        for node, targets in enumerate(self.successors):  # searches try them as they are drawn
            drawn = {state: at for at, state in enumerate(life.graph.successors[self.states[node]])}
            targets.sort(key=lambda target: drawn.get(self.states[target], -1))
        rests = [life.graph.index[name] for name in life.final or () if name in life.graph.index]
        names = [life.names[state] for state in self.states]
        return Kripke(names, self.successors, life.graph.initial, rests)

    def _split_states(self) -> set[int]:
        """The states in which an instance can stay, and which runs leave by ways of their own; and
        those where runs come to nothing, since no arrow leads on as they want."""
        free = {e for move in self.moves if not move.follows for e in edges_taken(move, self.life)}
        tied = {e for move in self.moves if move.follows for e in edges_taken(move, self.life)}
        staying, vain = set(), set()
        for move in self.moves:
            for source, target in edges_taken(move, self.life):
                sure = [
                    found
                    for key, found in self.after(move, source, target)
                    if found and key not in self.last
                ]
                if not sure:
                    staying.add(target)
                elif not any(self.leave(target, found) for found in sure):
                    vain.add(target)
        return staying & {source for source, _ in tied - free} | vain

    def leave(self, state: int, moves: Iterable[TransitionCall]) -> bool:
        """Whether some arrow leads from a state to where some moves want to go."""
        return any(state == edge[0] for move in moves for edge in edges_taken(move, self.life))

    def after(
        self, move: TransitionCall, source: int, target: int
    ) -> Iterator[tuple[int, list[TransitionCall]]]:
        """What follows a step: in the handler that takes it, and in the effect of its arrow."""
        yield id(move), self.followers.get(id(move), [])
        arrow = self.life.arrows.get((source, target))
        if arrow is not None and arrow.effect is not None:
            yield id(arrow.effect), self.followers.get(id(arrow.effect), [])

    def step(self, source: int, target: int, node: int, move: TransitionCall) -> None:
        """A call takes an instance from a state, which is at a node, to another state."""
        stays = True
        if target in self.twofold:
            for key, followers in self.after(move, source, target):
                if followers:
                    stays = stays and key in self.last
                    self.successors[node].append(self.passing(key, target, followers))
        if stays:
            self.successors[node].append(target)

    def passing(self, key: int, state: int, followers: Iterable[TransitionCall]) -> int:
        """The node of a state that a run passes through after a call, with its ways on."""
        node = self.passed.get((key, state))
        if node is None:
            node = self.passed[key, state] = len(self.states)
            self.states.append(state)
            self.successors.append([])
            for move in followers:
                for source, target in edges_taken(move, self.life):
                    if source == state:
                        self.step(source, target, node, move)
        return node

    def undo(self) -> None:
        """Takes out the steps of runs that always fail further on: these change nothing."""
        while True:
            failing = {node for node in self.passed.values() if not self.successors[node]}
            if not any(not failing.isdisjoint(targets) for targets in self.successors):
                return
            self.successors = [[t for t in ts if t not in failing] for ts in self.successors]
