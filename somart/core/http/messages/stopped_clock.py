"""The clock by which a transfer's repeated checks judge expiry (design/files.md)."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from datetime import UTC, datetime
from typing import Any

from ...txn.value_sources import ValueSource, has_sequential_source


class _StoppedClock(ValueSource):
    is_sequential = False

    def __init__(self, seconds: float) -> None:
        today = datetime.fromtimestamp(seconds, UTC).date().isoformat()
        self._readings = {"now_ms": int(seconds * 1000), "today": today}

    def take(self, name: str, draw: Callable[[], Any]) -> Any:
        return self._readings[name] if name in self._readings else draw()


def clock_stopped_at(seconds: float | None) -> AbstractContextManager[object]:
    """Return a context in which programs read a Unix time, unless a test controls their clock."""
    if seconds is None or has_sequential_source():
        return nullcontext()
    return _StoppedClock(seconds).running()
