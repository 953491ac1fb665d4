"""What 0.9.0 has stored about a program's code still fits the same code."""

import re

import pytest

from somart.core import std
from somart.core.storage import index_expressions
from tests.support.commands import call_soma

PROGRAM = """const DEFAULTS = { tier: 1 }
cell Shop {
    memory { notes: Map<String, Map> [persistent]  seen: Map<String, Int> [persistent] }
    migrate 1 {
        convert notes(old: Map) { require len(old) > 0 else "Empty"  { a: 1, ...old, ...DEFAULTS } }
    }
    workflow tally(id: String) {
        notes.set(id, { ...DEFAULTS, by: { id } })
        require seen.len < 9 else "Full"
        if seen.has("stop") { end stopped }
        step waiting: until seen.has("go") [timeout 3d]
        seen.delete(id)
    }
    on begin(id: String) { tally(id) }
    every 1h { each 2 id in seen.keys { require id != "" else "NoId"  notes.set(id, DEFAULTS) } }
}
"""
DIGESTS = {
    *("122a18e2f858", "cb90ccbde965c517"),  # the migration and the loop
    *("046e514b", "353401a9", "67107f3b", "6f219928", "ba9e997e", "c2f82afb", "e535aabd"),
}
"""What 0.9.0 stores. They cover record literals, and the reasons and conditions of a workflow."""


@pytest.mark.slow
def test_migrations_workflows_and_loops_keep_their_digests(tmp_path):
    (tmp_path / "app.cell").write_text(PROGRAM)
    call_soma("build", tmp_path / "app.cell", "-o", tmp_path / "dist").check()
    generated = "".join(path.read_text() for path in tmp_path.glob("dist/app/*.py"))
    assert set(re.findall(r"[0-9a-f]{8,}", generated)) >= DIGESTS


@pytest.mark.parametrize(
    ("name", "args", "value"),
    [
        ("ln", (1,), 0.0),
        ("top", ([1, 2, 3], 2), [1, 2]),
        ("substring", ("héllo", -1, 2), "hé"),
        ("substring", ("héllo", 3, -1), "lo"),
        ("nth", ([1, 2], 1), 2),
        ("nth", ([1, 2], -1), None),
        ("bottom", ([1, 2, 3], 2), [2, 3]),
        ("bottom", ([1, 2, 3], 0), []),
        ("format_date", (951_782_400,), "2000-02-29"),
    ],
)
def test_a_stored_index_may_name_a_function_that_no_program_can_call(name, args, value):
    assert not hasattr(std, name)
    assert index_expressions.FUNCTIONS[name](*args) == value
