"""Finds the rows that refer to a row, and cascades deletions to them."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from ..model.index_spec import parse_index
from ..model.rule_spec import RuleRead, RuleSpec
from ..storage.fetching import gather
from ..storage.index_ranges import IndexRange, IndexUnusable
from ..storage.indexes import index_of, key_of
from ..storage.interface import TableHandle
from ..storage.rows import Item, Key, TableEntry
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

    def page(
        self, target: Value, rest: IndexRange | None = None, limit: int | None = None
    ) -> tuple[list[Item], IndexRange | None]:
        """Return rows that may refer to `target`, and the `rest` if there may be more."""
        transaction, table = CURRENT.get(), self._source.table
        ranges = self._ranges(target) if rest is None else [rest]
        for wanted in ranges:
            with suppress(IndexUnusable):
                matches, flags = transaction.read_index(table, wanted.reading("rows", limit))
                if not flags & wanted.forbidden:
                    rest = wanted.after(matches[-1][0]) if len(matches) == limit else None
                    return [(key_of(entry), row) for entry, row in matches], rest
        rows = transaction.stream(table)
        return [row for row in rows if self.refers(*row, target) is not False], None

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
        except (AttributeError, LookupError):
            return None
        pairs = zip(values, self._parts(target), strict=True)
        return all(a is not None and (text(a) == text(b) or equal(a, b)) for a, b in pairs)


class _Child(NamedTuple):
    """The referring side of a foreign key. Without `referrers`, both rows have the same key."""

    source: Source
    referrers: Referrers | None
    rule: RuleSpec


_Rows = dict[tuple[Source, Key], TableEntry]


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
        doomed, cleared = self._reached({(parent, key): deleted})
        writes = []
        for (source, stored), entry in (cleared | doomed).items():
            assert source.slot is not None
            if (source, stored) in doomed:
                source.slot.remove(stored, entry)
                writes.append((source.slot, "delete", stored))
            else:
                source.slot.overwrite(stored, entry.value)
                writes.append((source.slot, "set", stored))
        for slot, operation, stored in writes:
            slot.check_invariants(operation, stored)

    def _reached(self, level: _Rows) -> tuple[_Rows, _Rows]:
        """Return the rows to delete, and the new values of those that lose a reference."""
        doomed: _Rows = {}
        cleared: _Rows = {}
        while level:
            edges = [
                (child, source, key, entry)
                for (source, key), entry in level.items()
                for child in self._children[source.table]
            ]
            pages, level = gather(partial(_referring, *edge) for edge in edges), {}
            for ((source, _, rule), *_), page in zip(edges, pages, strict=True):
                for key, entry in page:
                    if rule.sets_null:
                        earlier = cleared.get((source, key))
                        row = earlier.value if earlier else source.value(entry)
                        cleared[source, key] = TableEntry(_cleared(row, rule.referring_path))
                    elif (source, key) not in doomed:
                        doomed[source, key] = level[source, key] = entry
        return doomed, cleared


def _cleared(row: Value, path: Sequence[str]) -> Value:
    row = looks_like_json(row) if type(row) is str else row
    if not path or path[0] == "_value":
        return None
    return {**row, path[0]: _cleared(row[path[0]], path[1:])}


def _referring(child: _Child, parent: Source, key: Key, deleted: TableEntry) -> list[Item]:
    if child.referrers is None:
        entry = CURRENT.get().get(child.source.table, key)
        return [] if entry is None else [(key, entry)]
    field = child.rule.target_field
    target = unique_values([field], parent.value(deleted))[0] if field else parent.key(key)
    rows = [] if target is None else child.referrers.page(target)[0]
    return [row for row in rows if child.referrers.refers(*row, target)]
