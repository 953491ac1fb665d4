"""The translation of a program, which the proofs of liveness, rules and policies share."""

from collections.abc import Collection, Iterable, Iterator

from ....frontend.program import Program
from ....manifest import Manifest
from ....properties.per_manifest import per_manifest
from ....resolve.annotations.scale_settings import consistency_of
from ..budget import WorkBudget
from ..invariants.cones import Cones
from ..invariants.lemmas import Lemmas
from ..invariants.properties import properties_of
from ..invariants.queries import Fact
from ..invariants.row_facts import declared_facts
from ..limits import TRANSLATION_SHARE
from ..memory_model.context import Context
from ..memory_model.tables import Table
from ..symbolic.steps import Step, translate_steps

LOCAL = "local"
"""The level of the tables that each node of a cluster has for itself."""


class ProgramModel:
    """A program and its properties as formulas.

    With a `budget`, it has only the steps that fit into a share of it, and first those that the
    rules need which are not `skipped`.
    """

    def __init__(
        self,
        program: Program,
        manifest: Manifest,
        budget: WorkBudget | None = None,
        skipped: Collection[str] = (),
    ) -> None:
        self.context, self._skipped = Context(program, manifest), skipped
        self.properties = properties_of(self.context, manifest)
        with self.context.evaluations.charged_to(budget or WorkBudget(), TRANSLATION_SHARE):
            self.steps = self._translated()
        self.cones = Cones(self.context, self.steps)
        self._lemmas: dict[str | None, Lemmas] = {}

    def _translated(self) -> list[Step]:
        return translate_steps(self.context, self._read, self._skipped)

    def includes(self, step: Step) -> bool:
        """Return whether the model is about a step. One for an edit leaves out the others."""
        return True

    def untranslated_writer(self, tables: Collection[str]) -> Step | None:
        """Return a step that may write one of some tables, and that the budget has left out."""
        return next((x for x in self.steps if x.is_over_budget and x.may_write(tables)), None)

    def facts_of_proofs(self) -> dict[str, list[Fact]]:
        """Return the facts on which the proof of each rule rests, by its name."""
        facts: dict[str, list[Fact]] = {}
        for number, used in (*x.rules.proved.items() for x in self._lemmas.values()):
            facts.setdefault(self.properties[number].name, []).extend(used)
        return facts

    def proved_groups(self) -> Iterator[Iterable[Fact]]:
        """Yield the lemmas that are proved so far, and then the facts of each proved rule."""
        yield from (lemmas.proved.values() for lemmas in self._lemmas.values())
        for lemmas in self._lemmas.values():
            yield from lemmas.rules.proved.values()

    def level_of(self, table: Table) -> str | None:
        """Return the group of tables that all transactions see in one order, or else `LOCAL`."""
        is_scaled = self.context.tables.is_clustered and consistency_of(table.cell) is not None
        return LOCAL if table.consistency is None and is_scaled else table.consistency

    def lemmas(self, level: str | None) -> Lemmas:
        """Return what is known so far about the tables of a level."""
        if level not in self._lemmas:
            tables = [table for table in self.context.tables if self.level_of(table) == level]
            # Otherwise a job may end on another node than the one that enqueued it, or on two.
            if set(map(consistency_of, self.context.program.live)) not in ({None}, {"strong"}):
                tables = [table for table in tables if table.kind not in ("jobs", "pending")]
            duties = [(step, duty) for step in self.steps for duty in step.obligations]
            self._lemmas[level] = Lemmas(self.context, duties, {table.name for table in tables})
        return self._lemmas[level]

    def _read(self) -> None:
        for table in self.context.tables:
            list(declared_facts(self.context, table))
        for number, prop in enumerate(self.properties):
            prop.translate(self.context, number)


@per_manifest
def _translation(_program: Program, _manifest: Manifest) -> list[ProgramModel]:
    """Return the place for the model that the users of one run share."""
    return []


def translate(
    program: Program, manifest: Manifest, budget: WorkBudget, skipped: Collection[str]
) -> None:
    """Translate a program within a budget, for the later calls of `model_of`."""
    _translation(program, manifest)[:] = [ProgramModel(program, manifest, budget, skipped)]


def model_of(program: Program, manifest: Manifest, reader: str = "") -> ProgramModel:
    """Return the program's translation for its next user, who may only add lemmas.

    That user guesses lemmas about the fields that it reads itself, not those of other users. It
    resumes its work with `RowTypes.read_as`.
    """
    if not _translation(program, manifest):
        translate(program, manifest, WorkBudget(), ())
    [model] = _translation(program, manifest)
    model.context.types.read_as(reader, is_new=True)
    return model
