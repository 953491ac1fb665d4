"""`soma fix` specializes the generic handlers whose calls lose a type."""

import pytest

from somac.check import check
from somac.cli import run_command
from somac.load import load
from somac.manifest import Manifest
from tests.compiler.typecheck.typed_programs import running

PROGRAM = """cell type Line { sku: String }
cell type Bin { sku: Int }
cell A {
    %s
    on run() {
        let lines: List<Line> = [{ sku: "9" }, { sku: "10" }]
        let bins: List<Bin> = [{ sku: 10 }, { sku: 9 }]
        let ids: Map<Int, Int> = { "10": 0 }
        let _ = [len(lines), len(bins), len(ids)]
        %s
    }
}
"""
BY = 'on _by<T>(rows: List<T>) -> List<T> { sort_by(rows, "sku") }\n'
PAGING = f"cell Paging {{ {BY.replace('_by<', 'page<')} }}"
ALL = "on _all<T>(rows: List<T>) { rows }\n"


def fixed(folder, text):
    """Return a program after `soma fix`, and the codes of its diagnostics."""
    main = folder / "app.cell"
    main.write_text(text)
    (folder / "soma.toml").write_text('[package]\nname = "app"\n')
    exit_code = run_command(["fix", str(main)])
    codes = [diagnostic.code for diagnostic in check(load(main).program, Manifest())]
    assert exit_code == (1 if codes else 0)
    return main.read_text(), codes


@pytest.mark.parametrize(
    ("helpers", "rows", "expected"),
    [
        (BY, "_by(lines)", "on _by(rows: List<Line>) -> List<Line>"),
        (BY, "print(_by(bins))\nlines |> _by()", "print(_by(bins))\nlines |> _by_line()"),
        (BY, "_by(lines |> map(x => { sku: x.sku, n: 1 }))", "ByRow { sku: String, n: Int }"),
        (
            BY,
            'print(_by([{ sku: "a", m: 1 }]))\n_by(lines |> map(x => { sku: x.sku, n: 1 }))',
            "ByRow2 { sku: String, n: Int }",
        ),
        (BY, "_by(lines |> map(x => { sku: x.sku, p: (1, true) }))", "{ sku: String, p: List }"),
        (
            BY + "on _by_line() { 1 }",
            "print(_by(bins), _by_line())\n_by(lines)",
            "_by_line2(lines)",
        ),
        (BY + "on _via<T>(xs: List<T>) { _by(xs) }", "_via(lines)", "_via(xs: List<Line>)"),
        (BY + ALL, "_by(_all(lines))", "_all(rows: List<Line>)"),
        (BY + ALL, "print(_all(lines))\n_by(lines)", ALL),
        (BY.replace("_by<", "ordered<"), "ordered(lines)", "on ordered<T>"),
        (
            "on _by<T>(xs: List<T>, n: Int) -> List<T> "
            '{ if n > 0 { A._by(xs, n - 1) } else { sort_by(xs, "sku") } }',
            "print(_by(bins, 1))\n_by(lines, 2)",
            "_by_line(xs, n - 1)",
        ),
    ],
)
def test_a_fixed_call_has_the_order_of_its_type(tmp_path, helpers, rows, expected):
    before = PROGRAM % (helpers, rows)
    after, codes = fixed(tmp_path, before)
    assert expected in after
    assert codes == []
    assert [running(text).call("A", "run", [])[0]["sku"] for text in (before, after)] == ["9", "10"]


def test_a_handler_in_another_file_gets_its_copy_there(tmp_path):
    shared = tmp_path / "paging.cell"
    record, rest = (PROGRAM % ("", "Paging.page(lines)")).split("\n", 1)
    shared.write_text(f"{record}\n{PAGING}")
    after, codes = fixed(tmp_path, f"use paging\n{rest}")
    assert "Paging.page_line(lines)" in after
    assert "on page_line(rows: List<Line>)" in shared.read_text()
    assert codes == []


def test_a_program_that_relies_on_the_lost_type_is_not_rewritten(tmp_path):
    text = PROGRAM % ("on _keys<K, V>(m: Map<K, V>) { m.keys }", '"id-" + _keys(ids)[0]')
    assert fixed(tmp_path, text) == (text, ["A467"])
    assert running(text).call("A", "run", []) == "id-10"


@pytest.mark.parametrize("rows", ["lines", "lines |> map(x => { sku: x.sku, line: x })"])
def test_a_shared_file_never_imports_the_types_of_its_caller(tmp_path, rows):
    shared = tmp_path / "paging.cell"
    shared.write_text(PAGING)
    text = "use paging\n" + PROGRAM % ("", f"Paging.page({rows})")
    assert fixed(tmp_path, text) == (text, ["A467"])
    assert shared.read_text() == PAGING
    [error] = check(load(tmp_path / "app.cell").program, Manifest())
    assert "soma fix" not in error.fix


@pytest.mark.parametrize(
    "rows",
    [
        '[{ sku: "a", boxes: 12 / 6 }]',
        '[{ sku: "a", boxes: [12 / 6] }]',
        'left_join(lines, [{ sku: "9", n: 1 }], "sku")',
        'left_join(lines, [_box()], "sku")',
        'select([_box()], lowercase("SKU"))',
        '[_box(), { sku: "a", weight: 1 }]',
        '[_box(), { sku: "a" }]',
    ],
)
def test_a_type_that_would_change_a_value_is_not_declared(tmp_path, rows):
    text = PROGRAM % (BY + 'on _box() -> Box { return { sku: "9" } }', f"_by({rows})")
    text += "cell type Box { sku: String, weight: Float? }\n"
    after, codes = fixed(tmp_path, text)
    assert (after, set(codes)) == (text, {"A467"})


def test_rows_that_may_be_untyped_get_no_type(tmp_path):
    text = PROGRAM % (BY, '_by(from_json("null") ?? lines)')
    assert fixed(tmp_path, text) == (text, ["A467"])
