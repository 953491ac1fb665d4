"""The CTL model checker, which computes the states of a graph that satisfy a formula.

Each operator takes one worklist pass, linear in states plus transitions, and the results of
subformulas are cached. Paths are maximal: either infinite and fair, or ending where an entity may
rest (`Kripke.ends`).
"""

from array import array
from collections.abc import Sequence

from .ctl import Formula
from .fairness import FairnessConstraint, fair_components, states_of
from .kripke import Kripke, States, members

_FLIP = bytes([1, 0]) + bytes(254)


def complement(states: States) -> States:
    return states.translate(_FLIP)


def intersect_states(left: States, right: States) -> States:
    return _number_to_states(_number(left) & _number(right), len(left))


def union_states(left: States, right: States) -> States:
    return _number_to_states(_number(left) | _number(right), len(left))


def _number(states: States) -> int:
    return int.from_bytes(states, "little")


def _number_to_states(number: int, size: int) -> States:
    return bytearray(number.to_bytes(size, "little"))


class CtlChecker:
    """A CTL model checker for one graph, with optional strong fairness constraints."""

    def __init__(self, graph: Kripke, fair: Sequence[FairnessConstraint] = ()) -> None:
        self.graph = graph
        self.fair = tuple(fair)
        self._known: dict[Formula, States] = {}
        self._parts: dict[bytes, list[list[int]]] = {}

    def holds(self, formula: Formula, state: int | None = None) -> bool:
        """Return whether `formula` holds in `state`, by default the initial state."""
        return bool(self.states(formula)[self.graph.initial if state is None else state])

    def states(self, formula: Formula) -> States:
        """Return the states that satisfy `formula`. The caller must not modify the result."""
        known = self._known.get(formula)
        if known is None:
            known = self._known[formula] = self._decide(formula)
        return known

    def _decide(self, formula: Formula) -> States:
        op, args = formula.op, formula.args
        size = len(self.graph)
        if op in ("true", "false"):
            return bytearray(b"\x01" * size) if op == "true" else bytearray(size)
        if op == "atom":
            found = bytearray(size)
            for number in self.graph.named(formula.name):
                found[number] = 1
            return found
        if op == "!":
            return complement(self.states(args[0]))
        if op == "->":
            return union_states(complement(self.states(args[0])), self.states(args[1]))
        if op in ("&", "|"):
            found = self.states(args[0])
            for arg in args[1:]:
                found = (intersect_states if op == "&" else union_states)(found, self.states(arg))
            return found
        return self._temporal(op, args)

    def _temporal(self, op: str, args: tuple[Formula, ...]) -> States:
        if op == "EX":
            return self.before(self.states(args[0]))
        if op == "EF":
            return self.graph.backward(members(self.states(args[0])))
        if op == "EU":
            return self.graph.backward(members(self.states(args[1])), self.states(args[0]))
        if op == "EG":
            return self.always_within(self.states(args[0]))
        if op == "AX":
            return complement(self.before(complement(self.states(args[0]))))
        if op == "AG":
            return complement(self.graph.backward(members(complement(self.states(args[0])))))
        if op == "AF":
            return complement(self.always_within(complement(self.states(args[0]))))
        return self._on_all_paths_until(*args)

    def _on_all_paths_until(self, left: Formula, right: Formula) -> States:
        """Compute A[p U q]: no path avoids q forever, and none reaches ¬p∧¬q before q."""
        avoids = complement(self.states(right))
        broken = intersect_states(complement(self.states(left)), avoids)
        spoiled = self.graph.backward(members(broken), avoids)
        return complement(union_states(self.always_within(avoids), spoiled))

    def before(self, goal: States) -> States:
        """Return the states that have an edge into `goal`."""
        found = bytearray(len(self.graph))
        for state in members(goal):
            for source in self.graph.predecessors[state]:
                found[source] = 1
        return found

    def fair_parts(self, inside: States) -> list[list[int]]:
        """Return `fair_components`, cached because finding a counterexample needs them again."""
        key = bytes(inside)
        found = self._parts.get(key)
        if found is None:
            found = self._parts[key] = fair_components(self.graph, inside, self.fair)
        return found

    def always_within(self, inside: States) -> States:
        """Compute EG: the states from which some maximal fair path stays in `inside`."""
        graph = self.graph
        if self.fair:
            cores = states_of(len(graph), self.fair_parts(inside))
            starts = union_states(cores, intersect_states(inside, graph.ends))
            return graph.backward(members(starts), inside)
        found = bytearray(inside)
        left = array("l", [0]) * len(graph)  # remaining successors per state
        leaving, ends = [], graph.ends
        for state, targets in enumerate(graph.successors):
            if found[state]:
                for target in targets:
                    if inside[target]:
                        left[state] += 1
                if not left[state] and not ends[state]:
                    leaving.append(state)
        while leaving:
            gone = leaving.pop()
            found[gone] = 0
            for source in graph.predecessors[gone]:
                if found[source]:
                    left[source] -= 1
                    if not left[source] and not ends[source]:
                        leaving.append(source)
        return found


def vacuous(checker: CtlChecker, formula: Formula) -> Formula | None:
    """Return the antecedent of an implication in `formula` that no reachable state satisfies.

    Such an implication holds vacuously, whatever its consequent. Implications under a negation are
    ignored.
    """
    todo = [formula]
    while todo:
        top = todo.pop()
        if top.op == "!":
            continue
        if top.op == "->":
            reached = intersect_states(checker.states(top.args[0]), checker.graph.reachable)
            if 1 not in reached and top.args[0].op != "false":
                return top.args[0]
            todo.append(top.args[1])
        else:
            todo.extend(top.args)
    return None
