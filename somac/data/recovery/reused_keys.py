"""Rejects a recovery in which a key may mean one thing in the copy, and another in the service."""

from collections.abc import Callable, Iterator, Sequence

import trio

from somart.core.errors import SomaError
from somart.core.values import Value, text
from somart.core.values.row_digest import row_digest
from somart.data_commands.row_import import ImportRequest, ImportResponse
lazy from somart.core.executor.app import App

from ...frontend.program import Program
from ...resolve.data_flow.single_use_keys import has_single_use_keys
from ..import_checksums import split_digests
from ..import_options import ImportOptions
from .copied_tables import CopiedTable, listed
from .selection import named_table
from .tenant_rows import TenantRows, declared_tenants

Send = Callable[[ImportRequest], ImportResponse]


def reject_drawn_keys(app: App, tables: Sequence[CopiedTable]) -> None:
    """Raise SomaError if a backfill has given selected rows other keys than in the service."""
    cells = app.migrations.cells if app.migrations else ()
    unrepeatable = {*cell.backfills.unrepeatable for cell in cells}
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
    named = named_table(program, tables, options.into) if options.tenant else None
    for root in dict.fromkeys([named, declared_tenants(program, tables)]):
        if root is None:
            continue
        tenants = TenantRows(program, tables, root)
        keys = tenants.tenants_of_selected()
        if root is named or options.existing == "replace":
            keys |= {text(key) for key, _ in root.selected.values()}
        is_equal = dict(_compare_rows(app, root, keys, send)) if keys else {}
        is_single_use = has_single_use_keys(program, root.name)
        # An operator, or a service that has started again without data, can reuse any key.
        doubtful = [key for key in is_equal if not (is_single_use and is_equal[key])]
        if doubtful:
            doubt = f"the tenant {listed(doubtful)} of {root.name} exists, and may be a new one"
        elif unnamed := tenants.with_unknown_tenants(is_single_use):
            doubt = f"the rows of {', '.join(unnamed)} do not name their tenant by its key"
        else:
            continue
        raise SomaError(
            f"{doubt}. A tenant that has taken the place of a deleted one would receive the"
            " recovered rows, so nothing is stored. Check that none has, and pass --same-tenant"
        )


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
