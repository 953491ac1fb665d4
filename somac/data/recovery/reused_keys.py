"""Rejects a recovery in which a key may mean one thing in the copy, and another in the service."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

import trio

from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.storage.value_codec import encode
from somart.core.txn.slots.slot import Slot
from somart.core.values import Value, text
from somart.core.values.row_digest import row_digest
from somart.data_commands.row_import import ImportRequest, ImportResponse

from ...frontend.program import Program
from ..import_checksums import split_digests
from ..import_options import ImportOptions
from .copied_tables import CopiedTable, listed
from .selection import named_table
from .tenant_rows import TenantRows, declared_tenants

if TYPE_CHECKING:
    from somart.core.executor.app import App

Send = Callable[[ImportRequest], ImportResponse]


def reject_drawn_keys(app: App, tables: Sequence[CopiedTable]) -> None:
    """Raise SomaError if a backfill has given selected rows other keys than in the service."""
    cells = app.migrations.cells if app.migrations else ()
    unrepeatable = {table for cell in cells for table in cell.backfills.unrepeatable}
    if names := [table.name for table in tables if table.target.table in unrepeatable]:
        raise SomaError(
            f"a backfill since the backup has drawn new keys for rows in {', '.join(names)}, so the"
            " recovered rows would duplicate the service's, or refer to the wrong ones: use a"
            " backup from after that migration. If the service has lost all of those rows, pass"
            " --new-ids, and do not repeat the recovery"
        )


def reject_taken_tenants(
    app: App, program: Program, tables: Sequence[CopiedTable], options: ImportOptions, send: Send
) -> None:
    """Raise SomaError if a new tenant may have the key of one whose rows are selected."""
    root = named_table(program, tables, options.into) if options.tenant else None
    if root is not None:
        keys = {text(key) for key, _ in root.selected.values()}
    elif (root := declared_tenants(program, tables)) is not None:
        keys = TenantRows(program, tables, root).tenants_of_selected()
    if root is None or not keys:
        return
    is_equal = dict(_compare_rows(app, root, keys, send))
    if changed := [key for key in is_equal if not is_equal[key]]:
        doubt = f"the tenant {listed(changed)} of {root.name} has changed since the backup"
    elif options.tenant and is_equal and _lacks_all_rows(tables, keys, send):
        # An equal row proves little, since it may hold only a name, which is the key too.
        doubt = f"the tenant {options.tenant} of {root.name} exists, but has none of these rows"
    else:
        return
    raise SomaError(
        f"{doubt}. If a new tenant has taken the key, it would receive the recovered rows, so"
        " nothing is stored. Check that it is still the same one, and pass --same-tenant"
    )


def _lacks_all_rows(tables: Sequence[CopiedTable], tenants: set[str], send: Send) -> bool:
    """Return whether the service has no selected row, apart from those under a tenant's key."""
    rows = [
        [table.name, key, None]
        for table in tables
        if isinstance(table.target, Slot)
        for key, _ in table.selected.values()
        if text(key) not in tenants  # a new tenant gets its settings there too
    ]
    starts = range(0, len(rows), limits.IMPORT_ROWS)
    pages = (encode(rows[start : start + limits.IMPORT_ROWS])[1] for start in starts)
    return not any(send(ImportRequest("has", rows=[page])).unchanged for page in pages)


def _compare_rows(
    app: App, table: CopiedTable, keys: set[str], send: Send
) -> Iterator[tuple[str, bool]]:
    """Yield those of some keys that the service has, and whether its row equals the copy's."""
    copied = {text(key): row_digest(key, row.value) for key, row in table.selected.values()}

    async def note_digest(key: str, value: Value) -> bool:
        if text(visible := table.visible_key(key)) in keys:
            copied[text(visible)] = row_digest(visible, value)
        return False

    trio.run(table.select, app, note_digest)
    request = ImportRequest("keys", target=table.name)
    while (page := send(request)).keys:
        for (_, key), digest in zip(page.keys, split_digests(page.digests), strict=True):
            if key is not None and key in keys:
                yield key, digest == copied.get(key)
        request.after = page.last
