"""An import in ordinary transactions builds an embedded index of words at its end."""

import pytest

from somac.data.importer import Importer
from somart.core.backends.sqlite.index_tables import IndexTables
from somart.core.base import limits
from tests.runtime.imports.import_service import Service
from tests.system.simulation.index_audit import finish_indexes, index_mismatches, indexes_of

SOURCE = """
cell type Note { id: Int, body: String }
cell Shop {
    memory { notes: Map<Int, Note> [persistent] }
    on hits(q: String) { len(notes.values |> text_search(q, "body")) }
}
"""


class Notes(Service):
    """A node whose slot is on disk, and which works on its indexes between any two requests."""

    def __init__(self, folder):
        self.folder = folder
        self.now = 1
        self.complete = []
        super().__init__(SOURCE, data=folder / "data", cache=0, clock=lambda: self.now)
        (self.index,) = indexes_of(self.app.engine)

    def command(self, command):
        self.app.engine.index_some()
        response = super().command(command)
        self.complete.append(self.index.complete)
        return response

    def add(self, ids):
        path = self.folder / "notes.csv"
        path.write_text("id,body\n" + "".join(f"{n},a m z\n" for n in ids))
        assert self.load(path) == (len(ids), 0, 0)


@pytest.fixture
def notes(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "IMPORT_ROWS", 5)
    monkeypatch.setattr(limits, "IMPORT_BATCH_BYTES", 100)
    monkeypatch.setattr(limits, "INDEX_STEP_ENTRIES", 10)
    monkeypatch.setattr(limits, "BULK_STEP_SECONDS", 0)
    service = Notes(tmp_path)
    with service.app:
        yield service


def test_the_entries_are_written_in_their_order_before_the_import_ends(notes, monkeypatch):
    insert = IndexTables._insert
    written = []

    def recorded(self, number, entries):
        written.extend(entries)
        insert(self, number, entries)

    monkeypatch.setattr(IndexTables, "_insert", recorded)
    notes.add(range(1, 21))
    assert len(written) == 60
    assert written == sorted(written)
    assert notes.progress.startswith("building indexes: ")
    assert notes.index.complete
    assert not index_mismatches(notes.app.engine)


def test_a_slot_with_rows_keeps_its_index(notes):
    notes.add(range(1, 21))
    notes.complete.clear()
    notes.add(range(21, 41))
    assert set(notes.complete) == {True}
    assert notes("hits", "m") == 40


def test_the_node_builds_the_index_if_the_importer_dies(notes, monkeypatch):
    monkeypatch.setattr(Importer, "_end", lambda _self: None)
    notes.add(range(1, 21))
    finish_indexes(notes.app.engine)
    assert not notes.index.complete
    assert notes("hits", "m") == 20
    notes.now += limits.INDEX_POSTPONEMENT_MS
    finish_indexes(notes.app.engine)
    assert notes.index.complete
    assert not index_mismatches(notes.app.engine)


def test_an_import_waits_for_an_index_whose_postponement_has_expired(notes, monkeypatch):
    end = Importer._end

    def end_late(importer):
        notes.now += limits.INDEX_POSTPONEMENT_MS
        end(importer)

    monkeypatch.setattr(Importer, "_end", end_late)
    notes.add(range(1, 21))
    assert notes.index.complete
