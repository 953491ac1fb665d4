"""The steps in which an embedded node and its restore build an index."""

import apsw
import pytest

from somart import App
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.backends.sqlite.index_tables import IndexTables
from somart.core.base import limits
from somart.core.errors import SomaError
from somart.core.schema.start import check_schema_blocking
from somart.core.storage.index_ranges import IndexRange
from somart.core.storage.indexes import Index
from somart.standalone.backup import BackupSnapshot
from somart.standalone.restore import restore
from tests.backends.postgres.shop_nodes import compiled
from tests.system.simulation.index_audit import finish_indexes, index_mismatches, indexes_of

TYPES = "cell type Note { body: String }\n"
NOTES = """
memory { notes: Map<String, Note> [persistent] }
on fill() { for n in range(0, 8) { notes.set("k{n}", { body: "a b c d e f g h i old" }) } }
on put(key: String, body: String) { notes.set(key, { body }) }
on remove(key: String) { notes.delete(key) }
"""
SEARCHED = NOTES + 'on hits(q: String) { len(notes.values |> text_search(q, "body")) }'
SORTED = NOTES + 'on least() { notes.values |> sort_by("body") |> first() }'


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """A data directory with eight notes of ten words, of which a step indexes two."""
    monkeypatch.setattr(limits, "INDEX_STEP_ENTRIES", 20)
    with opened(tmp_path / "data", NOTES) as app:
        app.call("Shop", "fill")
    return tmp_path / "data"


def opened(folder, body=SEARCHED, cache=0):
    return App(compiled(body, types=TYPES), StandaloneEngine(folder, cache=cache))


def index_after(app, steps):
    (index,) = indexes_of(app.engine)
    index.table.ready()
    for _ in range(steps):
        assert index.build_some()
    return index


def assert_exact(app):
    finish_indexes(app.engine)
    assert index_after(app, 0).complete
    assert not index_mismatches(app.engine)


def test_a_step_in_memory_has_a_budget_of_entries(folder):
    with opened(folder, cache=10**7) as app:
        index = index_after(app, 1)
        assert index._memory.count(IndexRange(index.index)) == 20
        assert_exact(app)


def test_the_steps_on_disk_write_the_entries_in_their_order(folder, monkeypatch):
    steps = []
    monkeypatch.setattr(IndexTables, "_insert", lambda _self, _number, new: steps.append(new))
    with opened(folder) as app:
        finish_indexes(app.engine)
    entries = [entry for step in steps for entry in step]
    assert (len(entries), max(map(len, steps))) == (80, 20)
    assert entries == sorted(entries)


def test_the_entries_of_a_field_are_ordered_across_pages_of_rows(folder, monkeypatch):
    with opened(folder, NOTES) as app:
        for n in range(8):
            app.call("Shop", "put", (f"k{n}", f"{9 - n}"))
    entries = []
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 3)
    monkeypatch.setattr(IndexTables, "_insert", lambda _self, _number, new: entries.extend(new))
    with opened(folder, SORTED) as app:
        finish_indexes(app.engine)
    assert len(entries) == 8
    assert entries == sorted(entries)


@pytest.mark.parametrize("steps", [1, 3, 5, 7])
@pytest.mark.parametrize("sort_bytes", [100, 300, 10**6])
@pytest.mark.parametrize(
    ("body", "step_entries"), [(SEARCHED, 20), (SORTED, 2)], ids=["words", "field"]
)
def test_writes_between_steps_leave_exact_entries(
    folder, monkeypatch, body, step_entries, steps, sort_bytes
):
    def fail(*_):
        raise apsw.IOError("failed")

    monkeypatch.setattr(limits, "INDEX_STEP_ENTRIES", step_entries)
    monkeypatch.setattr(limits, "INDEX_SORT_BYTES", sort_bytes)
    monkeypatch.setattr(limits, "ROWS_PER_PAGE", 3)
    with opened(folder, body) as app:
        index_after(app, steps)
        for key in "k0", "k0b", "k4", "k7", "k9":
            app.call("Shop", "put", (key, "a i new"))
        app.call("Shop", "put", ("k0", "a old"))
        app.call("Shop", "remove", ("k5",))
        with monkeypatch.context() as patch:
            patch.setattr(app.engine.database, "_commit", fail)
            with pytest.raises(SomaError):
                app.call("Shop", "remove", ("k1",))
        assert_exact(app)


def test_a_failure_halves_the_next_step(folder, monkeypatch):
    insert = IndexTables._insert
    sizes = []

    def fail_at_first(self, number, entries):
        sizes.append(len(entries))
        if len(sizes) == 1:
            raise apsw.IOError("failed")
        insert(self, number, entries)

    monkeypatch.setattr(IndexTables, "_insert", fail_at_first)
    with opened(folder) as app:
        finish_indexes(app.engine)
        assert_exact(app)
    assert sizes[:3] == [20, 10, 13]


def test_a_commit_can_change_a_row_while_a_step_computes_its_entries(folder, monkeypatch):
    entries = Index.entries

    def write_meanwhile(*args):
        monkeypatch.setattr(Index, "entries", entries)
        assert not app.engine.database._lock.locked()
        app.call("Shop", "put", ("k0", "a new"))
        return entries(*args)

    with opened(folder) as app:
        index_after(app, 0)
        monkeypatch.setattr(Index, "entries", write_meanwhile)
        assert_exact(app)
        assert app.call("Shop", "hits", ("new",)) == 1


def test_no_step_computes_entries_under_the_lock_after_an_edit(folder, monkeypatch):
    entries = Index.entries
    locked = set()

    def record(*args):
        locked.add(app.engine.database._lock.locked())
        return entries(*args)

    with opened(folder) as app:
        index_after(app, 1)
        app.call("Shop", "put", ("k0", "a new"))
        monkeypatch.setattr(Index, "entries", record)
        finish_indexes(app.engine)
        assert locked == {False}


def test_a_restart_collects_a_partly_written_batch_again(folder):
    with opened(folder) as app:
        index_after(app, 5)
    with opened(folder) as app:
        app.call("Shop", "put", ("k0", "new"))
        assert_exact(app)


def test_a_restore_indexes_the_words_of_a_large_table(folder, tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "ROWS_PER_TURN", 4)
    progress = []
    with opened(folder) as app:
        check_schema_blocking(app, pytest.fail)
        (tmp_path / "backup").write_bytes(b"".join(BackupSnapshot(app.spec, app.engine).chunks()))
    restore(tmp_path / "backup", tmp_path / "restored", report=progress.append)
    assert progress[-1] == "indexing Shop.notes: 80 entries"
    with opened(tmp_path / "restored") as app:
        assert index_after(app, 0).complete
        assert_exact(app)
