"""`soma test --coverage` reports exactly the statements that no test has run."""

import json
import sys

import pytest

from tests.compiler.python_tools.projects import lines_with, write_project
from tests.support.commands import run_python, run_soma
from tests.support.nodes import Node

pytestmark = pytest.mark.slow

MAIN = """use lib::unused

cell type Order { id: Int, cents: Int, next: Int }

cell Shop {
    memory { orders: Map<Int, Order> [persistent] }
    rule "no negative sums" for o in orders {
        o.cents >= 0
    }
    every 1h {
        orders.delete(99) // missed
    }
    on tax(cents: Int) -> Int [python("taxes:tax"), pure]
    on one_line() { 1 } // missed
    on last_if(n: Int) {
        if n > 5 {
            orders.delete(n) // missed
        }
    }
    on chain(n: Int) -> Int {
        let _ = 1
        if n == 0 {
            return 0 // missed
        } else if n == 1 {
            ()
        } else if n == 2 { // missed
            return 2 // missed
        }
        n
    }
    on values(n: Int) -> String {
        let size = if n > 5 {
            "large" // missed
        } else {
            "small"
        }
        let cents = if n < 5 {
            0
        } else {
            (orders[n] ?? fail(404, "none")).cents // missed
        }
        size + to_string(cents) + match n {
            0 -> "zero" // missed
            1 -> "one"
            2 -> {
                let word = "two" // missed
                word // missed
            }
            _ -> "many" // missed
        }
    }
    on loops(ids: List<Int>) {
        let sizes = ids |> map(id => {
            let double = id * 2
            if double > 50 {
                50 // missed
            } else {
                double
            }
        })
        for id in sizes {
            if id > 100 {
                orders.delete(orders[id]?.next ?? 0) // missed
            }
        }
        for id in drop(ids, 5) {
            orders.delete(id) // missed
        }
    }
    on is_large(o: Order) -> Bool {
        o.cents > 100 // missed, because an index takes its place
    }
    on large() {
        orders.values
            |> filter(o => is_large(o))
            |> sort_by("cents")
    }
    on clear() {
        each 10 order in orders.values {
            if order.cents == 0 {
                orders.delete(order.id) // missed
            }
        }
        "cleared"
    }
    on guarded(n: Int) {
        if n < 0 { // pragma: no cover
            fail(500, "impossible")
        }
        try { tax(n) }
    }
    workflow delivery(id: Int, is_urgent: Bool) {
        step packing: chain(1) [tries 1] else error {
            orders.delete(id) // missed
            abort // missed
        }
        undo {
            step unpacking: chain(2) [tries forever] // missed
        }
        if is_urgent {
            step flying: chain(3) [tries 1] // missed
            step landing: until orders.has(7) [timeout 1d] // missed
        }
        step waiting: until orders.has(2) [timeout 1d]
        step resting: sleep 1d
        step billing: chain(4) [tries 1] // missed
    }
    on deliver() { delivery(1, false) }
}
"""
FILES = {
    "main.cell": MAIN,
    "lib/unused.cell": "cell Unused {\n    on f() {\n        1 // missed\n    }\n}\n",
    "taxes.py": "def tax(cents):\n    if cents > 9:\n        return 1  # missed\n    return 0\n",
}
TESTS = """test "some branches" {
    orders.set(1, { id: 1, cents: 500, next: 2 })
    last_if(1)
    assert values(1) == "small0one"
    loops([1, 2])
    assert len(large()) == 1
    clear()
    guarded(1)
    deliver()
    advance_clock(0)
    orders.set(2, { id: 2, cents: 5, next: 2 })
    advance_clock(1min)
}
"""
MISSED = {name: lines_with(text, "missed") for name, text in FILES.items()}


@pytest.fixture
def project(tmp_path):
    folder = tmp_path / "my [shop]"
    write_project(folder, {**FILES, "tests/some.cell": TESTS})
    return folder


def missing_lines(project):
    files = json.loads((project / "coverage.json").read_text())["files"]
    return {name: report["missing_lines"] for name, report in files.items()}


def test_exactly_the_statements_that_have_not_run_are_missing(project):
    reports = [f"--coverage-report={name}" for name in ("json", "html", "xml", "lcov")]
    assert "TOTAL" in run_soma("test", *reports, cwd=project).check().out
    assert missing_lines(project) == MISSED
    assert "last_if" in (project / "htmlcov/main_cell.html").read_text()


def test_the_settings_and_commands_of_coverage_apply(project):
    settings = "[run]\nplugins = somac.coverage_plugin\nbranch = true\nrelative_files = true\n"
    (project / ".coveragerc").write_text(f"{settings}[report]\nfail_under = 99\n")
    done = run_soma("test", "--coverage", cwd=project)
    assert (done.code, "`fail_under` requires 99%" in done.err) == (1, True), done.output
    run_python("-m", "coverage", "json", "--fail-under=0", cwd=project).check()
    assert missing_lines(project) == MISSED


def test_coverage_run_measures_a_command(project):
    settings = "[run]\nplugins = somac.coverage_plugin\ncore = ctrace\nsource = .\n"
    (project / ".coveragerc").write_text(settings)
    run_python("-m", "coverage", "run", "-m", "somac", "test", cwd=project).check()
    run_python("-m", "coverage", "json", cwd=project).check()
    assert missing_lines(project)["main.cell"] == MISSED["main.cell"]


def test_a_handler_that_pauses_is_measured_like_any_other(tmp_path):
    program = """cell A {
    on spin(n: Int) [GET "/spin"] {
        let i = 0
        while i < n { i += 1 }
        if n < 0 {
            return 0 // missed
        }
        i
    }
}
"""
    (tmp_path / "main.cell").write_text(program)
    settings = "[run]\nplugins = somac.coverage_plugin\ncore = ctrace\ninclude = *.cell\n"
    (tmp_path / ".coveragerc").write_text(settings)
    command = [sys.executable, "-m", "coverage", "run", "-m", "somac", "serve", "main.cell"]
    with Node([*command, "-p", "0"], cwd=tmp_path) as node:
        node.wait_ready()
        assert node.request("GET", "/spin?n=1000000").body == {"result": 1_000_000}
        node.stop()
    run_python("-m", "coverage", "json", cwd=tmp_path).check()
    assert sorted(missing_lines(tmp_path)["main.cell"]) == [6]
