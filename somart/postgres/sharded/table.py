"""The handle of a table that has a part in each database."""

from ..store.layout.table import PostgresTable, RemoteTable
from .layout import job_mark
lazy from ...core.model.slot_properties import SlotRules
lazy from ...core.values import Value


class ShardedTable(RemoteTable):
    """A `TableHandle`. The placement says which of its `parts` hold rows."""

    def __init__(self, name: str, rules: SlotRules, log: bool) -> None:
        super().__init__(name, rules, log)
        self.parts: dict[str, PostgresTable] = {}

    def part(self, database: str) -> PostgresTable:
        """Return its part in a database, which is created if it is new."""
        if (found := self.parts.get(database)) is None:
            found = self.parts[database] = PostgresTable(self.name, self.rules, self.log)
            found.declared, found.listeners = self.declared, self.listeners
        return found


class ShardedOutbox(ShardedTable):
    """The outbox of a cell with `shard`. See `Placing`."""

    def placed(self, mark: str, beside: Value) -> str:
        return job_mark(mark, str(beside) if type(beside) in (str, int) else mark)
