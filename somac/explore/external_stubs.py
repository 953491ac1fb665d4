"""Deterministic stubs for everything outside the explored program.

Exploration sends and writes nothing. Time, random numbers and server responses are chosen here, so
that repeating a call gives the same result.
"""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, TextIO, cast

from somart import std
from somart.executor.python import handler_call
from somart.executor.python.function_loader import call_function
from somart.http.auth import passwords
from somart.std.clock import ClockOverride
from somart.std.http_streaming import STREAM_OPTIONS
from somart.values import Value, text

LOST = "no answer (the explorer lets it fail)"
PASSED = "\0passed"
"""The marker that instrumented handlers print before a block number (see `write_coverage`)."""


class StubEnvironment(ClockOverride):
    """The source of the time, random numbers and UUIDs during exploration.

    `bad` selects the second outcome of a nondeterministic operation: requests fail and random
    numbers take their maximum. `asked` records whether the last call used such an operation, and so
    has another outcome to try. `passed` lists the coverage blocks that the call ran.
    """

    def __init__(self, wall: Callable[[], int], new_name: Callable[[], str]) -> None:
        super().__init__(wall)
        self.bad = False
        self.asked = False
        self.timed = False
        self.passed: list[int] = []
        self.answer: dict[str, Value] = {}
        """The fields that stubbed servers return in addition to echoing the request body."""
        self._new_name = new_name

    def begin(self, bad: bool) -> None:
        """Reset the environment before a call."""
        self.bad, self.asked = bad, False
        self.passed.clear()

    def take(self, name: str, draw: Callable[[], Any]) -> Any:
        if name in ("now", "now_ms", "today"):
            self.timed = True
            return super().take(name, draw)
        if name == "uuid":
            return self._new_name()
        if name == "hash_password":
            return "salt"  # A fixed salt; otherwise no state would ever be seen twice.
        if name != "random":
            return draw()
        self.asked = True
        return _ExtremeRandom(self.bad).through(draw)

    async def take_async(self, name: str, draw: Callable[[], Awaitable[Any]]) -> Any:
        return await draw()


class _ExtremeRandom:
    """A replacement random number generator that returns the minimum or the maximum."""

    def __init__(self, high: bool) -> None:
        self._high = high

    def randrange(self, low: int, high: int | None = None) -> int:
        """Return the first or the last number of the range."""
        first, last = (0, low) if high is None else (low, high)
        return last - 1 if self._high else first

    def through(self, draw: Callable[[], Any]) -> Any:
        """Call `draw` with this generator installed."""
        from somart.std import randomness

        before = randomness.generator
        randomness.generator = cast("Any", self)
        try:
            return draw()
        finally:
            randomness.generator = before


class _NullOutput:
    """A stream that discards its output."""

    def write(self, words: str) -> int:
        return len(words)

    def flush(self) -> None:
        return


@contextmanager
def sandboxed(luck: StubEnvironment) -> Iterator[None]:
    """Isolate handlers from the network, the clock and the terminal inside the block."""

    async def request(url: Value = "", body: Value = None, *_: Value) -> Value:
        luck.asked = True
        if luck.bad:
            return {"error": f"{text(url)}: {LOST}"}
        return {**luck.answer, **(body if type(body) is dict else {"body": body})}

    async def any_request(_method: Value, url: Value = "", options: Value = None) -> Value:
        luck.asked = True
        if luck.bad:
            return {"status": 0, "error": f"{text(url)}: {LOST}"}
        given = options if type(options) is dict else {}
        body = next((given[name] for name in ("json", "form", "body") if name in given), None)
        if luck.answer and (body is None or type(body) is dict):
            body = {**luck.answer, **(body or {})}
        if not given.keys().isdisjoint(STREAM_OPTIONS):
            body = []
        return {"status": 200, "headers": {}, "url": text(url), "body": body}

    async def sleep(*_: Value) -> None:
        return

    def print_(*values: Value) -> None:
        if len(values) == 2 and values[0] == PASSED:
            luck.passed.append(values[1])

    others = {"http_get": request, "http_post": request, "http_request": any_request}
    instead: dict[str, object] = {**others, "sleep": sleep, "print": print_}
    before = {name: getattr(std, name) for name in instead}
    asking, out, errors = handler_call.asking, sys.stdout, sys.stderr
    for name, other in instead.items():
        setattr(std, name, other)
    handler_call.asking = _call_inline
    quick = passwords.QUICK.set(True)
    sys.stdout = sys.stderr = cast("TextIO", _NullOutput())
    try:
        with luck.running():
            yield
    finally:
        passwords.QUICK.reset(quick)
        sys.stdout, sys.stderr, handler_call.asking = out, errors, asking
        for name, own in before.items():
            setattr(std, name, own)


async def _call_inline(
    border: handler_call.PythonBridge, target: str, args: list[Value], pure: bool, *_: object
) -> handler_call.Outcome:
    """Call a `pure` Python function in this process. Others fail, as they may have side effects."""
    if not pure:
        return {"failed": f"{target} is not called while exploring: it is not `pure`"}
    return handler_call.encode_outcome(target, call_function(border.folder, target, args))
