"""Finds the rows that a deletion has taken with it, and restores them with their parent.

A version does not name its transaction. But nothing can refer to a deleted row, so a child that the
same call has deleted or cleared no earlier than its parent was reached by the cascade.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from ...base import limits
from ...errors import REQUIRE_FAILED, TOO_LARGE, SomaError
from ...executor.audit.slot_view import KEY, VALUE, SlotView, display_text
from ...rules.incremental import Changes
from ...storage.fetching import gather
from ...storage.hints import yield_to_requests
from ...storage.interface import TRANSIENT, KeyRange, TableHandle
from ...storage.rows import Item
from ...txn.slots.slot_history import Position, Version, prefix_of
from ...txn.transaction import CURRENT, fetched, prefetch, repeatable
from ...values import Value
from ...values.slot_keys import escaped
from .deleted_rows import last_version, restore_with_states
from .foreign_keys import ForeignKey, ForeignKeys
from .row_history import replaced_row, restored_value
lazy from ...executor.app import App

_TOO_MANY = "too many rows were deleted with this one: recover them from a backup"


class Child(NamedTuple):
    """The row `key` of the child of a foreign key, which was `value` before a `change`."""

    foreign_key: ForeignKey
    key: Value
    value: Value
    change: str
    is_deleted: bool
    states: dict[str, str] | None

    @property
    def stored_key(self) -> str:
        return self.foreign_key.child.slot.row_key(self.key)

    @property
    def reference(self) -> Value:
        """The value by which it has referred to its parent."""
        slot, path = self.foreign_key.child.slot, self.foreign_key.rule.referring_path
        return slot.referring_value(path, self.stored_key, self.value)


class _Change(NamedTuple):
    """A version of a row. If it `is_earlier`, it precedes the deletion of the parent."""

    name: str
    version: Version
    is_earlier: bool


class DeletedChildren:
    """The rows that have referred to the deleted row under a stored `key`, directly or not.

    `unversioned` names the slots whose part in the cascade cannot be undone.
    """

    def __init__(self, app: App, view: SlotView, key: str) -> None:
        self._app = app
        self._view = view
        self._key = key
        self._deletion: Item | None = None
        self._changes: dict[SlotView, list[_Change]] = {}
        self.unversioned: set[str] = set()

    async def find(self, with_earlier: bool) -> list[Child]:
        """Return the children that the cascade has reached, parents first. Raises SomaError.

        `with_earlier` adds those that the same user has deleted shortly before, as a program does
        that erases a large tenant in batches.
        """
        view = self._view
        if self._deletion is None and view.slot.history is not None:
            row_key = view.slot, self._key
            self._deletion = await self._app.run(view.cell, False, last_version, row_key)
        if self._deletion is None or not self._deletion[1].value.get("deleted"):
            return []
        row = replaced_row(view, self._deletion[1].value)
        assert row is not None
        children: dict[tuple[SlotView, str, str], Child] = {}
        pending = [(view, [(view.key(self._key), row.value)])]
        for parent, rows in pending:  # which grows
            for foreign_key in ForeignKeys(self._app, parent).incoming:
                deleted = []
                for child in await self._referring(foreign_key, rows, with_earlier):
                    path = "" if child.is_deleted else foreign_key.path
                    identity = foreign_key.child, child.change, path
                    if children.setdefault(identity, child) is child and child.is_deleted:
                        deleted.append((child.key, child.value))
                if deleted:
                    pending.append((foreign_key.child, deleted))
        return list(children.values())

    async def _referring(
        self, foreign_key: ForeignKey, parents: list[tuple[Value, Value]], with_earlier: bool
    ) -> list[Child]:
        view, rule = foreign_key.child, foreign_key.rule
        if view.slot.history is None:
            if rule.cascades or rule.sets_null:
                self.unversioned.add(view.name)
            return []
        if view not in self._changes:
            self._changes[view] = await self._read_changes(view)
        targets = {display_text(_target(foreign_key, *parent)) for parent in parents} - {None}
        children = []
        for number, (name, version, is_earlier) in enumerate(self._changes[view], 1):
            if not number % limits.VERSION_SCAN_KEYS:
                await yield_to_requests()
            is_deleted, row = bool(version.get("deleted")), replaced_row(view, version)
            is_wanted = (is_deleted or rule.sets_null) and (with_earlier or not is_earlier)
            if is_wanted and row is not None and not row.error:
                key = view.key(escaped(version["key"]))
                child = Child(foreign_key, key, row.value, name, is_deleted, version.get("states"))
                if display_text(child.reference) in targets:
                    children.append(child)
        return children

    async def _read_changes(self, view: SlotView) -> list[_Change]:
        """Return the changes to a slot that may belong to the deletion. No index has them."""
        changes: list[_Change] = []
        after: str | None = "("  # the keys of all versions are tuples
        while after is not None:
            page, after = await self._app.run(view.cell, False, self._read_page, (view, after))
            changes += page
            if len(changes) > limits.SCAN_ROWS:
                raise SomaError(_TOO_MANY, TOO_LARGE)
            await yield_to_requests()
        return changes

    def _read_page(self, view: SlotView, after: str) -> tuple[list[_Change], str | None]:
        """Return the changes among the next versions, and the key after which more follow."""
        assert self._deletion is not None
        assert view.slot.history is not None
        transaction, table = CURRENT.get(), view.slot.history.table
        deleted, parent = Position.of(self._deletion[0]), self._deletion[1].value
        # One more is read, which tells whether the last is the newest of its row.
        keys = transaction.keys(table, KeyRange(after, ")", limits.VERSION_SCAN_KEYS + 1))
        page = keys[: limits.VERSION_SCAN_KEYS]
        newest = set({prefix_of(key): key for key in keys}.values())
        near = [key for key in page if abs(Position.of(key).at - deleted.at) <= limits.DELETION_MS]
        changes = []
        entries = gather(partial(transaction.get, table, key) for key in near)
        for key, entry in zip(near, entries, strict=True):
            if entry is None or entry.value.get("by") != parent.get("by"):
                continue
            version, position = entry.value, Position.of(key)
            if version.get("deleted") and key not in newest:
                continue  # the row has come back since
            is_same_call = position.writer == deleted.writer
            is_same_call &= version.get("handler") == parent.get("handler")
            if is_same_call and position.at >= deleted.at:
                changes.append(_Change(key, version, is_earlier=False))
            elif version.get("deleted"):
                changes.append(_Change(key, version, is_earlier=True))
        return changes, page[-1] if len(keys) > len(page) else None


def _target(foreign_key: ForeignKey, key: Value, row: Value) -> Value:
    """Return the value by which children refer to a row."""
    if foreign_key.target == KEY:
        return key
    return row.get(foreign_key.target) if type(row) is dict else None


class ChildRestore:
    """Stores children in the transaction that restores their parent.

    Those that cannot come back are left out, so that one of them does not block all others.
    """

    def __init__(self, app: App, children: Sequence[Child]) -> None:
        self._app = app
        self._children = children
        self._left_out: set[int] = set()
        self._state_warnings: dict[int, list[str]] = {}

    async def store(self) -> None:
        """Write the children that the rules accept. Raises SomaError."""
        if len(self._children) > limits.ROWS_RESTORED:
            raise SomaError(_TOO_MANY, TOO_LARGE)
        transaction = CURRENT.get()
        await fetched(prefetch, [*_rows_read(child) for child in self._children])
        while True:
            start = transaction.savepoint()
            written = await self._write_all()
            # Rows may need each other, so each is judged with all others in place.
            if await self._is_valid(transaction.written_since(start)):
                return
            invalid = {at for at, changes in written.items() if not await self._is_valid(changes)}
            if not invalid:
                return  # the caller's own check reports it
            self._left_out |= invalid
            transaction.rollback(start)

    async def _write_all(self) -> dict[int, Changes]:
        transaction, written = CURRENT.get(), dict[int, Changes]()
        self._state_warnings = {}
        for at, child in enumerate(self._children):
            if at in self._left_out:
                continue
            mark = transaction.savepoint()
            write: Callable[[Child], list[str]] = self._insert if child.is_deleted else _relink
            try:
                self._state_warnings[at] = await fetched(repeatable, write, child)
                written[at] = transaction.written_since(mark)
            except SomaError as error:
                _raise_unless_rejection(error)
                transaction.rollback(mark)
                self._left_out.add(at)
        return written

    def _insert(self, child: Child) -> list[str]:
        view, key = child.foreign_key.child, child.stored_key
        if view.get(CURRENT.get(), key) is not None:
            raise SomaError("another row has its key", REQUIRE_FAILED)
        value, _ = restored_value(self._app, view, key, child.change)
        store = partial(view.slot.set_checked, child.key, value)
        return restore_with_states(view.slot, key, child.states, store)

    async def _is_valid(self, changes: Changes) -> bool:
        assert self._app.rules is not None
        try:
            await self._app.rules.check(CURRENT.get(), changes)
            await self._app.rules.check_unenforced(CURRENT.get(), "", changes)
        except SomaError as error:
            _raise_unless_rejection(error)
            return False
        return True

    def warnings(self) -> Iterator[str]:
        """Say what does not come back."""
        slots = [child.foreign_key.child.name for child in self._children]
        for slot, count in Counter(slots[at] for at in sorted(self._left_out)).items():
            rows = "1 row" if count == 1 else f"{count:,} rows"
            yield f"{rows} of {slot} cannot come back: restoring one by itself shows why"
        states = ((slots[at], text) for at, own in self._state_warnings.items() for text in own)
        for (slot, warning), count in Counter(states).items():
            yield f"for {count:,} of the rows of {slot}, {warning}"


def _rows_read(child: Child) -> list[tuple[TableHandle, str]]:
    slot = child.foreign_key.child.slot
    assert slot.history is not None
    return [(slot.table, child.stored_key), (slot.history.table, child.change)]


def _raise_unless_rejection(error: SomaError) -> None:
    if error.kind in (*TRANSIENT, TOO_LARGE):
        raise error


def _relink(child: Child) -> list[str]:
    """Undo a `set_null`, unless the row has been deleted or has got another parent since."""
    view, path = child.foreign_key.child, child.foreign_key.rule.referring_path
    row = view.get(CURRENT.get(), child.stored_key)
    if row is None or row.error:
        return []
    if view.slot.referring_value(path, child.stored_key, row.value) is None:
        view.slot.set_checked(child.key, _with_part(row.value, path, child.reference))
    return []


def _with_part(row: Value, path: list[str], part: Value) -> Value:
    if not path or path[0] == VALUE:
        return part
    if type(row) is not dict:
        raise SomaError("the row has no place for the reference", REQUIRE_FAILED)
    return {**row, path[0]: _with_part(row.get(path[0]), path[1:], part)}
