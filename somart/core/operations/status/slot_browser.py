"""Pages of a slot's rows, for operators, at `/__soma/slots`."""

from collections.abc import Mapping
from typing import Any

from ...base import limits
from ...errors import type_error
from ...storage.interface import KeyRange
from ...txn.transaction import CURRENT
from ...values import text
from ...values.json_codec import to_json
lazy from ...executor.app import App
lazy from ...executor.audit.slot_view import SlotView
lazy from ...storage.rows import TableEntry


async def browse(app: App, query: Mapping[str, str]) -> dict[str, Any]:
    """Return the names of all slots, and the page of `slot` that follows the stored key `after`.

    A slot without keys shows its log. Raises SomaError.
    """
    slots = app.edit_log.views
    name = query.get("slot") or next(iter(slots), "")
    if name not in slots:
        raise type_error(f"no slot '{name}'" if name else "this program has no slots")
    page = await app.run(slots[name].cell, False, _page, (slots[name], query.get("after")))
    return {"slots": list(slots), "slot": name, **page}


def _page(view: SlotView, after: str | None) -> dict[str, Any]:
    slot = view.slot
    transaction, size = CURRENT.get(), limits.ROWS_BROWSED
    is_log = not transaction.keys(slot.table, KeyRange(limit=1))
    start: Any = after
    if is_log and after is not None:  # records have numbers, or timestamps in an eventual cluster
        is_numbered = str not in map(type, transaction.keys(slot.log, KeyRange(limit=1)))
        start = (int(after[:18]) if after.isdecimal() else None) if is_numbered else after
    rows = transaction.scan(slot.log if is_log else slot.table, KeyRange(start, limit=size + 1))
    shown = [
        [text(key if is_log else slot.visible_key(key)), _shown(view, entry)]
        for key, entry in rows[:size]
    ]
    return {"rows": shown, "next": str(rows[size - 1][0]) if len(rows) > size else None}


def _shown(view: SlotView, entry: TableEntry) -> str:
    row = view.row(entry)
    value = f"error: {view.masked(row.error)}" if row.error else to_json(view.masked(row.value))
    return value if len(value) <= limits.DATA_SHOWN else f"{value[: limits.DATA_SHOWN]}…"
