"""The history of a row: operators' edits, and all changes if its slot is `versioned`."""

from operator import itemgetter
from typing import Any

from ...base import limits
from ...base.secret_text import MASK
from ...context.call_context import BY_HAND
from ...errors import REQUIRE_FAILED, SomaError
from ...executor.audit.edit_log import Record, describe_change
from ...executor.audit.slot_view import VALUE, Row, SlotView
from ...storage.rows import Item, TableEntry
from ...txn.slots.slot_history import (
    LOG_START,
    Position,
    Version,
    has_old_value,
    newest,
    row_prefix,
)
from ...txn.transaction import CURRENT
from ...values import Value
from ...values.slot_keys import unescaped
from .masked_restore import MaskedRestore
lazy from ...executor.app import App


def row_history(app: App, view: SlotView, key: str) -> dict[str, Any]:
    """Return the newest changes of the row under a stored key, and what is known of older ones."""
    most, transaction, history = limits.CHANGES_SHOWN, CURRENT.get(), view.slot.history
    edits = app.edit_log.records(view, key, most + 1)
    records, log_start, retained_from = [], None, 0
    if history is not None:
        records = transaction.scan(history.table, newest(row_prefix(unescaped(key)), most + 1))
        log_start = transaction.get(history.table, LOG_START)
        retained_from = history.retained_from()
    # This leaves out a gap too, and what has expired but has not been removed yet.
    retained = [(name, entry) for name, entry in records if Position.of(name).at >= retained_from]
    edits = [edit for edit in edits if edit["at"] >= retained_from]
    changes = _changes(view, view.get(transaction, key), retained, edits)
    return {
        "history": changes[:most],
        "has_more_history": len(changes) > most or len(retained) < len(records),
        "has_removed_history": len(retained) < len(records),
        "history_retention": history and history.retention,
        "history_complete_since": log_start and log_start.value,
    }


def _changes(
    view: SlotView, row: Row | None, versions: list[Item], edits: list[Record]
) -> list[Record]:
    """Merge the two records of what has led to a `row`, newest first."""
    changes, edits, rules = [], list(edits), view.slot.rules
    newer = row
    for name, entry in reversed(versions):
        version = entry.value
        older = replaced_row(view, version)
        change = describe_change(view, older, None if version.get("deleted") else newer)
        # What this change stored may have expired, which leaves no record.
        is_result_unknown = (rules.ttl or rules.evict) and not version.get("deleted")
        if is_result_unknown:
            action = "created" if older is None else "replaced"
            change = describe_change(view, older, None) | {"action": action}
        at, handler = version["replaced_at"], version.get("handler")
        change |= {"at": at, "by": version.get("by"), "via": handler}
        if handler == BY_HAND:
            change["via"] = None  # the author of a backfill or an import names it already
            if edit := next((edit for edit in edits if edit["at"] == at), None):
                edits.remove(edit)
                change |= {"by": edit["by"], "via": edit["via"]}
                if is_result_unknown and not rules.encrypted:
                    change = edit
        changes.append({**change, "id": None if older is None else name})
        newer = older
    if rules.encrypted:  # it may not have been when these were recorded
        edits = [{**edit, "fields": [[VALUE, MASK, MASK]]} for edit in edits]
    return sorted([*changes, *edits], key=itemgetter("at"), reverse=True)


def restored_value(app: App, view: SlotView, key: str, change: str) -> tuple[Value, list[str]]:
    """Return what a row was before a change, and warnings about its secrets. Raises SomaError."""
    older, current = _restorable_row(app, view, key, change), view.get(CURRENT.get(), key)
    if current is None or current.error:
        return older.value, []
    restore = MaskedRestore(view, older.value, current.value)
    return restore.value, list(restore.warnings())


def restore_warning(app: App, view: SlotView, change: str) -> str:
    """Return the warning that a backfill may have missed the version before a change, or ""."""
    cells = app.migrations.cells if app.migrations else ()
    for cell in (cell for cell in cells if cell.version):
        if number := cell.backfill_since(CURRENT.get(), view.decl.table, Position.of(change)):
            return (
                f"the backfill in migration {number} of {cell.cell.soma_name} may have missed"
                " this version: correct its values afterwards, or recover the row from a backup"
            )
    return ""


def _restorable_row(app: App, view: SlotView, key: str, change: str) -> Row:
    history, entry = view.slot.history, None
    if history is not None and change.startswith(row_prefix(unescaped(key))):
        entry = CURRENT.get().get(history.table, change)
    version = {} if entry is None else entry.value
    row = replaced_row(view, version)
    if history is None or row is None or version["replaced_at"] < history.retained_from():
        problem = "this version is no longer stored"
    elif history.migration_of(version) < pending_conversion(app, view):
        problem = "a migration has yet to convert this version: restore it once that has finished"
    elif row.error or version.get("unconverted"):
        problem = "this version could not be converted to the row's current type: enter its values"
    else:
        return row
    raise SomaError(problem, REQUIRE_FAILED)


def pending_conversion(app: App, view: SlotView) -> int:
    """Return the last migration that has yet to convert some of a slot's versions, or 0."""
    if app.migrations is None:
        return 0
    for cell in app.migrations.cells:
        if cell.cell is view.cell:
            fence, _ = cell.fence(CURRENT.get())
            number = cell.converter.last_change(view.decl.name, cell.version)
            return number if number > fence.floor else 0
    return 0


def replaced_row(view: SlotView, version: Version) -> Row | None:
    """Return the row as it was before a change, or None if that has created it."""
    return view.row(TableEntry(version["value"])) if has_old_value(version) else None
