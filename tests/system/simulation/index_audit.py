"""Compares the indexes of an embedded engine with scans."""

import sqlite3
from contextlib import closing, suppress

from somart.core.storage.index_ranges import IndexRange
from somart.core.storage.indexes import FIRST, flags_of, key_of
from somart.sim.cluster_node import SimulatedMember


def indexes_of(engine):
    return [index for table in engine.tables for index in (table.indexes or {}).values()]


def index_mismatches(engine):
    """Describe each index that is used for queries but differs from a scan of its table."""
    found = []
    for index in indexes_of(engine):
        if not index.complete:
            continue
        if index.machine is not None:
            index.machine.ready()
        source, table, everything = index.source(), index.table, IndexRange(index.index)
        indexed = source.entries(everything)
        keys = {*table.keys(), *map(key_of, indexed)}  # expired rows are hidden, but indexed
        entries = sorted(entry for key in keys for entry in index.entries_of(key))
        scanned = [entry for entry in entries if entry >= FIRST]
        unmarked = [one for one in entries if one < FIRST and flags_of(one) & ~source.flags()]
        if indexed != scanned or unmarked or source.count(everything) != len(scanned):
            found.append(
                f"index differs from scan: {table.name} {index.index.text} lacks "
                f"{ {*scanned, *unmarked} - {*indexed} }, and has extra { {*indexed} - {*scanned} }"
            )
    return found


def finish_indexes(engine):
    for index in indexes_of(engine):
        index.table.ready()
        while index.build_some():
            pass


def drop_stored_indexes(folder):
    """Leave data without indexes, as a restore does."""
    with closing(sqlite3.connect(folder / "soma.db")) as data, suppress(sqlite3.OperationalError):
        data.execute("UPDATE soma_indexes SET format = 'another'")
        data.commit()


class IndexedMember(SimulatedMember):
    """A node whose indexes are audited when it stops."""

    def stop(self):
        for mismatch in index_mismatches(self.engine.local):
            self.machine.report_violation(mismatch, self.id)
        super().stop()
