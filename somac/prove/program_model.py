"""The translation of a program, which the proofs of liveness, rules and policies share."""

from __future__ import annotations

from typing import cast

from ..frontend.program import Program
from ..manifest import Manifest
from .context import Context
from .properties import properties_of
from .row_facts import declared_facts
from .steps import translate_steps


class ProgramModel:
    """A program and its properties as formulas."""

    def __init__(self, program: Program, manifest: Manifest) -> None:
        self.manifest, self.context = manifest, Context(program, manifest)
        self.properties = properties_of(self.context, manifest)
        self.validates = manifest.serve.types != "loose"
        self.steps = translate_steps(self.context, self.validates, self._read)

    def _read(self) -> None:
        for table in self.context.tables:
            list(declared_facts(self.context, table))
        for number, prop in enumerate(self.properties):
            prop.translate(self.context, number)


def model_of(program: Program, manifest: Manifest) -> ProgramModel:
    """Return the program's translation for its next user, who must not change it.

    That user guesses the same lemmas whether the earlier ones ran or had their results cached.
    """
    model = cast("ProgramModel | None", program.analyses.get(model_of))
    if model is None or model.manifest is not manifest:
        model = program.analyses[model_of] = ProgramModel(program, manifest)
    model.context.types.forget_later_reads()
    return model
