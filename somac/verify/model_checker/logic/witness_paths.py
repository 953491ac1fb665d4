"""Construction of counterexamples and witnesses for CTL formulas.

A counterexample to a universal formula and a witness of an existential one are the same thing: a
path, or a lasso (a path that ends in a cycle). A path that must reach a state is a shortest one. A
path that must avoid a state forever takes the first edge that still allows that.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from .ctl import Formula, negation
from .fairness import fair_cycle, states_of
from .kripke import States
from .model_checker import CtlChecker, complement, intersect_states


class Trace(NamedTuple):
    """A sequence of states. With `loop`, an edge leads from the last back to `states[loop]`."""

    states: tuple[int, ...]
    loop: int | None = None

    def edges(self) -> Iterator[tuple[int, int]]:
        """Yield the trace's edges, including the one that closes a lasso."""
        yield from zip(self.states, self.states[1:], strict=False)
        if self.loop is not None:
            yield self.states[-1], self.states[self.loop]

    def after(self, path: list[int]) -> Trace:
        """Return this trace prefixed with `path`, which must end where the trace begins."""
        before = len(path) - 1
        loop = None if self.loop is None else self.loop + before
        return Trace((*path[:-1], *self.states), loop)


class TraceFinder:
    """Finder of counterexamples and witnesses for one checker."""

    def __init__(self, checker: CtlChecker) -> None:
        self.checker = checker
        self.graph = checker.graph

    def counter_example(self, formula: Formula) -> Trace:
        """Return a trace that shows why `formula` fails in the initial state."""
        return self.explain(negation(formula), self.graph.initial)

    def witness(self, formula: Formula) -> Trace:
        """Return a trace that shows why `formula` holds in the initial state."""
        return self.explain(formula, self.graph.initial)

    def explain(self, formula: Formula, start: int) -> Trace:
        """Return the most informative trace for `formula`, which must hold in `start`."""
        path = [start]
        pending = formula
        while True:
            pending = self._choose(_positive(pending), path[-1])
            op, args = pending.op, pending.args
            if op == "EG":
                return self.avoid(complement(self.checker.states(args[0])), path[-1]).after(path)
            if op not in ("EX", "EF", "EU"):
                return Trace(tuple(path))
            path, pending = self._extend(path, op, args)

    def _extend(
        self, path: list[int], op: str, args: tuple[Formula, ...]
    ) -> tuple[list[int], Formula]:
        goal = self.checker.states(args[-1])
        if op == "EX":
            following = next(s for s in self.graph.successors[path[-1]] if goal[s])
            return [*path, following], args[0]
        inside = self.checker.states(args[0]) if op == "EU" else None
        found = self.graph.shortest_path(path[-1], lambda state: goal[state], inside)
        if found is None:
            raise ValueError("there is no trace of a formula that does not hold")
        return path + found[1:], args[-1]

    def _choose(self, formula: Formula, state: int) -> Formula:
        """Return the operand that a trace shows best. An operand of `|` must hold in `state`."""
        while formula.op in ("&", "|"):
            parts = [_positive(arg) for arg in formula.args]
            if formula.op == "|":
                parts = [part for part in parts if self.checker.states(part)[state]]
            formula = max(parts, key=_weight)
        return formula

    def avoid(self, avoided: States, start: int) -> Trace:
        """Return a maximal fair path from `start` that avoids `avoided`. One must exist."""
        inside = complement(avoided)
        if self.checker.fair:
            return self._avoid_fairly(inside, start)
        possible = self.checker.always_within(inside)
        if not possible[start]:
            raise ValueError("every path visits an excluded state")
        path, seen, state = [start], bytearray(len(possible)), start
        while not self.graph.ends[state]:
            seen[state] = 1
            for following in self.graph.successors[state]:
                if possible[following]:
                    break
            state = following
            if seen[state]:
                return Trace(tuple(path), path.index(state))
            path.append(state)
        return Trace(tuple(path))

    def _avoid_fairly(self, inside: States, start: int) -> Trace:
        graph, fair = self.graph, self.checker.fair
        found = self.checker.fair_parts(inside)
        cores = states_of(len(graph), found)
        finals = intersect_states(inside, graph.ends)
        stem = graph.shortest_path(start, lambda s: cores[s] or finals[s], inside)
        if stem is None:
            raise ValueError("every fair path visits an excluded state")
        if finals[stem[-1]]:
            return Trace(tuple(stem))
        component = next(group for group in found if stem[-1] in group)
        component = [stem[-1], *(state for state in component if state != stem[-1])]
        cycle = fair_cycle(graph, component, fair)
        return Trace((*stem[:-1], *cycle), len(stem) - 1)


def _weight(formula: Formula) -> int:
    """Rank how much a trace can show of a formula: lassos, then paths, then single states."""
    if formula.op in ("&", "|"):
        return max(_weight(_positive(arg)) for arg in formula.args)
    return {"EG": 3, "EU": 2, "EF": 2, "EX": 2}.get(formula.op, 0)


_DUAL = {"EX": "AX", "EF": "AG", "EG": "AF", "AX": "EX", "AF": "EG", "AG": "EF"}


def _positive(formula: Formula) -> Formula:
    """Return an equivalent formula with a top-level `!` pushed inwards or `->` expanded."""
    if formula.op == "->":
        return Formula("|", (negation(formula.args[0]), formula.args[1]))
    if formula.op != "!":
        return formula
    inner = formula.args[0]
    op, args = inner.op, inner.args
    if op == "!":
        return _positive(args[0])
    if op == "->":
        return Formula("&", (args[0], negation(args[1])))
    if op in ("&", "|"):
        return Formula("|" if op == "&" else "&", tuple(map(negation, args)))
    if op in _DUAL:
        return Formula(_DUAL[op], (negation(args[0]),))
    if op == "AU":
        left, right = negation(args[0]), negation(args[1])
        escape = Formula("EU", (right, Formula("&", (left, right))))
        return Formula("|", (escape, Formula("EG", (right,))))
    return formula  # A state formula or a universal one has no trace.


def format_trace(trace: Trace, names: Sequence[str]) -> list[str]:
    """Return a trace's elements as printed: `a`, `b`, `a`, `... cycle back to 'a'`."""
    elements = [names[state] for state in trace.states]
    if trace.loop is not None:
        start = names[trace.states[trace.loop]]
        elements += [start, f"... cycle back to '{start}'"]
    return elements
