"""Programs that are stopped and started again, in virtual time."""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from somart.core.txn.program import ProgramSpec
from somart.testing import TestApp

BEGIN = datetime(2030, 5, 1, 9, tzinfo=UTC)


class Machine:
    """A machine with a clock and a disk, on which processes come and go."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder = folder
        self.now = BEGIN
        clock = SimpleNamespace(time_ns=lambda: int(self.now.timestamp()) * 1_000_000_000)
        monkeypatch.setattr("somart.core.node.manual_clock.time", clock)

    @contextmanager
    def process(self, spec: ProgramSpec) -> Iterator[TestApp]:
        with TestApp(spec, self.folder) as app:
            yield app
            self.now = app.clock.now

    def run(self, spec: ProgramSpec, **span: float) -> None:
        """Run a process for the given time."""
        with self.process(spec) as app:
            app.clock.move(**span)
