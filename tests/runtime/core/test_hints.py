"""Scans outside transactions."""

import gc
from types import SimpleNamespace

import pytest
import trio

from somart.core.base import limits
from somart.core.storage.hints import pages


def store_of(count):
    rows = [(f"{number:06}", None) for number in range(count)]

    def scan(_table, wanted):
        return [row for row in rows if row[0] > (wanted.after or "")][: wanted.limit]

    return SimpleNamespace(hints=lambda: SimpleNamespace(scan=scan))


@pytest.mark.parametrize(("count", "sizes"), [(0, [0]), (3, [3]), (4, [4, 0]), (9, [4, 4, 1])])
def test_a_scan_ends_with_a_short_page(monkeypatch, count, sizes):
    async def scan():
        return [len(page) async for page in pages(store_of(count), None)]

    monkeypatch.setattr(limits, "HINTS_PER_TURN", 4)
    assert trio.run(scan) == sizes


def test_a_scan_that_is_cancelled_between_pages_needs_no_closing(recwarn):
    async def scan():
        with trio.CancelScope() as scope:
            async for _ in pages(store_of(3), None):
                scope.cancel()
                await trio.lowlevel.checkpoint()
        gc.collect()
        return scope.cancelled_caught

    assert trio.run(scan)
    assert not [warning for warning in recwarn if warning.category is ResourceWarning]
