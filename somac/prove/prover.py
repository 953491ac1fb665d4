"""Proves the properties of a program: alone if possible, and otherwise with inferred lemmas."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from . import terms as t
from .context import Context
from .descriptions import LemmaPrinter, Model, describe_failure
from .execution import Gap
from .facts import FactFinder
from .induction import Duty, Induction, Lemma, OutOfResources
from .limits import FACTS, SINGLE_FACTS
from .properties import Property
from .queries import Fact, Query, mask_of
from .results import Obstacle
from .solver import Solver
from .steps import Step


@dataclass
class Outcome:
    """The result for one property. `tables` are those that it and its lemmas read."""

    obstacle: Obstacle | None = None
    lemmas: list[str] = field(default_factory=list)
    rules: list[Property] = field(default_factory=list)
    tables: list[str] = field(default_factory=list)


class Prover:
    """Proves properties over some tables, given the obligations of all steps."""

    def __init__(
        self, context: Context, solver: Solver, duties: list[Duty], usable: Collection[str]
    ) -> None:
        self._context, self._solver, self._duties = context, solver, duties
        self._tables = context.tables.by_name
        self._usable = usable
        self._rules: dict[Fact, Property] = {}
        self._outcomes: dict[Property, Outcome] = {}

    @cached_property
    def _finder(self) -> FactFinder:
        return FactFinder(self._context, list(dict.fromkeys(step for step, _ in self._duties)))

    def prove(self, properties: Sequence[Property]) -> dict[Property, Outcome]:
        self._rules = {Fact(t.not_(one.holds)): one for one in properties}
        for rule in self._rules:
            self._attempt([rule], [rule])
        if open_rules := self._unproved():
            cone = self._cone(open_rules, len(self._tables))
            guessed = (Fact(fact.term) for fact in self._guess(open_rules, cone)[:SINGLE_FACTS])
            known = self._attempt(open_rules, [*self._rules, *guessed], exhaustive=True)
            for rule in self._unproved():
                self._with_pairs(rule, [fact for fact in known if fact not in self._rules])
        return self._outcomes

    def _unproved(self) -> list[Fact]:
        return [fact for fact, one in self._rules.items() if self._outcomes[one].obstacle]

    def _with_pairs(self, rule: Fact, known: list[Fact]) -> None:
        """Try lemmas of two facts, about more and more tables."""
        never, tried = {fact.term for fact in known}, 0
        for depth in (1, 2):
            cone = self._cone([rule], depth)
            guessed = [f for f in self._guess([rule], cone) if f.pairable and f.term not in never]
            if len(cone) > tried and self._outcomes[self._rules[rule]].obstacle:
                self._attempt([rule], [*self._rules, *known, *guessed[:FACTS]])
            tried = len(cone)

    def _guess(self, rules: list[Fact], tables: list[str]) -> list[Fact]:
        return self._finder.facts(tables, [rule.term for rule in rules])

    def _cone(self, rules: list[Fact], depth: int) -> list[str]:
        """Return the tables of the rules, and those that their writers use, and so on."""
        found = dict.fromkeys(name for rule in rules for name in rule.tables)
        for _ in range(depth):
            writers = [
                step.run
                for step, _ in self._duties
                if step.body and any(write.table.name in found for write in step.run.now.writes)
            ]
            found |= {name: None for run in writers for name in run.tables_read}
            found |= {write.table.name: None for run in writers for write in run.now.writes}
        return [name for name in found if name in self._usable]

    def _attempt(
        self, rules: list[Fact], facts: list[Fact], exhaustive: bool = False
    ) -> list[Fact]:
        """Record an outcome for each rule, and return the facts that never hold."""
        induction = Induction(self._solver, self._duties, facts, self._tables)
        open_rules = {facts.index(rule): self._rules[rule] for rule in rules}

        def refuted(at: int, step: Step, query: Query) -> None:
            if at in open_rules:
                one = open_rules.pop(at)
                self._outcomes[one] = Outcome(self._explain(one, step, query, at))

        try:
            lemmas = induction.strongest(mask_of(open_rules), refuted, exhaustive)
            for at, one in list(open_rules.items()):
                self._outcomes[one] = self._success(facts, induction.support((at,), lemmas))
                del open_rules[at]
        except OutOfResources as error:
            message = f"the solver reached its resource limit at `{error.step.name}`"
            for one in open_rules.values():  # The hint of an earlier attempt is more useful.
                self._outcomes.setdefault(one, Outcome(Obstacle("limit", message, one.span)))
            return []
        return [facts[lemma[0]] for lemma in lemmas if len(lemma) == 1]

    def _success(self, facts: list[Fact], lemmas: list[Lemma]) -> Outcome:
        found, printer = Outcome(), LemmaPrinter(self._tables)
        for lemma in lemmas[1:]:
            if facts[lemma[0]] in self._rules:
                found.rules.append(self._rules[facts[lemma[0]]])
            else:
                found.lemmas.append(printer.lemma(facts[at].term for at in lemma))
        found.tables = list(t.tables_of(*(facts[at].term for lemma in lemmas for at in lemma)))
        return found

    def _explain(self, rule: Property, step: Step, query: Query, at: int) -> Obstacle:
        gaps: dict[str, Gap] = rule.run.gaps | step.run.gaps
        for term in t.subterms([query.after[at]]):
            gap = term.op == "apply" and (gaps.get(term.data.name) or gaps.get(term.data.version))
            if gap:
                return Obstacle("unmodelled", f"the prover does not model {gap.what}", gap.span)
        model, touched = Model(self._solver, query.script), [query.touched[at], query.touched[-1]]
        call, state = describe_failure(step, touched, model, self._tables)
        if step.body is None:
            return Obstacle("induction", f"{step.name} may break it", rule.span, call, state)
        span = (step.body.handler or step.body.root).span
        message = f"`{step.name}` breaks it from a state that may be unreachable"
        return Obstacle("induction", message, span, call, state)
