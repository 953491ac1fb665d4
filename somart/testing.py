"""Test support: an isolated app with a manually controlled clock.

A built package provides the fixture in its `testing` module; decision 019 explains why.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from .embedded import EmbeddedApp
from .node.manual_clock import TestClock

if TYPE_CHECKING:
    from .txn.program import ProgramSpec

__all__ = ["TestApp", "TestClock"]


class TestApp(EmbeddedApp):
    """A program under test: `app.Orders.place("o1", 5)`, `app.clock.move(days=1)`."""

    __test__ = False  # stop pytest from collecting this class

    def __init__(self, spec: ProgramSpec, data: str | Path | None) -> None:
        self.clock = TestClock(self)
        super().__init__(spec, self.clock.running(spec, data))
