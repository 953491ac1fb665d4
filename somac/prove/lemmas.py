"""The facts about rows that are proved once, and that rules, policies and liveness all use."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from .context import Context
from .induction import Duty, Induction
from .loop_facts import across_loops, loop_facts
from .queries import Fact, Statement
from .row_facts import row_facts
from .solver import Solver
from .steps import Step, cone_of
from .workflow_facts import workflow_facts

NewSolver = Callable[[], Solver]


@dataclass
class RuleResults:
    """The results for the properties, by number. A proof lists the facts it uses, its own first."""

    proved: dict[int, list[Fact]] = field(default_factory=dict)
    failed: set[int] = field(default_factory=set)


class Lemmas:
    """What is known about the `usable` tables, which all transactions see in one order.

    The `proved` facts never hold. A `refuted` guess may still follow from further ones.
    """

    def __init__(self, context: Context, duties: Sequence[Duty], usable: Collection[str]) -> None:
        self._context, self.duties, self.usable = context, duties, usable
        self.steps = list(dict.fromkeys(step for step, _ in duties))
        self.proved: dict[Statement, Fact] = {}
        self.refuted: dict[Statement, Fact] = {}
        self.rules = RuleResults()
        self._inductions: dict[Statement, Induction] = {}
        self._premises: dict[Statement, list[Fact]] = {}

    def copy(self) -> Lemmas:
        """Return lemmas to which facts can be added without changing these."""
        lemmas = Lemmas(self._context, self.duties, self.usable)
        lemmas.proved, lemmas.refuted = dict(self.proved), dict(self.refuted)
        lemmas.rules = self.rules
        return lemmas

    def cone(self, tables: Iterable[str], depth: int | None = None) -> list[str]:
        """Return the usable tables that can influence these, within `depth` steps."""
        rounds = len(self._context.tables.by_name) if depth is None else depth
        return [name for name in cone_of(self.steps, tables, rounds) if name in self.usable]

    def establish(self, names: Collection[str], new_solver: NewSolver) -> None:
        """Guess the cheap facts about a cone of tables, and try those that are new."""
        try:
            guesses = row_facts(self._context, self.steps, names)
            guesses += workflow_facts(self._context, self.steps, names)
            writers = _writers(self.steps, names)
            guesses = [variant for guess in guesses for variant in across_loops(guess, writers)]
            guesses += loop_facts(self._context.types, writers)
            self._filter([x for x in guesses if x.statement not in self.refuted], new_solver)
        except RecursionError:
            return  # The properties are then attempted without them.

    def add(self, guesses: Sequence[Fact], new_solver: NewSolver) -> list[Fact]:
        """Try further guesses with the refuted ones that they may help. Return those that hold."""
        homes = {guess.home for guess in guesses}
        writers = _writers(self.steps, homes)
        retried = [fact for fact in self.refuted.values() if not fact.tables.isdisjoint(homes)]
        try:
            variants = [variant for guess in guesses for variant in across_loops(guess, writers)]
            return self._filter([*variants, *retried], new_solver)
        except RecursionError:
            return []

    def _filter(self, guesses: Iterable[Fact], new_solver: NewSolver) -> list[Fact]:
        """Record which guesses hold, given what is proved, and return those."""
        new = {fact.statement: fact for fact in guesses if fact.statement not in self.proved}
        if not new:
            return []
        facts = [*new.values(), *self.proved.values()]
        induction = Induction(new_solver(), self.duties, facts, self._context.tables.by_name)
        survivors = [replace(x, is_given=True) for x in induction.survivors() if not x.is_given]
        self.refuted |= new
        for fact in survivors:
            self.proved[fact.statement] = fact
            self._inductions[fact.statement] = induction
            del self.refuted[fact.statement]
        return survivors

    def premises_of(self, fact: Fact, new_solver: NewSolver) -> list[Fact]:
        """Return a few proved facts from which one of them follows in each step."""
        if fact.statement not in self._premises:
            needed = self._inductions[fact.statement].premises(fact, new_solver())
            self._premises[fact.statement] = [self.proved[other.statement] for other in needed]
        return self._premises[fact.statement]


class LemmasWithCopies(Lemmas):
    """The lemmas for the `steps` of a program and `copies` of some, which write further tables.

    A copy may cut a loop that its original summarizes, so nothing is known about the heads of its
    loops until it is proved for them.
    """

    def __init__(
        self, original: Lemmas, context: Context, steps: Sequence[Step], copies: Sequence[Step]
    ) -> None:
        duties = [(step, duty) for step in (*steps, *copies) for duty in step.obligations]
        super().__init__(context, duties, original.usable)
        self._original, self._copies = original, copies
        self._loops = frozenset(head.name for step in copies for head in step.run.now.loops)
        for number, (own, *used) in original.rules.proved.items():
            self.rules.proved[number] = [self._outside_loops(own), *used]

    def _outside_loops(self, fact: Fact) -> Fact:
        return replace(fact, waived=fact.waived | self._loops)

    def establish(self, names: Collection[str], new_solver: NewSolver) -> None:
        self._original.establish(names, new_solver)
        self.refuted = dict(self._original.refuted)
        self.proved = {key: self._outside_loops(x) for key, x in self._original.proved.items()}
        if not self._loops:
            return
        with suppress(RecursionError):
            for fact in self._loop_invariants(new_solver):
                self.proved[fact.statement] = replace(fact, is_given=True)

    def _loop_invariants(self, new_solver: NewSolver) -> list[Fact]:
        """Return the original's facts that also hold in the loops of the copies, and new ones."""
        guesses = list(loop_facts(self._context.types, self._copies))
        for fact in (fact for fact in self._original.proved.values() if not fact.loop):
            for variant in across_loops(replace(fact, is_given=False), self._copies):
                waived = variant.waived if variant.loop else variant.waived | fact.waived
                guesses.append(replace(variant, waived=waived))
        duties = [(step, x) for step, x in self.duties if x.goal.loop in self._loops]
        return Induction(new_solver(), duties, guesses, self._context.tables.by_name).survivors()


def _writers(steps: Sequence[Step], names: Collection[str]) -> list[Step]:
    return [step for step in steps if not set(names).isdisjoint(step.run.now.state.layers)]
