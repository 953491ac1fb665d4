"""Finds the lemmas that are inductive together (Houdini), and those that a property needs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import cycle

from .execution import Obligation
from .limits import ATTEMPT_RESOURCES
from .queries import Fact, GroundQuery, Instance, Query, bits, mask_of
from .solver import Solver
from .steps import Step
from .tables import Table

Lemma = tuple[int, ...]
"""The indexes of one or two facts that never hold together."""
Duty = tuple[Step, Obligation]


class OutOfResources(Exception):
    """The solver has reached a limit while it checked `step`."""

    def __init__(self, step: Step) -> None:
        super().__init__(f"the solver reached its resource limit at `{step.name}`")


class Candidates:
    """The lemmas that no state has refuted so far, as bit masks over the facts."""

    def __init__(self, facts: Sequence[Fact]) -> None:
        self._pairable = mask_of(at for at, fact in enumerate(facts) if fact.pairable)
        self._apart = [self._pairable if fact.pairable else 0 for fact in facts]
        self.never = (1 << len(facts)) - 1

    @property
    def live(self) -> int:
        """The facts that are in a candidate, or can be in a later one."""
        return self.never | self._pairable

    def refute(self, true: int, concerned: int) -> None:
        """Drop the lemmas that have a `concerned` fact, and whose facts are all `true`."""
        self.never &= ~(true & concerned)
        for at in bits(true):
            self._apart[at] &= ~(true if concerned >> at & 1 else true & concerned)

    def lemmas(self) -> list[Lemma]:
        found: list[Lemma] = [(at,) for at in bits(self.never)]
        for at in bits(self._pairable & ~self.never):
            found += ((other, at) for other in bits(self._apart[at] & ~self.never & (1 << at) - 1))
        return found


def _having(lemmas: Iterable[Lemma], mask: int) -> list[Lemma]:
    """Return the lemmas that have a fact in the mask."""
    return [lemma for lemma in lemmas if mask >> lemma[0] & 1 or mask >> lemma[-1] & 1]


def _goals(lemmas: Iterable[Lemma], query: Query) -> list[Lemma]:
    return _having(_having(lemmas, query.changed), query.concerned)


def _broken(lemmas: Iterable[Lemma], names: Mapping[int, str]) -> str:
    """Return the formula that one of the lemmas does not hold."""
    partners: dict[int, list[str]] = {}
    for lemma in lemmas:
        partners.setdefault(lemma[-1], []).append(names[lemma[0]])
    cases = (f"(and {names[at]} (or {' '.join(some)}))" for at, some in partners.items())
    return f"(or false {' '.join(cases)})"


def _assumption(instances: Iterable[Instance], lemmas: Sequence[Lemma]) -> str:
    """Return the formula that the lemmas hold wherever they apply."""
    parts = []
    for one in instances:
        named = (lemma for lemma in lemmas if lemma[0] in one.names and lemma[-1] in one.names)
        if applying := _having(named, one.concerned):
            parts.append(f"(not (and {one.condition} {_broken(applying, one.names)}))")
    return f"(and true {' '.join(parts)})"


class Induction:
    """The obligations of a program for one list of facts."""

    def __init__(
        self,
        solver: Solver,
        duties: Iterable[Duty],
        facts: Sequence[Fact],
        tables: Mapping[str, Table],
    ) -> None:
        self._solver = solver
        queries = ((step, Query(one, facts, tables, step.body is not None)) for step, one in duties)
        self._queries = [(step, query) for step, query in queries if query.changed]
        self._checked: dict[Query, GroundQuery] = {}
        self._budget = solver.spent + ATTEMPT_RESOURCES
        self.candidates = Candidates(facts)

    def weaken(self, wanted: int, refuted: Callable[[int, Step, Query], None]) -> list[Lemma]:
        """Drop candidates until they are inductive, and return them.

        `refuted` is called for each `wanted` fact that can hold, while the solver has the
        counterexample. Once all can, the search ends without lemmas.
        """
        candidates, unchanged = self.candidates, 0
        for step, query in cycle(self._queries):
            unchanged += 1
            for true in self._counterexamples(step, query):
                for at in bits(true & query.concerned & candidates.never & wanted):
                    refuted(at, step, query)
                candidates.refute(true, query.concerned)
                unchanged = 0
                if not wanted & candidates.never:
                    return []
            if unchanged == len(self._queries):
                break
        return candidates.lemmas()

    def _counterexamples(self, step: Step, query: Query) -> Iterator[int]:
        """Yield the facts of states that break a candidate, until there is none."""
        lemmas = self.candidates.lemmas()
        goals = _goals(lemmas, query)
        if not goals:
            return
        ground = self._checked[query] = query.ground(self.candidates.live)
        names = ground.goal.names
        self._solver.load(ground.script, [_assumption(ground.assumed, lemmas)])
        while goals and self._is_satisfiable(step, _broken(goals, names)):
            values = zip(names, self._solver.values(list(names.values())), strict=True)
            yield mask_of(at for at, true in values if true)
            goals = _goals(self.candidates.lemmas(), query)

    def last_checked(self, query: Query) -> GroundQuery:
        return self._checked[query]

    def _is_satisfiable(self, step: Step, formula: str, assuming: Sequence[str] = ()) -> bool:
        outcome = self._solver.check(formula, assuming)
        if outcome == "unknown" or self._solver.spent > self._budget:
            raise OutOfResources(step)
        return outcome == "sat"

    def support(self, goal: Lemma, inductive: list[Lemma]) -> list[Lemma]:
        """Return a small inductive subset that includes `goal`, which comes first."""
        self._budget = self._solver.spent + ATTEMPT_RESOURCES
        needed, checked = [goal], 0
        while checked < len(needed) < len(inductive):
            fresh, checked = needed[checked:], len(needed)
            for step, query in self._queries:
                if goals := _goals(fresh, query):
                    needed += self._premises(step, self._checked[query], goals, needed, inductive)
        return needed

    def _premises(
        self,
        step: Step,
        ground: GroundQuery,
        goals: list[Lemma],
        known: list[Lemma],
        usable: list[Lemma],
    ) -> list[Lemma]:
        """Return further lemmas from which the goals of a query follow."""
        broken, assumed = _broken(goals, ground.goal.names), [_assumption(ground.assumed, known)]
        self._solver.load(ground.script, assumed)
        if not self._is_satisfiable(step, broken):
            return []
        others = {f"s{at}": lemma for at, lemma in enumerate(usable) if lemma not in known}
        assumed += (
            f"(=> {name} {_assumption(ground.assumed, [one])})" for name, one in others.items()
        )
        self._solver.load(ground.script, assumed, others)
        if self._is_satisfiable(step, broken, list(others)):
            raise AssertionError(f"the lemmas are not inductive for {step.name}")
        core = set(self._solver.core())
        return [lemma for name, lemma in others.items() if name in core]
