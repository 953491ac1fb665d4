"""CTL queries over the state space of a transition system.

The system is unfolded into a graph. Propositions are sets of its states, and fairness applies to
named steps, as in "a message that is deliverable infinitely often is eventually delivered".
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Mapping

from .ctl import Formula
from .fairness import FairnessConstraint
from .kripke import Kripke, States
from .model_checker import CtlChecker
from .state_space import Action, Trace, Unfolded
from .witness_paths import Trace as Path
from .witness_paths import TraceFinder


class LabelledChecker(CtlChecker):
    """A checker whose atoms are labels for sets of states. An unknown label holds nowhere."""

    def __init__(
        self, graph: Kripke, fair: Iterable[FairnessConstraint], labels: Mapping[str, States]
    ) -> None:
        super().__init__(graph, tuple(fair))
        self.labels = labels

    def _decide(self, formula: Formula) -> States:
        if formula.op == "atom":
            return self.labels.get(formula.name) or bytearray(len(self.graph))
        return super()._decide(formula)


class ProductGraph[S: Hashable]:
    """The graph of an unfolded system, with labels, resting states and fairness.

    `fair` returns the names of the strong fairness constraints that an action belongs to. `offers`
    names the constraints that a state enables although none of their steps start there. `retained`
    filters the steps; the states stay the same.
    """

    def __init__(
        self,
        unfolded: Unfolded[S],
        labels: Mapping[str, States],
        fair: Callable[[Action], Iterable[Hashable]] = lambda action: (),
        finals: Callable[[S], object] | None = None,
        offers: Callable[[S], Iterable[Hashable]] | None = None,
        retained: Callable[[Action], bool] | None = None,
    ) -> None:
        self.unfolded = unfolded
        steps = unfolded.steps
        if retained is not None:
            steps = [[step for step in leaving if retained(step[0])] for leaving in steps]
        self.graph = Kripke(
            [""] * len(steps),
            [[to for _, to in leaving] for leaving in steps],
            finals=(
                () if finals is None else (n for n, s in enumerate(unfolded.states) if finals(s))
            ),
        )
        offered: dict[Hashable, set[int]] = {}
        for number, state in enumerate(unfolded.states if offers else ()):
            if offers:
                for name in offers(state):
                    offered.setdefault(name, set()).add(number)
        self.checker = LabelledChecker(self.graph, _constraints(steps, fair, offered), labels)

    def holds(self, formula: Formula) -> bool:
        """Return whether `formula` holds in every initial state."""
        return self.first_violating_state(formula) is None

    def first_violating_state(self, formula: Formula) -> int | None:
        """Return the first initial state that violates `formula`, if any."""
        states = self.checker.states(formula)
        at = states.find(0, 0, self.unfolded.initial)
        return at if at >= 0 else None

    def counter_example(self, formula: Formula, start: int) -> tuple[Trace[S], int | None]:
        """Return a counterexample from `start` and, for a lasso, the index of its loop."""
        path: Path = TraceFinder(self.checker).explain(Formula("!", (formula,)), start)
        return self.unfolded.trace(path.states), path.loop


def _constraints(
    steps: list[list[tuple[Action, int]]],
    fair: Callable[[Action], Iterable[Hashable]],
    offered: Mapping[Hashable, set[int]],
) -> list[FairnessConstraint]:
    edges: dict[Hashable, set[tuple[int, int]]] = {}
    # Actions are few, steps many.
    by_action: dict[Action, list[tuple[int, int]]] = defaultdict(list)
    for source, leaving in enumerate(steps):
        for action, target in leaving:
            by_action[action].append((source, target))
    for action, taken in by_action.items():
        for name in fair(action):
            edges.setdefault(name, set()).update(taken)
    return [
        FairnessConstraint(frozenset(found), frozenset(offered.get(name, ())))
        for name, found in edges.items()
    ]
