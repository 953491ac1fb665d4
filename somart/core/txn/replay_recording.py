"""Recording and replay of nondeterministic values, such as `now`, `today` and `random`.

A recording captures these values in order. A replay returns them again, so that the same call gives
the same result. Without a recording, the builtins behave as usual.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

Taken = tuple[str, Any]

_TAPE: ContextVar[Recording | None] = ContextVar("somart_tape", default=None)


class Recording:
    """Records values by builtin name, or replays those in `recorded`.

    `missed` lists the names for which a replay had no recorded value.
    """

    is_sequential = True
    """Whether it matters how often a value is taken, which keeps queries from using an index."""

    def __init__(self, recorded: Iterable[Taken] | None = None) -> None:
        self.taken: list[Taken] = []
        self.missed: list[str] = []
        self._replays = recorded is not None
        self._recorded = deque(recorded or ())

    @property
    def left(self) -> list[str]:
        """The names of the recorded values that have not been consumed."""
        return [name for name, _ in self._recorded]

    def take(self, name: str, draw: Callable[[], Any]) -> Any:
        """Return the next recorded value if its name matches, otherwise the result of `draw`."""
        recorded = self._recorded
        if recorded and recorded[0][0] == name:
            value = recorded.popleft()[1]
        else:
            if self._replays:
                self.missed.append(name)
            value = draw()
        self.taken.append((name, value))
        return value

    async def take_async(self, name: str, draw: Callable[[], Awaitable[Any]]) -> Any:
        """Return the next value like `take`, for an async `draw`."""
        recorded = self._recorded
        drawn = None if recorded and recorded[0][0] == name else await draw()
        return self.take(name, lambda: drawn)

    @contextmanager
    def running(self) -> Iterator[Recording]:
        """Make this the active recording within the block, including tasks started there."""
        token = _TAPE.set(self)
        try:
            yield self
        finally:
            _TAPE.reset(token)


def is_recording_active() -> bool:
    """Return whether nondeterministic values are being recorded or replayed."""
    tape = _TAPE.get()
    return tape is not None and tape.is_sequential


def stop_recording() -> None:
    """Neither record nor replay any more values in the current context."""
    _TAPE.set(None)


def observe(name: str, draw: Callable[[], Any]) -> Any:
    """Return the result of `draw`, through the active recording if there is one."""
    tape = _TAPE.get()
    return draw() if tape is None else tape.take(name, draw)


async def observe_async(name: str, draw: Callable[[], Awaitable[Any]]) -> Any:
    """Return the result of an async `draw`, through the active recording if there is one."""
    tape = _TAPE.get()
    return await draw() if tape is None else await tape.take_async(name, draw)
