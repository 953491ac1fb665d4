"""Finds the lemmas that are inductive together (Houdini), and those that a property needs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from .execution import Obligation
from .limits import PROPERTY_RESOURCES
from .queries import Fact, Instance, Query, mask_of
from .solver import Solver
from .steps import Step
from .tables import Table

Lemma = tuple[int, ...]
"""The indexes of one or two facts that never hold together."""
Duty = tuple[Step, Obligation]


class OutOfResources(Exception):
    """The solver has reached a limit while it checked `step`."""

    def __init__(self, step: Step) -> None:
        super().__init__(step.name)
        self.step = step


class Candidates:
    """The lemmas that no state has refuted so far, as bit masks over the facts."""

    def __init__(self, facts: Sequence[Fact]) -> None:
        pairable = mask_of(at for at, fact in enumerate(facts) if fact.pairable)
        self.never = (1 << len(facts)) - 1
        self._apart = [pairable if fact.pairable else 0 for fact in facts]

    def refute(self, true: int, concerned: int) -> None:
        """Drop the lemmas that have a `concerned` fact, and whose facts are all `true`."""
        self.never &= ~(true & concerned)
        for at in _bits(true):
            self._apart[at] &= ~(true if concerned >> at & 1 else true & concerned)

    def lemmas(self) -> list[Lemma]:
        found: list[Lemma] = [(at,) for at in _bits(self.never)]
        for at, apart in enumerate(self._apart):
            if not self.never >> at & 1:
                found += ((other, at) for other in _bits(apart & ~self.never & ((1 << at) - 1)))
        return found


def _bits(mask: int) -> Iterator[int]:
    while mask:
        lowest = mask & -mask
        yield lowest.bit_length() - 1
        mask ^= lowest


def _having(lemmas: Iterable[Lemma], *masks: int) -> list[Lemma]:
    """Return the lemmas that have a fact in each of the masks."""
    found = list(lemmas)
    for mask in masks:
        found = [lemma for lemma in found if mask >> lemma[0] & 1 or mask >> lemma[-1] & 1]
    return found


def _broken(lemmas: Iterable[Lemma], names: Sequence[str]) -> str:
    """Return the formula that one of the lemmas does not hold."""
    partners: dict[int, list[str]] = {}
    for lemma in lemmas:
        partners.setdefault(lemma[-1], []).append(names[lemma[0]])
    cases = (f"(and {names[at]} (or {' '.join(some)}))" for at, some in partners.items())
    return f"(or false {' '.join(cases)})"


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
        self._facts = facts
        queries = ((step, Query(obligation, facts, tables)) for step, obligation in duties)
        self._queries = [(step, query) for step, query in queries if query.changed]
        self._budget = solver.spent + PROPERTY_RESOURCES

    def strongest(
        self, wanted: int, refuted: Callable[[int, Step, Query], None], exhaustive: bool
    ) -> list[Lemma]:
        """Return the largest inductive set of lemmas.

        `refuted` is called for each `wanted` fact that can hold, while the solver has the
        counterexample. Once all can, the result is empty unless the search is `exhaustive`.
        """
        candidates, unchanged = Candidates(self._facts), 0
        while unchanged < len(self._queries):
            for step, query in self._queries:
                unchanged += 1
                for true in self._counterexamples(step, query, candidates):
                    for at in _bits(true & query.concerned & candidates.never & wanted):
                        refuted(at, step, query)
                    candidates.refute(true, query.concerned)
                    unchanged = 0
                    if not (exhaustive or wanted & candidates.never):
                        return []
                if unchanged == len(self._queries):
                    break
        return candidates.lemmas()

    def _counterexamples(self, step: Step, query: Query, candidates: Candidates) -> Iterator[int]:
        """Yield the facts of states that break a candidate, until there is none."""
        lemmas = candidates.lemmas()
        goals = _having(lemmas, query.changed, query.concerned)
        if goals:
            query.prepare()
            assumed = (_assumption(instance, lemmas) for instance in query.instances)
            self._solver.load(query.script, (f"(assert {one})" for one in assumed))
        while goals and self._is_satisfiable(step, _broken(goals, query.goal)):
            yield mask_of(at for at, true in enumerate(self._solver.values(query.goal)) if true)
            goals = _having(candidates.lemmas(), query.changed, query.concerned)

    def _is_satisfiable(self, step: Step, formula: str, assuming: Sequence[str] = ()) -> bool:
        outcome = self._solver.check(formula, assuming)
        if outcome == "unknown" or self._solver.spent > self._budget:
            raise OutOfResources(step)
        return outcome == "sat"

    def support(self, goal: Lemma, inductive: list[Lemma]) -> list[Lemma]:
        """Return a small inductive subset that includes `goal`, which comes first."""
        self._budget = self._solver.spent + PROPERTY_RESOURCES
        needed, checked = [goal], 0
        while checked < len(needed) < len(inductive):
            fresh, checked = needed[checked:], len(needed)
            for step, query in self._queries:
                if goals := _having(fresh, query.changed, query.concerned):
                    needed += self._premises(step, query, goals, needed, inductive)
        return needed

    def _premises(
        self, step: Step, query: Query, goals: list[Lemma], known: list[Lemma], usable: list[Lemma]
    ) -> list[Lemma]:
        """Return further lemmas from which the goals of a query follow."""
        assumed = [f"(assert {_assumption(instance, known)})" for instance in query.instances]
        self._solver.load(query.script, assumed)
        if not self._is_satisfiable(step, _broken(goals, query.goal)):
            return []
        others = {f"s{at}": lemma for at, lemma in enumerate(usable) if lemma not in known}
        for name, lemma in others.items():
            holds = " ".join(_assumption(instance, [lemma]) for instance in query.instances)
            assumed.append(f"(declare-const {name} Bool)(assert (=> {name} (and true {holds})))")
        self._solver.load(query.script, assumed)
        if self._is_satisfiable(step, _broken(goals, query.goal), list(others)):
            raise AssertionError(f"the lemmas are not inductive for {step.name}")
        core = set(self._solver.core())
        return [lemma for name, lemma in others.items() if name in core]


def _assumption(instance: Instance, lemmas: Iterable[Lemma]) -> str:
    broken = _broken(_having(lemmas, instance.concerned), instance.facts)
    return f"(not (and {instance.condition} {broken}))"
