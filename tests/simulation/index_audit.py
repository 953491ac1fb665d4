"""Compares the indexes of an embedded engine with scans, and gives simulated nodes index files."""

from __future__ import annotations

import shutil
import tempfile
import weakref
from pathlib import Path

from somart.backends.tables.index_journal import DATA, PREFIX
from somart.sim.cluster_node import SimulatedMember
from somart.storage.index_keys import column_index_key

_FOLDERS = weakref.WeakKeyDictionary()


def indexes_of(engine):
    return [table.secondary for table in engine.tables if table.secondary is not None]


def index_mismatches(engine):
    """Describe each index that is used for queries but differs from a scan of its table."""
    found = []
    for indexes in indexes_of(engine):
        table = indexes.table
        for index in indexes._numbered if indexes._whole else ():
            rows = indexes._memory.execute(f"SELECT * FROM {index.name}")
            # An index may or may not have entries for expired rows.
            indexed = {row for row in rows if not table.rules.timed or table.has(row[-1])}
            scanned = {_entry(indexes, index, key, entry.value) for key, entry in table.items()}
            if indexed != scanned:
                found.append(
                    f"index differs from scan: {table.name} {index.columns}"
                    f" lacks {scanned - indexed}, and has extra {indexed - scanned}"
                )
    return found


def _entry(indexes, index, key, row):
    state = indexes._state(key)
    return *(column_index_key(column, key, row, state)[0] for column in index.columns), key


def finish_indexes(engine):
    """Complete all indexes, however small their tables are."""
    for indexes in indexes_of(engine):
        indexes.ready(however_small=True)
        while indexes.index_some():
            pass


def drop_index_files(folder):
    """Leave data without indexes, as a restore does."""
    for path in folder.glob(f"{PREFIX}*"):
        path.unlink()


class IndexedMember(SimulatedMember):
    """A node with real index files next to its simulated disk. They are audited when it stops."""

    def _storage(self, machine):
        if machine not in _FOLDERS:
            folder = _FOLDERS[machine] = Path(tempfile.mkdtemp(prefix="soma-indexes-"))
            weakref.finalize(machine, shutil.rmtree, folder, ignore_errors=True)
            for name in (DATA, f"{DATA}-wal"):  # what a killed process leaves behind
                (folder / name).write_text("simulated")
        if machine.incarnation % 3 == 0:
            drop_index_files(_FOLDERS[machine])
        _, drive = super()._storage(machine)
        drive.has_files = True
        return _FOLDERS[machine], drive

    def stop(self):
        super().stop()
        for mismatch in index_mismatches(self.engine.local):
            self.machine.report_violation(mismatch, self.id)
        self.close_index_files()

    def close_index_files(self):
        """Close the files without a checkpoint, as the death of the process would."""
        for indexes in indexes_of(self.engine.local):
            if (file := indexes._file or indexes._left) is not None:
                file.connection.close(True)
                if file._log is not None:
                    file._log.close()
            indexes._left, indexes.broken = None, True
            indexes._release()
