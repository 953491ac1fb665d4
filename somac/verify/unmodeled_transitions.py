"""What can break a property that holds on the graph: steps that no graph of a lifecycle has.

A restart forgets the states of a program that stores nothing, and a guard that moves instances does
so between the look at the state and the write. Such a property is not refuted, and not proved.
"""

from __future__ import annotations

from collections.abc import Iterator

from ..check.volatile_state_machines import volatile_machines
from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.lazy_dataclass import Frozen
from .fairness import FairnessConstraint
from .kripke import Kripke
from .machine_owner import MachineOwner
from .model_checker import CtlChecker
from .properties import TemporalProperty

WITNESSED = ("EF", "EG", "EX", "EU")  # formulas that one path shows, with which nothing interferes
RESTART = "holds until the process ends: a restart forgets all states"


class Interference(Frozen):
    """What interferes with a machine: whether a restart forgets its states, and the guards that may
    move instances."""

    machine: n.Machine
    forgotten: bool = False
    guards: tuple[str, ...] = ()

    def of(self, demand: TemporalProperty, checker: CtlChecker) -> str:
        """Why a property that holds on the graph of a checker is no proof; empty if it is one."""
        if demand.kind in ("never", "always") or demand.to_formula.op in WITNESSED:
            return ""  # neither a restart nor a guard leads to new states
        if self.guards:
            return f"not proved: the guard of {self.guards[0]} may move an instance itself"
        if self.forgotten and not _survives_a_restart(demand, checker):
            return RESTART
        return ""

    def remark(self) -> Diagnostic:
        """What to tell once when a restart is what breaks a property."""
        return Diagnostic(
            "W283",
            Severity.WARNING,
            f"the states of '{self.machine.name}' are gone at a restart: no slot is [persistent]",
            self.machine.span,
            hint="one [persistent] slot anywhere in the program keeps them",
        )


def interference_of(driver: MachineOwner, machine: n.Machine) -> Interference:
    """What interferes with a machine of a program."""
    forgotten = any(found is machine for _, found in volatile_machines(driver.program))
    return Interference(machine, forgotten, tuple(_transitioning_guards(driver, machine)))


def _transitioning_guards(driver: MachineOwner, machine: n.Machine) -> Iterator[str]:
    for arrow in machine.transitions:
        if arrow.guard is not None and driver.running.may_transition(arrow.guard):
            yield f"{arrow.source} -> {arrow.target}"


def _survives_a_restart(demand: TemporalProperty, checker: CtlChecker) -> bool:
    """Whether a property still holds when instances may find themselves in the initial state, once.

    The graph is there twice: before the restart, from where it can happen in any state, and after.
    """
    graph = checker.graph
    size = len(graph)
    before = [[*targets, size + graph.initial] for targets in graph.successors]
    after = [[size + target for target in targets] for targets in graph.successors]
    rests = [state for state in range(2 * size) if graph.ends[state % size]]
    twice = Kripke([*graph.names] * 2, before + after, graph.initial, rests)
    fair = [
        FairnessConstraint(frozenset((a + k, b + k) for a, b in found.edges for k in (0, size)))
        for found in checker.fair
    ]
    return CtlChecker(twice, fair).holds(demand.to_formula)
