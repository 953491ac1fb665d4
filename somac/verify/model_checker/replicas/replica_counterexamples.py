"""Counterexamples of the replica checks, and their conversion to paths and events."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Protocol

from somart.core.base.lazy_dataclass import Frozen
from somart.core.protocols.conflict_resolution import tick

from ..logic.state_space import Trace
from ..machines.machine_owner import MachineOwner
from ..machines.state_graph import MachineGraph
from ..machines.trace_steps import StepResolver, TraceStep
from .replica_model import CLOCKS, MergeSystem, Merging

DOWN = "(down)"  # The state shown for a crashed replica.


class TraceableSystem(Protocol):
    """The interface that a counterexample needs from its transition system."""

    replicas: int

    def view(self, now: Any) -> Sequence[str]:
        """Return the state that each replica shows."""


class ReplicaCounterexample(Frozen):
    """A trace that ends in a violation.

    `text` describes the violation, and `violation` identifies it, as `("twice", "new", "paid")`
    does. `refutes` names the user's property that it violates, if any.
    """

    text: str
    violation: tuple[str, ...]
    refutes: str
    trace: Trace[Any]
    system: TraceableSystem
    fsm: MachineGraph
    driver: MachineOwner

    @property
    def shown(self) -> list[list[str]]:
        """The state that each replica shows, initially and after each event."""
        return [list(self.system.view(state)) for _, state in self.trace]

    @property
    def causal(self) -> bool:
        """Whether delivery is causal: a message waits for the writes that its sender had seen."""
        return isinstance(self.system, MergeSystem) and self.system.causal

    @property
    def path(self) -> tuple[str, ...]:
        """The entity's states from the start, as seen by the replica that the last event changes.

        It is empty if the last event changes only what a client has seen.
        """
        rows = self.shown
        changed = [
            at for at, states in enumerate(zip(*rows[-2:], strict=True)) if len({*states}) > 1
        ]
        if not changed:
            return ()
        states = [step.source for step in prefix_steps(self)]
        for row in rows:
            state = row[changed[0]]
            if state != DOWN and states[-1:] != [state]:
                states.append(state)
        return tuple(states)


class ReplicaEvent(Frozen):
    """One event of a counterexample. Replicas and acknowledged writes are numbered from 1.

    A replica that `acknowledges` takes `step` with its clock at `clock`. One that `hears` receives
    `write`.
    """

    kind: str
    replica: int
    step: TraceStep | None = None
    clock: int = 0
    write: int = 0


def prefix_steps(counterexample: ReplicaCounterexample) -> tuple[TraceStep, ...]:
    """Return the steps from the initial state to the agreed state where the trace begins."""
    graph = counterexample.fsm.graph
    agreed = graph.index[counterexample.shown[0][0]]
    path = graph.shortest_path(graph.initial, lambda state: state == agreed) or []
    return _steps(counterexample, path)


def events(counterexample: ReplicaCounterexample) -> list[ReplicaEvent]:
    """Return a counterexample's events, for replay on running programs.

    Raises ValueError for a trace of the replicated log, which replicas without a cluster lack.
    """
    if not isinstance(counterexample.system, MergeSystem):
        raise ValueError(
            "it depends on the cluster's Raft log, which standalone programs do not have"
        )
    found = []
    for (_, before), (action, after) in pairwise(counterexample.trace):
        kind, at, *_ = action
        if kind == "acknowledges":
            found.append(_acknowledged(counterexample, counterexample.system, before, after))
        elif kind == "hears":
            new = before[2][at] ^ after[2][at]
            write = new.bit_length() - 1 if new else after[1][at]
            found.append(ReplicaEvent("receives", at + 1, write=write))
        else:
            found.append(ReplicaEvent(kind, at + 1))
    return found


def _acknowledged(
    counterexample: ReplicaCounterexample, system: MergeSystem, before: Merging, after: Merging
) -> ReplicaEvent:
    write = system.table[after[0][-1]]
    mine = system.table[before[0][before[1][write.node]]]
    clock = next(c for c in CLOCKS if tick(mine.stamp, c, str(write.node + 1)) == write.stamp)
    (step,) = _steps(counterexample, [write.source, write.target])
    return ReplicaEvent("acknowledges", write.node + 1, step, clock)


def _steps(counterexample: ReplicaCounterexample, path: Sequence[int]) -> tuple[TraceStep, ...]:
    names = counterexample.fsm.names
    return StepResolver(counterexample.driver, counterexample.fsm).of(
        [(names[a], names[b]) for a, b in pairwise(path)]
    )
