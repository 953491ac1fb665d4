"""The work that the proofs of one run may do together. It counts the solver's resources."""

import math
from collections.abc import Iterator
from contextlib import contextmanager


class OutOfBudget(Exception):
    """The run has used its budget, so this attempt ends without a result."""

    def __init__(self) -> None:
        super().__init__("the budget of this run is used up")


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
