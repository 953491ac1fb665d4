"""What a run tells its observer while it works. This module imports nothing that is slow."""

import math
from collections.abc import Callable
from enum import Enum

from ..prover.budget import WorkBudget

Listener = Callable[[str, str], None]
"""Takes the name of a property and its verdict. It may be called in a forked process."""


class Stage(Enum):
    """The stages of a run, in their order."""

    MACHINES = "checking the program and its state machines"
    ACCESS = "comparing access"
    TRANSLATION = "translating handlers, and starting the search"
    FIRST_ATTEMPTS = "proving without lemmas"
    RULES = "finding lemmas for rules"
    OTHERS = "finding lemmas for policies and liveness"
    SEARCH = "searching for counterexamples"


class Progress:
    """The current stage of a run, and whether it `has_reused` the proofs of an earlier one.

    If it `has_new_proofs`, the stored reports of other runs lack those. Another thread may ask for
    its text, and set `is_interrupted` so that it stores no results.
    """

    def __init__(
        self, on_verdict: Listener | None = None, on_stage: Callable[[], None] | None = None
    ) -> None:
        self._on_verdict, self._on_stage = on_verdict, on_stage
        self.has_reused = self.has_new_proofs = self.is_interrupted = False
        self.stage = Stage.MACHINES
        self.begin(self.stage)

    def begin(self, stage: Stage, budget: WorkBudget | None = None) -> None:
        self._budget = budget or WorkBudget()
        self._limit = self._budget.limit
        self._spent = 0
        is_new, self.stage = stage is not self.stage, stage
        if is_new and self._on_stage:
            self._on_stage()

    def note(self, name: str, verdict: str) -> None:
        if self._on_verdict:
            self._on_verdict(name, verdict)

    def __str__(self) -> str:
        stages = list(Stage)
        text = f"{stages.index(self.stage) + 1}/{len(stages)} {self.stage.value}"
        if self._budget.limit == self._limit:  # Otherwise an attempt is counting its own share.
            self._spent = self._budget.spent
        if 0 < self._limit < math.inf:
            text += f", {min(self._spent / self._limit, 1):.0%} of the budget"
        return text
