"""Lets tests, the verifier and the simulator supply the values of `now_ms`, `random` and the like.

Without a source, those builtins behave as usual.
"""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

_SOURCE: ContextVar[ValueSource | None] = ContextVar("somart_value_source", default=None)


class ValueSource(ABC):
    """Supplies the results of nondeterministic builtins."""

    is_sequential = True
    """Whether it matters how often a value is taken, which keeps queries from using an index."""

    @abstractmethod
    def take(self, name: str, draw: Callable[[], Any]) -> Any:
        """Return the result of the builtin `name`. `draw` gives the real one."""

    async def take_async(self, name: str, draw: Callable[[], Awaitable[Any]]) -> Any:
        """Return a result like `take`, for an async `draw`."""
        drawn = await draw()
        return self.take(name, lambda: drawn)

    @contextmanager
    def running(self) -> Iterator[ValueSource]:
        """Make this the active source within the block, including tasks started there."""
        token = _SOURCE.set(self)
        try:
            yield self
        finally:
            _SOURCE.reset(token)


def has_sequential_source() -> bool:
    """Return whether a source is active for which the number of values taken matters."""
    source = _SOURCE.get()
    return source is not None and source.is_sequential


def use_real_values() -> None:
    """Take no more values from a source in the current context."""
    _SOURCE.set(None)


def observe(name: str, draw: Callable[[], Any]) -> Any:
    """Return the result of `draw`, through the active source if there is one."""
    source = _SOURCE.get()
    return draw() if source is None else source.take(name, draw)


async def observe_async(name: str, draw: Callable[[], Awaitable[Any]]) -> Any:
    """Return the result of an async `draw`, through the active source if there is one."""
    source = _SOURCE.get()
    return await draw() if source is None else await source.take_async(name, draw)
