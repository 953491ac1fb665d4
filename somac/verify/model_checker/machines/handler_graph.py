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

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from ..logic.kripke import Kripke, members
from .machine_owner import MachineOwner
from .state_graph import MachineGraph
from .trace_steps import edges_taken
from .transition_calls import THE_TRANSITION, TransitionCall


@dataclass(eq=False, repr=False)
class EffectiveMachine:
    """A state machine as declared (`declared`) and as checked (`checked`).

    `reason` says why the two are the same. It is empty if `checked` has only the transitions that
    handlers take. `moved` says whether anything drives the machine at all. `graph` is `checked`
    plus the transient states, which come after the machine's own.
    """

    owner: MachineOwner
    declared: MachineGraph
    checked: MachineGraph
    graph: Kripke
    reason: str = ""
    moved: bool = True

    @cached_property
    def is_automatic(self) -> bool:
        """Whether a state timeout or a job may make one of its transitions."""
        calls = self.owner.reachable_transitions_of(self.declared.name)
        return any(self.owner.running.is_automatic(sites[0].body.root) for _, sites in calls)

    @cached_property
    def ends(self) -> list[int]:
        """The states in which a path may end.

        These are the `final` states or, without `final`, the sinks that have no declared transition
        of their own. `* -> x` does not count, because it stands for "any unfinished state".
        """
        if self.declared.final is not None:
            index = self.checked.graph.index
            return [index[name] for name in self.declared.final if name in index]
        return [state for state in self._sinks if state not in self._states_with_edges]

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
        return {edge.source for edge in self.declared.edges if edge.transition.source != "*"}


def effective_machine(driver: MachineOwner, fsm: MachineGraph) -> EffectiveMachine:
    """Restrict a machine to the transitions of reachable handlers, timers, effects and guards."""
    sites = [*found for _, found in driver.reachable_transitions_of(fsm.name)]
    if not sites:
        idle = driver.transitions_of(fsm.name)  # Those of private handlers that are never called.
        reason = (
            "no reachable handler performs its transitions"
            if idle
            else "no handler performs its transitions"
        )
        return EffectiveMachine(driver, fsm, fsm, fsm.graph, reason, moved=False)
    computed = next((site for site in sites if site.target is None), None)
    if computed is not None:
        reason = f"`{computed.body.name}` computes its target state"
        return EffectiveMachine(driver, fsm, fsm, fsm.graph, reason)
    sites = _feasible_transitions(sites, fsm)
    checked = MachineGraph(fsm.machine, fsm.final, {*edges_taken(m, fsm) for m in sites})
    return EffectiveMachine(driver, fsm, checked, _RunGraphBuilder(checked, sites).graph())


def _feasible_transitions(sites: list[TransitionCall], fsm: MachineGraph) -> list[TransitionCall]:
    """Return `sites` without those that only follow calls that always fail."""
    while True:
        works = {(id(m.body.root), m.number) for m in sites if edges_taken(m, fsm)}
        retained = [
            site
            for site in sites
            if not site.follows
            or THE_TRANSITION in site.follows
            or any((id(site.body.root), number) in works for number in site.follows)
        ]
        if len(retained) == len(sites):
            return sites
        sites = retained


class _RunGraphBuilder:
    """Builder of the graph that accounts for consecutive `transition` calls in one run."""

    def __init__(self, fsm: MachineGraph, sites: Sequence[TransitionCall]) -> None:
        self.fsm = fsm
        self.sites = sites
        # Keyed by the id of a call or an effect.
        self.followers: dict[int, list[TransitionCall]] = {}
        self.last: set[int] = set()  # Keys of `followers` that nothing follows in some runs.
        calls = {(id(site.body.root), site.number): id(site) for site in sites}
        for site in sites:
            block = id(site.body.root)
            for number in site.follows:
                key = block if number == THE_TRANSITION else calls.get((block, number))
                if key is None:
                    continue  # That call always fails.
                self.followers.setdefault(key, []).append(site)
                if number in site.last:
                    self.last.add(key)
        self.states = list(range(len(fsm.names)))  # The machine state of each node.
        self.successors: list[list[int]] = [[] for _ in fsm.names]
        self.passed: dict[tuple[int, int], int] = {}  # The nodes of transient states.

    def graph(self) -> Kripke:
        """Return the graph. It is the machine's own if no state has to be split."""
        fsm = self.fsm
        self.twofold = self._split_states() if self.followers else set()
        if not self.twofold:
            return fsm.graph
        for site in self.sites:
            for source, target in edges_taken(site, fsm):
                if not site.follows or source not in self.twofold:
                    self.step(source, target, source, site)
        self.undo()
        for state in fsm.loops:
            if self.successors[state] == [state]:  # Only a self-loop, so an instance rests here.
                self.successors[state] = []
        for node, targets in enumerate(self.successors):  # Search in declaration order.
            declared = {
                state: at for at, state in enumerate(fsm.graph.successors[self.states[node]])
            }
            targets.sort(key=lambda target: declared.get(self.states[target], -1))
        finals = [fsm.graph.index[name] for name in fsm.final or () if name in fsm.graph.index]
        names = [fsm.names[state] for state in self.states]
        return Kripke(names, self.successors, fsm.graph.initial, finals)

    def _split_states(self) -> set[int]:
        """Return the states to split into a resting and a transient node.

        These are the states where an instance can rest but that have exits available only mid-run,
        and the states where a run fails because its next transition is not declared.
        """
        free = {*edges_taken(site, self.fsm) for site in self.sites if not site.follows}
        tied = {*edges_taken(site, self.fsm) for site in self.sites if site.follows}
        staying, vain = set(), set()
        for site in self.sites:
            for source, target in edges_taken(site, self.fsm):
                sure = [
                    found
                    for key, found in self.after(site, source, target)
                    if found and key not in self.last
                ]
                if not sure:
                    staying.add(target)
                elif not any(self.leave(target, found) for found in sure):
                    vain.add(target)
        return staying & {source for source, _ in tied - free} | vain

    def leave(self, state: int, sites: Iterable[TransitionCall]) -> bool:
        """Return whether one of `sites` can take a declared transition out of `state`."""
        return any(state == edge[0] for site in sites for edge in edges_taken(site, self.fsm))

    def after(
        self, site: TransitionCall, source: int, target: int
    ) -> Iterator[tuple[int, list[TransitionCall]]]:
        """Yield the calls that follow a transition, in its handler and in its effect."""
        yield id(site), self.followers.get(id(site), [])
        transition = self.fsm.transitions.get((source, target))
        if transition is not None and transition.effect is not None:
            yield id(transition.effect), self.followers.get(id(transition.effect), [])

    def step(self, source: int, target: int, node: int, site: TransitionCall) -> None:
        """Add the edges for `site` taking `source -> target`, starting at `node`."""
        stalled = True
        if target in self.twofold:
            for key, followers in self.after(site, source, target):
                if followers:
                    stalled = stalled and key in self.last
                    self.successors[node].append(self.passing(key, target, followers))
        if stalled:
            self.successors[node].append(target)

    def passing(self, key: int, state: int, followers: Iterable[TransitionCall]) -> int:
        """Return the transient node for `state` after the call `key`, creating it if needed."""
        node = self.passed.get((key, state))
        if node is None:
            node = self.passed[key, state] = len(self.states)
            self.states.append(state)
            self.successors.append([])
            for site in followers:
                for source, target in edges_taken(site, self.fsm):
                    if source == state:
                        self.step(source, target, node, site)
        return node

    def undo(self) -> None:
        """Remove the edges of runs that always fail later, because those runs are rolled back."""
        while True:
            failing = {node for node in self.passed.values() if not self.successors[node]}
            if not any(not failing.isdisjoint(targets) for targets in self.successors):
                return
            self.successors = [[t for t in ts if t not in failing] for ts in self.successors]
