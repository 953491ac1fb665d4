"""Infers a schema for data that has none, so that its rows can be compared with a program.

Soma 0.1.0 and the preview stored no schema. Their slots could hold values of any type.
"""

from collections.abc import Iterable
from dataclasses import replace

from ..executor.old_data import UnconfirmedData
from ..executor.schema_tables import JOBS, MACHINE, SLOT, is_shared, kind_of_table
from ..model.stored_types import ANY, parse_type
from ..storage.hints import pages, scan_page
from ..storage.interface import TableHandle
from .model import Schema, SchemaRecord, Table, decode_record
from .survey import Survey
lazy from ..executor.app import App


class UncheckedData:
    """Examines the data of an app whose schema is `schema`. Its methods raise SomaError."""

    def __init__(self, app: App, schema: Schema) -> None:
        self._app = app
        self._schema = schema
        self._survey = Survey(app)

    async def record(
        self, table: TableHandle, stored: str | None, fallback: str | None
    ) -> SchemaRecord:
        """Return what describes the data of a schema table. Raises UnconfirmedData.

        Without a `stored` record and without unchecked rows, the `fallback` applies.
        """
        if stored is None and (names := await self._unchecked_tables(table)):
            record = SchemaRecord((await self.inferred_schema(names),))
        elif text := stored or fallback:
            record = decode_record(text)
        else:
            return SchemaRecord()
        last = record.schemas[0]
        if last.is_of_older_edition and not self._app.spec.states_edition:
            for name in last.tables:
                if await self._survey.size(name):
                    raise UnconfirmedData(last.edition)
        return record

    async def _unchecked_tables(self, schema_table: TableHandle) -> list[str]:
        """Return the tables whose rows precede the first schema in `schema_table`."""
        if not (schema_table.remote and is_shared(schema_table)):
            return self._app.unchecked_tables
        # No node writes to PostgreSQL before it has stored its schema, but a restore does.
        filled = []
        for name, handles in self._survey.tables.items():
            for handle in filter(is_shared, handles):
                if await scan_page(self._app.engine, handle, None):
                    filled.append(name)
        return filled

    async def inferred_schema(self, stored_tables: Iterable[str]) -> Schema:
        """Return what data without a stored schema shows: its tables, and the states in use."""
        tables = {}
        for name in sorted({name.removesuffix("#log") for name in stored_tables}):
            if (table := _table_named(name)) is None:
                continue
            now = self._schema.tables.get(name)
            if now is not None and now.kind == SLOT:
                declared = parse_type(now.type)
                untyped = declared._replace(args=(*declared.args[:-1], ANY))
                table = replace(table, type=str(untyped if declared.args else ANY))
            elif now is not None and now.kind == MACHINE:
                states = dict(now.states)
                async for page in pages(self._app.engine, self._survey.tables[name][0]):
                    for _, entry in page:
                        states.setdefault(str(entry.value), str(entry.value))
                table = replace(table, states=states)
            tables[name] = table
        return Schema(tables, cells=tuple(table.cell for table in tables.values()))


def _table_named(name: str) -> Table | None:
    """Return the slot, state machine or outbox that has this stored name, if any has."""
    if (kind := kind_of_table(name)) is None:
        return None
    cell, _, last = name.rpartition(".")
    cell = cell.removesuffix(".#machine")
    return Table(kind, cell, cell, "" if kind == JOBS else last)
