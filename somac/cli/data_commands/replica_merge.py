"""The work on stored tables with which `soma backup-etcd` makes one node's data of several."""

from collections.abc import Iterable, Iterator, Sequence

from somart.core.backends.history.write_buffer import BUCKETS, PAGES
from somart.core.backends.tables.table import Table
from somart.core.backends.version_rows import STAMPS
from somart.core.model.slot_properties import LOGS, SlotRules
from somart.core.protocols.key_versions import ABSENT, NEVER, KeyState, decode_version, merge
from somart.core.storage.rows import Key, TableEntry
from somart.core.storage.value_codec import decode
from somart.standalone.backup_tables import TableBackup
lazy from somart.core.backends.sqlite.database import Database
lazy from somart.core.backends.sqlite.engine import StandaloneEngine

lazy from .etcd_reader import Row

_OF_A_NODE = (".#next_id", ".#migrations", STAMPS, BUCKETS, PAGES)


def merge_replicas(databases: Sequence[Database], replicated: Iterable[str]) -> None:
    """Give the first database the merged state of each row of the `replicated` tables.

    A node has only its share of a sharded slot, and may have stopped before a write reached it.
    """
    names = {*database.table_names() for database in databases}
    for name in sorted(names.intersection(replicated)):
        table = Table(name, SlotRules(persistent=True), log=name.endswith(LOGS))
        table.textual = table.log
        if any(database.has_encrypted_rows(table) for database in databases):
            table.rules = SlotRules(persistent=True, encrypted=True)
        states: dict[Key, KeyState] = {}
        entries: dict[Key, TableEntry] = {}
        for database in databases:
            for key, state, entry in _states(database, table):
                merged = states[key] = merge(states.get(key, NEVER), state)
                if entry is not None and merged.stamp == state.stamp:
                    entries[key] = entry
        first = databases[0]
        first.prepare([table])
        rows = (
            first.row(table, key, TableEntry(state.value, entry.written, entry.expires))
            for key, state in states.items()
            if state.value is not ABSENT and (entry := entries[key])
        )
        first.rewrite(table, list(rows))


def _states(database: Database, table: Table) -> Iterator[tuple[Key, KeyState, TableEntry | None]]:
    """Yield the rows and tombstones of a table. A log's record may have no version."""
    stamps = database.rows(Table(table.name + STAMPS, SlotRules(persistent=True)))
    versions = {key: decode_version(version) for key, version, *_ in stamps}
    for key, entry in database.load(table):
        yield key, KeyState(versions.pop(key, NEVER.version), entry.value), entry
    for key, version in versions.items():
        yield key, KeyState(version), None


def tables_with_rows(database: Database) -> Iterator[str]:
    """Yield the tables that have rows of a program's cells."""
    for name in database.table_names():
        is_of_a_cell = not (name.startswith("#") or name.endswith(_OF_A_NODE))
        if is_of_a_cell and database.count(name, 0):
            yield name


def with_histories(names: Iterable[str]) -> set[str]:
    """Add the names under which an embedded node stores the histories of these tables."""
    return {name + suffix for name in names for suffix in ("", BUCKETS, PAGES)}


def added_table(name: str, rows: Iterable[Row], engine: StandaloneEngine) -> TableBackup:
    """Return rows as a table of a backup. Raises SomaError if a value is damaged."""
    declared = engine.known(name)
    rules = SlotRules(persistent=True, binary=declared is not None and declared.rules.binary)
    entries = {
        key: TableEntry(decode(kind, value), written, expires)
        for key, value, kind, written, expires in rows
    }
    return TableBackup(Table(name, rules, log=name.endswith(LOGS)), entries, None)
