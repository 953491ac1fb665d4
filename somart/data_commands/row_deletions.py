"""The node's side of a recovery from history: lists deleted rows with their last versions."""

from functools import partial
from typing import NamedTuple

from ..core.base import limits
from ..core.errors import SomaError
from ..core.executor.audit.slot_view import SlotView
from ..core.operations.support.row_history import pending_conversion, replaced_row, restore_warning
from ..core.storage.fetching import gather
from ..core.storage.interface import KeyRange
from ..core.storage.value_codec import encode
from ..core.txn.slots.slot_history import Position, SlotHistory, Version, has_old_value, prefix_of
from ..core.txn.transaction import CURRENT
from ..core.values import Value
from ..core.values.slot_keys import escaped
lazy from ..core.executor.app import App


class Change(NamedTuple):
    """The history `record` of an update or a deletion, with the `value` that it has replaced."""

    record: str
    at: int
    handler: str | None
    by: str | None
    value: Value
    is_converted: bool
    may_lack_backfill: bool


class DeletedRow(NamedTuple):
    """A row's deletion and the updates before it, newest first.

    `restored_at` is when an operator has stored the row again, or 0.
    """

    key: Value
    restored_at: int
    changes: list[Change]

    def as_value(self) -> Value:
        return [self.key, self.restored_at, [*map(list, self.changes)]]

    @classmethod
    def of(cls, value: Value) -> DeletedRow:
        """Return the row whose `as_value` is given."""
        key, restored_at, changes = value
        return cls(key, restored_at, [Change(*change) for change in changes])


def deletions_after(
    app: App, view: SlotView, history: SlotHistory, after: int | str | None
) -> tuple[list[tuple[int | str, str]], str | None]:
    """Return the encoded deletions in a page of history, and where the next page begins, if any."""
    page = CURRENT.get().scan(history.table, KeyRange(after, limit=limits.IMPORT_ROWS))
    retained_from = history.retained_from()
    deletions = {
        record: entry.value
        for record, entry in page
        if entry.value.get("deleted") and entry.value["replaced_at"] >= retained_from
    }
    rows = gather(partial(_deleted_row, app, view, history, *pair) for pair in deletions.items())
    encoded: list[tuple[int | str, str]] = []
    size = 0
    for row in filter(None, rows):
        record, content = row.changes[0].record, encode(row.as_value())[1]
        encoded.append((record, content))
        size += len(content)
        if size > limits.IMPORT_BATCH_BYTES:
            return encoded, record
    return encoded, page[-1][0] if page else None


def _deleted_row(
    app: App, view: SlotView, history: SlotHistory, record: str, deletion: Version
) -> DeletedRow | None:
    """Return None if a handler has created another row under the key since."""
    transaction, prefix = CURRENT.get(), prefix_of(record)
    before = KeyRange(prefix, record, limits.RECOVERY_UPDATES, last=True)
    after = KeyRange(record, f"{prefix}~", 1)
    earlier, later = gather(partial(transaction.scan, history.table, to) for to in (before, after))
    if later:
        if "value" in later[0][1].value:  # only an operator's insertion lacks one
            return None
    elif history.current_row(transaction, deletion):
        return None
    changes = [_change(app, view, history, record, deletion)]
    for name, entry in reversed(earlier):
        is_update = has_old_value(entry.value) and not entry.value.get("deleted")
        if not is_update:
            break
        changes.append(_change(app, view, history, name, entry.value))
    try:
        key = view.slot.visible_key(escaped(deletion["key"]))
    except SomaError:  # `convert keys` has failed for it, and has marked it as unconverted
        key = None
    return DeletedRow(key, Position.of(later[0][0]).at if later else 0, changes)


def _change(
    app: App, view: SlotView, history: SlotHistory, record: str, version: Version
) -> Change:
    if history.migration_of(version) < pending_conversion(app, view):
        raise SomaError(f"a migration has yet to convert the history of {view.name}: wait for it")
    row = replaced_row(view, version)
    assert row is not None
    return Change(
        record,
        version["replaced_at"],
        version.get("handler"),
        version.get("by"),
        row.value,
        is_converted=not (row.error or version.get("unconverted")),
        may_lack_backfill=bool(restore_warning(app, view, record)),
    )
