"""Each step of an `each` over a slot sees the rows as they are then, not as they were."""

from functools import cache

import pytest
import trio
import trio.testing

from somac.check import check
from somac.load import load_text
from somac.manifest import Manifest
from somart import App, StandaloneEngine
from tests.support.programs import compile_text

ROWS = 6
PROGRAM = """
cell A {{
    memory {{ rows: Map<String, Map> [persistent]  other: Map<String, Int> [persistent] }}
    on fill(n: Int) {{
        for i in range(0, n) {{ rows.set("r{{i}}", {{ id: "r{{i}}", n: i, open: true }}) }}
    }}
    on change(id: String, f: String, v: Any) {{ rows.set(id, {{ ...rows.get(id), "{{f}}": v }}) }}
    on remove(id: String) {{ rows.delete(id) }}
    on all() {{ rows.values }}
    on visit(row: Map) {{ sleep(100)  rows.set(row.id, {{ ...row, seen: true }}) }}
    on work() {{ {work} }}
}}
"""
OPEN = "filter(r => r.open == true)"


@cache
def program(work):
    return compile_text(PROGRAM.format(work=work))


def rows_after(work, *calls, engine=None, count=ROWS):
    """Run `work`, and make `calls` between its first two steps."""

    async def main():
        with App(program(work), engine) as app:
            await app.invoke("A", "fill", [count])
            async with trio.open_nursery() as nursery:
                nursery.start_soon(app.invoke, "A", "work")
                await trio.sleep(0.05)
                for name, *args in calls:
                    await app.invoke("A", name, args)
            return {row["id"]: row for row in await app.invoke("A", "all")}

    return trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0.002 if engine else 0))


def seen(rows):
    return [key for key, row in rows.items() if row.get("seen")]


@pytest.mark.parametrize(
    "work",
    [
        "each 1 row in rows.values { visit(row) }",
        "each 2 row in rows.list { visit(row) }",
        "each 1 key in rows.keys { visit(rows.get(key)) }",
        f"each 1 row in rows.values |> {OPEN} {{ visit(row) }}",
        'each 1 row in rows.values |> sort_by("n") |> take(9) { visit(row) }',
        "let all = rows.values  let some = take(all, 9)  each 1 row in some { visit(row) }",
        "each 9 i in [1] { other.set(i, i) }  each 1 row in rows.values { visit(row) }",
    ],
)
def test_a_step_keeps_edits_and_deletions(work):
    rows = rows_after(work, ("change", "r4", "n", 40), ("remove", "r5"))
    assert rows["r4"] == {"id": "r4", "n": 40, "open": True, "seen": True}
    assert list(rows) == seen(rows) == ["r0", "r1", "r2", "r3", "r4"]


@pytest.mark.parametrize(
    "items",
    [
        f"rows.values |> {OPEN}",
        f'rows.values |> {OPEN} |> sort_by("n") |> take(6)',
        "rows.values |> filter(row => row.open == true)",
        "rows.values |> filter(is_open)",
        "rows.values |> filter(r => rows.get(r.id).open)",
    ],
)
def test_a_row_that_no_longer_passes_the_filter_is_skipped(items):
    work = f"let is_open = r => r.open  each 1 row in {items} {{ visit(row) }}"
    assert seen(rows_after(work, ("change", "r3", "open", False))) == ["r0", "r1", "r2", "r4", "r5"]


@pytest.mark.slow
def test_rows_found_by_an_index_on_disk_are_read_again(tmp_path):
    work = 'each 1 row in rows.values |> filter(r => r.n < 9) |> sort_by("n") |> take(3)'
    work += " { visit(row) }"
    engine = StandaloneEngine(tmp_path, cache=1)
    rows = rows_after(work, ("change", "r1", "n", 50), ("remove", "r2"), engine=engine, count=600)
    assert seen(rows) == ["r0"]
    assert "r2" not in rows


@pytest.mark.parametrize(
    "work",
    [
        # The program asks for the rows that it has deleted.
        "let old = rows.values  for row in old { rows.delete(row.id) }"
        "  each 1 row in old { visit(row) }",
        # The loop advances the value to which the filter compares.
        'each 1 row in rows.values |> reverse |> filter(r => r.n >= (other.get("at") ?? 0))'
        ' { other.set("at", row.n)  visit(row) }',
        "let least = 0  let some = rows.values |> filter(r => r.n >= least)  least = 9"
        "  each 1 row in some { visit(row) }",
        'each 1 row in rows.values |> filter(r => other.set(r.id, 1) == () && !other.has("late"))'
        ' { other.set("late", 1)  visit(row) }',
    ],
)
def test_writes_by_the_loop_itself_skip_no_item(work):
    assert len(seen(rows_after(work))) == ROWS


@pytest.mark.parametrize(
    ("work", "warns"),
    [
        ("each 1 row in rows.values |> map(r => { ...r, n: 0 }) { visit(row) }", True),
        ("each 1 row in all() { rows.set(row.id, row) }", True),
        (
            "let xs = []  for r in rows.values { xs = push(xs, r) }  each 1 x in xs { visit(x) }",
            True,
        ),
        ("each 1 id in rows.values |> map(r => r.id) { other.set(id, 1) }", False),
        (f"each 1 row in rows.values |> {OPEN} {{ visit(row) }}", False),
        ("each 1 i in range(0, rows.len) { rows.delete(i) }", False),
    ],
)
def test_check_warns_where_rows_cannot_be_read_again(work, warns):
    found = check(load_text(PROGRAM.format(work=work), "a.cell").program, Manifest())
    assert ("W225" in [one.code for one in found]) == warns


@pytest.mark.parametrize(
    "work",
    [
        "let whole = rows.values  each 1 row in whole |> take(9) { visit(row) }",
        "let whole = rows.values  let some = take(whole, 9)  each 1 row in some { visit(row) }",
        "let ids = rows.keys  each 1 id in take(ids, 9) { visit(rows[id] ?? {}) }",
        "each 1 row in take(rows.values, 9) { visit(row) }  let left = rows.values  first(left)",
    ],
)
def test_a_query_in_a_let_keeps_its_plan(work):
    source = PROGRAM.format(work=work).replace("on work()", "on work() [bounded]")
    diagnostics = check(load_text(source).program, Manifest())
    assert "E471" not in [diagnostic.code for diagnostic in diagnostics]
    rows = rows_after(work, ("change", "r4", "n", 40), ("remove", "r5"))
    assert rows["r4"] == {"id": "r4", "n": 40, "open": True, "seen": True}
    assert list(rows) == seen(rows) == ["r0", "r1", "r2", "r3", "r4"]


@pytest.mark.parametrize(
    "loop",
    [
        "each 1 row in rows.values { if len(before) == 6 { visit(row) } }",
        "each 1 row in rows.values |> filter(r => any(before, b => b.n == r.n + 1)) { visit(row) }",
        "each 1 row in rows.values |> filter(row => row.n < len(before) - 1) { visit(row) }",
    ],
)
def test_a_query_in_a_let_is_not_run_again_by_later_steps(loop):
    rows = rows_after(f"let before = rows.values  {loop}", ("remove", "r5"))
    assert seen(rows) == ["r0", "r1", "r2", "r3", "r4"]
