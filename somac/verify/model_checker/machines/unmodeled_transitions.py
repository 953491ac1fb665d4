"""State changes outside the graph that can violate a property that holds on it.

A guard that calls `transition` changes a state between its check and its write, and `forget`
returns an instance to the initial state. An affected property is inconclusive.
"""

from collections.abc import Iterator

from somart.core.base.lazy_dataclass import Frozen

from ....frontend import nodes as n
from ..logic.fairness import FairnessConstraint
from ..logic.kripke import Kripke
from ..logic.model_checker import CtlChecker
from .machine_owner import MachineOwner
from .properties import TemporalProperty
from .waiting_states import LIVENESS

WITNESSED = ("EF", "EG", "EX", "EU")  # One path proves these, so nothing can interfere.


class Interference(Frozen):
    """The interference with a machine: guards that may transition, and states that are reset."""

    guards: tuple[str, ...] = ()
    erased: bool = False
    """Whether the program calls `forget`."""
    expires: bool = False
    """Whether it is a workflow whose ended runs are deleted, so that ids can be used again."""

    def of(self, prop: TemporalProperty, checker: CtlChecker) -> str:
        """Return why a property that holds on the checker's graph is inconclusive, or ""."""
        if prop.kind in ("never", "always") or prop.to_formula.op in WITNESSED:
            return ""  # Neither a reset nor a guard makes new states reachable.
        if self.guards:
            return f"not proved: the guard of {self.guards[0]} may itself perform a transition"
        if self.erased and not (prop.kind == "after_never" and _survives_a_reset(prop, checker)):
            return "not proved: `forget` may return an instance to its initial state at any time"
        if self.expires and prop.kind not in LIVENESS and not _survives_a_reset(prop, checker):
            return "not proved: the id of a deleted run can start another"
        return ""


def interference_of(driver: MachineOwner, machine: n.Machine) -> Interference:
    """Return the interference with one machine of a program."""
    if workflow := driver.program.workflows_of(driver.cell).get(machine.name):
        return Interference(expires=driver.forgets or "forget" in workflow.handlers)
    return Interference(tuple(_transitioning_guards(driver, machine)), driver.forgets)


def _transitioning_guards(driver: MachineOwner, machine: n.Machine) -> Iterator[str]:
    for transition in machine.transitions:
        if transition.guard is not None and driver.running.may_transition(transition.guard):
            yield f"{transition.source} -> {transition.target}"


def _survives_a_reset(prop: TemporalProperty, checker: CtlChecker) -> bool:
    """Return whether a property still holds if one restart may reset to the initial state.

    The graph is doubled. Every state of the first copy has an edge to the second copy's initial
    state.
    """
    graph = checker.graph
    size = len(graph)
    before = [[*targets, size + graph.initial] for targets in graph.successors]
    after = [[size + target for target in targets] for targets in graph.successors]
    finals = [state for state in range(2 * size) if graph.ends[state % size]]
    twice = Kripke([*graph.names] * 2, before + after, graph.initial, finals)
    fair = [
        FairnessConstraint(frozenset((a + k, b + k) for a, b in found.edges for k in (0, size)))
        for found in checker.fair
    ]
    return CtlChecker(twice, fair).holds(prop.to_formula)
