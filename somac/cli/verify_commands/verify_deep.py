"""`soma verify --deep`: the budget, progress and interruption of a long exploration."""

import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType

lazy from ...verify.search import ExplorationMonitor, SearchBudget
lazy from ...verify.search.model.progress import half_of_memory

DEEP = 8 * 3600.0
"""The time budget of `--deep` in seconds, meant for an overnight run."""


class DeepExploration:
    """The progress and interruption of a `--deep` exploration. `str()` gives its current status."""

    def __init__(self) -> None:
        self._monitor: ExplorationMonitor | None = None

    def __str__(self) -> str:
        if self._monitor is None:
            return "verifying"
        return f"exploring (Ctrl-C to stop): {self.progress_text}"

    @property
    def progress_text(self) -> str:
        """The number of states explored and the depth reached."""
        assert self._monitor is not None
        return f"{self._monitor.states:,} states, {self._monitor.depth} steps deep"

    @property
    def stopped(self) -> bool:
        """Whether the exploration was stopped early."""
        return self._monitor is not None and self._monitor.stopped

    def begin(self) -> SearchBudget:
        """Start monitoring and return the search budget, which allows half of the memory."""
        self._monitor = self._monitor or ExplorationMonitor(half_of_memory())
        most = sys.maxsize
        return SearchBudget(DEEP, states=most, depth=most, monitor=self._monitor, is_deep=True)

    @contextmanager
    def interruptible(self) -> Iterator[None]:
        """Within the block, make Ctrl-C stop the exploration, and a second one the command."""

        def end(number: int, frame: FrameType | None) -> None:
            if self._monitor is None or self._monitor.stopped:
                raise KeyboardInterrupt
            self._monitor.stopped = True

        before = signal.signal(signal.SIGINT, end)
        try:
            yield
        finally:
            signal.signal(signal.SIGINT, before)
