"""What a starting node is busy with, which decides whether its requests wait or are rejected."""

from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic


class StartupStatus:
    """The current activities of a start, the innermost last, and when each becomes overdue."""

    def __init__(self) -> None:
        self._activities: list[tuple[str, float]] = []

    @contextmanager
    def busy(self, reason: str, hold_seconds: float) -> Iterator[None]:
        """Let requests wait for the first `hold_seconds` of a block."""
        self._activities.append(activity := (reason, monotonic() + hold_seconds))
        try:
            yield
        finally:
            self._activities.remove(activity)

    def delay(self) -> str:
        """Return why requests should not wait for the start, or "" if it may end soon."""
        is_overdue = any(deadline <= monotonic() for _, deadline in self._activities)
        return self._activities[-1][0] if is_overdue else ""
