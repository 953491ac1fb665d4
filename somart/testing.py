"""Test support: an isolated app with test doubles and a manually controlled clock.

A built package provides the fixture in its `testing` module; design/tooling.md explains why.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from .core.context.call_context import PYTHON, SYSTEM, call_scope
from .core.executor.app import configured
from .core.node.manual_clock import TestClock, doubles_of
from .core.node.stale_build import stale_build_error
from .core.values import Value
from .core.values.from_python import to_python
from .embedded import CellOutside, EmbeddedApp
lazy from .core.txn.cell import Cell
lazy from .core.txn.program import ProgramSpec
lazy from .core.txn.slots.slot_decl import SlotDecl

__all__ = ["TestApp", "TestClock", "stale_build_error"]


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

    def read(self, cell: str, slot: str) -> Any:
        """Return a copy of all rows of a slot, as a dict or a list. No row policy applies."""
        app = self.portal.value
        if cell not in app.cells or slot not in app.cells[cell].soma_slots:
            raise LookupError(f"the program has no slot '{cell}.{slot}'")
        declaration = app.cells[cell].soma_slots[slot]
        keys, rows = self.portal.call(self.clock.step, self._read, app.cells[cell], declaration)
        declared = declaration.declared
        as_python = self._codecs.python_objects
        values = [as_python(row, str(declared.row)) for row in rows]
        if declared.name == "List":
            return values
        keys = [as_python(key, str(declared.key)) for key in keys]
        hashable = (tuple(key) if isinstance(key, list) else key for key in keys)
        return dict(zip(hashable, values, strict=True))

    def __getattr__(self, name: str) -> CellUnderTest:
        return CellUnderTest(self, name, super().__getattr__(name)._handlers)

    async def _read(self, cell: Cell, declaration: SlotDecl[Any]) -> Value:
        bound = getattr(cell, declaration.attribute)
        slot = bound.local if declaration.shared else bound
        app = self.portal.value
        read = partial(app.run, cell, False, lambda: [slot.keys(), slot.list()], ())
        with call_scope(cell.soma_path, "test", PYTHON, SYSTEM):
            return to_python(await app.with_loaded_files(read))

    async def _invoke(self, cell: str, handler: str, values: Sequence[Value]) -> Value:
        return await self.clock.step(super()._invoke, cell, handler, values)


class CellUnderTest(CellOutside):
    """A cell whose slots are attributes too: `app.Orders.orders["o1"]`."""

    _app: TestApp

    def __getattr__(self, name: str) -> Any:
        if not name.startswith("__") and name not in self._handlers:
            slots = self._app.portal.value.cells[self._name].soma_slots
            if name in slots:
                return self._app.read(self._name, name)
        return super().__getattr__(name)
