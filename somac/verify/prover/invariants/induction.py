"""Finds the lemmas that are inductive together (Houdini), and those that a property needs."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import cycle

from ..budget import OutOfBudget
from ..limits import SEARCH_RESOURCES, STATE_FACT_RESOURCES, STEP_RESOURCES
from ..memory_model.tables import Table
from ..smt.solver import Solver, SolverError
from ..symbolic.execution import Obligation
from ..symbolic.steps import Step
from .queries import Fact, GroundQuery, InductionQuery, Instance, bits, mask_of

Lemma = tuple[int, ...]
"""The indexes of one or two facts that never hold together."""
Duty = tuple[Step, Obligation]


class OutOfResources(Exception):
    """The solver has reached a limit while it checked `step`."""

    def __init__(self, step: Step) -> None:
        super().__init__(f"the solver reached its resource limit at `{step.name}`")


FAILURES = (OutOfResources, OutOfBudget, SolverError, RecursionError)
"""What ends an attempt without a result."""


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


def _goals(lemmas: Iterable[Lemma], query: InductionQuery) -> list[Lemma]:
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


def _concerning(duties: Iterable[Duty], facts: Sequence[Fact]) -> Iterator[Duty]:
    """Yield the obligations of the steps and loops that can change a fact which is not given."""
    unproved = [fact for fact in facts if not fact.is_given]
    tables = {*fact.tables for fact in unproved if not fact.loop}
    loops = {fact.loop for fact in unproved if fact.loop}
    for step, obligation in duties:
        if not step.is_transaction or obligation.goal.loop in loops or step.may_write(tables):
            yield step, obligation


class Induction:
    """The obligations of a program for one list of facts, of which the first is the goal."""

    def __init__(
        self,
        solver: Solver,
        duties: Iterable[Duty],
        facts: Sequence[Fact],
        tables: Mapping[str, Table],
        is_local: bool = False,
    ) -> None:
        self._solver, self._facts = solver, facts
        queries = (
            (step, InductionQuery(obligation, facts, tables, step.is_transaction, is_local))
            for step, obligation in _concerning(duties, facts)
        )
        self._steps = {query: step for step, query in queries if query.changed}
        self._checked: dict[InductionQuery, int] = {}  # the facts that occur in each
        self._spent: Counter[InductionQuery] = Counter()
        self._is_search = any(fact.rule is None and not (fact.home or fact.loop) for fact in facts)
        homes = (tables[fact.home].kind for fact in facts if fact.home and not fact.is_given)
        self._limit = max(STEP_RESOURCES, STATE_FACT_RESOURCES * list(homes).count("machine"))
        self._counted = solver.spent
        self.candidates = Candidates(facts)

    def proves(self, refuted: Callable[[Step, InductionQuery, GroundQuery], None]) -> bool:
        """Drop candidates until they are inductive, and return whether the goal is among them.

        If not, `refuted` is called while the solver has the counterexample.
        """
        for query in self._until_stable():
            if not self._filter(query, needs_goal=True):
                refuted(self._steps[query], query, query.ground)
                return False
        return True

    def survivors(self) -> list[Fact]:
        """Return the facts that never hold. A limit costs only those that its step may change.

        Raises OutOfBudget.
        """
        for query in self._until_stable():
            try:
                self._filter(query, needs_goal=False)
            except FAILURES:
                self.candidates.refute(query.changed, query.concerned)
        for query in self._steps:
            query.release()
        return [self._facts[at] for at in bits(self.candidates.never)]

    def _until_stable(self) -> Iterator[InductionQuery]:
        """Yield each query again and again, until no candidate that it assumes has been dropped."""
        assumed: dict[InductionQuery, list[Lemma]] = {}
        quiet, lemmas = 0, self.candidates.lemmas()
        for query in cycle(self._steps):
            dropped = set(assumed.get(query, ())).difference(lemmas)
            quiet += 1
            if query not in assumed or _having(dropped, self._checked.get(query, -1)):
                if not self._solver.budget.left:
                    raise OutOfBudget
                assumed[query] = lemmas
                yield query
                lemmas = self.candidates.lemmas()
                if lemmas != assumed[query]:
                    quiet = 0
            if quiet == len(self._steps):
                return

    def _filter(self, query: InductionQuery, needs_goal: bool) -> bool:
        """Drop the candidates that a step breaks. Return False at once if that is a needed goal."""
        if not _goals(self.candidates.lemmas(), query):
            return True
        query.restrict(self.candidates.live)
        budget = self._limit, self._spent[query], self._is_search and self._spent.total()

        def inputs() -> object:
            return query.digest, query.live, vars(self.candidates), budget, needs_goal

        result = self._solver.recall(inputs, lambda: self._counterexamples(query, needs_goal))
        self._charge(query)
        if result is None:
            return False
        self._checked[query], *states = result
        for true in states:  # which changes nothing unless they come from the cache
            self.candidates.refute(true, query.concerned)
        return True

    def _counterexamples(self, query: InductionQuery, needs_goal: bool) -> list[int] | None:
        """Do the work of `_filter`. Return the facts in the query, then those of each bad state."""
        lemmas, ground = self.candidates.lemmas(), query.ground
        goals, names, states = _goals(lemmas, query), ground.goal.names, []
        self._checked[query] = ground.facts  # even if a limit is reached
        self._solver.load(ground.script, [_assumption(ground.assumed, lemmas)])
        while goals and self._is_satisfiable(query, _broken(goals, names)):
            values = zip(names, self._solver.values(list(names.values())), strict=True)
            states.append(mask_of(at for at, true in values if true))
            self.candidates.refute(states[-1], query.concerned)
            if needs_goal and not self.candidates.never & 1:
                return None
            goals = _goals(self.candidates.lemmas(), query)
        return [ground.facts, *states]

    def _charge(self, query: InductionQuery) -> None:
        self._spent[query] += self._solver.spent - self._counted
        self._counted = self._solver.spent

    def _is_satisfiable(
        self, query: InductionQuery, formula: str, assuming: Sequence[str] = ()
    ) -> bool:
        try:
            outcome = self._solver.check(formula, assuming)
        finally:
            self._charge(query)
        is_exhausted = self._is_search and self._spent.total() > SEARCH_RESOURCES
        if outcome == "unknown" or self._spent[query] > self._limit or is_exhausted:
            raise OutOfResources(self._steps[query])
        return outcome == "sat"

    # --- What a proof needs -----------------------------------------------------------------------

    def support(self) -> list[Lemma]:
        """Return a small inductive subset of the candidates, with the goal first."""
        needed: list[Lemma] = [(0,)]
        checked, total = 0, len(self.candidates.lemmas())
        while checked < len(needed) < total:
            fresh, checked = needed[checked:], len(needed)
            needed = self._with_premises(fresh, needed)
        return needed

    def premises(self, fact: Fact, solver: Solver) -> list[Fact]:
        """Return survivors from which one of them follows in each step."""
        self._solver, self._counted = solver, solver.spent
        goal: list[Lemma] = [
            (at,) for at, one in enumerate(self._facts) if one.statement == fact.statement
        ]
        return [self._facts[at] for (at,) in self._with_premises(goal, goal)]

    def _with_premises(self, lemmas: list[Lemma], known: list[Lemma]) -> list[Lemma]:
        self._spent.clear()
        inductive, known = self.candidates.lemmas(), list(known)
        for query, facts in self._checked.items():
            others = [one for one in _having(inductive, facts) if one not in known]
            if not (others and (goals := _goals(lemmas, query))):
                continue
            try:
                if not self._solver.budget.left:
                    raise OutOfBudget
                known += self._needed(query, goals, known, others)
            except FAILURES:  # The proof stands, with more premises than it needs.
                known += others
        return known

    def _needed(
        self, query: InductionQuery, goals: list[Lemma], known: list[Lemma], others: list[Lemma]
    ) -> list[Lemma]:
        """Return those of the `others` that the goals need in a step, beside the `known`."""
        budget = self._limit, self._spent[query], self._is_search and self._spent.total()

        def inputs() -> object:
            return query.digest, query.live, goals, known, others, budget

        def positions() -> list[int]:
            flags = list(self._load(query.ground, known, others))
            core = self._core(query, _broken(goals, query.ground.goal.names), flags)
            return list(map(flags.index, core))

        needed = self._solver.recall(inputs, positions)
        self._charge(query)
        return [others[at] for at in needed]

    def _core(self, query: InductionQuery, broken: str, flags: list[str]) -> list[str]:
        """Return a minimal set of flags that refutes a formula. Stored data must satisfy each."""
        if not self._is_satisfiable(query, broken):
            return []
        if self._is_satisfiable(query, broken, flags):
            raise AssertionError(f"the lemmas are not inductive for {self._steps[query].name}")
        core = sorted(self._solver.core(), key=flags.index)
        for flag in core[::-1]:
            rest = [other for other in core if other != flag]
            if rest and self._solver.budget.left and not self._is_satisfiable(query, broken, rest):
                core = rest
        return core

    def _load(
        self, ground: GroundQuery, known: list[Lemma], others: list[Lemma]
    ) -> dict[str, Lemma]:
        """Assume the known lemmas, and each other one under a flag. Return those by their flags."""
        flags = {f"s{at}": lemma for at, lemma in enumerate(others)}
        guarded = (f"(=> {x} {_assumption(ground.assumed, [one])})" for x, one in flags.items())
        self._solver.load(ground.script, [_assumption(ground.assumed, known), *guarded], flags)
        return flags
