"""A slot's indexes hold what the program sees, whatever form the rows are stored in."""

import pytest

from somart import App, SomaError, StandaloneEngine
from somart.core.backends.tables.reader import TableReader
from somart.core.model.index_spec import parse_index
from somart.core.storage.cursor import count
from somart.core.storage.rows import TableEntry
from somart.core.values import Variant
from tests.support.programs import compile_text

SPEC = compile_text(
    """
cell type Status { variants { Open = "open", Done = "done" } }
cell type Task { status: Status = Status.Open [was phase] }
cell Site {
    memory { users: Map<String, Map> [persistent]  tasks: Map<String, Task> [persistent] }
    on put(id: String, user: Map) { users.set(id, user) }
}""",
)


@pytest.mark.parametrize("cache", [0, 10**6], ids=["on disk", "in memory"])
def test_unique_finds_lowercase_and_nested_duplicates_without_a_scan(cache, tmp_path, monkeypatch):
    users = SPEC.all_cells[0].soma_slots["users"]
    monkeypatch.setattr(users, "unique", (("lowercase(email)",), ("address.zip",)))
    monkeypatch.setattr(TableReader, "stream", None)
    first = {"email": "Änn@x", "address": {"zip": "1"}}
    with App(SPEC, StandaloneEngine(tmp_path, cache=cache)) as app:
        for key, user in [
            ("a", first),
            ("a", first),
            ("b", {}),
            ("c", {}),
            ("d", {"email": "null"}),
        ]:
            app.call("Site", "put", [key, user])
        for user in ({"email": "äNN@X"}, {"address": {"zip": "1"}}):
            with pytest.raises(SomaError, match="another row has the same"):
                app.call("Site", "put", ["e", user])


def test_every_stored_form_of_a_variant_has_the_same_index_key():
    opened = Variant("Status", "Open")
    rows = [{}, *({"phase": one} for one in (opened, "open", "Open", "done"))]
    with App(SPEC, StandaloneEngine()) as app:
        tasks = app.cells["Site"].tasks.local
        index = tasks.declare(parse_index(".status:Variant"))
        with app.transaction() as transaction:
            for number, row in enumerate(rows):
                transaction.write(tasks.table, str(number), TableEntry(row))
        assert count(app.engine.hints(), tasks.table, index.select([opened])) == 4
