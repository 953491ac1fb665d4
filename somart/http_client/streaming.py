"""Passes the lines or events of a response to a program's lambda as they arrive.

See design/jobs.md.
"""

from collections.abc import Callable, Iterable
from contextlib import AsyncExitStack
from inspect import isawaitable
from typing import Any

from ..core.txn.transaction import waiting
from ..core.values.value_types import Value
from .response_body import BodySink
from .stream_parsers import EventParser, LineParser

_PARSERS: dict[str, Callable[[], LineParser | EventParser]] = {
    "on_line": LineParser,
    "on_event": EventParser,
}


class LambdaFailed(Exception):
    """Carries the lambda's `error` past the code that turns network errors into values."""

    def __init__(self, error: BaseException) -> None:
        self.error = error


class StreamSink(BodySink):
    """Calls `function` for each item of a body, and collects its `results` other than `()`.

    `network_wait` holds the request's `waiting` context, which is left while the lambda runs,
    because that may use memory.
    """

    def __init__(self, option: str, function: Callable[[Value], Any], most: int) -> None:
        super().__init__(most, None)
        self._option = option
        self._parser = _PARSERS[option]()
        self._function = function
        self.results: list[Value] = []
        self.network_wait = AsyncExitStack()

    def accepts(self, media_type: str) -> bool:
        """Return whether a successful response with this type is to be streamed."""
        return self._option == "on_line" or media_type == "text/event-stream"

    async def store(self, chunk: bytes) -> None:
        """Deliver the items that a chunk completes."""
        await self._deliver(self._parser.feed(chunk))

    async def finish(self) -> None:
        """Deliver the last item."""
        await self._deliver(self._parser.finish())

    async def _deliver(self, items: Iterable[Value]) -> None:
        for item in items:
            await self.network_wait.aclose()
            try:
                result = self._function(item)
                if isawaitable(result):
                    result = await result
            except Exception as error:
                raise LambdaFailed(error) from None
            if result is not None:
                self.results.append(result)
            await self.network_wait.enter_async_context(waiting())
