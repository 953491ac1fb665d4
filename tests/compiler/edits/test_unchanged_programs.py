"""No command compiles an unchanged program again, and none overlooks a file that has changed."""

import os
import signal
from pathlib import Path
from unittest.mock import Mock, patch

import pytest

from somac import eval_compiler
from somac.check import passes
from somac.cli.build_commands import build_formatting
from somac.cli.pipeline.compile_cache import load_compiled
from somac.codegen.python import nesting_limits
from somac.frontend.diagnostics import CompileError
from somac.frontend.source import NOWHERE
from somac.plan import pipelines
from somac.typecheck.program_types import ProgramTypes
from tests.compiler.edits.warm_and_cold import assert_equal, cold, lowered_cells, warm
from tests.support import forked
from tests.support.commands import SOMA, call_soma, run_python
from tests.support.programs import load_program

MANIFEST = '[package]\nname = "shop"\nentry = "main.cell"\n'
STOCK = """cell Stock {
    memory { items: Map<Int, Int> [persistent] }
    on few() [GET "/few", public] { items.values |> filter(n => n < 5) |> take(5) }
    on half(n: Int) { 10 / n }
}
"""
FILES = {
    "soma.toml": MANIFEST,
    "main.cell": 'use stock\ncell Shop { on price() -> Int [GET "/price", public] { 100 } }\n',
    "stock.cell": STOCK,
    "tests/shop.cell": 'test "price" { assert Shop.price() > 0 }\n',
}


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def edit(name, old, new):
    Path(name).write_text(Path(name).read_text().replace(old, new))


@pytest.fixture(autouse=True)
def project(in_new_folder):
    write(FILES)


COMMANDS = [
    ("test",),
    ("test", "--filter", "price"),
    ("test", "--seed=1"),
    ("run", "price"),
    ("openapi",),
    ("migrate", "main.cell", "main.cell", "--check"),
    ("migrate", ".soma_data", "main.cell", "--check"),
]


@pytest.mark.parametrize("command", COMMANDS, ids=" ".join)
def test_a_command_compiles_only_what_has_changed(command):
    call_soma("run", "few").check()
    first = call_soma(*command).check()
    with lowered_cells() as cells, patch.object(passes, "Checker", side_effect=AssertionError):
        assert call_soma(*command).check().out == first.out
    assert not cells
    edit("main.cell", "100", "101")
    with lowered_cells() as cells:
        call_soma(*command).check()
    assert {cell.name for cell in cells} - {"tests/shop.cell"} == {"Shop"}


def built(out, *options):
    call_soma("build", "-o", out, *options).check()
    files = (path for path in Path(out).rglob("*") if path.is_file())
    return {path.relative_to(out): path.read_bytes() for path in files}


@pytest.mark.slow
def test_a_build_lowers_only_the_edited_cell_and_equals_a_cold_one(monkeypatch, tmp_path):
    built("shared", "--runtime=shared")  # its cells import the runtime under another name
    built("first")
    edit("main.cell", "100", "101")
    edit("stock.cell", "    on few", "\n\n    on few")
    workers = Mock(wraps=build_formatting.in_parallel)
    with lowered_cells() as cells, patch.object(build_formatting, "in_parallel", workers):
        from_cache = built("warm")
    assert [cell.name for cell in cells] == ["Shop"]
    assert len(workers.call_args.args[1]) == 1  # only `shop.py` is formatted
    monkeypatch.setenv("SOMA_CACHE_DIR", str(tmp_path / "empty"))
    assert from_cache == built("cold")


def test_an_edit_plans_no_query_of_a_cell_that_shares_no_data():
    warm("main.cell")
    edit("main.cell", "100", "101")
    with patch.object(pipelines, "_Tracer", side_effect=AssertionError):
        assert warm("main.cell").modules is not None


def test_a_new_test_file_is_run():
    assert "1 passed" in call_soma("test").out
    write({"tests/more.cell": 'test "more" { assert true }'})
    assert "2 passed" in call_soma("test").out


def test_moved_code_is_reused_and_reports_its_new_lines():
    assert "stock.cell:4" in call_soma("run", "half", "0").err
    edit("stock.cell", "    on few", "\n\n    on few")
    with lowered_cells() as cells:
        assert "stock.cell:6" in call_soma("run", "half", "0").err
    assert not cells


def test_eval_lowers_only_the_cell_of_its_code():
    sources = {name: FILES[name] for name in ("main.cell", "stock.cell")}
    request = {"code": "items.len", "cell": "", "write": False, "variables": [], "cells": []}
    request |= {"sources": sources, "runtime": "somart"}
    with lowered_cells() as cells:
        assert "_soma_eval" in eval_compiler.compile_code(request)["python"]
    assert [cell.name for cell in cells] == ["Stock"]


# --- files besides the program's own sources ------------------------------------------------------

TAX = "def tax(amount): return 1\n"
OTHER_TAX = "def tax(amount, country): return 1\n"
PYTHON_EDITS = {
    "a signature": ({"rates.py": TAX}, {"rates.py": OTHER_TAX}),
    "a name": ({"rates.py": TAX}, {"rates.py": TAX.replace("tax", "fee")}),
    "a syntax error": ({"rates.py": TAX}, {"rates.py": "def tax("}),
    "a deletion": ({"rates.py": TAX}, {}),
    "a package takes over": ({"rates.py": TAX}, {"rates.py": TAX, "rates/__init__.py": OTHER_TAX}),
    "an upgrade": ({"site/rates.py": TAX}, {"site/rates.py": OTHER_TAX}),
    "an uninstallation": ({"site/rates.py": TAX}, {}),
    "an own module takes over": ({"site/rates.py": TAX}, {"site/rates.py": TAX, "rates.py": ""}),
}


@pytest.mark.parametrize("name", PYTHON_EDITS)
def test_the_module_of_a_python_handler_is_checked_again(name, monkeypatch):
    before, after = PYTHON_EDITS[name]
    write(
        {"stock.cell": 'cell Rates { on tax(n: Int) -> Int [python("rates:tax"), pure] }', **before}
    )
    monkeypatch.syspath_prepend(os.path.abspath("site"))
    assert warm("main.cell").modules is not None
    call_soma("check").check()
    with patch.object(passes, "Checker", side_effect=AssertionError):
        call_soma("check").check()
    for file in before:
        os.remove(file)
    write(after)
    assert call_soma("check").code == 1
    assert_equal(warm("main.cell"), expected := cold("main.cell"))
    assert "error" in expected.printed


def test_another_installation_of_a_library_is_compiled(tmp_path, monkeypatch):
    edit("main.cell", "use stock", "use prices")
    for number in (1, 2):  # a virtual environment is often inside the project
        write({f"venv{number}/prices/all.cell": f"cell Prices {{ on n() {{ {number} }} }}"})
        monkeypatch.syspath_prepend(tmp_path / f"venv{number}")
        assert_equal(warm("main.cell"), cold("main.cell"))
        with lowered_cells() as cells:
            assert f"return {number}" in warm("main.cell").modules.texts["prices.py"]
        assert not cells


def test_another_installation_of_a_library_is_checked(tmp_path, monkeypatch):
    edit("main.cell", "use stock", "use prices")
    for code, result in enumerate(("1", "undefined")):
        write({f"venv{code}/prices/all.cell": f"cell Prices {{ on n() {{ {result} }} }}"})
        monkeypatch.syspath_prepend(tmp_path / f"venv{code}")
        assert call_soma("check").code == code


READ_FILES = """
import json, os, sys
from somac.cli.pipeline.compile_cache import load_compiled
from somac.cli.pipeline.program_store import ProgramStore

opened = set()
sys.addaudithook(lambda event, args: event == "open" and opened.add(str(args[0])))
assert load_compiled("main.cell")
inputs = {os.path.abspath(name) for name in ProgramStore("main.cell").complete().inputs}
own = {os.path.abspath(name) for name in opened if os.path.abspath(name).startswith(os.getcwd())}
print(len(own), sorted(own - inputs))
"""


@pytest.mark.slow
def test_the_key_has_every_file_that_a_cold_run_opens():
    call_soma("new", "product", "--template", "product").check()
    count, missing = run_python("-c", READ_FILES, cwd="product").check().out.split(maxsplit=1)
    assert int(count) > 5
    assert missing == "[]\n"


# --- kills and concurrent commands ----------------------------------------------------------------

KILLED_WHILE_WRITING = """
import os, signal
from somac.cli import run_command

def replace(source, target, replace=os.replace):
    if str(target).endswith(".bin"):
        os.truncate(source, 1000)
        os.kill(os.getpid(), signal.SIGKILL)
    replace(source, target)

os.replace = replace
run_command(["test"])
"""


@pytest.mark.slow
def test_a_killed_command_leaves_no_wrong_cache():
    warm("main.cell")
    edit("main.cell", "100", "101")
    assert run_python("-c", KILLED_WHILE_WRITING).code == -signal.SIGKILL
    assert_equal(warm("main.cell"), cold("main.cell"))


@pytest.mark.slow
def test_concurrent_commands_leave_no_wrong_cache():
    """Each starts after another edit, so they store different versions under one name."""
    processes = []
    for price in range(100, 104):
        write({"next.cell": FILES["main.cell"].replace("100", str(price))})
        os.replace("next.cell", "main.cell")
        processes.append(forked.Popen([*SOMA, "test"]))
    assert [process.wait(120) for process in processes] == [0] * 4
    for price in range(100, 104):
        write({"main.cell": FILES["main.cell"].replace("100", str(price))})
        assert_equal(warm("main.cell"), cold("main.cell"))


def test_an_unwritable_cache_only_costs_time(monkeypatch):
    monkeypatch.setenv("SOMA_CACHE_DIR", os.path.join(os.devnull, "unwritable"))
    assert "Stock" in load_compiled("main.cell").spec().promises


# --- work that is not repeated --------------------------------------------------------------------


def test_a_workflow_has_only_its_own_code_typed_twice():
    source = """cell Shop {
        on charge(id: Int) { id }
        on other() { 1 }
        workflow order(id: Int) { step paying: charge(id) }
    }"""
    with patch.object(
        ProgramTypes, "_check", autospec=True, side_effect=ProgramTypes._check
    ) as check:
        load_program(source)
    assert {call.args[1].name for call in check.call_args_list} == {"charge", "order"}


@pytest.mark.parametrize(
    ("line", "is_compiled"),
    [
        (repr({f"key {number}": ("a.b (c", [number]) for number in range(500)}), False),
        ("f(" * 150 + "a, b" + ", c.d)" * 150, True),
        (" + ".join(["a"] * 300), True),
        ("a" + "[0]" * 300, True),
        ('f"{' + " + ".join(["a"] * 300) + '}"', True),
    ],
    ids=["data", "calls", "operators", "subscripts", "interpolation"],
)
def test_a_long_line_is_compiled_twice_only_if_it_may_be_too_deep(line, is_compiled):
    with patch.object(nesting_limits, "compile", create=True) as compiler:
        nesting_limits.check_nesting(f"x = {line}", (), NOWHERE)
    assert compiler.called == is_compiled


def test_code_that_is_too_deep_for_python_is_reported():
    with pytest.raises(CompileError, match="nested too deeply"):
        nesting_limits.check_nesting("x = " + "f(a, " * 300 + ")" * 300, (), NOWHERE)


@pytest.mark.parametrize("folder", ["lib/", ""])
def test_fix_checks_a_program_as_often_for_many_files_as_for_two(folder):
    counts = []
    for number in (2, 6):
        modules = {
            f"p{number}/{folder}m{at}.cell": f"cell M{at} {{ on n(x: String) {{ take(3, [x]) }} }}"
            for at in range(number)
        }
        uses = "".join(f"use {folder.replace('/', '::')}m{at}\n" for at in range(number))
        write({f"p{number}/soma.toml": MANIFEST, f"p{number}/main.cell": uses, **modules})
        checkers = Mock(wraps=passes.Checker)
        with patch.object(passes, "Checker", checkers):
            fixed = call_soma("fix", f"p{number}/main.cell").check()
        assert f"{number} fix(es) applied" in fixed.out
        counts.append(checkers.call_count)
    assert counts == [3, 3]
