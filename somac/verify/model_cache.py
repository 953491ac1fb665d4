"""Models that were explored once are not explored again.

What replicas do with a lifecycle depends on its graph and on what is asked of it, not on names,
handlers or places. So a memory has the answers under exactly that, with traces as ways through the
model (`explorer.Way`). Twenty cells of one shape are explored once, and so is a program whose
handlers change.

A memory that outlives a run belongs to one version of the compiler and of the runtime, by whose
rules the models decide; `somac.cli` sees to that.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from typing import Any

from .ctl import Formula
from .kripke import Kripke


class ModelCache:
    """Answers of models as JSON, under what they depend on. `more` has others, for the first
    question that is new; `changed` tells that a model was explored."""

    def __init__(
        self,
        answers: dict[str, Any] | None = None,
        more: Callable[[], dict[str, Any]] | None = None,
    ) -> None:
        self.answers = {} if answers is None else answers
        self.more = more
        self.changed = False
        self._given: dict[str, Any] = {}

    @property
    def own(self) -> dict[str, Any]:
        """The answers that `more` does not have: others need not be kept."""
        return {key: answer for key, answer in self.answers.items() if key not in self._given}

    def recall(self, question: Sequence[Any], answer: Callable[[], Any]) -> Any:
        """The answer to a question; it is only looked for when the question is new."""
        key = json.dumps(question, separators=(",", ":"))
        if key not in self.answers and self.more is not None:
            self._given, self.more = self.more(), None
            self.answers = {**self._given, **self.answers}
        if key not in self.answers:
            self.answers[key] = answer()
            self.changed = True
        return self.answers[key]


def shape(graph: Kripke) -> list[Any]:
    """A graph without the names of its states."""
    return [[list(targets) for targets in graph.successors], graph.initial, list(graph.ends)]


def anonymize_formula(formula: Formula, graph: Kripke) -> list[Any]:
    """A formula with the numbers of states for their names."""
    if formula.op == "atom":
        return ["atom", *graph.named(formula.name)]
    return [formula.op, *(anonymize_formula(part, graph) for part in formula.args)]
