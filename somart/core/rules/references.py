"""Finds the rows that refer to a row, and cascades deletions to them."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from ..base import limits
from ..model.index_spec import parse_index
from ..model.rule_spec import RuleRead, RuleSpec
from ..storage.fetching import gather
from ..storage.index_questions import EntriesOf, KeySetOf, RowsOf
from ..storage.index_ranges import IndexRange, IndexUnusable
from ..storage.indexes import index_of, key_of, keys_of
from ..storage.interface import TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..txn.preempt import paced
from ..txn.slots.unique_fields import unique_values
from ..txn.transaction import CURRENT
from ..values import Value, equal, text
from ..values.json_codec import looks_like_json
from .constraint import Source

_INT = re.compile(r"0|-?[1-9][0-9]{0,99}")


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

    def keys(self, target: Value) -> list[Key] | None:
        """Return the keys of the rows that refer to `target`, or None if only the rows can tell."""
        if not self._is_exact_for(self._parts(target)):
            return None
        transaction, table = CURRENT.get(), self._source.table
        limit = limits.POSTGRES_KEY_LOCKS + 1 if self._is_in_database else None
        for wanted in self._ranges(target):
            with suppress(IndexUnusable):
                entries, flags = transaction.read_index(table, EntriesOf(wanted, limit))
                if wanted.exact and not flags:
                    if len(entries) == limit:
                        keys = self._key_set(wanted)
                        transaction.counted(table, keys[limit:])
                        return keys
                    return keys_of(entries)
        return None

    def keys_of_any(self, targets: list[Value]) -> list[Key] | None:
        """Return the keys for many targets as `_key_set` does, or None if that is no faster."""
        if self._is_in_database and not self._components and self._is_exact_for(targets):
            with suppress(IndexUnusable):
                wanted = self._index.tested(self._index.select(), 0, "in", targets)
                if wanted.exact:
                    return self._key_set(wanted)
        return None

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
        return sorted(keys)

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


class _Child(NamedTuple):
    """The referring side of a foreign key. Without `referrers`, both rows have the same key."""

    source: Source
    referrers: Referrers | None
    rule: RuleSpec


_Rows = dict[Key, TableEntry | None]
"""Rows by key. None stands for a row that has not been read."""


class _Page(NamedTuple):
    """The rows that refer to some rows. If it `is_exact`, an index shows that no other row can."""

    rows: _Rows
    is_exact: bool = False


class _Cascade:
    """The `doomed` rows of one deletion, and the values of the rows with a `cleared` reference.

    `settled` is its addition to `Transaction.cascaded`.
    """

    def __init__(self) -> None:
        self.doomed: dict[Source, _Rows] = defaultdict(dict)
        self.cleared: dict[Source, dict[Key, Value]] = defaultdict(dict)
        self.settled: set[tuple[TableHandle, str, Key]] = set()

    def delete(self, source: Source, rows: _Rows) -> _Rows:
        """Add rows to `doomed`, and return those that are new there."""
        doomed = self.doomed[source]
        new = {key: entry for key, entry in rows.items() if key not in doomed}
        doomed.update(new)
        return new

    def clear(self, source: Source, rows: _Rows, path: Sequence[str]) -> None:
        """Add rows to `cleared`, without their reference at `path`."""
        cleared = self.cleared[source]
        for key, entry in rows.items():
            assert entry is not None
            cleared[key] = _cleared(cleared[key] if key in cleared else source.value(entry), path)


class Cascades:
    """The foreign keys with `cascade` or `set_null`."""

    def __init__(self) -> None:
        self._children: dict[TableHandle, list[_Child]] = defaultdict(list)

    def add(self, child: Source, parent: Source, rule: RuleSpec) -> None:
        """Have deletions in `parent` apply the action of a foreign key of `child`."""
        read = rule.parts[0].reads[1]
        assert parent.slot is not None
        assert read.via or not rule.target_field
        referrers = Referrers(child, read) if read.via else None
        self._children[parent.table].append(_Child(child, referrers, rule))
        parent.slot.cascade = partial(self._apply, parent)

    def _apply(self, parent: Source, key: Key, deleted: TableEntry) -> None:
        # All rows are found first, because `NotFetched` repeats the deletion.
        cascade = self._reached({parent: {key: deleted}})
        for source, rows in cascade.cleared.items():
            assert source.slot is not None
            for stored, value in rows.items():
                if stored not in cascade.doomed[source]:
                    source.slot.overwrite(stored, value)
        for source, entries in cascade.doomed.items():
            assert source.slot is not None
            source.slot.remove(entries)
        for source, rows in (cascade.cleared | cascade.doomed).items():
            assert source.slot is not None
            if source.slot.has_invariants:
                for stored in cascade.cleared[source] | rows:
                    is_deleted = stored in cascade.doomed[source]
                    source.slot.check_invariants("delete" if is_deleted else "set", stored)
        transaction = CURRENT.get()
        transaction.cascaded = transaction.cascaded or set()
        transaction.cascaded |= cascade.settled

    def _reached(self, level: dict[Source, _Rows]) -> _Cascade:
        """Follow the foreign keys from some deleted rows, with one round trip for each level."""
        cascade = _Cascade()
        while level:
            edges = [
                (child, source, rows)
                for source, rows in level.items()
                for child in self._children[source.table]
            ]
            pages, level = gather(partial(self._referring_to_any, *edge) for edge in edges), {}
            for ((source, _, rule), _, parents), page in zip(edges, pages, strict=True):
                if page.is_exact and not rule.target_field:
                    cascade.settled.update((source.table, rule.name, key) for key in parents)
                if rule.sets_null:
                    cascade.clear(source, page.rows, rule.referring_path)
                elif new := cascade.delete(source, page.rows):
                    level.setdefault(source, {}).update(new)
        return cascade

    def _referring_to_any(self, child: _Child, parent: Source, rows: _Rows) -> _Page:
        # Fewer rows are looked up one by one, because that locks only their own ranges.
        has_many = len(rows) > limits.POSTGRES_KEY_LOCKS and not child.rule.target_field
        if has_many and child.referrers is not None:
            keys = child.referrers.keys_of_any(list(map(parent.key, rows)))
            if keys is not None:
                return _Page(self._rows_at(child, keys), is_exact=True)
        referring = partial(self._referring, child, parent)
        pages = gather(partial(referring, key, rows[key]) for key in paced(rows))
        merged = {**page.rows for page in pages}
        return _Page(merged, all(page.is_exact for page in pages))

    def _referring(
        self, child: _Child, parent: Source, key: Key, deleted: TableEntry | None
    ) -> _Page:
        if child.referrers is None:
            entry = CURRENT.get().get(child.source.table, key)
            return _Page({} if entry is None else {key: entry})
        target = parent.key(key)
        if field := child.rule.target_field:
            assert deleted is not None
            target = unique_values([field], parent.value(deleted))[0]
        if target is None:
            return _Page({})
        if not self._needs_rows(child) and (keys := child.referrers.keys(target)) is not None:
            return _Page(dict.fromkeys(keys), is_exact=True)
        rows = child.referrers.page(target)[0]
        return _Page(dict(row for row in rows if child.referrers.refers(*row, target)))

    def _rows_at(self, child: _Child, keys: list[Key]) -> _Rows:
        """Count the rows under some keys as read, and read them if the action needs that."""
        transaction, table = CURRENT.get(), child.source.table
        if not self._needs_rows(child):
            return dict.fromkeys(transaction.counted(table, keys))
        entries = gather(partial(transaction.get, table, key) for key in paced(keys))
        # A row that has just been deleted elsewhere will make the commit conflict.
        return {key: entry for key, entry in zip(keys, entries, strict=True) if entry is not None}

    def _needs_rows(self, child: _Child) -> bool:
        """Return whether a foreign key's action needs more than the keys of the referring rows."""
        assert child.source.slot is not None
        if child.rule.sets_null or not child.source.slot.removes_unread:
            return True
        return any(below.rule.target_field for below in self._children[child.source.table])


def _cleared(row: Value, path: Sequence[str]) -> Value:
    row = looks_like_json(row) if type(row) is str else row
    if not path or path[0] == "_value":
        return None
    return {**row, path[0]: _cleared(row[path[0]], path[1:])}
