"""Unreadable values in compiled programs: through slots, indexes and `each`."""

from pathlib import Path

import pytest

from somac.cli.commands import invoke

PROGRAM = """cell A {
    memory { rows: Map<String, Any> }
    on _fill(amount: Any) { for i in range(0, 2000) { rows.set(i, { n: amount }) } }
    on indexed(amount: Any) {
        _fill(amount)
        rows.values |> sort_by("n") |> take(3)
    }
    on page(n: Any) { rows.keys |> take(n) }
    on missing() { page(()) }
    on load() {
        each 2 line in "{\\"id\\": 1}\\n{\\"id\\": 2}\\n{{}}" {
            let row = from_json(line)
            rows.set(row.id, row)
        }
    }
}"""


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["indexed", "12,50"], 'sort_by: row 1, field "n": "12,50" is not a number'),
        (["page", "many"], '"many" is not a number'),
        (["missing"], "() is not a number"),
        (["load"], "2 of 3 items are stored, item 3 failed: cannot store"),
    ],
)
def test_optimized_forms_fail_like_the_builtins(arguments, message, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("app.cell").write_text(PROGRAM)
    assert invoke(["run", "app.cell", *arguments]) == 1
    assert message in capsys.readouterr().err
