"""Runs a prepared query, and the stages that its ranges leave to do (design/storage.md)."""

from collections.abc import Awaitable, Callable, Sequence, Sized
from contextlib import suppress
from functools import lru_cache, partial
from itertools import islice
from typing import cast

from ..base import limits
from ..errors import FAILURES, SomaError
from ..model.query import (
    ALWAYS,
    Clauses,
    bound,
    equalities,
    has_items,
    head_length,
    is_untyped,
    leaves_nothing_out,
    template_of,
    within,
)
from ..model.row_fields import cell
from ..ops import truthy
from ..storage.cursor import Cursor, Group, Row, Start
from ..storage.fetching import gather
from ..storage.index_ranges import IndexIncomplete, IndexUnusable
from ..storage.interface import ALL
from ..storage.listed_cursor import ListedCursor, can_rows_move
from ..storage.narrowing import Substrings
from ..storage.rows import Key
from ..txn import preempt
from ..txn.slots.prepared_queries import PreparedQuery, PreparedRoute
from ..txn.slots.range_selectors import Operands, Ranges
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, fetched
from ..values.value_types import Value, Variant
from .awaited_index import IndexBuilt, while_building
from .caller_rows import CallerRace
from .conditions import normal_form, resolved
from .joins import JoinRace
from .policies import PolicyFilter, Readable, readable_rows
from .row_positions import RowPosition
from .search_keys import Candidates, KeyOrder
from .search_rows import SearchRows
from .sorting import Sorter, SortKey, applied
from .stages import (
    DropStage,
    FilterStage,
    FinalStage,
    SortStage,
    Stage,
    TakeStage,
    needed_items,
    through,
)
from .streams import Filtered, Items, Paged, Pause, Stream, Visible, Window
from .substrings import required_substrings

Fold = Callable[[Stream], Awaitable[Value]]
ReadRows = Callable[[int], Awaitable[list[Row]]]

_ALL_ROWS = Readable(ALWAYS)
_OF_NO_ITEMS = TakeStage(0), DropStage(0)
_head_length = lru_cache(limits.QUERY_PLANS)(head_length)


async def execution_of(
    slot: Slot, part: str, stages: Sequence[Stage], policies: Sequence[PolicyFilter]
) -> Execution:
    """Evaluate the operands of a query over a slot's "values", "keys" or "list", and plan it."""
    steps = tuple([stage.step for stage in stages])
    filters = [stage for stage in stages[: _head_length(steps)] if type(stage) is FilterStage]
    operands: list[Value] = [None]
    conditions = []
    for stage in filters:
        conditions.append(await resolved(stage.condition, operands))
    template = normal_form(*conditions)
    own: Clauses = []
    readable, is_decided = _ALL_ROWS, False
    joins = [*stage.joins for stage in filters]
    if policies or joins:
        own = [bound(clause, operands) for clause in template]
    if policies:
        readable = await fetched(readable_rows, slot, policies, equalities(own))
        selecting = readable.beside(own)
        is_decided = readable.is_exact and leaves_nothing_out(own, selecting)
        if selecting is not ALWAYS:  # the caller's values may contradict some of the clauses
            template, operands = template_of(within(own, selecting))
    if part == "list":
        is_log = bool(readable.clauses) and await fetched(_has_records, slot)
        part = "log" if is_log else "values"
    query = slot.queries.prepared(part, steps, template)
    execution = Execution(slot, query, stages, filters, operands, is_decided)
    if (joins or readable.alternatives.personal) and part != "log" and not CURRENT.get().is_fetched:
        if joins:
            execution.join_race = JoinRace(slot, steps, joins, own, readable)
        if of_caller := readable.alternatives.of_caller(own, readable.clauses):
            execution.caller_race = CallerRace(slot, part, steps, of_caller)
    if query.table.remote and part == "values":
        required = [stage.substrings for stage in filters if stage.substrings]
        if required:
            execution.substrings = await required_substrings(slot, required)
    return execution


class Execution:
    """One run of a query. If its policies are `decided` by its clauses, no exact range hides a row.

    The store may skip the rows that lack `substrings`. A race may find narrower ranges.
    """

    pause: Pause | None = None
    substrings: Substrings = ()
    join_race: JoinRace | None = None
    caller_race: CallerRace | None = None

    def __init__(
        self,
        slot: Slot,
        query: PreparedQuery,
        stages: Sequence[Stage],
        filters: Sequence[FilterStage],
        operands: Operands,
        decided: bool,
    ) -> None:
        self._slot, self._table = slot, query.table
        self._head, self._tail = stages[: query.plan.head], stages[query.plan.head :]
        self._leading_filters = filters
        self._start(query, operands)
        self._policy = slot.policy if slot.policy and slot.policy.needs_rows() else None
        """If set, it tests each row that is read."""
        self._may_use_entries = self._policy is None or decided
        """Whether index entries may give the result, without any row."""
        slot.view()

    def _start(self, query: PreparedQuery, operands: Operands) -> None:
        self._query, self._operands = query, operands
        self._plan, self._routes = query.plan, query.routes
        self._is_fallback = False
        self._lacking: IndexIncomplete | None = None
        """The best of the query's indexes that this node is still building."""
        self._unfinished: Stream | None = None
        """Filtered rows that must be read to their end, because any of them may raise an error."""

    async def result(self, fold: Fold) -> Value:
        """Return the fold of the query's items."""
        query = self._query
        try:
            if query.has_groups and self._may_use_entries:
                return await self._from_groups(fold)
        except IndexUnusable as error:
            self._note_unusable(error)
        try:
            if query.has_totals and self._may_use_entries and (stored := self._final().stored):
                packing, totals = await fetched(query.totals, self._operands, stored.ranking)
                return await stored.result(packing, totals, self._group_keys)
        except IndexUnusable as error:
            self._note_unusable(error)
        race = self.join_race
        if race and query.template and self._plan.goal == "count" and self._may_use_entries:
            with suppress(IndexUnusable):
                if (count := await race.count(query, self._operands)) is not None:
                    return count
        while True:
            try:
                return await self._attempt(fold)
            except IndexUnusable as error:
                self._next_route(error)
                if isinstance(error, IndexBuilt):
                    return await self.result(fold)

    def items(self) -> Stream:
        """Return the query's items. If a route fails, the next one continues where it stopped."""
        stream: Stream | None = None
        delivered = 0

        async def read(most: int) -> Items:
            nonlocal stream, delivered
            while True:
                try:
                    stream = stream or Window(await self._open(self._ranges()), skip=delivered)
                    page = await stream.read(most)
                except IndexUnusable as error:
                    if delivered and self.pause is not None:  # other rows may precede them by now
                        raise SomaError("the query's index has become unusable") from None
                    stream = None
                    self._next_route(error)
                else:
                    delivered += len(page)
                    return page

        return Paged(read)

    def _note_unusable(self, error: IndexUnusable) -> None:
        if self._lacking is None and isinstance(error, IndexIncomplete):
            self._lacking = error

    def _next_route(self, error: IndexUnusable) -> None:
        self._note_unusable(error)
        if isinstance(error, IndexBuilt):
            self._start(self._query, self._operands)
        elif self.caller_race and self.caller_race.winner:
            self._start(*self.caller_race.winner)
            self.join_race = self.caller_race = None
        elif self.join_race and self.join_race.winner:
            self._start(*self.join_race.winner)
            self.join_race = None
        else:
            self._routes = self._routes[1:]
            self._is_fallback, self._unfinished = True, None

    def _ranges(self) -> Ranges:
        ranges = self._routes[0].ranges(self._operands)
        if not self.substrings or ranges.exact or ranges.may_fail:
            return ranges
        parts = [part._replace(substrings=self.substrings) for part in ranges.parts]
        return ranges._replace(parts=parts)

    def _filters(self) -> list[FilterStage]:
        return [stage for stage in self._leading_filters if stage.test]

    def _final(self) -> FinalStage:
        """Return the last stage of a query that has groups or totals."""
        stage = self._tail[-1]
        assert isinstance(stage, FinalStage)
        return stage

    async def _attempt(self, fold: Fold) -> Value:
        ranges = self._ranges()
        if ranges.exact and self._routes[0].counts_entries and self._may_use_entries:
            return await fetched(self._query.count, ranges)
        if (page := await self._page_at_position(ranges)) is not None:
            return await fold(Stream(page))
        may_be_fetched = self._table.remote and fold is Stream.rest
        if may_be_fetched and (page := self._fetched_page(ranges)) is not None:
            return page
        result = await fold(await self._open(ranges))
        while self._unfinished is not None and await self._unfinished.read():
            pass
        return result

    async def _page_at_position(self, ranges: Ranges) -> Items | None:
        """Return the page that follows the row of a position or ends with it, if an index can."""
        match self._tail:
            case [DropStage(skipped, RowPosition() as position), TakeStage(size)] if size:
                is_last = position.number == skipped + size - 1
            case _:
                return None
        route = self._routes[0]
        is_ordered = not (route.needs_sort or route.needs_key_sort or route.searches)
        if not (is_ordered and self._query.part == "values") or ranges.may_fail:
            return None
        if not (is_last or position.number == skipped - 1):
            return None
        if (edge := await fetched(position.row_in, self._slot)) is None:
            return None
        stream = await self._rows(route, ranges, True, Start(edge.key, edge.stored, is_last))
        if not ranges.exact:
            for stage in self._filters():
                stream = Filtered(stream, stage.test)
        items = await stream.read(size if is_last else size + 1)
        if items[:1] != [edge.value]:  # it does not match, or no bound could single it out
            return None
        if is_last:
            return items[::-1] if len(items) == size else None
        return items[1:]

    def _fetched_page(self, ranges: Ranges) -> Items | None:
        """Return the items if they are a slice of the rows that a statement has listed."""
        route = self._routes[0]
        if not ranges.exact or route is not self._query.routes[0] or route.needs_sort:
            return None
        match self._tail:
            case []:
                skip, most = 0, None
            case [TakeStage(taken)] if taken:
                skip, most = 0, taken
            case [DropStage(skip), TakeStage(taken)] if taken:
                most = skip + taken
            case _:
                return None
        return self._query.fetched_values(ranges, most, skip)

    # --- rows -------------------------------------------------------------------------------------

    async def _open(self, ranges: Ranges) -> Stream:
        plan, route = self._plan, self._routes[0]
        # A statement has the keys of the first route's range. Otherwise it has a rare word's rows.
        is_fetched = self._table.remote and CURRENT.get().is_fetched
        has_keys = route.searches_one_range and not self._is_fallback
        if has_keys or (route.searches and not is_fetched):
            return await self._search(route, ranges)
        if self._lists_keys(route, ranges):
            ranges = ranges._replace(exact=False)  # a row may change after its key was listed
        only_counts = plan.goal in ("count", "exists")
        stream = await self._rows(route, ranges, values=not (only_counts and ranges.exact))
        filters = [] if ranges.exact else self._filters()
        for stage in filters:
            stream = Filtered(stream, stage.test, stage is filters[-1] and not route.exact)
            if (ranges.may_fail or (self._is_fallback and not route.has_index)) and not stage.stops:
                self._unfinished = stream
        if only_counts:
            return stream
        if route.has_index and self._tail and self._tail[-1] in _OF_NO_ITEMS and self._is_untyped():
            await stream.fill(1)  # even an empty page fails if the index has unusable values
        sorts = [SortStage(self._sort_keys())] if route.needs_sort else []
        if route.sorts_keys and self._lists_keys(route, ranges):
            sorts = []
        return await through(stream, [*sorts, *self._tail])

    def _lists_keys(self, route: PreparedRoute, ranges: Ranges) -> bool:
        """Return whether a download takes all its keys first, and then looks up their rows.

        It does so to sort them, or if updates could make a cursor miss or repeat a row.
        """
        if self.pause is None or self._table.log:
            return False
        return route.sorts_keys or can_rows_move(ranges.parts)

    def _is_untyped(self) -> bool:
        columns = (column for clause in self._plan.clauses for column, _ in clause)
        return any(map(is_untyped, columns)) or any(one.step.untyped for one in self._head)

    def _sort_keys(self) -> list[SortKey]:
        keys: list[SortKey] = []
        for stage in self._head:
            if isinstance(stage, SortStage):
                keys[:0] = stage.keys
            elif stage.step.name == "reverse":
                keys = [key._replace(descending=not key.descending) for key in keys]
        return keys

    async def _rows(
        self, route: PreparedRoute, ranges: Ranges, values: bool, start: Start | None = None
    ) -> Stream:
        """Return the rows of the ranges, in the route's order or else in that of their keys."""
        query, policy = self._query, self._policy
        values = values and query.part != "keys"
        if ranges.parts == [ALL] and values and not self._table.remote and policy is None:
            is_plain = not (route.needs_key_sort or query.has_limit or self._plan.backwards)
            if is_plain and self.pause is None:
                return self._beside_joins(self._local_scan(), ranges)
        has_values = values or bool(policy and policy.needs_values())
        is_listed = self._lists_keys(route, ranges)
        if is_listed:
            keys = await self._listed_keys(route, ranges)
            cursor = cast("Cursor", ListedCursor(CURRENT.get(), self._table, keys))
        else:
            cursor = route.cursor(ranges, has_values, start)
        next_rows: ReadRows
        if self.caller_race and self.pause is None:
            # Where a range is read whole, no short page can show that most rows are hidden.
            await self.caller_race.after_hidden(await fetched(cursor.rows_to_sort) // 4)
        if route.races or self.join_race or self.caller_race:
            next_rows = self._raced_rows(route, ranges, cursor, has_values).read
        else:
            cursor = policy.cursor(cursor, self._table, has_values) if policy else cursor
            next_rows = partial(query.page, cursor)
        next_rows = self._beside_build(next_rows)
        if route.needs_key_sort and not (is_listed and route.sorts_keys):
            return Stream(await self._in_key_order(next_rows, values, ranges.exact))

        async def read(most: int) -> Items:
            if self.pause is not None:
                await self.pause()
            return self._items(await next_rows(most), values)

        return Paged(read)

    async def _listed_keys(self, route: PreparedRoute, ranges: Ranges) -> list[Key]:
        """Return all keys of a download from one read, in the query's order if it `sorts_keys`."""
        keys = [key for key, _ in await fetched(route.cursor(ranges, values=False).read)]
        if not route.sorts_keys:
            return keys
        keys = sorted(set(keys), key=self._query.key_rank, reverse=self._plan.backwards)
        return await self._sorted_keys(keys) if route.needs_sort else keys

    async def _sorted_keys(self, keys: list[Key]) -> list[Key]:
        """Sort the keys of the rows that pass the filters, holding one page of rows at a time."""
        assert self.pause is not None
        cursor = cast("Cursor", ListedCursor(CURRENT.get(), self._table, keys))
        if self._policy:
            cursor = self._policy.cursor(cursor, self._table, True)
        sorter, has_more = Sorter(self._sort_keys()), True
        while has_more:
            await self.pause()
            page = await self._query.page(cursor, limits.ROWS_PER_PAGE)
            has_more = len(page) >= limits.ROWS_PER_PAGE
            values = self._items(page, self._query.part != "keys")
            items = dict(zip([key for key, _ in page], values, strict=True))
            passed = await self._passing(list(items), items)
            await sorter.add([items[key] for key in passed], passed)
        return await sorter.rows()

    def _raced_rows(
        self, route: PreparedRoute, ranges: Ranges, cursor: Cursor, has_values: bool
    ) -> Stream:
        """Return a cursor's visible rows. Its rivals keep step with the hidden ones too."""
        rival = self._rival() if route.races else None
        least = self._plan.probe_keys
        if self.pause is not None:  # a download cannot change its route after its first page
            least += limits.QUERY_PROBE_KEYS * (needed_items(self._tail) or limits.ROWS_PER_PAGE)

        async def read(most: int) -> Items:
            nonlocal rival
            if rival is not None:
                await fetched(rival.read, max(most, least))
                if rival.done:
                    raise IndexUnusable
                rival = None if self.pause else rival
            return await self._query.page(cursor, most)

        rows = self._beside_joins(Paged(read), ranges)
        if self._policy is None:
            return rows
        select = partial(self._policy.selected, self._table, has_values)
        race = None if self.pause else self.caller_race
        return Visible(rows, select, race.after_hidden if race else None)

    def _beside_joins(self, rows: Stream, ranges: Ranges) -> Stream:
        # A paused query changes its snapshot.
        if self.join_race is None or ranges.exact or self.pause is not None:
            return rows
        return self.join_race.beside(rows, self._query, self._plan.routes[-len(self._routes)])

    def _beside_build[Page: Sized](
        self, read: Callable[[int], Awaitable[Page]]
    ) -> Callable[[int], Awaitable[Page]]:
        # A download cannot change its route after its first page.
        if self._lacking is None or self.pause is not None:
            return read
        return while_building(self._lacking, read)

    def _local_scan(self) -> Stream:
        """Return all values of a table on this node, which needs no cursor."""
        rows = iter(preempt.paced(self._slot.view().stream(self._table)))

        async def read(most: int) -> Items:
            return [entry.value for _, entry in islice(rows, most)]

        return Paged(self._beside_build(read))

    async def _in_key_order(self, next_rows: ReadRows, values: bool, exact: bool) -> Items:
        """Sort some rows by key. Of many, only those that can matter are retained."""
        found: dict[Value, Value] = {}
        room, has_more = limits.ROWS_PER_PAGE, True
        while has_more:
            if len(found) >= room:
                with suppress(*FAILURES):  # the query itself raises it, if it reaches that row
                    found = {key: found[key] for key in await self._relevant(found, exact)}
                room = max(room, 2 * len(found))
            page = await next_rows(limits.ROWS_PER_PAGE)
            has_more = len(page) >= limits.ROWS_PER_PAGE
            keys = [self._query.key_rank(key) for key, _ in page]
            found.update(zip(keys, self._items(page, values), strict=True))
        return [found[key] for key in sorted(found, reverse=self._plan.backwards)]

    async def _relevant(self, items: dict[Value, Value], exact: bool) -> list[Value]:
        """Return the keys of the items that pass the filters and may be on the page."""
        keys = sorted(items, reverse=self._plan.backwards)
        if not exact:
            keys = await self._passing(keys, items)
        needed = needed_items(self._tail)
        if needed is None or any(stage.step.untyped for stage in self._head):
            return keys
        sorter = Sorter(self._sort_keys(), needed)
        await sorter.add([items[key] for key in keys], keys)
        return await sorter.rows()

    async def _passing(self, keys: list[Value], items: dict[Value, Value]) -> list[Value]:
        """Return those of some keys whose items pass the filters."""
        for stage in self._filters():
            results = await applied(stage.test, [items[key] for key in keys])
            keys = [key for key, result in zip(keys, results, strict=True) if truthy(result)]
        return keys

    def _rival(self) -> Cursor:
        """Return a cursor over the keys of the next route, to find out whether they are few."""
        ranges = self._routes[1].ranges(self._operands)
        return Cursor(CURRENT.get(), self._table, ranges.parts, None, values=False)

    def _items(self, rows: Sequence[Row], values: bool) -> Items:
        if values and self._policy:  # its cursor has translated them
            return [entry.value for _, entry in rows]
        is_needed = values or self._query.part == "keys"
        return self._query.items(rows) if is_needed else [None] * len(rows)

    # --- searches ---------------------------------------------------------------------------------

    async def _search(self, route: PreparedRoute, ranges: Ranges) -> Stream:
        """Return the items of a route that `searches`, for which it finds the keys first."""
        search, *further = [stage.search for stage in self._leading_filters if stage.search]
        candidates = Candidates(search, self._table, ranges.parts)
        filters = self._filters()
        if search.is_exact and not further and all(part.exact for part in ranges.parts):
            filters = [] if route.tests_only_words else [x for x in filters if not x.search]
        are_items = not filters and self._may_use_entries
        sorts = [SortStage(self._sort_keys())] if route.needs_sort else []
        rows = SearchRows(self._slot, self._query, filters, sorts)
        if self._plan.goal in ("count", "exists"):
            if are_items:
                return Stream([None] * await fetched(candidates.count))
            return await rows.all_items(await fetched(candidates.keys))
        order, needed = self._key_order(), needed_items(self._tail)
        if order is None or needed is None:
            return await rows.all_items(await fetched(candidates.keys), self._tail)
        first = self._tail[0]
        unused = first.size if are_items and isinstance(first, DropStage) else 0
        items = await rows.first_items(candidates, order, needed, unused)
        return await through(Stream(items), self._tail)

    def _key_order(self) -> KeyOrder | None:
        """Return what orders the keys of a search's page, if an index can."""
        if (route := self._plan.search_order) is not None:
            with suppress(IndexUnusable):
                ranges = self._query.search_order_ranges(self._operands).parts
                return KeyOrder(route, ranges, len(self._plan.leading_order))
        return None

    # --- groups -----------------------------------------------------------------------------------

    async def _group_keys(self, rows: Items) -> list[dict[str, Value]]:
        """Return the keys that the query's `agg` gives to some rows, after its maps."""
        grouping = self._final().grouping
        assert grouping is not None
        items = await through(Stream(rows), self._tail)
        return await grouping.keys_of(await items.rest())

    async def _from_groups(self, fold: Fold) -> Value:
        """Evaluate `distinct` or a count per value from an index's keys."""
        column = self._plan.grouped
        tally = self._final().grouping
        groups = await self._groups(tally is not None)
        values = [group.values[0] for group in groups]
        if is_untyped(column) and any(type(value) is not str for value in values):
            raise IndexUnusable
        # An index has neither the type of a variant, nor the order of the items within a row.
        if column.endswith(":Variant") or (has_items(column) and not self._plan.any_order):
            keys = list(dict.fromkeys(group.first for group in groups))
            reads = [partial(CURRENT.get().get, self._table, key) for key in keys]
            rows = list(zip(keys, await fetched(gather, reads), strict=True))
            if any(entry is None for _, entry in rows):
                raise IndexUnusable
            items = self._query.items(rows)
            if tally is None:
                return await fold(await through(Stream(items), self._tail))
            values = [cell(row, tally.field) for row in items]
        if tally is None:
            return await fold(Stream(values))
        return list(map(tally.counted, values, (group.size for group in groups)))

    async def _groups(self, counted: bool) -> list[Group]:
        """Return the groups in the order of their first rows."""
        plan = self._plan
        groups = await fetched(self._query.groups, self._operands, counted)
        if (stored := self._final().stored) and stored.ranking:
            groups = stored.ranking.leaders(groups, [group.size for group in groups])
        if plan.group_starts is not None:
            values = [group.values[0] for group in groups]
            if plan.grouped.endswith(":Variant"):
                values = [Variant("", one) if type(one) is str else one for one in values]
            first_key = partial(self._query.first_key, self._operands)
            keys = await fetched(gather, [partial(first_key, value) for value in values])
            groups = [one._replace(first=key) for one, key in zip(groups, keys, strict=True)]
        if plan.any_order:
            return groups
        return sorted(groups, key=lambda group: self._query.key_rank(group.first))


def _has_records(slot: Slot) -> bool:
    """Return whether `slot.list` is the slot's log rather than its values."""
    return bool(slot.key_view().keys(slot.log, ALL._replace(limit=1)))
