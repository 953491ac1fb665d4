"""Finds the rows that refer to a row."""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial

from ..base import limits
from ..base.pacing import walked
from ..model.index_spec import parse_index
from ..model.rule_spec import RuleRead
from ..storage.fetching import gather
from ..storage.index_questions import EntriesOf, KeySetOf, RowsOf
from ..storage.index_ranges import IndexRange, IndexUnusable
from ..storage.indexes import index_of, key_of, keys_of
from ..storage.rows import Item, Key, TableEntry
from ..txn.cascade_notes import Link
from ..txn.preempt import paced_sorted
from ..txn.transaction import CURRENT
from ..values import Value, equal, text
from ..values.json_codec import looks_like_json
from .constraint import Source

_INT = re.compile(r"0|-?[1-9][0-9]{0,99}")


def link_of(child: Source, read: RuleRead, parent: Source) -> Link:
    """Return the link by which a read of `parent` takes its key from the rows of `child`."""
    columns = parse_index(read.via).columns[: len(read.components) or 1]
    return Link(child.table, (columns, read.components), parent.table)


class Referrers:
    """The rows of `source` from which a rule takes the key, or the field, of another read."""

    def __init__(self, source: Source, read: RuleRead) -> None:
        assert source.slot is not None
        self._source, self._components = source, read.components
        self._index = source.slot.declare(parse_index(read.via))
        self._columns = index_of(read.via).columns[: len(read.components) or 1]
        self._is_in_database = source.table.remote and source.table.strong

    def page(
        self, target: Value, rest: IndexRange | None = None, limit: int | None = None
    ) -> tuple[list[Item], IndexRange | None]:
        """Return rows that may refer to `target`, and the `rest` if there may be more."""
        transaction, table = CURRENT.get(), self._source.table
        ranges = self._ranges(target) if rest is None else [rest]
        for wanted in ranges:
            with suppress(IndexUnusable):
                matches, flags = transaction.read_index(table, RowsOf(wanted, limit))
                if not flags & wanted.forbidden:
                    rest = wanted.after(matches[-1][0]) if len(matches) == limit else None
                    return [(key_of(entry), row) for entry, row in matches], rest
        rows = transaction.stream(table)
        return [row for row in rows if self.refers(*row, target) is not False], None

    def rows(self, target: Value) -> Iterator[Item]:
        """Yield all rows that may refer to `target`, and let others run meanwhile."""
        # Each page from a database would repeat the deletion.
        limit = None if self._is_in_database else limits.ROWS_PER_PAGE
        page, rest = self.page(target, None, limit)
        yield from walked(page)
        while rest is not None:
            page, rest = self.page(target, rest, limit)
            yield from walked(page)

    def keys(self, target: Value) -> list[Key] | None:
        """Return the keys of the rows that refer to `target`, or None if only the rows can tell.

        They are not added to `rows_read`.
        """
        if not self._is_exact_for(self._parts(target)):
            return None
        for wanted in self._ranges(target):
            with suppress(IndexUnusable):
                if wanted.exact:
                    return self._keys_in(wanted)
        return None

    def keys_of_any(self, targets: list[Value]) -> list[Key] | None:
        """Return the keys for many targets as `_key_set` does, or None if that is no faster."""
        if self._is_in_database and not self._components and self._is_exact_for(targets):
            with suppress(IndexUnusable):
                wanted = self._index.tested(self._index.select(), 0, "in", targets)
                if wanted.exact and self._have_many_rows(targets):
                    return self._key_set(wanted)
        return None

    def _have_many_rows(self, targets: list[Value]) -> bool:
        """Fewer rows are listed for each target, because that locks only their own ranges."""
        most = limits.POSTGRES_KEY_LOCKS
        if len(targets) == 1 or len(targets) > most:
            return len(targets) > most
        ranges = (self._index.select([target]) for target in targets)
        pages = gather(partial(self._entries, wanted, most + 1) for wanted in ranges)
        return sum(map(len, pages)) > most

    def _keys_in(self, wanted: IndexRange) -> list[Key]:
        """Return the keys of a range, and let others run meanwhile. Raises IndexUnusable."""
        if self._is_in_database:
            entries = self._entries(wanted, limits.POSTGRES_KEY_LOCKS + 1)
            is_long = len(entries) > limits.POSTGRES_KEY_LOCKS
            return self._key_set(wanted) if is_long else keys_of(entries)
        keys: list[Key] = []
        while True:
            # The pages grow, because too many would count as a read of the whole table.
            size = max(limits.CASCADE_PAGE_KEYS, len(keys) // 8)
            entries = self._entries(wanted, size)
            keys += keys_of(walked(entries))
            if len(entries) < size:
                return keys
            wanted = wanted._replace(low=entries[-1] + b"\0")

    def _entries(self, wanted: IndexRange, limit: int) -> list[bytes]:
        """Return entries without adding them to `rows_read`. Raises IndexUnusable."""
        entries, flags = CURRENT.get().search_index(self._source.table, EntriesOf(wanted, limit))
        if flags:
            raise IndexUnusable
        return entries

    def _is_exact_for(self, values: Sequence[Value]) -> bool:
        # In other columns, values that differ can have the same entry, as 7 and 7.0 do.
        if any(column.spec.type not in ("Int", "String") for column in self._columns):
            return False
        return {*map(type, values)} <= {int, str}

    def _key_set(self, wanted: IndexRange) -> list[Key]:
        """Read many keys as one set, which a database sends faster and can delete as a range.

        They are not added to `rows_read`. Raises IndexUnusable.
        """
        keys, flags = CURRENT.get().search_index(self._source.table, KeySetOf(wanted))
        if flags:
            raise IndexUnusable
        assert not isinstance(keys, int)
        return paced_sorted(list(keys))

    def _ranges(self, target: Value) -> Iterator[IndexRange]:
        """Yield a range for each type that the column may have: the key "7" is also the Int 7."""
        forms = [self._parts(target)]
        if not self._components:
            printed = text(target)
            if type(target) is not str:
                forms.append([printed])
            forms += [[int(printed)]] if _INT.fullmatch(printed) else []
        for values in forms:
            with suppress(IndexUnusable):
                yield self._index.select(values)

    def _parts(self, target: Value) -> list[Value]:
        return [target[at] for at in self._components] or [target]

    def refers(self, key: Key, entry: TableEntry, target: Value) -> bool | None:
        """Return whether a row refers to `target`, or None if it has another shape."""
        row = self._source.value(entry)
        if type(row) is str and self._columns[0].spec.steps:
            row = looks_like_json(row)
        try:
            values = [one.values(key, TableEntry(row), None)[0] for one in self._columns]
        except AttributeError, LookupError:
            return None
        pairs = zip(values, self._parts(target), strict=True)
        return all(a is not None and (text(a) == text(b) or equal(a, b)) for a, b in pairs)
