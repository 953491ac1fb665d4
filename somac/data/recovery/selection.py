"""Selects the rows of a backup that `--into`, `--key`, `--where` and `--tenant` name."""

from collections.abc import Callable, Sequence

from somart.core.errors import SomaError
from somart.core.storage.interface import KeyRange, TableHandle
from somart.core.txn.slots.slot import Slot
from somart.core.values import Value
from somart.core.values.string_format import excerpt
from somart.data_commands.evaluation import compiled_function
from somart.data_commands.row_import import Target
lazy from somart.core.executor.app import App

from ...frontend.program import Program
from ..import_mapping import find_target
from ..import_options import ImportOptions
from .copied_tables import CopiedTable, RowTest, key_text
from .history_overlay import overlaid_rows
from .last_versions import LastVersions
from .mixed_times import reject_mixed_times
from .tenant_rows import TenantRows, declared_tenants
from .undeclared_tables import undeclared_tables


async def select_rows(
    app: App,
    program: Program,
    tables: Sequence[CopiedTable],
    options: ImportOptions,
    warn: Callable[[str], None],
) -> list[CopiedTable]:
    """Return the tables of a copy that have selected rows, parents first. Raises SomaError."""
    root = named_table(program, tables, options.into)
    await root.select(app, await _row_test(app, root, options))
    linked = {root}
    if options.tenant and root.selected:
        tenant = TenantRows(program, tables, root)
        await tenant.select(app)
        linked = tenant.linked()
        if tenant.assumed:
            warn(f"taken for the tenant, without a foreign key: {', '.join(tenant.assumed)}")
        covered = {name for table in linked for name in (table.name, *table.machines)}
        filled = (table.name for table in tables if _has_rows(app, table.target.table))
        if others := [name for name in filled if name not in covered]:
            warn(f"left out, because nothing links them to {root.name}: {', '.join(others)}")
        if undeclared := await undeclared_tables(app):
            remedy = "repeat the recovery when a version that has them runs again"
            warn(f"left out, because this version lacks them: {', '.join(undeclared)}; {remedy}")
    for table in tables:
        if table in linked and isinstance(table.target, Slot) and _has_rows(app, table.target.log):
            remedy = "export the backup with --program, and import them"
            warn(f"the appended records of {table.name} have no keys, and are left out: {remedy}")
    if not root.selected:
        searched = "the backup and history have" if root.is_overlaid else "the backup has"
        raise SomaError(f"{searched} no such row in {root.name}")
    versions = LastVersions({table: await overlaid_rows(app, table) for table in tables}, warn)
    if options.tenant:
        own = [table for table in tables if table in linked]
        versions.undo_deletion(program, root, own)
        if not options.uses_history:
            reject_mixed_times(program, own, versions.newer_tables())
    versions.record_sources()
    return [table for table in tables if table.selected]


def _has_rows(app: App, table: TableHandle) -> bool:
    return bool(app.hints().keys(table, KeyRange(limit=1)))


def named_table(program: Program, tables: Sequence[CopiedTable], name: str) -> CopiedTable:
    """Return the table that `--into` names, or else that of the tenants. Raises SomaError."""
    by_name = {table.name: table for table in tables}
    if not name:
        if tenants := declared_tenants(program, tables):
            return tenants
        raise SomaError("the program declares no `tenant`: name the slot of tenants with --into")
    if target := find_target([*map(Target, by_name)], name):
        return by_name[target.name]
    names = ", ".join(sorted(by_name))
    raise SomaError(f"the program has no slot '{name}': pass --into with one of {names}")


async def _row_test(app: App, table: CopiedTable, options: ImportOptions) -> RowTest:
    wanted = options.tenant or options.key

    async def has_key(key: str, _value: Value) -> bool:
        return not wanted or key_text(table.visible_key(key)) == wanted

    if not options.where:
        return has_key
    try:
        condition = await compiled_function(app, table.cell, options.where, ["key", "row"])
    except SomaError as error:
        raise SomaError(f"--where: {error}") from None

    async def matches(key: str, value: Value) -> bool:
        visible = table.visible_key(key)
        try:
            result = await condition(visible, value)
            if type(result) is not bool:
                raise SomaError(f"expected true or false, got {excerpt(result)}")
        except SomaError as error:
            hint = "it is a condition on `key` and `row`, such as 'row.org == 7'"
            raise SomaError(f"--where fails for {excerpt(visible)}: {error}; {hint}") from None
        return result

    return matches
