"""Lets a query help to build the index that it lacks (design/storage.md).

Scans would otherwise take most of the time from the build, and each would read the whole slot.
"""

from collections.abc import Awaitable, Callable, Sized

from ..base import limits
from ..storage.index_ranges import IndexIncomplete, IndexUnusable
from ..txn.preempt import paced


class IndexBuilt(IndexUnusable):
    """The index that a query lacked is complete, so the query starts over."""


def while_building[Page: Sized](
    lacking: IndexIncomplete, read: Callable[[int], Awaitable[Page]]
) -> Callable[[int], Awaitable[Page]]:
    """Return a `read` that builds in proportion to the rows that it has read. Raises IndexBuilt.

    A query that ends after a few rows therefore never waits for the build.
    """
    rows_read = 0

    async def read_and_build(most: int) -> Page:
        nonlocal rows_read
        pages, rows_read = divmod(rows_read, limits.ROWS_PER_PAGE)
        for _ in paced(range(pages * limits.INDEX_STEPS_PER_SCANNED_PAGE)):
            if not lacking.build_some():  # it is complete, or the file takes no write
                break
        if pages and lacking.is_complete():
            raise IndexBuilt
        page = await read(most)
        rows_read += len(page)
        return page

    return read_and_build
