"""Decides which kind of proof each property needs, and assembles the results."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import cached_property
from typing import NamedTuple

from somart.core.model.step_labels import labelled

from ....frontend import nodes as n
from ....frontend.program import sections
from ....resolve.annotations.scale_settings import shards_of
from ..invariants.descriptions import LemmaPrinter
from ..invariants.induction import Duty
from ..invariants.lemmas import Lemmas, NewSolver, RuleResults
from ..invariants.properties import Property
from ..invariants.queries import Fact
from ..invariants.stored_facts import stored_facts
from ..memory_model.tables import Table
from ..results import ConcurrentSearch, Obstacle, Proof
from ..smt import terms as t
from ..smt.solver import Solver
from ..symbolic import assumptions
from ..symbolic.steps import Step
from .confluence import Merges
from .program_model import LOCAL, ProgramModel
from .prover import Effort, Outcome, Outcomes, Prover
from .vacuity import vacuity


class _Level(NamedTuple):
    """The properties of one consistency level. Those in `weak` have yet to survive merges."""

    name: str | None
    goals: list[Property]
    others: list[Property]
    prover: Prover
    weak: dict[frozenset[str], list[Property]]


class Verdicts:
    """The proofs of one program. See `Prover.begin` for the `allowances`.

    Unless it `minimizes`, a proof may list lemmas that it does not need.
    """

    def __init__(
        self,
        model: ProgramModel,
        new_solver: NewSolver = Solver,
        effort: Effort = Effort.FULL,
        allowances: Mapping[Property, int] | None = None,
        minimizes: bool = True,
    ) -> None:
        self._effort, self._allowances = effort, allowances or {}
        self._minimizes = minimizes
        self._model = model
        self._tables = model.context.tables
        self._new_solver = new_solver
        self._levels: list[_Level] = []

    @cached_property
    def _merges(self) -> Merges:
        return Merges(self._model.context, self._model.steps)

    def begin(self, skipped: Collection[Property] = ()) -> Iterator[Proof]:
        """Yield the results that need no lemmas. The `skipped` properties only serve as lemmas."""
        groups: dict[str | None, list[Property]] = {}
        for claim in self._model.properties:
            levels = set(map(self._model.level_of, self._read_by(claim)))
            is_modelled = claim.gap is None and len(levels) <= 1 and LOCAL not in levels
            writer = self._model.untranslated_writer(claim.tables) if is_modelled else None
            if is_modelled and (writer is None or (claim in skipped and claim.is_foreign_key)):
                groups.setdefault(next(iter(levels), None), []).append(claim)
            elif claim not in skipped:
                obstacle = _untranslated(writer) if writer else _why_unmodelled(claim)
                yield Proof(claim.kind, claim.name, obstacle)
        for name, properties in groups.items():
            goals = [prop for prop in properties if prop not in skipped]
            others = [prop for prop in properties if prop in skipped]
            level = _Level(name, goals, others, self._prover(self._model.lemmas(name)), {})
            self._levels.append(level)
            yield from self._results(level, level.prover.begin(goals, self._allowances, others))

    def finish(self, search: ConcurrentSearch | None = None) -> Iterator[Proof]:
        """Yield the other results, in the order of their decision."""
        for level in self._levels:
            yield from self._results(level, level.prover.finish(self._effort, search))
            failed = {prop.number for prop in level.goals} - level.prover.proved.keys()
            self._model.lemmas(level.name).rules = RuleResults(level.prover.proved, failed)
            yield from self._under_concurrent_writes(level)

    def _prover(self, lemmas: Lemmas) -> Prover:
        return Prover(self._model.context, self._new_solver, lemmas, minimizes=self._minimizes)

    def _merged_prover(self, names: Collection[str]) -> Prover:
        return self._prover(Lemmas(self._model.context, self._merged_duties, names))

    def _results(self, level: _Level, outcomes: Outcomes) -> Iterator[Proof]:
        for decided, outcome in outcomes:
            if outcome.obstacle is not None:
                yield Proof(decided.kind, decided.name, self._cause(decided, outcome.obstacle))
            elif level.name in (None, "strong"):
                confluent = None if level.name is None else self._is_confluent(decided, outcome)
                yield self._proof(decided, outcome, level.prover, confluent)
            else:
                level.weak.setdefault(self._mergeable(decided), []).append(decided)

    def _cause(self, prop: Property, obstacle: Obstacle) -> Obstacle:
        """Blame the budget as well, if it has left out a writer that a lemma would be about."""
        model = self._model
        is_left_out = model.untranslated_writer(model.cones.near(prop.tables)) is not None
        if not (is_left_out and obstacle.kind == "induction"):
            return obstacle
        return replace(obstacle, is_cut_short=True, is_over_budget=True)

    def _under_concurrent_writes(self, level: _Level) -> Iterator[Proof]:
        """Yield the results for the properties of a weak level that hold on one node."""
        message = (
            f"it holds on one node, but may not survive concurrent writes under `{level.name}`"
        )
        for names, group in level.weak.items():
            merged = self._merged_prover(names)
            ordered = [decided for decided in level.goals if decided in group and names]
            helpers = [x for x in level.others if x.tables and self._mergeable(x) == names]
            outcomes = dict(merged.begin(ordered, self._allowances, helpers))
            outcomes.update(merged.finish(self._effort))
            for decided in group:
                if names and outcomes[decided].obstacle is None:
                    yield self._proof(decided, outcomes[decided], merged, True)
                else:
                    obstacle = Obstacle("consistency", message, decided.span)
                    yield Proof(decided.kind, decided.name, obstacle, confluent=False)

    @cached_property
    def _merged_duties(self) -> list[Duty]:
        return list(self._merges.duties())

    def _mergeable(self, one: Property) -> frozenset[str]:
        """Return the tables that a proof for concurrent writers can use; none if there is none."""
        read = self._read_by(one)
        found = {name for name, table in self._merges.tables.items() if table.cell is read[0].cell}
        is_covered = all(table.name in found and not shards_of(table.cell) for table in read)
        return frozenset(found if is_covered and not one.change else ())

    def _is_confluent(self, prop: Property, serial: Outcome) -> bool:
        """Return whether the same lemmas survive merges. Mere advice is not worth a search."""
        names = self._mergeable(prop)
        if not names or any(step.is_over_budget for step in self._model.steps):
            return False
        lemmas = [replace(x, is_rejected=False) for x in serial.used[1:] if x.tables <= names]
        return self._merged_prover(names).holds(serial.used[:1] + lemmas)

    def _read_by(self, one: Property) -> list[Table]:
        return [self._tables.by_name[name] for name in t.tables_of(one.holds, one.violation)]

    def _proof(self, prop: Property, outcome: Outcome, by: Prover, confluent: bool | None) -> Proof:
        context, steps, used = self._model.context, self._model.steps, outcome.used
        rules = [self._model.properties[fact.rule] for fact in used if fact.rule is not None]
        tables = t.tables_of(*(fact.term for fact in used))
        is_own = prop.kind == "rule" and not prop.is_reference and self._effort == Effort.FULL
        proof = Proof(
            prop.kind,
            prop.name,
            assumptions=tuple(dict.fromkeys(self._assumptions(rules, tables))),
            confluent=confluent,
            vacuous=vacuity(context, steps, prop, lambda x: by.holds([Fact(x)])) if is_own else "",
        )
        printer = LemmaPrinter(self._tables.by_name)
        stored = (fact.term for fact in used if fact.rule is None and fact.scope == "states")
        lemmas = [(labelled(printer.lemma([term])), t.not_(term)) for term in stored]
        unique = [f"`unique` of {fact.home}" for fact in used if fact.scope == "unique"]
        read = (*tables, *(*rule.run.tables_read for rule in rules))
        cone, names = self._model.cones.whole(read), [x.name for x in rules[1:]]
        facts = (
            stored_facts(context, lemmas, names, cone, bool(unique)) if prop.kind == "rule" else ""
        )
        return replace(
            proof, lemmas=(*(text for text, _ in lemmas), *unique), rules=tuple(names), facts=facts
        )

    def _assumptions(self, rules: list[Property], tables: Collection[str]) -> Iterator[str]:
        is_weak = any(table.is_weak for table in self._read_by(rules[0]))
        yield assumptions.OWN_WRITES
        if any(sections(cell, n.Migration) for cell in self._model.context.program.all_cells):
            yield assumptions.MIGRATED
        for rule in rules:
            yield from rule.run.assumptions
        for step in self._model.steps:
            if any(write.table.name in tables for write in step.run.now.writes):
                yield from step.run.assumptions
        if is_weak:
            yield assumptions.WHOLE_TRANSACTIONS
        if is_weak and self._merges.counters.intersection(tables):
            yield assumptions.COUNTERS


def _untranslated(writer: Step) -> Obstacle:
    assert writer.body is not None
    message = f"the budget of this run does not cover `{writer.name}`, which may change its data"
    span = (writer.body.handler or writer.body.root).span
    return Obstacle("limit", message, span, is_over_budget=True)


def _why_unmodelled(claim: Property) -> Obstacle:
    if claim.gap is not None:
        return Obstacle("unmodelled", f"the prover does not model {claim.gap.what}", claim.gap.span)
    message = "it reads memory that is local to a node, or has different consistency levels"
    return Obstacle("unmodelled", message, claim.span)
