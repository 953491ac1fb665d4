"""JSON's null is a lossy conversion in a column that can also be NULL."""

import sqlite3
from contextlib import closing

import pytest

from tests.support.commands import run_soma


@pytest.mark.slow
def test_a_json_null_stops_the_import_until_its_loss_is_accepted(tmp_path):
    with closing(sqlite3.connect(tmp_path / "old.db")) as source:
        source.execute("create table notes (id integer primary key, extra json)")
        source.executescript("insert into notes values (1, 'null'), (2, NULL), (3, '[1]')")
    assert run_soma("new", "app", "--from", "old.db", cwd=tmp_path).code == 0
    main = tmp_path / "app" / "main.cell"
    assert "extra: String?" in main.read_text()  # which keeps both apart
    main.write_text(main.read_text().replace("extra: String?", "extra: Any"))
    stopped = run_soma("import", "app", "old.db", cwd=tmp_path)
    assert stopped.code == 1
    assert "the column 'extra' would lose the difference" in stopped.err
    assert (
        run_soma("import", "app", "old.db", "--accept-loss", "notes.extra", cwd=tmp_path).code == 0
    )
