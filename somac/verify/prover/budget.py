"""The work that the proofs of one run may do together, in the solver's unit of resources."""

import math
from collections.abc import Iterator
from contextlib import contextmanager

from .limits import RESOURCES_PER_EVALUATION


class OutOfBudget(Exception):
    """The run has used its budget, so this attempt ends without a result."""

    def __init__(self) -> None:
        super().__init__("the budget of this run is used up")


class EvaluationCount:
    """The syntax nodes that the translation has `done`, and the `limit` at which it stops."""

    def __init__(self) -> None:
        self.done = 0
        self.limit = math.inf

    @contextmanager
    def charged_to(self, budget: WorkBudget, share: float = 1) -> Iterator[None]:
        """Count the block's work in a budget, and limit it if it only gets a `share` of that."""
        self.done = 0
        self.limit = budget.left * share / RESOURCES_PER_EVALUATION if share < 1 else math.inf
        try:
            yield
        finally:
            budget.spent += self.done * RESOURCES_PER_EVALUATION
            self.limit = math.inf


class WorkBudget:
    """Counts what is `spent`. A reply from the cache costs what it has cost at first."""

    def __init__(self, limit: float = math.inf) -> None:
        self.limit = limit
        self.spent = 0

    @property
    def left(self) -> float:
        return max(self.limit - self.spent, 0)

    @contextmanager
    def apart(self, limit: float = math.inf) -> Iterator[None]:
        """Give the block another limit, and do not count its work."""
        outer = self.limit, self.spent
        self.limit, self.spent = limit, 0
        try:
            yield
        finally:
            self.limit, self.spent = outer
