"""Keepalives for long operations that block the event loop.

During such an operation, a leader keeps sending heartbeats and a follower keeps contacting its
leader. Otherwise a large transaction would trigger an election.
"""

from collections.abc import Callable, Collection, Iterable, Iterator

KEEPALIVE_ROWS = 1_000
"""The number of rows processed between keepalives. This takes a few milliseconds, or tens of
milliseconds on a busy machine.
"""


def with_keepalive[T](rows: Collection[T], send_keepalives: Callable[[], None]) -> Iterable[T]:
    """Iterate over `rows`, with keepalives if there are more than `KEEPALIVE_ROWS`."""
    return rows if len(rows) <= KEEPALIVE_ROWS else stream_with_keepalive(rows, send_keepalives)


def stream_with_keepalive[T](rows: Iterable[T], send_keepalives: Callable[[], None]) -> Iterator[T]:
    """Yield any number of `rows`, and call `send_keepalives` every `KEEPALIVE_ROWS` rows."""
    for number, row in enumerate(rows):
        if number % KEEPALIVE_ROWS == 0:
            send_keepalives()
        yield row
