"""Test support: an isolated app with test doubles and a manually controlled clock.

A built package provides the fixture in its `testing` module; design/tooling.md explains why.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from .core.executor.app import configured
from .core.node.manual_clock import TestClock, doubles_of
from .core.values import Value
from .embedded import EmbeddedApp

if TYPE_CHECKING:
    from .core.txn.program import ProgramSpec

__all__ = ["TestApp", "TestClock"]


class TestApp(EmbeddedApp):
    """A program under test: `app.Orders.place("o1", 5)`, `app.clock.move(days=1)`."""

    __test__ = False  # stop pytest from collecting this class

    def __init__(
        self,
        spec: ProgramSpec,
        data: str | Path | None,
        *,
        settings: Mapping[str, object] | None = None,
    ) -> None:
        spec = configured(spec, settings, testing=True)
        self.clock = TestClock(self)
        super().__init__(spec, self.clock.running(spec, data))

    def stub(self, target: str, *results: object) -> None:
        """Supply the results of a handler or of "METHOD URL", in turn. An exception fails."""
        doubles_of(self.portal.value).stub(target, *results)

    def passthrough(self, target: str) -> None:
        """Let calls of `target` take place. "*" allows all that have no stub."""
        doubles_of(self.portal.value).passthrough(target)

    def calls(self, target: str) -> list[Value]:
        """Return the arguments of each call of `target` so far, by name."""
        self.clock.start()
        return list(doubles_of(self.portal.value).calls(target))

    async def _invoke(self, cell: str, handler: str, values: Sequence[Value]) -> Value:
        return await self.clock.step(super()._invoke, cell, handler, values)
