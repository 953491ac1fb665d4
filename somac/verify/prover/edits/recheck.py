"""Checks the edited entry points against what an earlier run has proved, and translates no other.

Each other step has preserved those facts, and its formulas are the same. If the edited ones
preserve all of them too, and store no further types, every proof that rests on them still holds.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from ....frontend.catalogue.builtins import Effect
from ....frontend.program import Program
from ....manifest import Manifest
from ....resolve.code.effects import effects_of
from ..goals.program_model import ProgramModel
from ..invariants.induction import FAILURES, Induction
from ..invariants.lemmas import NewSolver
from ..invariants.loop_facts import exit_facts, loop_facts, tally_facts
from ..invariants.queries import Fact
from ..memory_model.tables import TypesByPath
from ..results import Proof
from ..symbolic.steps import Step, translate_some_steps
from .code_digests import entry_name

CONTROL = "#control"
"""Stands for a table that each transition, job and cancellation writes."""


def blame(handler: str) -> str:
    """Return a name that stands for a table which only this handler writes."""
    return f"#handler {handler}"


def without_client(table: str) -> str:
    """Return a name that stands for the writes of jobs and timers to a table."""
    return f"#without client {table}"


class Invariant(NamedTuple):
    """What the proofs of a run rest on, and the tables that each entry point may have `written`.

    Each of the `groups` of facts is inductive, given those of its facts that an earlier one has.
    """

    types: TypesByPath
    groups: Sequence[Sequence[Fact]]
    written: Mapping[str, frozenset[str]]

    @property
    def facts(self) -> list[Fact]:
        """The facts that hold in no state between two transactions."""
        facts = {fact.statement: fact for group in self.groups for fact in group}
        return [fact for fact in facts.values() if fact.scope in ("states", "unique")]


def invariant_of(model: ProgramModel, groups: Iterable[Iterable[Fact]]) -> Invariant:
    """Return the invariant after all proofs about a whole program, with these further groups."""
    tables = model.context.tables.by_name
    plain = [general_facts(model, group) for group in (*model.proved_groups(), *groups)]
    types = model.context.types
    # Another process may have inferred the types of these fields, and relied on them.
    for name, path in sorted({field for some in plain for x in some for field in x.fields}):
        types.at(tables[name], path)
    return Invariant(types.by_path(), [*filter(None, plain)], written_by(model))


def general_facts(model: ProgramModel, facts: Iterable[Fact]) -> list[Fact]:
    """Return the facts of a proof that other steps have to preserve.

    The invariants of a loop concern only its own step, and are guessed again after an edit.
    """
    tables = model.context.tables.by_name.keys()
    general = (fact for fact in facts if not fact.loop and fact.tables <= tables)
    return [replace(fact, is_given=False, waived=frozenset()) for fact in general]


def amended(proof: Proof, reach: frozenset[str], model: EditedModel) -> Proof:
    """Add what the edited writers assume. Whether they survive merges has not been checked."""
    writers = [step for step in model.steps[1:] if step.may_write(reach)]
    if not writers:
        return proof
    assumptions = (*proof.assumptions, *(*step.run.assumptions for step in writers))
    confluent = None if proof.confluent is None else False
    return replace(proof, assumptions=tuple(dict.fromkeys(assumptions)), confluent=confluent)


def written_by(model: ProgramModel) -> dict[str, frozenset[str]]:
    """Return the tables that each entry point of a model may write."""
    context, written = model.context, dict[str, frozenset[str]]()
    effects = effects_of(context.program)
    for step in model.steps:
        if step.body is not None:
            bodies = context.graph.reachable([step.body])
            controls = effects.in_bodies(bodies, Effect.WRITE_STATE | Effect.WRITE_JOBS)
            tables = {*step.run.tables_written, *([CONTROL] if controls else ())}
            if not step.is_call:
                tables.update(map(without_client, step.run.tables_written))
            name = entry_name(step.body)
            written[name] = written.get(name, frozenset()) | tables
    return written


class EditedModel(ProgramModel):
    """The first start and some entry points of a program, under the types of an earlier run.

    No fact can be proved of it, since it lacks the other steps.
    """

    def __init__(
        self, program: Program, manifest: Manifest, earlier: Invariant, names: Collection[str]
    ) -> None:
        self.earlier, self.names = earlier, names
        super().__init__(program, manifest)

    def includes(self, step: Step) -> bool:
        return step.body is not None and entry_name(step.body) in self.names

    def _translated(self) -> list[Step]:
        self.context.types.assume(self.earlier.types)
        return translate_some_steps(self.context, self.includes)

    def has_all_writers(self, tables: frozenset[str] | None = None) -> bool:
        """Return whether each edited step still writes its earlier tables, or those among some.

        Without one of its writers, a rule may have become vacuous.
        """
        before, now = self.earlier.written, written_by(self)
        lost = {*before.get(name, frozenset()) - now.get(name, frozenset()) for name in self.names}
        return not (lost if tables is None else lost & tables)

    def preserves_invariant(self, new_solver: NewSolver) -> bool:
        """Return whether the edited steps are proved to preserve the earlier types and facts."""
        is_preserved = self.preserves_types() and self.preserves(self.earlier.groups, new_solver)
        return is_preserved and not self.context.types.widen()

    def preserves_types(self) -> bool:
        """Return whether the edited steps store only the earlier types, as far as they are read."""
        edited, types = self.steps[1:], self.context.types
        # A table that gets its first writer changes the obligations of other steps.
        ever_written = frozenset().union(*self.earlier.written.values())
        if not all(step.run.tables_written <= ever_written for step in edited):
            return False
        for step in edited:
            if types.set_writes(step, [(x.table, x.value) for x in step.run.now.writes if x.value]):
                return False
        return True

    def preserves(self, groups: Iterable[Sequence[Fact]], new_solver: NewSolver) -> bool:
        """Return whether the edited steps preserve some groups of facts, as in `Invariant`."""
        checked: set[object] = set()
        for group in groups:
            facts = [replace(x, is_given=(x.statement, x.is_rejected) in checked) for x in group]
            goals = [fact for fact in facts if not fact.is_given]
            if not self._preserves(self.steps[1:], facts, goals, new_solver):
                return False
            checked.update((goal.statement, goal.is_rejected) for goal in goals)
        return True

    def _preserves(
        self, edited: list[Step], facts: list[Fact], goals: list[Fact], new_solver: NewSolver
    ) -> bool:
        tables = {*goal.tables for goal in goals}
        writers = [step for step in edited if step.may_write(tables)]
        if not writers:
            return True
        types, guesses = self.context.types, list(loop_facts(self.context.types, writers))
        for goal in (goal for goal in goals if goal.term.height):
            guesses += (*exit_facts(goal, writers), *tally_facts(types, goal, writers))
        duties = [(step, duty) for step in writers for duty in step.obligations]
        for is_local in (True, False):
            with suppress(*FAILURES):
                induction = Induction(
                    new_solver(), duties, [*facts, *guesses], self.context.tables.by_name, is_local
                )
                if {*induction.survivors()}.issuperset(goals):
                    return True
        return False
