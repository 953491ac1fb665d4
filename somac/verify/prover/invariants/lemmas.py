"""The facts about rows that are proved once, and that rules, policies and liveness all use."""

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from ..limits import CONE_TABLES, WIDE_CONE_TABLES
from ..memory_model.context import Context
from ..smt.solver import Solver
from ..symbolic.steps import Step
from .cones import Cones, merged
from .induction import FAILURES, Duty, Induction
from .loop_facts import across_loops, loop_facts, visit_facts
from .queries import Fact, Statement
from .row_facts import row_facts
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
        self._cones = Cones(context, self.steps)
        self._established: list[frozenset[str]] = []
        self._inductions: dict[Statement, Induction] = {}
        self._premises: dict[Statement, list[Fact]] = {}

    def copy(self) -> Lemmas:
        """Return lemmas to which facts can be added without changing these."""
        lemmas = Lemmas(self._context, self.duties, self.usable)
        lemmas.proved, lemmas.refuted = dict(self.proved), dict(self.refuted)
        lemmas.rules = self.rules
        lemmas._established = list(self._established)
        return lemmas

    def cone(
        self, tables: Iterable[str], depth: int = WIDE_CONE_TABLES, limit: int = CONE_TABLES
    ) -> list[str]:
        """Return the nearest usable tables that can influence these, within `depth` steps."""
        return [name for name in self._cones.near(tables, depth, limit) if name in self.usable]

    def establish(self, cones: Iterable[Collection[str]], new_solver: NewSolver) -> None:
        """Guess the cheap facts about each cone of tables, and try those that are new."""
        for names in merged(cones):
            # The properties are then attempted without them.
            with suppress(*FAILURES):
                self._filter(self._untried(self._cheap_guesses(names), names), names, new_solver)
                self._established.append(names)

    def own_cone(self, tables: Iterable[str]) -> frozenset[str]:
        """Return these tables with the usable ones that only keep their books."""
        return frozenset(name for name in self._cones.own(tables) if name in self.usable)

    def establish_own(self, names: frozenset[str], new_solver: NewSolver) -> None:
        """Try the guesses that need no other tables. A wider cone tries the refuted ones again."""
        writers = _writers(self.steps, names)
        rows = row_facts(self._context, self.steps, names)
        guesses = [*across_loops(guess, writers) for guess in rows]
        guesses += visit_facts(self._context.types, writers, names)
        refuted = dict(self.refuted)
        with suppress(*FAILURES):
            self._filter(guesses, names, new_solver, is_local=True)
        self.refuted = {key: fact for key, fact in refuted.items() if key not in self.proved}

    def _cheap_guesses(self, names: Collection[str]) -> list[Fact]:
        guesses = row_facts(self._context, self.steps, names)
        guesses += workflow_facts(self._context, self.steps, names)
        writers = _writers(self.steps, names)
        guesses = [*across_loops(guess, writers) for guess in guesses]
        return [*guesses, *loop_facts(self._context.types, writers)]

    def _untried(self, guesses: list[Fact], names: frozenset[str]) -> list[Fact]:
        """Omit the refuted guesses, unless their table was only at the edge of earlier cones."""
        is_new = not any(names <= earlier for earlier in self._established)
        if is_new and len(names) > CONE_TABLES:  # Any table may have been cut off from a source.
            return guesses
        inner = set()
        for home in names:
            sources = set(self.cone([home], 1))
            if sources <= names and not any(sources <= earlier for earlier in self._established):
                inner.add(home)
        return [x for x in guesses if x.home in inner or x.statement not in self.refuted]

    def add(
        self, guesses: Sequence[Fact], cone: Collection[str], new_solver: NewSolver
    ) -> list[Fact]:
        """Try further guesses with the refuted ones that they may help. Return those that hold."""
        homes = {guess.home for guess in guesses}
        writers = _writers(self.steps, homes)
        refuted = self._within(self.refuted.values(), cone)
        retried = [fact for fact in refuted if not fact.tables.isdisjoint(homes)]
        try:
            variants = [*across_loops(guess, writers) for guess in guesses]
            return self._filter([*variants, *retried], cone, new_solver)
        except FAILURES:
            return []

    def _within(self, facts: Iterable[Fact], cone: Collection[str]) -> list[Fact]:
        """Return the facts about the tables of a cone, or about the loops of their writers."""
        names = set(cone)
        loops = {head.name for step in _writers(self.steps, names) for head in step.run.now.loops}
        return [x for x in facts if (x.loop in loops if x.loop else x.tables <= names)]

    def _filter(
        self,
        guesses: Iterable[Fact],
        cone: Collection[str],
        new_solver: NewSolver,
        is_local: bool = False,
    ) -> list[Fact]:
        """Record which guesses hold, given what is proved about their cone, and return those."""
        new = {fact.statement: fact for fact in guesses if fact.statement not in self.proved}
        if not new:
            return []
        facts = [*new.values(), *self._within(self.proved.values(), cone)]
        tables = self._context.tables.by_name
        induction = Induction(new_solver(), self.duties, facts, tables, is_local)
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

    def establish(self, cones: Iterable[Collection[str]], new_solver: NewSolver) -> None:
        self._original.establish(cones, new_solver)
        self.refuted = dict(self._original.refuted)
        self.proved = {key: self._outside_loops(x) for key, x in self._original.proved.items()}
        if not self._loops:
            return
        with suppress(*FAILURES):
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
    return [step for step in steps if step.may_write(names)]
