"""The background work of the embedded backends: deleting expired rows and building indexes."""

from contextlib import suppress
from typing import Protocol

lazy import trio

from ..base import limits
from ..errors import SomaError
from ..storage.interface import DURABLE, Conflict


class Maintained(Protocol):
    """A backend whose background work comes in short steps."""

    def sweep(self) -> int:
        """Delete expired rows, in memory and in storage. Returns the ticket to wait for."""

    def sweep_on(self) -> int:
        """Delete more expired rows. Returns the ticket to wait for, or DURABLE if none are left."""

    @property
    def has_long_write(self) -> bool:
        """Whether a large commit is not stored yet. A step of a build would wait for its end."""

    def index_some(self) -> bool:
        """Build indexes for a few milliseconds, and return whether work remains."""

    async def wait_durable(self, ticket: int, /) -> None:
        """See `Store.wait_durable`."""


async def maintain(engine: Maintained) -> None:
    """See `Store.maintain`. At least half of the time is left to requests."""
    next_sweep = trio.current_time() + limits.SWEEP_SECONDS
    while True:
        begin = trio.current_time()
        if begin >= next_sweep:
            # An engine may write a commit only once a task waits for it.
            if (ticket := engine.sweep()) != DURABLE:
                await _succeeds(engine, ticket)
            next_sweep = begin + limits.SWEEP_SECONDS
        ticket = engine.sweep_on()
        more = not engine.has_long_write and engine.index_some()
        taken = trio.current_time() - begin
        if ticket != DURABLE and await _succeeds(engine, ticket):
            more, taken = True, trio.current_time() - begin
        await trio.sleep(taken if more else limits.INDEX_PAUSE_SECONDS)


async def sweep_all(engine: Maintained) -> None:
    """Delete every expired row that is this node's to delete. Raises SomaError."""
    await engine.wait_durable(engine.sweep())
    while (ticket := engine.sweep_on()) != DURABLE:
        with suppress(Conflict):
            await engine.wait_durable(ticket)


async def _succeeds(engine: Maintained, ticket: int) -> bool:
    try:
        await engine.wait_durable(ticket)
    except Conflict:  # a row was written again meanwhile; the next batch leaves it out
        return True
    except SomaError:  # the engine reports disk and quorum errors itself
        return False
    return True
