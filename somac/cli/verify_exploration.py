"""State space exploration for `soma verify`: when it runs, its budget and its findings."""

from __future__ import annotations

import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from types import FrameType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..explore import ExplorationMonitor, SearchBudget
    from ..frontend.program import Program
    from ..manifest import Manifest
    from ..verify.report import VerifyReport

USUAL = 2.0
"""The default time budget in seconds."""
DEEP = 8 * 3600.0
"""The time budget of `--deep` in seconds, meant for an overnight run."""


class DeepExploration:
    """The progress and interruption of a `--deep` exploration. `str()` gives its current status."""

    def __init__(self) -> None:
        self._pace: ExplorationMonitor | None = None

    def __str__(self) -> str:
        if self._pace is None:
            return "verifying"
        return f"trying calls (Ctrl-C ends it): {self.progress_text}"

    @property
    def progress_text(self) -> str:
        """The number of states explored and the depth reached."""
        assert self._pace is not None
        return f"{self._pace.states:,} states, {self._pace.depth} steps deep"

    @property
    def stopped(self) -> bool:
        """Whether the exploration was stopped early."""
        return self._pace is not None and self._pace.stopped

    def begin(self) -> SearchBudget:
        """Start monitoring and return the search budget, which allows half of the memory."""
        from ..explore import ExplorationMonitor, SearchBudget
        from ..explore.progress import half_of_memory

        self._pace = ExplorationMonitor(half_of_memory())
        most = sys.maxsize
        return SearchBudget(DEEP, states=most, depth=most, pace=self._pace, thorough=True)

    @contextmanager
    def interruptible(self) -> Iterator[None]:
        """Within the block, make Ctrl-C stop the exploration, and a second one the command."""

        def end(number: int, frame: FrameType | None) -> None:
            if self._pace is None or self._pace.stopped:
                raise KeyboardInterrupt
            self._pace.stopped = True

        before = signal.signal(signal.SIGINT, end)
        try:
            yield
        finally:
            signal.signal(signal.SIGINT, before)


def with_exploration(
    report: VerifyReport,
    programs: Sequence[Program],
    manifest: Manifest,
    strict: bool,
    night: DeepExploration | None = None,
) -> VerifyReport:
    """Return the report extended with the results of exploring `programs`, which must compile.

    A program without data properties is explored only on a terminal or with `strict` or `--deep`,
    so that its machine-readable output stays unchanged.
    """
    from ..verify.declared_properties import has_properties

    curious = strict or night is not None or sys.stdout.isatty()
    wanted = [program for program in programs if curious or has_properties(program, manifest)]
    if not wanted:
        return report
    from ..explore import (  # imports the runtime, which most verifications do not need
        SearchBudget,
        explore,
    )

    budget = night.begin() if night else SearchBudget(USUAL)
    for program in wanted:
        found = explore(program, manifest, budget)
        report = replace(
            report,
            findings=(*report.findings, *found.findings),
            notes=(*report.notes, *found.notes),
            diagnostics=(*report.diagnostics, *found.diagnostics),
        )
    return report


def with_unexplored(
    report: VerifyReport, programs: Sequence[Program], manifest: Manifest
) -> VerifyReport:
    """Add a warning for each of `programs` that has data properties but does not compile.

    Without it, the unchecked properties would appear to hold.
    """
    from ..verify.declared_properties import has_properties
    from ..verify.findings import Finding

    doubts = (
        Finding("warning", f"what is demanded of the data of {one.source.path} was not tried")
        for one in programs
        if has_properties(one, manifest)
    )
    return replace(report, findings=(*report.findings, *doubts))
