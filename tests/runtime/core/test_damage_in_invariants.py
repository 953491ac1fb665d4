"""A storage error inside an invariant or a guard fails the transaction."""

import sqlite3
from contextlib import closing

import pytest

from somart import App, SomaError, StandaloneEngine
from tests.support.programs import compile_text

BUDGET = """
cell Budget {
    memory {
        caps: Map<String, Int> [persistent]
        spent: Map<String, Int> [persistent]
        invariant (spent.get(_key) ?? 0) <= (caps.get(_key) ?? 0)
    }
    state claim {
        initial: open
        open -> approved { guard { (caps.get(_id) ?? 0) >= 0 } }
    }
    on cap(id: String, n: Int) { caps.set(id, n) }
    on spend(id: String, n: Int) { spent.set(id, n) }
    on approve(id: String) { transition(id, "approved") }
    on state_of(id: String) { [spent.get(id), get_status(id)] }
}
"""


@pytest.mark.parametrize(("handler", "args"), [("spend", ["a", 501]), ("approve", ["a"])])
def test_nothing_is_written_when_the_check_cannot_read(tmp_path, handler, args):
    spec = compile_text(BUDGET)
    with App(spec, StandaloneEngine(tmp_path)) as app:
        app.call("Budget", "cap", ["a", 10])
    with closing(sqlite3.connect(tmp_path / "soma.db")) as database, database:
        database.execute("update Budget_caps set value = '1x'")
    with App(spec, StandaloneEngine(tmp_path)) as app:
        with pytest.raises(SomaError, match="storage error"):
            app.call("Budget", handler, args)
        assert app.call("Budget", "state_of", ["a"]) == [None, "open"]
