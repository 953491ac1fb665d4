"""The history of a row: operators' edits, and all changes if its slot is `versioned`."""

from __future__ import annotations

from operator import itemgetter
from typing import TYPE_CHECKING, Any

from ...base import limits
from ...context.call_context import BY_HAND
from ...executor.audit.edit_log import Record, describe_change
from ...executor.audit.masking import MASK
from ...executor.audit.slot_view import VALUE, Row, SlotView
from ...storage.hints import checkpoint
from ...storage.interface import KeyRange
from ...storage.rows import TableEntry
from ...values.slot_keys import unescaped
from .row_search import read_page

if TYPE_CHECKING:
    from ...executor.app import App


async def row_history(app: App, view: SlotView, key: str, row: Row | None) -> dict[str, Any]:
    """Return the newest changes of the `row` under a stored key, and whether there are more."""
    most = limits.CHANGES_SHOWN
    edits = await app.run(view.cell, False, app.edit_log.records, (view, key, most + 1))
    changes = []
    newer = row
    for version in (await _versions(app, view, key))[: most + 1]:
        older = view.row(TableEntry(version["value"]))
        change = describe_change(view, older, None if version.get("deleted") else newer)
        if (view.slot.rules.ttl or view.slot.rules.evict) and not version.get("deleted"):
            # What this change stored may have expired, which leaves no record.
            change = describe_change(view, older, None) | {"action": "replaced"}
        at, handler = version["replaced_at"], version.get("handler")
        change |= {"at": at, "by": version.get("by"), "via": handler}
        edit = next((edit for edit in edits if edit["at"] == at), None)
        if edit is not None and handler == BY_HAND:
            edits.remove(edit)
            change |= {"by": edit["by"], "via": edit["via"]}
            if change["action"] == "replaced" and not view.slot.rules.encrypted:
                change = edit
        changes.append(change)
        newer = older
    if view.slot.rules.encrypted:  # it may not have been when these were recorded
        edits = [{**edit, "fields": [[VALUE, MASK, MASK]]} for edit in edits]
    changes = sorted([*changes, *edits], key=itemgetter("at"), reverse=True)
    return {"history": changes[:most], "has_more_history": len(changes) > most}


async def _versions(app: App, view: SlotView, key: str) -> list[Record]:
    """Return the previous values of a key, newest first. The store bounds their table."""
    table, wanted = view.slot.versions, unescaped(key)
    if table is None:
        return []
    versions = []
    rest = KeyRange(limit=limits.SCAN_PAGE_ROWS)
    while page := await app.run(view.cell, False, read_page, (table, rest)):
        versions += [entry.value for _, entry in page if entry.value["key"] == wanted]
        rest = rest._replace(after=page[-1][0])
        await checkpoint()
    # A migration appends the records that it converts, so their positions are not enough.
    return sorted(versions, key=itemgetter("replaced_at"))[::-1]
