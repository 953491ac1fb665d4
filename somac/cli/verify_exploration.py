"""`verify` on data: when handlers are tried, for how long, and what that adds to the report."""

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
"""Seconds, where rules are demanded."""
DEEP = 8 * 3600.0
"""Seconds of `--deep`: a night."""


class DeepExploration:
    """A long exploration, as who waits for it sees it. Its text is of this moment."""

    def __init__(self) -> None:
        self._pace: ExplorationMonitor | None = None

    def __str__(self) -> str:
        if self._pace is None:
            return "verifying"
        return f"trying calls (Ctrl-C ends it): {self.progress_text}"

    @property
    def progress_text(self) -> str:
        """How far it is."""
        assert self._pace is not None
        return f"{self._pace.states:,} states, {self._pace.depth} steps deep"

    @property
    def stopped(self) -> bool:
        """Whether it was ended before its time."""
        return self._pace is not None and self._pace.stopped

    def begin(self) -> SearchBudget:
        """What it may use: half of the memory."""
        from ..explore import ExplorationMonitor, SearchBudget
        from ..explore.progress import half_of_memory

        self._pace = ExplorationMonitor(half_of_memory())
        most = sys.maxsize
        return SearchBudget(DEEP, states=most, depth=most, pace=self._pace, thorough=True)

    @contextmanager
    def interruptible(self) -> Iterator[None]:
        """Within the block, Ctrl-C ends the exploration, and a second one everything."""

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
    """The report with what exploring the programs, which compile, has found.

    A program that demands nothing of data is explored for people only, or when `strict` or a night
    asks for it: what other programs read of it stays as it was.
    """
    from ..verify.declared_properties import has_properties

    curious = strict or night is not None or sys.stdout.isatty()
    wanted = [program for program in programs if curious or has_properties(program, manifest)]
    if not wanted:
        return report
    from ..explore import (  # it runs programs, which most verifications need not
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
    """The report with a doubt for each of some programs that demands something of its data and does
    not compile: silence would read as consent."""
    from ..verify.declared_properties import has_properties
    from ..verify.findings import Finding

    doubts = (
        Finding("warning", f"what is demanded of the data of {one.source.path} was not tried")
        for one in programs
        if has_properties(one, manifest)
    )
    return replace(report, findings=(*report.findings, *doubts))
