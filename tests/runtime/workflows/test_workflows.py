"""Workflows in tests, diagnostics and tools."""

import re
from pathlib import Path

import pytest

from somac.check import check
from somac.cli import run_command
from somac.docgen.program_page import program_page
from somac.formatter import format_text
from somac.frontend.parser import parse
from somac.frontend.source import Source
from somac.load import load, load_text
from somac.lsp.indexer import build_symbol_index
from somac.lsp.outline import outline
from somac.manifest import Manifest
from somart.testing import TestApp
from tests.runtime.migrations.migration_programs import spec_of
from tests.support.module_printer import cell_text

BILLING, SHIPPING = PROGRAMS = sorted(Path(__file__).with_name("programs").glob("*.cell"))
CELL = """cell Shop {{
    memory {{ go: Map<String, Int> [persistent] }}
    workflow flow(id: String) {{ {} }}
    on act(n: Int) -> Int [outside] {{ n }}
    on untyped() {{ 1 }}
    on result() {{ [get_status("r"), go["r"]] }}
    {}
}}"""


def diagnostics(source):
    loaded = load_text(source)
    return loaded.diagnostics or check(loaded.program, Manifest())


@pytest.mark.slow
@pytest.mark.parametrize("path", PROGRAMS, ids=lambda path: path.stem)
def test_the_tests_of_a_program_pass(path, capsys):
    assert run_command(["test", str(path)]) == 0
    assert "warning" not in "".join(capsys.readouterr())
    assert format_text(path.read_text()).text == path.read_text()
    for cell in parse(Source("", path.read_text())).module.cells:
        assert parse(Source("", cell_text(cell, 0))).module.cells == (cell,)


@pytest.mark.parametrize(
    ("body", "more", "code", "message"),
    [
        ("step a: act(1)  step a: act(2)", "", "E265", "already has a state 'a'"),
        ("step a: acct(1)", "", "E265", "must call a handler"),
        ("step a: act(1)  end a", "", "E265", "cannot end in 'a'"),
        ("abort  step a: act(1)", "", "E265", "never reached"),
        ("step a: act(1)  return 1", "", "E265", "no result"),
        ("for n in [1] { undo { step a: act(n) } }", "", "E265", "in a loop"),
        ("let f = n => { step a: act(n) }", "", "E265", "lambda"),
        ("step a: sleep 1d else { abort }", "", "E265", "never runs"),
        ("step a: act(1)", "on f() { step b: act(1) }", "E265", "outside a workflow"),
        ("step a: act(1)", 'on f() { transition("r", "done") }', "E265", "only a workflow"),
        ("step a: act(1)", "migrate 1 { convert workflow flow { a -> b } }", "E265", "no step"),
        ("let f = n => n  step a: sleep 1d  go.set(id, f(1))", "", "E266", "holds a lambda"),
        ("let fs = { f: n => n }  step a: sleep 1d  print(fs)", "", "E266", "holds a lambda"),
        (
            "require go.has(id) else 404 1  step a: sleep 1d  go.set(id, go[id])",
            "",
            "371",
            "got Int?",
        ),
        ("for k in go.keys { go.set(id, go[k])  step a: sleep 1d }", "", "371", "got Int?"),
        ("for n in first([[1]] |> take(0)) { step a: act(n) }", "", "371", "`first("),
        ("let n = 1  undo { go.set(id, n) }  let n = 2  step a: act(n)", "", "E266", "hides"),
        ("let o = try { untyped() }  step a: sleep 1d  print(o.status)", "", "E266", "`o.status`"),
        ("let o = try { untyped() }  undo { print(o?) }  step a: sleep 1d", "", "E266", "`o?`"),
        ('let id = "r"  step a: act(1)', "", "E266", "hides"),
        ("step a: until f()", 'on f() { go.delete("r") }', "E267", "depends on `delete`"),
        ("step a: until go[id] == now_ms()", "", "E267", "depends on `now_ms`"),
        ("step a: until len(id) > 1", "", "E267", "reads no row"),
        ("step a: act(id)", "", "370", "'n' of step 'a' of 'flow'"),
        ("step a: let n = act(1)  step b: sleep 1d  go.set(id, [n])", "", "370", "List<Int>"),
        ("step a: let n = act(1) else { go.delete(id) }  go.set(id, n)", "", "371", "got Int?"),
    ],
)
def test_a_mistake_is_reported_once_in_the_words_of_the_source(body, more, code, message):
    (error,) = (d for d in diagnostics(CELL.format(body, more)) if d.severity.value == "error")
    assert error.code.endswith(code)
    assert message in error.message
    assert not re.search(r"_wf_|Run_|_remaining", f"{error.message} {error.fix}")


@pytest.mark.slow
def test_the_new_words_remain_names():
    source = """cell Shop {
        on workflow(step: Int, until: Int) {
            let abort = { step, until }
            let undo = step > 0
            let end = if undo { abort.step } else { 0 }
            for skip in [end] { step += skip }
            step
        }
    }"""
    with TestApp(spec_of(source), None) as app:
        assert app.Shop.workflow(2, 3) == 4


@pytest.mark.slow
def test_a_loop_may_pass_many_items_without_a_step():
    body = "for n in range(0, 3000) { if n % 2000 == 0 { step a: act(n) }  go.set(id, n) }"
    with TestApp(spec_of(CELL.format(body, "")), None) as app:
        app.Shop.flow("r")
        app.clock.move(minutes=1)
        assert app.Shop.result() == ["done", 2999]


@pytest.mark.slow
def test_tools_show_the_source():
    program, text = load(BILLING).program, BILLING.read_text()
    steps = ["charging", "refunding", "waiting"]
    (entry,) = (entry for entry in outline(program)[0].below if entry.name == "upgrade")
    page = program_page(program, "Billing").markdown
    assert [step.name for step in entry.below] == steps
    assert "### Workflow upgrade\n\nSells a seat." in page
    assert "wf" not in f"{outline(program)} {page}".replace(str(BILLING), "")
    index = build_symbol_index(program)
    for use, declaration in (("receipt) [", "receipt ="), ("refund(", "refund(receipt:")):
        symbol = index.at(str(BILLING), text.index(use)).symbol
        assert index.declaration(symbol).start == text.index(declaration)


@pytest.mark.parametrize(
    ("body", "state"),
    [
        ('step a: sleep 1s  require go.has(id) else 409 "sold out"', "failed"),
        ('step a: act(1)  undo { go.set(id, 1) }  require false else "sold out"', "failed"),
        ('step a: act(1)  let outcome = try { fail(409, "sold out") }', "done"),
    ],
)
def test_the_rejection_that_aborts_a_run_is_logged_once(body, state, caplog):
    with TestApp(spec_of(CELL.format(body, "")), None) as app:
        app.Shop.flow("r")
        app.clock.move(minutes=1)
        assert app.Shop.result()[0] == state
    head = "run \"r\" aborts after step 'a' of 'flow'"
    logged = [line for line in caplog.messages if head in line and "sold out" in line]
    assert len(logged) == (state == "failed")


def test_a_step_that_breaks_a_plain_rule_is_retried():
    body = 'step a: act(1)  go.set(id, go["stock"] ?? -1)'
    more = 'rule "not negative" for n in go { n >= 0 }  on restock() { go.set("stock", 7) }'
    with TestApp(spec_of(CELL.format(body, more)), None) as app:
        app.Shop.flow("r")
        app.clock.move(seconds=5)
        assert app.Shop.result() == ["a", None]
        app.Shop.restock()
        app.clock.move(minutes=10)
        assert app.Shop.result() == ["done", 7]


@pytest.mark.parametrize(
    ("code", "warnings"),
    [
        ('require go.has(id) else 409 "no"  n += 1', ["A488"]),
        ('require reply > 0 else 409 "no"  n += 1', []),
        ('n += 1  require go.has(id) else 409 "no"', []),
        ("go.set(id, 1 % len(id))  undo { step c: act(0) }", ["A488"]),
        ("later untyped()  n += 1", ["A487"]),
    ],
)
def test_code_that_can_mislead_an_undo_gets_a_warning(code, warnings):
    body = f"let n = 0  undo {{ step b: act(n) }}  step a: let reply = act(1)  {code}  abort"
    assert [x.code for x in diagnostics(CELL.format(body, "")) if "A48" in x.code] == warnings
