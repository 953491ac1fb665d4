"""A write under a new id never replaces a row."""

import subprocess
import sys

import pytest

from somart import SomaError
from tests.runtime.imports.import_service import Service

SOURCE = """
cell type Draft { name: String }
cell Shop {
    memory { rows: Map<String, Any> [persistent]  pairs: Map<(String, Int), Int> [persistent] }
    on seed() { rows.set("1", "old")  rows.set("u1", "old")  pairs.set(("a", 1), 0) }
    on _save(row: Map) { rows.set(row.id, row) }
    on _new_id() { return "u" + to_string(next_id()) }
    on update() { _save({ id: 1 }) }
    on add(draft: Draft, other: Map) { BODY }
}"""


def seeded(body):
    shop = Service(SOURCE.replace("BODY", body))
    shop("seed")
    return shop, lambda: shop("add", {"name": "new"}, {"id": 1})


@pytest.mark.parametrize(
    "body",
    [
        "rows.set(next_id(), 1)",
        'let id = next_id()  rows.set("u{id}", 1)  rows.set("u{id}", 2)',
        "rows.set(_new_id(), 1)",
        "_save({ id: next_id(), ...draft, more: 1 })",
        "let row = { ...other, id: next_id() }  _save(row)",
        'pairs.set(("a", next_id()), 1)',
        "each 1 n in [1] { let id = next_id()  rows.set(id, n) }",
    ],
)
def test_a_taken_id_is_rejected_until_the_counter_is_advanced(body):
    shop, add = seeded(body)
    with pytest.raises(SomaError, match="--last-id"):
        add()
    shop("update")
    shop.load(into="pairs" if "pairs" in body else "rows", last_id=1)
    add()


@pytest.mark.parametrize(
    "body",
    [
        "let id = next_id()  rows.set(other.id, id)",
        "let id = next_id()  id = other.id  rows.set(id, 1)",
        "rows.set(other.id ?? next_id(), 1)",
        "_save({ id: next_id(), ...other })",
        "rows.set(next_id() % 2, 1)",
        'let id = "n{next_id()}"  each 1 n in [1, 2] { rows.set(id, n) }',
    ],
)
def test_a_write_that_may_be_an_update_succeeds(body):
    shop, add = seeded(body)
    add()
    rows = shop.app.hints().scan(shop.app.Shop.rows.table)
    assert any(entry.value != "old" for _, entry in rows)


@pytest.mark.parametrize(
    "statements",
    [
        'let id = create()  runs.set(id, "x")',
        'runs.set(create(), "x")',
        'let id = next_id()  runs.set(id, "new")  runs.set(id, "x")',
    ],
)
@pytest.mark.slow
def test_a_test_block_may_replace_a_new_row(statements, tmp_path):
    (tmp_path / "soma.toml").write_text('[package]\nname = "a"\n')
    (tmp_path / "main.cell").write_text(f"""cell A {{
        memory {{ runs: Map<Int, String> [persistent] }}
        on create() -> Int {{ let id = next_id()  runs.set(id, "new")  id }}
    }}
    test "replaces" {{ {statements}  assert runs.values == ["x"] }}""")
    command = [sys.executable, "-m", "somac", "test"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert "1 passed" in done.stdout, done.stdout + done.stderr
