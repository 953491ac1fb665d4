"""When the workers of a `Batcher` start their batches, in virtual time."""

import pytest
import trio
from trio.testing import MockClock

from somart.postgres.store.fetcher import Batcher


def batches(arrivals, milliseconds, patience=0.002):
    """Return the start and the size of each batch, given those of the arrivals and its duration."""
    started = []

    async def process(items):
        started.append((round(1000 * trio.current_time()), len(items)))
        await trio.sleep(milliseconds / 1000)

    async def main():
        batcher = Batcher(process, patience)
        with trio.move_on_after(10):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(batcher.run)
                nursery.start_soon(batcher.run)
                for at, count in arrivals:
                    await trio.sleep_until(at / 1000)
                    for item in range(count):
                        batcher.add(item)

    trio.run(main, clock=MockClock(autojump_threshold=0))
    return started


@pytest.mark.parametrize(
    ("arrivals", "milliseconds", "expected"),
    [
        pytest.param([(0, 2), (1, 1)], 10, [(0, 2), (1, 1)], id="beside a small batch"),
        pytest.param([(0, 20), (1, 1), (5, 1)], 10, [(0, 20), (10, 2)], id="after a large one"),
        pytest.param(
            [(0, 20), (1, 1), (5, 9)], 10, [(0, 20), (5, 10)], id="once it is half as large"
        ),
        pytest.param([(0, 10), (1, 1)], 1000, [(0, 10), (21, 1)], id="beside a slow one"),
        pytest.param([(0, 900), (1, 1)], 1000, [(0, 900), (51, 1)], id="within a bound"),
        pytest.param([(0, 20), (1, 1), (25, 1)], 10, [(0, 20), (10, 1), (25, 1)], id="when idle"),
    ],
)
def test_a_batch_starts(arrivals, milliseconds, expected):
    assert batches(arrivals, milliseconds) == expected


def test_without_patience_no_batch_waits():
    assert batches([(0, 20), (1, 1)], 10, patience=0) == [(0, 20), (1, 1)]
