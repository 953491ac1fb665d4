"""The items of a timer's `each` that have failed, while its other items go on."""

from ..base import limits
from ..errors import SomaError
from ..values.each_steps import Steps


class FailedItems:
    """The failures of one loop. `count` starts with those from before an interruption."""

    def __init__(self, plan: Steps, count: int = 0) -> None:
        self._plan = plan
        self.count = count
        self._numbers: list[int] = []
        self._first: SomaError | None = None

    def add(self, positions: list[int], error: SomaError) -> None:
        """Note that the items at some positions were skipped."""
        self.count += len(positions)
        self._numbers += (position + 1 for position in positions)
        del self._numbers[limits.FAILED_ITEMS_SHOWN :]
        self._first = self._first or error

    def error(self) -> SomaError:
        """Return the error with which the run ends. It has the cause of the first failure."""
        total, first = len(self._plan.items), self._first
        summary = f"each {self._plan.name}: {self.count} of {total} items failed"
        if first is None:
            error = SomaError(f"{summary} before the run was interrupted")
        else:
            numbers = ", ".join(map(str, self._numbers))
            more = ", …" if self.count > len(self._numbers) else ""
            error = SomaError(f"{summary} (number {numbers}{more}): {first.message}", first.kind)
            error.failed_check, error.broken_rule = first.failed_check, first.broken_rule
            error.__cause__, error.__traceback__ = first.__cause__, first.__traceback__
        error.stored = total - self.count
        return error
