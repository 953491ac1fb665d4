"""`soma verify --emit-tests DIR`: the tests that it writes fail until the program is fixed."""

import re
import runpy
from pathlib import Path

import pytest

from somac.cli.trace_replay import is_violated, journey, walk
from somart.core.errors import SomaError
from tests.support.paths import ROOT

EXAMPLES = ROOT / "examples"
QUEUE = """\
cell Queue {
    memory { tries: Map<String, Int> }
    state job {
        initial: new
        new -> running
        running -> failed
        failed -> running
        running -> done
    }
    on start(id: String) { transition(id, "running") }
    on fail(id: String) {
        tries.set(id, (tries.get(id) ?? 0) + 1)
        transition(id, "failed")
    }
    on finish(id: String, ok: Bool) { transition(id, "done") }
}
"""
PACKAGE = '[package]\nname = "app"\n[verify]\n'


@pytest.mark.slow
def test_bug_from_the_paper_reproduces_at_run_time(run_pytest, soma, tmp_path: Path) -> None:
    done = soma("verify", EXAMPLES / "pricing-paper" / "app.cell", "--emit-tests", "found")
    assert done.code == 1
    assert done.err.endswith("tests: 1 written to found\n")
    (path,) = (tmp_path / "found").iterdir()
    assert path.name == "test_trade_lifecycle_after_executed_state_cancelled.py"
    failing = run_pytest(tmp_path / "found")
    assert failing.code == 1
    assert "pending -> confirmed -> executed -> failed -> pending -> cancelled" in failing.out
    again = path.read_bytes()
    soma("verify", EXAMPLES / "pricing-paper" / "app.cell", "--emit-tests", "found")
    assert path.read_bytes() == again


@pytest.mark.slow
def test_lasso_and_formula_traces_fail_until_fixed(run_pytest, soma, cell, tmp_path: Path) -> None:
    path = cell(QUEUE)
    formulas = 'ctl = { safe = "AG !done", "sa fe" = "AG !failed" }\n'
    cell(f'{PACKAGE}eventually = ["done"]\nnever = ["done"]\n{formulas}', "soma.toml")
    assert soma("verify", path, "--emit-tests", "deep/tests").code == 1
    folder = tmp_path / "deep" / "tests"
    assert len(list(folder.glob("test_*.py"))) == 4
    failing = run_pytest(folder).out
    assert "4 failed in" in failing
    assert "is violated: new -> running -> failed -> running -> failed -> running\n" in failing
    assert "is violated: new -> running -> done\n" in failing
    cell(QUEUE.replace("running -> failed", "running -> running").replace('"failed"', '"running"'))
    assert "3 failed, 1 passed in" in run_pytest(folder).out


PARKED = """\
cell Tickets {
    state ticket { initial: new  new -> held  new -> closed  held -> released }
    on hold(id: String) { transition(id, "held") }
    on close(id: String) { transition(id, "closed") }
}
"""
RELEASE = 'on release(id: String) { transition(id, "released") }\n    on close'
FIXES = {
    "a forbidden state loses its handler": (
        QUEUE,
        'never = ["done"]',
        ('{ transition(id, "done") }', "{ ok }"),
    ),
    "a cycle is removed": (QUEUE, 'eventually = ["done"]', ("failed -> running", "failed -> done")),
    "a deadlock gets a handler": (PARKED, "deadlock_free = true", ("on close", RELEASE)),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", FIXES)
def test_a_test_fails_until_the_program_is_fixed(soma, cell, tmp_path: Path, name: str) -> None:
    text, properties, fix = FIXES[name]
    cell(f"{PACKAGE}{properties}\n", "soma.toml")
    assert soma("verify", cell(text), "--emit-tests", "found").code == 1
    tests = [runpy.run_path(str(path))[path.stem] for path in (tmp_path / "found").glob("*.py")]
    assert tests
    for test in tests:
        with pytest.raises(AssertionError, match="is violated: new -> "):
            test()
    cell(text.replace(*fix))
    for test in tests:
        test()


@pytest.mark.slow
def test_trace_steps_call_handlers_where_possible(tmp_path: Path) -> None:
    source = tmp_path / "app.cell"
    counting = QUEUE.replace(
        "failed -> running\n", "failed -> running { guard { tries.len == 1 } }\n"
    )
    source.write_text(counting, "utf-8")
    start, fail = [("start", [["e"]])], [("fail", [["e"]])]
    finish = [("finish", [["e"], [True]])]
    steps = [("new", "running", start), ("running", "failed", fail)]
    back, end = ("failed", "running", start), ("running", "done", finish)
    path = ["new", "running", "failed", "running", "done"]
    assert walk(source, "job", "e", [*steps, back, end]) == path
    taken = [visit.by for visit in journey(source, "job", "e", [*steps, back, end])]
    assert taken == ["", "start", "fail", "start", "finish"]
    with pytest.raises(SomaError, match="guard failed"):  # the counter was never updated
        walk(source, "job", "e", [steps[0], ("running", "failed", []), back])
    with pytest.raises(ValueError, match="no state machine 'other'"):
        walk(source, "other", "e", steps)


# Handlers that take more parameters than the entity, or take it in another position.
CASES = {
    "branches": (
        """\
cell Parcel {
    state parcel { packed -> shipped shipped -> delivered shipped -> lost }
    on ship(carrier: String, id: String, weight: Int) {
        require weight > 30 else "too light"
        require carrier == "ACME" else "unknown carrier"
        transition(id, "shipped")
    }
    on close(id: String, ok: Bool, note: List) {
        if ok { transition(id, "delivered") } else { transition(id, "lost") }
    }
}
""",
        "lost",
        ["ship", "close"],
    ),
    "numbers": (
        """\
cell Orders {
    memory { seen: Map<Int> }
    state order { new -> paid paid -> sent sent -> returned }
    on pay(amount: Float, id: Int) {
        if amount >= 9.5 { seen.set(to_string(id + 1), 1) transition(id, "paid") }
    }
    on send(order: Map) {
        let id = to_string(order.id)
        require order.weight < 5 else "too heavy"
        transition(id, "sent")
    }
    on give_back(id: Int, reason: String) { _move(id, "returned") }
    on _move(id: Int, to: String) { transition(id, to) }
}
""",
        "returned",
        ["pay", "send", "_move"],
    ),
    "one of a kind": (
        """\
cell Door {
    state door { closed -> open open -> broken }
    on push() { transition("front", "open") }
    on kick(force: Int) {
        match force { 7 -> transition("front", "broken") _ -> () }
    }
}
""",
        "broken",
        ["push", "kick"],
    ),
    "refused": (
        """\
cell Vault {
    memory { keys: Map<String> }
    state vault { shut -> open open -> empty }
    on unlock(id: String, key: String) {
        require keys.get(id) == key && keys.has(id) else "wrong key"
        transition(id, "open")
    }
    on take(id: String, who: String) { transition(id, "empty") }
    on next() { transition(next_id(), "open") }
}
""",
        "empty",
        ["transition", "take"],
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_handlers_are_called_with_valid_arguments(
    run_pytest, soma, cell, tmp_path: Path, name: str
) -> None:
    text, forbidden, takers = CASES[name]
    path = cell(text)
    cell(f'{PACKAGE}never = ["{forbidden}"]\n', "soma.toml")
    assert soma("verify", path, "--emit-tests", "found").code == 1
    done = run_pytest(tmp_path / "found")
    assert re.search(rf"AssertionError: .* is violated: .* -> {forbidden}\n", done.out), done.out
    (test,) = (tmp_path / "found").glob("test_*.py")
    found = runpy.run_path(str(test))
    machine = re.findall(r"^    state (\w+)", text, re.MULTILINE)[0]
    visits = journey(found["SOURCE"], machine, found["ENTITY"], found["STEPS"])
    assert [visit.by for visit in visits[1:]] == takers


def test_a_program_with_an_error_does_not_count_as_fixed(tmp_path: Path) -> None:
    wrong = tmp_path / "wrong.cell"
    wrong.write_text("cell A { on f() { nobody() } }", "utf-8")
    with pytest.raises(ValueError, match="cannot read"):
        is_violated(wrong, "job", "deadlock_free")


@pytest.mark.slow
def test_a_failure_without_a_trace_emits_no_test_and_reports_it(soma, cell) -> None:
    path = cell(QUEUE)
    cell(f'{PACKAGE}ctl = {{ back = "EF(done & EF new)" }}\n', "soma.toml")
    done = soma("verify", path, "--emit-tests", "found")
    assert done.err.splitlines()[-2:] == [
        "tests: 0 written to found",
        "tests: none for back: EF(done & EF(new)): the counterexample has no transitions",
    ]


@pytest.mark.slow
def test_output_path_must_be_a_directory(soma, cell, tmp_path: Path) -> None:
    path = cell(QUEUE)
    cell(f'{PACKAGE}never = ["done"]\n', "soma.toml")
    (tmp_path / "taken").write_text("x")
    done = soma("verify", path, "--emit-tests", "taken")
    assert done.code == 1
    assert "error: cannot write tests to 'taken': File exists" in done.err


@pytest.mark.slow
def test_unrelated_files_are_untouched(soma, cell, tmp_path: Path) -> None:
    path = cell(QUEUE)
    cell(f'{PACKAGE}never = ["done"]\n', "soma.toml")
    mine = tmp_path / "test_job_never_state_done.py"
    mine.write_text("mine")
    done = soma("verify", path, "--emit-tests", ".")
    assert (done.code, mine.read_text()) == (1, "mine")
    assert "the file exists and is not a generated test" in done.err


@pytest.mark.slow
def test_several_files_are_rejected(soma, cell) -> None:
    done = soma("verify", cell(QUEUE), cell(QUEUE, "b.cell"), "--emit-tests", "found")
    assert (done.out, done.code) == ("", 1)
    assert "error: --emit-tests takes one file at a time" in done.err
