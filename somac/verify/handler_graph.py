"""The effective graph of a state machine: the transitions that handlers take.

A declared transition that no handler takes can neither satisfy nor violate a property. Properties,
deadlocks, liveness, fairness and replicas are therefore all checked on the result of
`effective_machine`. If a target is computed, or nothing drives the machine, the declared graph is
used instead, and `EffectiveMachine.reason` says why.

A handler may take a transition only directly after another: `fail` moves a job to `failed` and,
while it has attempts left, back to `queued`. A job that is left in `failed` cannot take that
transition. Where this matters, the graph has the state twice: as a resting state, and as a
transient state within a handler run.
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
    """A state machine as declared (`drawn`) and as checked (`judged`).

    `reason` says why the two are the same. It is empty if `judged` has only the transitions that
    handlers take. `moved` says whether anything drives the machine at all. `graph` is `judged` plus
    the transient states, which come after the machine's own. In the states `stays`, an instance is
    stuck because no job advances it; `remarks` say why (see `job_liveness`).
    """

    drawn: MachineGraph
    judged: MachineGraph
    graph: Kripke
    reason: str = ""
    moved: bool = True
    stays: frozenset[int] = frozenset()
    remarks: tuple[Diagnostic, ...] = ()

    @cached_property
    def ends(self) -> list[int]:
        """The states in which a path may end.

        These are the `final` states or, without `final`, the sinks that have no declared transition
        of their own. `* -> x` does not count, because it stands for "any unfinished state".
        """
        if self.drawn.final is not None:
            index = self.judged.graph.index
            return [index[name] for name in self.drawn.final if name in index]
        left = self._states_with_edges | self.stays
        return [state for state in self._sinks if state not in left]

    @cached_property
    def stuck_states(self) -> list[str]:
        """The sorted names of the reachable sinks in which an instance may not rest."""
        ends, reachable = set(self.ends), self.graph.reachable
        stuck = [s for s in self._sinks if reachable[s] and s not in ends]
        return sorted(self.graph.names[state] for state in stuck)

    @cached_property
    def nonterminating_states(self) -> list[int]:
        """The reachable states from which no end state can be reached."""
        able = self.graph.backward(self.ends)
        return [state for state in members(self.graph.reachable) if not able[state]]

    @cached_property
    def _sinks(self) -> list[int]:
        return [state for state, targets in enumerate(self.graph.successors) if not targets]

    @cached_property
    def _states_with_edges(self) -> set[int]:
        return {edge.source for edge in self.drawn.edges if edge.arrow.source != "*"}


def effective_machine(driver: MachineOwner, life: MachineGraph) -> EffectiveMachine:
    """Restrict a machine to the transitions of reachable handlers, timers, effects and guards."""
    moves = [move for _, found in driver.reachable_transitions_of(life.name) for move in found]
    if not moves:
        idle = driver.transitions_of(life.name)  # Those of private handlers that are never called.
        reason = (
            "no reachable handler performs its transitions"
            if idle
            else "no handler performs its transitions"
        )
        return EffectiveMachine(life, life, life.graph, reason, moved=False)
    computed = next((move for move in moves if move.target is None), None)
    if computed is not None:
        reason = f"`{computed.body.name}` computes its target state"
        return EffectiveMachine(life, life, life.graph, reason)
    moves = _feasible_transitions(moves, life)
    judged = MachineGraph(
        life.machine, life.final, {e for m in moves for e in edges_taken(m, life)}
    )
    awaited = JobProgress(driver.program, driver.running, judged, moves)
    graph, stays = awaited.graph_with_stuck_states(_RunGraphBuilder(judged, moves).graph())
    return EffectiveMachine(life, judged, graph, stays=stays, remarks=tuple(awaited.remarks))


def _feasible_transitions(moves: list[TransitionCall], life: MachineGraph) -> list[TransitionCall]:
    """Return `moves` without those that only follow calls that always fail."""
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
    """Builder of the graph that accounts for consecutive `transition` calls in one run."""

    def __init__(self, life: MachineGraph, moves: Sequence[TransitionCall]) -> None:
        self.life = life
        self.moves = moves
        # Keyed by the id of a call or an effect.
        self.followers: dict[int, list[TransitionCall]] = {}
        self.last: set[int] = set()  # Keys of `followers` that nothing follows in some runs.
        calls = {(id(move.body.root), move.number): id(move) for move in moves}
        for move in moves:
            block = id(move.body.root)
            for number in move.follows:
                key = block if number == THE_ARROW else calls.get((block, number))
                if key is None:
                    continue  # That call always fails.
                self.followers.setdefault(key, []).append(move)
                if number in move.last:
                    self.last.add(key)
        self.states = list(range(len(life.names)))  # The machine state of each node.
        self.successors: list[list[int]] = [[] for _ in life.names]
        self.passed: dict[tuple[int, int], int] = {}  # The nodes of transient states.

    def graph(self) -> Kripke:
        """Return the graph. It is the machine's own if no state has to be split."""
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
            if self.successors[state] == [state]:  # Only a self-loop, so an instance rests here.
                self.successors[state] = []
        for node, targets in enumerate(self.successors):  # Search in declaration order.
            drawn = {state: at for at, state in enumerate(life.graph.successors[self.states[node]])}
            targets.sort(key=lambda target: drawn.get(self.states[target], -1))
        rests = [life.graph.index[name] for name in life.final or () if name in life.graph.index]
        names = [life.names[state] for state in self.states]
        return Kripke(names, self.successors, life.graph.initial, rests)

    def _split_states(self) -> set[int]:
        """Return the states to split into a resting and a transient node.

        These are the states where an instance can rest but that have exits available only mid-run,
        and the states where a run fails because its next transition is not declared.
        """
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
        """Return whether one of `moves` can take a declared transition out of `state`."""
        return any(state == edge[0] for move in moves for edge in edges_taken(move, self.life))

    def after(
        self, move: TransitionCall, source: int, target: int
    ) -> Iterator[tuple[int, list[TransitionCall]]]:
        """Yield the calls that follow a transition, in its handler and in its effect."""
        yield id(move), self.followers.get(id(move), [])
        arrow = self.life.arrows.get((source, target))
        if arrow is not None and arrow.effect is not None:
            yield id(arrow.effect), self.followers.get(id(arrow.effect), [])

    def step(self, source: int, target: int, node: int, move: TransitionCall) -> None:
        """Add the edges for `move` taking `source -> target`, starting at `node`."""
        stays = True
        if target in self.twofold:
            for key, followers in self.after(move, source, target):
                if followers:
                    stays = stays and key in self.last
                    self.successors[node].append(self.passing(key, target, followers))
        if stays:
            self.successors[node].append(target)

    def passing(self, key: int, state: int, followers: Iterable[TransitionCall]) -> int:
        """Return the transient node for `state` after the call `key`, creating it if needed."""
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
        """Remove the edges of runs that always fail later, because those runs are rolled back."""
        while True:
            failing = {node for node in self.passed.values() if not self.successors[node]}
            if not any(not failing.isdisjoint(targets) for targets in self.successors):
                return
            self.successors = [[t for t in ts if t not in failing] for ts in self.successors]
