"""Termination and cost of the loops that contain steps."""

import pytest

from somac.cli import run_command
from somac.load import load
from somac.verify.model_checker.checks.termination import TerminationChecker
from somart.core.model.step_labels import labelled

A, B = "step a: sleep 1d", "step b: sleep 1d"


def written(folder, body):
    (folder / "soma.toml").write_text('[package]\nname = "app"\n')
    (app := folder / "app.cell").write_text(f"""cell Shop {{
        memory {{ rows: Map<Int, Int> [persistent] }}
        workflow flow(id: Int, items: List<Int>) {{ {body} }}
    }}""")
    return app


@pytest.mark.parametrize(
    ("body", "warnings"),
    [
        (A, 0),
        (f"{A}  if id > 0 {{ continue }}  {B}", 0),
        (f"if id > 0 {{ {A} }} else {{ break }}", 0),
        (f"match id {{ 0 -> {{ {A} }} _ -> {{ {B} }} }}", 0),
        (f"while true {{ {A}  if id > 0 {{ break }} }}", 0),
        (f"for x in range(0, 3) {{ {A} }}", 0),
        (f"if id > 0 {{ {A} }}", 1),
        (f"if id > 0 {{ continue }}  {A}", 1),
        (f"match id {{ 0 -> {{ {A} }} _ -> () }}", 1),
        (f"for x in items {{ {A} }}", 1),
        (f"while true {{ if id > 0 {{ break }}  {A} }}", 1),
        (f"{A}  while id > 0 {{ rows.set(1, 1) }}", 1),
    ],
)
def test_only_a_round_without_a_step_is_a_warning(tmp_path, body, warnings):
    program = load(written(tmp_path, f"while true {{ {body} }}")).program
    checks = TerminationChecker(program).checks(program.live[0])
    assert sum("while-loop" in check.message for check in checks) == warnings


@pytest.mark.parametrize(
    ("body", "growth"),
    [
        (f"for x in items {{ {A} }}", ""),
        (f"while rows.has(id) {{ {A} }}", ""),
        (f"for x in range(0, 3) {{ if rows.has(x) {{ {A} }} }}", ""),
        (f"for x in items {{ if rows.has(x) {{ {A} }} }}", "grows with len(items)"),
    ],
)
def test_a_transaction_pays_only_for_its_own_rounds(tmp_path, capsys, body, growth):
    run_command(["explain", str(written(tmp_path, body))])
    assert f"Shop.flow.a (timeout) {growth or 'is bounded'}" in capsys.readouterr().out


def test_reports_name_no_generated_slot():
    lemma = "!_wf_pay__runs.has(_id) || _wf_pay__runs.get(_id).count >= 1"
    assert labelled(lemma) == "!is_running(pay, _id) || pay(_id).count >= 1"
    assert labelled("it writes '_wf_pay__runs'") == "it writes workflow 'pay'"


@pytest.mark.slow
def test_an_endless_loop_with_a_step_in_each_branch_passes_strictly(tmp_path):
    app = written(tmp_path, f"while true {{ if rows.has(id) {{ {A} }} else {{ {B} }} }}")
    app.write_text(app.read_text()[:-1] + 'on go(id: Int) [POST "/go"] { flow(id, []) } }')
    with (tmp_path / "soma.toml").open("a") as manifest:
        manifest.write("[verify.flow]\ndeadlock_free = true\n")
    assert run_command(["verify", "--strict", str(app)]) == 0
