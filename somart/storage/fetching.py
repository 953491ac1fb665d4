"""Waits for the data of several reads at once."""

from __future__ import annotations

from collections.abc import Sequence

from ..errors import SomaError
from .interface import NotFetched


async def fetch_all(missing: Sequence[NotFetched]) -> None:
    """Run the fetches concurrently, and then raise the first failure, if any."""
    import trio

    if len(missing) == 1:
        await missing[0].fetch()
        return
    failures: list[BaseException] = []

    async def fetch(one: NotFetched) -> None:
        try:
            await one.fetch()
        except (SomaError, NotFetched) as failure:
            failures.append(failure)

    async with trio.open_nursery() as nursery:
        for one in missing:
            nursery.start_soon(fetch, one)
    if failures:
        raise failures[0]
