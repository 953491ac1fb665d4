"""Remembers the previous version until an `init` with `each` has succeeded.

Such an `init` can fail after it has committed. On shared data, the open deploy keeps it from
storing what the previous version cannot read, but a single node completes its deploy at once.
"""

from ..storage.rows import TableEntry
from ..txn.program import ProgramSpec, served_cell
from ..txn.transaction import CURRENT
from ..validation.handler_signature import start_hook
from .model import Schema, SchemaRecord, decode_record, to_json
lazy from ..executor.app import App

_KEY = "before init"


def has_batched_hook(spec: ProgramSpec) -> bool:
    """Return whether a program's start hook has an `each`."""
    cell = served_cell(spec)
    name = start_hook(cell.soma_handlers) if cell else None
    return bool(cell and name and cell.soma_handlers[name].steps)


class BeforeInit:
    """The row in the table of the stored schema. Its methods run in a transaction."""

    def __init__(self, app: App) -> None:
        self._spec, self._table = app.spec, app.schema_tables[0]

    def schema(self) -> Schema | None:
        entry = CURRENT.get().get(self._table, _KEY)
        return None if entry is None else decode_record(entry.value).schemas[0]

    def record(self, previous: Schema) -> None:
        """Note the start of another version. After a failed one, the earlier note stays."""
        if not has_batched_hook(self._spec):
            self.forget()
        elif self.schema() is None:
            CURRENT.get().write(self._table, _KEY, TableEntry(to_json(SchemaRecord((previous,)))))

    def forget(self) -> None:
        if self.schema() is not None:
            CURRENT.get().write(self._table, _KEY, None)
