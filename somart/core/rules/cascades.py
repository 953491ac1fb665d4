"""Applies the actions of foreign keys to the children of a deleted row (design/bulk.md)."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from itertools import batched
from typing import NamedTuple

from ..base import limits
from ..base.pacing import walked, worked
from ..model.rule_spec import RuleSpec
from ..storage.fetching import gather
from ..storage.interface import TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.cascade_notes import CascadeNotes, DeletedChildren
from ..txn.preempt import paced
from ..txn.slots.unique_fields import unique_values
from ..txn.transaction import CURRENT
from ..values import Value
from ..values.json_codec import looks_like_json
from .constraint import Source
from .references import Referrers, link_of


class _ForeignKey(NamedTuple):
    """A foreign key from `child` to `parent`. Without `referrers`, both rows have the same key."""

    child: Source
    parent: Source
    referrers: Referrers | None
    rule: RuleSpec


_Rows = dict[Key, TableEntry | None]
"""Rows by key. None stands for a row that has not been read."""


class _Children(NamedTuple):
    """The `rows` that refer to the `parents`. If `is_exact`, an index shows that no other can."""

    parents: list[Key]
    rows: _Rows
    is_exact: bool = False


class _Cascade:
    """The `doomed` rows of one deletion, and the values of the rows with a `cleared` reference."""

    def __init__(self) -> None:
        self.doomed: dict[Source, _Rows] = defaultdict(dict)
        self.cleared: dict[Source, dict[Key, Value]] = defaultdict(dict)
        self.notes = CascadeNotes()

    def delete(self, source: Source, rows: _Rows) -> _Rows:
        """Add rows to `doomed`, and return those that are new there."""
        doomed = self.doomed[source]
        new = {key: entry for key, entry in walked(rows.items()) if key not in doomed}
        doomed.update(walked(new.items()))
        return new

    def clear(self, source: Source, rows: _Rows, path: Sequence[str]) -> None:
        """Add rows to `cleared`, without their reference at `path`."""
        cleared = self.cleared[source]
        for key, entry in walked(rows.items()):
            assert entry is not None
            cleared[key] = _cleared(cleared[key] if key in cleared else source.value(entry), path)

    def note(self, foreign_key: _ForeignKey, children: _Children) -> None:
        """Note that all these children are going to be deleted or cleared."""
        child, parent, _, rule = foreign_key
        if not children.is_exact or rule.target_field:
            return
        link = link_of(child, rule.parts[0].reads[1], parent)
        self.notes.settled[link].update(walked(children.parents))
        if children.rows and not rule.sets_null:
            # The stored version of a row that has been written may refer to another parent.
            pending = CURRENT.get().writes.get(child.table)
            written = pending.data if pending else ()
            keys = [key for key in walked(children.rows) if key not in written]
            targets = list(map(parent.key, walked(children.parents)))
            reference = child.table, ".".join(rule.referring_path)
            self.notes.children[reference].append(DeletedChildren(targets, keys))


class Cascades:
    """The foreign keys of an app, by the tables of their parents."""

    def __init__(self) -> None:
        self._acting: dict[TableHandle, list[_ForeignKey]] = defaultdict(list)
        self._restricting: dict[TableHandle, list[_ForeignKey]] = defaultdict(list)

    def add(self, child: Source, parent: Source, rule: RuleSpec) -> None:
        """Have deletions in `parent` apply the action of a foreign key of `child`, if any."""
        read = rule.parts[0].reads[1]
        assert parent.slot is not None
        foreign_key = _ForeignKey(child, parent, Referrers(child, read) if read.via else None, rule)
        if rule.cascades or rule.sets_null:
            assert read.via or not rule.target_field
            self._acting[parent.table].append(foreign_key)
            parent.slot.cascade = partial(self._apply, parent)
        elif read.via and not rule.target_field:
            self._restricting[parent.table].append(foreign_key)

    def _apply(self, parent: Source, key: Key, deleted: TableEntry) -> None:
        # All rows are found first, because `NotFetched` repeats the deletion.
        cascade = self._reached({parent: {key: deleted}})
        self._note_restricting(cascade, parent, key)
        for source, rows in cascade.cleared.items():
            assert source.slot is not None
            for stored, value in walked(rows.items()):
                if stored not in cascade.doomed[source]:
                    source.slot.overwrite(stored, value)
        for source, entries in cascade.doomed.items():
            assert source.slot is not None
            for page in _pages(entries):
                source.slot.remove(page, by_cascade=True)
        for source, rows in (cascade.cleared | cascade.doomed).items():
            assert source.slot is not None
            if source.slot.has_invariants:
                for stored in walked(cascade.cleared[source] | rows):
                    is_deleted = stored in cascade.doomed[source]
                    source.slot.check_invariants("delete" if is_deleted else "set", stored)
        transaction = CURRENT.get()
        transaction.cascaded = transaction.cascaded or CascadeNotes()
        transaction.cascaded.update(cascade.notes)
        transaction.cascaded.journaled = len(transaction.journal)

    def _reached(self, level: dict[Source, _Rows]) -> _Cascade:
        """Follow the foreign keys from some deleted rows, with one round trip for each level."""
        cascade = _Cascade()
        while level:
            edges = [
                (foreign_key, rows)
                for source, rows in level.items()
                for foreign_key in self._acting[source.table]
            ]
            results, level = gather(partial(self._children, *edge) for edge in edges), {}
            for (foreign_key, _), children in zip(edges, results, strict=True):
                source, rule = foreign_key.child, foreign_key.rule
                cascade.note(foreign_key, children)
                if rule.sets_null:
                    cascade.clear(source, children.rows, rule.referring_path)
                elif new := cascade.delete(source, children.rows):
                    level.setdefault(source, {}).update(walked(new.items()))
        return cascade

    def _note_restricting(self, cascade: _Cascade, root: Source, root_key: Key) -> None:
        """Note the other foreign keys among the deleted rows, whose checks would read them all."""
        deleted: list[tuple[Source, Collection[Key]]] = [
            (root, [root_key]),
            *cascade.doomed.items(),
        ]
        edges = [
            (foreign_key, list(rows))
            for source, rows in deleted
            for foreign_key in self._restricting[source.table]
            if rows and len(cascade.doomed.get(foreign_key.child, ())) > limits.RULE_FIRST_ROWS
        ]
        results = gather(partial(_listed_keys, *edge) for edge in edges)
        for (foreign_key, parents), keys in zip(edges, results, strict=True):
            doomed = cascade.doomed[foreign_key.child]
            if keys is not None and all(key in doomed for key in walked(keys)):
                rows = dict.fromkeys(walked(keys))
                cascade.note(foreign_key, _Children(parents, rows, is_exact=True))

    def _children(self, foreign_key: _ForeignKey, parents: _Rows) -> _Children:
        child, parent, referrers, rule = foreign_key
        keys, needs_rows = list(parents), self._needs_rows(foreign_key)
        is_listable = referrers is not None and not rule.target_field
        if is_listable and not needs_rows:
            if (listed := _listed_keys(foreign_key, keys)) is not None:
                CURRENT.get().count_row(child.table)
                return _Children(keys, dict.fromkeys(walked(listed)), is_exact=True)
        elif is_listable and len(keys) > limits.POSTGRES_KEY_LOCKS:
            assert referrers is not None
            if (listed := referrers.keys_of_any(list(map(parent.key, walked(keys))))) is not None:
                return _Children(keys, _rows_at(child, listed), is_exact=True)
        referring = partial(_referring, foreign_key, needs_rows)
        pages = gather(partial(referring, *row) for row in walked(parents.items()))
        rows = dict(*walked(page.items()) for page in pages)
        if is_listable and not rule.sets_null and len(rows) > limits.POSTGRES_KEY_LOCKS:
            # A database deletes a range whose keys were read, and rules need not read it again.
            listed = _listed_keys(foreign_key, keys)
            return _Children(keys, rows, is_exact=listed is not None and len(listed) == len(rows))
        return _Children(keys, rows)

    def _needs_rows(self, foreign_key: _ForeignKey) -> bool:
        """Return whether a foreign key's action needs more than the keys of the referring rows."""
        child = foreign_key.child
        assert child.slot is not None
        if foreign_key.rule.sets_null or not child.slot.removes_unread:
            return True
        return any(below.rule.target_field for below in self._acting[child.table])


def _listed_keys(foreign_key: _ForeignKey, parents: list[Key]) -> list[Key] | None:
    """Return the keys of the children of some rows, or None if the index does not tell them."""
    referrers, targets = foreign_key.referrers, list(map(foreign_key.parent.key, walked(parents)))
    assert referrers is not None
    if (keys := referrers.keys_of_any(targets)) is not None:
        return keys
    pages = gather(partial(referrers.keys, target) for target in paced(targets))
    return None if None in pages else [*walked(page or ()) for page in pages]


def _referring(
    foreign_key: _ForeignKey, needs_rows: bool, key: Key, deleted: TableEntry | None
) -> _Rows:
    """Return the children of one row."""
    child, parent, referrers, rule = foreign_key
    if referrers is None:
        entry = CURRENT.get().get(child.table, key)
        return {} if entry is None else {key: entry}
    target = parent.key(key)
    if field := rule.target_field:
        assert deleted is not None
        target = unique_values([field], parent.value(deleted))[0]
    if target is None:
        return {}
    if not needs_rows and (keys := referrers.keys(target)) is not None:
        return dict.fromkeys(walked(keys))
    return dict(row for row in referrers.rows(target) if referrers.refers(*row, target))


def _rows_at(source: Source, keys: list[Key]) -> _Rows:
    entries = gather(partial(CURRENT.get().get, source.table, key) for key in walked(keys))
    # A row that has just been deleted elsewhere will make the commit conflict.
    return {key: entry for key, entry in zip(keys, entries, strict=True) if entry is not None}


def _pages(rows: _Rows) -> Iterator[_Rows]:
    """Yield rows in parts, between which others may run."""
    for page in batched(rows.items(), limits.ROWS_PER_PAGE, strict=False):
        yield dict(page)
        worked(len(page))


def _cleared(row: Value, path: Sequence[str]) -> Value:
    row = looks_like_json(row) if type(row) is str else row
    if not path or path[0] == "_value":
        return None
    return {**row, path[0]: _cleared(row[path[0]], path[1:])}
