"""Finds the rows of a backup that the program does not declare, as after a rollback."""

from somart.core.schema.comparison import differences
from somart.core.schema.model import JOBS, KEY, decode_record, schema_of
from somart.core.schema.survey import Survey
lazy from somart.core.executor.app import App


async def undeclared_tables(app: App) -> list[str]:
    """Return the names of the slots and state machines that have rows, but no declaration."""
    schema = schema_of(app.spec)
    entries = (app.hints().get(table, KEY) for table in app.schema_tables)
    stored = [*decode_record(entry.value).schemas for entry in entries if entry]
    names = set()
    for old in stored:
        absent = {
            name: table
            for name, table in old.tables.items()
            if name not in schema.tables and table.kind != JOBS
        }
        removals = [change for change in differences(old, schema) if change.table in absent]
        for finding in await Survey(app).findings(removals):
            table = absent[finding.difference.table]
            names.add(f"{table.cell_name}.{table.name}")
    return sorted(names)
