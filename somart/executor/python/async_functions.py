"""The asyncio event loop on which a process runs all its async Python functions.

It lasts as long as the process, so that a module can keep connections and locks between calls.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from contextlib import aclosing, suppress
from functools import cache
from queue import SimpleQueue
from typing import Any

_STARTING = threading.Lock()


def run_on_loop(
    source: Coroutine[Any, Any, Any] | AsyncGenerator[Any, Any],
    on_interrupt: Callable[[Callable[[], object]], None],
) -> Generator[Any, None, Any]:
    """Run a coroutine or an async generator as one task, and present it as a blocking generator.

    `on_interrupt` receives a function that cancels the task. Closing the generator cancels it too.
    The generator ends only when the task has.
    """
    with _STARTING:
        loop = _loop_of(os.getpid())
    messages: SimpleQueue[Any] = SimpleQueue()
    taken = asyncio.Semaphore(0)

    async def forward(values: AsyncGenerator[Any]) -> None:
        async with aclosing(values):
            async for value in values:
                messages.put(value)
                await taken.acquire()

    def start() -> None:
        started = loop.create_task(source if isinstance(source, Coroutine) else forward(source))
        started.add_done_callback(messages.put)
        messages.put(started)

    loop.call_soon_threadsafe(start)
    task = messages.get()
    on_interrupt(lambda: loop.call_soon_threadsafe(task.cancel))
    try:
        while (value := messages.get()) is not task:
            yield value
            loop.call_soon_threadsafe(taken.release)
    except GeneratorExit:
        loop.call_soon_threadsafe(task.cancel)
        messages.get()
        raise
    return task.result()


@cache
def _loop_of(process: int) -> asyncio.AbstractEventLoop:
    """Start the loop of a process. A forked one needs its own, as it inherits no threads."""
    loop = asyncio.new_event_loop()

    def run() -> None:
        while not loop.is_closed():
            # A task that raises one of these also ends `run_forever`. Its caller gets the error.
            with suppress(SystemExit, KeyboardInterrupt):
                loop.run_forever()

    threading.Thread(target=run, name="soma asyncio", daemon=True).start()
    return loop
