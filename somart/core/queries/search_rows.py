"""Loads the rows for the keys of a search, each at most once (design/storage.md)."""

from collections import deque
from collections.abc import Collection, Iterable, Sequence
from functools import partial
from math import inf

from ..base import limits
from ..storage.fetching import gather
from ..storage.index_ranges import IndexUnusable
from ..storage.interface import KeyRange, TableHandle
from ..storage.rows import Item
from ..txn import preempt
from ..txn.slots.prepared_queries import PreparedQuery
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, fetched
from .search_keys import Candidates, KeyOrder
from .stages import FilterStage, SortStage, Stage, TakeStage, through
from .streams import Items, Mapped, Stream, Window

_HIDDEN = sentinel("_HIDDEN")
"""Stands for a row that a policy hides."""


class SearchRows:
    """Turns keys into the items that pass the slot's policies and some `filters`, sorted."""

    def __init__(
        self,
        slot: Slot,
        query: PreparedQuery,
        filters: Sequence[FilterStage],
        sorts: Sequence[SortStage],
    ) -> None:
        self._slot = slot
        self._query = query
        self._has_filters = bool(filters)
        self._stages: list[Stage] = [*filters, *sorts]

    async def all_items(self, keys: Collection[str], tail: Sequence[Stage] = ()) -> Stream:
        """Return the items of some keys, after the further stages `tail`."""
        return await self._selected(_KeyedRows(self._slot, self._query, [keys], 1), tail)

    async def first_items(
        self, candidates: Candidates, order: KeyOrder, needed: int, unused: int
    ) -> Items:
        """Return the first `needed` items, and load no more rows than the order requires.

        If each key has an item, the first ones can be declared `unused`, and may then be None.
        """
        items: Items = []
        limit = needed
        # Counting the rows with common words would cost more than the page.
        are_common = await fetched(candidates.are_costlier_than, needed + 1)
        total = inf if are_common else await fetched(candidates.count)
        passed: set[str] = set()
        # Filters see one group at a time, so that their errors do not depend on hidden rows.
        while total and (self._has_filters or total - len(passed) > needed - unused):
            try:
                groups, has_more = await fetched(
                    order.first_groups, candidates, len(passed) + limit
                )
            except IndexUnusable:  # the rows give the order as well
                break
            pending = deque(group for group in groups if group.isdisjoint(passed))
            while pending and len(items) + len(pending[0]) <= unused:
                items += [None] * len(pending.popleft())
            rows = _KeyedRows(self._slot, self._query, pending, needed - len(items))
            while pending and len(items) < needed:
                tied = Window(rows, most=len(pending.popleft()))
                items += await (await self._selected(tied, [TakeStage(needed - len(items))])).rest()
            if len(items) == needed or not has_more:
                return items
            passed.update(*groups)
            limit *= 4
        keys = await fetched(candidates.keys) - passed
        return items + await (await self.all_items(keys, [TakeStage(needed - len(items))])).rest()

    async def _selected(self, rows: Stream, tail: Sequence[Stage]) -> Stream:
        async def visible(page: Items) -> Items:
            return [item for item in page if item is not _HIDDEN]

        return await through(Mapped(rows, visible), [*self._stages, *tail])


class _KeyedRows(Stream):
    """An item or `_HIDDEN` for each key of some groups. It loads at `least` so many at a time."""

    def __init__(
        self, slot: Slot, query: PreparedQuery, groups: Iterable[Collection[str]], least: int
    ) -> None:
        super().__init__()
        self._slot = slot
        self._query = query
        self._least = least
        self._loaded = 0
        self._keys: list[str] = []
        for group in groups:
            self._keys += sorted(group, key=query.key_rank, reverse=query.plan.backwards)
        self.ended = not self._keys

    async def fill(self, missing: int) -> None:
        if preempt.due:
            preempt.poll()
        slot, table = self._slot, self._query.table
        # Pages grow, since a policy or a filter may reject most rows.
        size = min(max(missing, self._least, self._loaded), limits.ROWS_PER_PAGE)
        keys = self._keys[self._loaded : self._loaded + size]
        stored = await fetched(_stored_rows, table, keys)
        visible = await fetched(slot.translated, stored, table)
        if self._query.part == "keys":
            items = {key: slot.visible_key(key) for key, _ in visible}
        else:
            items = {key: entry.value for key, entry in visible}
        self.buffer += [items.get(key, _HIDDEN) for key in keys]
        self._loaded += len(keys)
        self.ended = self._loaded == len(self._keys)


def _stored_rows(table: TableHandle, keys: list[str]) -> list[Item]:
    """Return the rows of those keys that exist. Raises `NotFetched`."""
    transaction = CURRENT.get()
    if len(keys) > limits.QUERY_PROBE_KEYS or not table.remote or transaction.is_fetched:
        return transaction.scan(table, KeyRange(limit=len(keys), among=frozenset(keys)))
    # A node caches single rows. A database would plan and run a range again to validate it.
    rows_read = transaction.rows_read
    try:
        entries = gather([partial(transaction.get, table, key) for key in keys])
    finally:
        transaction.rows_read = rows_read  # the cached rows are read again after a fetch
    rows = [(key, entry) for key, entry in zip(keys, entries, strict=True) if entry is not None]
    return transaction.counted(table, rows)
