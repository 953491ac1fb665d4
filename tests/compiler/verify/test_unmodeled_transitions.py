"""Properties that are inconclusive although the graph satisfies them, and their scope."""

import json

import pytest

from somac.verify.model_checker.results.json_report import json_report, summary
from somac.verify.model_checker.results.report import status_of
from somac.verify.model_checker.results.text_report import (
    headlines,
    note_lines,
    replica_lines,
    summary_lines,
    text_report,
)
from tests.compiler.verify.verify_programs import lines, machine, report_on

LOG = "memory { log: Map<String, Int> [persistent] }"
COUPON = machine("initial: fresh fresh -> used", 'on redeem(id: String) { transition(id, "used") }')
FORGETFUL = COUPON.replace("on redeem", "on reset(id: String) { forget(id) } on redeem")
ONCE = '[verify.after.used]\nnever = ["used"]\n'


def statuses(program: str, toml: str) -> dict[str, str]:
    """Each verdict's status by its property."""
    return {found.property: status_of(found) for found in report_on(program, toml).verdicts}


def test_states_are_durable_without_a_slot() -> None:
    report = report_on(COUPON, ONCE)
    assert [status_of(verdict) for verdict in report.verdicts] == ["pass", "pass"]
    assert not report.diagnostics


def test_json_reports_inconclusive_results() -> None:
    report = report_on(FORGETFUL, ONCE)
    free, once = json.loads(json_report(report))["temporal"][0]["properties"]
    assert ("doubtful" in free, once["doubtful"], once["passed"]) == (False, True, True)
    assert summary(report)["properties"][1]["doubtful"] is True


def test_a_guard_that_transitions_is_inconclusive() -> None:
    arrows = "initial: new new -> paid { guard { GUARD } } new -> void"
    body = (
        f'{LOG} on look(id: String) {{ get_status(id) == "new" }}'
        ' on drop(id: String) { transition(id, "void") true }'
        ' on pay(id: String) { transition(id, "paid") }'
    )
    toml = '[verify.after.void]\nnever = ["paid"]'
    for guard, status in (
        ("look(_id)", "pass"),
        ("drop(_id)", "warning"),
        ('transition(_id, "void").to == "void"', "warning"),
    ):
        program = machine(arrows.replace("GUARD", guard), body)
        assert [*statuses(program, toml).values()][1] == status, guard


# --- machines in an interior ---------------------------------------------------------------------

TILL = (
    "cell Till { state pay { initial: new new -> paid new -> void -> paid }"
    ' on pay(id: String) { transition(id, "paid") }'
    ' on void(id: String) { transition(id, "void") } }'
)
ASK = 'on buy(id: String) { delegate("Till", "pay", id) } on back(id: String) { _back(id) }'
BACK = 'on _back(id: String) { delegate("Till", "void", id) }'
SHOP = f"cell Shop {{ {LOG} {ASK} {BACK} interior {{ {TILL} }} }}"
VOID = 'never = ["paid"]'


@pytest.mark.parametrize("section", ["[verify.after.void]", "[verify.pay.after.void]"])
def test_properties_of_an_interior_machine_are_checked(section: str) -> None:
    report = report_on(SHOP, f"{section}\n{VOID}")
    assert not [block for block in report.blocks if block.name == "pay"]  # its lines are left out
    assert [status_of(verdict) for verdict in report.verdicts] == ["pass", "fail"]
    assert text_report(report).startswith("\n  Temporal properties for 'pay':\n")
    assert json.loads(json_report(report))["passed"] is False


def test_nested_interiors_are_checked() -> None:
    inner = f"cell Desk {{ {ASK} {BACK} interior {{ {TILL} }} }}"
    program = f'cell Shop {{ {LOG} on go(id: String) {{ delegate("Desk", "back", id) }}'
    report = report_on(f"{program} interior {{ {inner} }} }}", f"[verify.after.void]\n{VOID}")
    (temporal,) = report.temporal
    assert (temporal.machine, temporal.declared) == ("pay", "")
    assert status_of(temporal.verdicts[1]) == "pass"  # no caller sends `buy` to the desk


def test_properties_of_another_machine_do_not_apply_to_an_interior() -> None:
    outer = "state order { initial: new new -> sent }"
    program = SHOP.replace("interior", f"{outer} interior", 1)
    assert [t.machine for t in report_on(program, '[verify]\neventually = ["sent"]').temporal] == [
        "order"
    ]
    assert [t.machine for t in report_on(program, "").temporal] == ["order"]
    both = report_on(program, f"[verify.after.void]\n{VOID}").temporal
    assert [t.machine for t in both] == ["order", "pay"]


def test_properties_without_any_machine_are_reported() -> None:
    report = report_on("cell A { on f() { 1 } }", '[verify]\nnever = ["lost", "gone"]')
    (about_nobody,) = report.diagnostics
    assert "has no state machine for the 2 properties" in about_nobody.message
    assert (report.passed, report.has_warnings, report.is_empty) == (True, True, True)


# --- what is checked and reported -----------------------------------------------------------------


def test_the_declared_graph_is_checked_where_steps_are_unknown() -> None:
    none = report_on(machine("initial: a a -> b -> c"))
    assert note_lines(none) == [
        "note: state machine 'm' is checked as declared: no handler performs its transitions"
    ]
    computed = report_on(
        machine("initial: a a -> b -> c", "on go(id: String, to: String) { transition(id, to) }"),
        '[verify]\nnever = ["c"]',
    )
    assert note_lines(computed)[:1] == [
        "note: state machine 'm' is checked as declared: `go` computes its target state"
    ]
    assert computed.verdicts[1].counter_example == ("a", "b", "c")
    assert (
        json.loads(json_report(computed))["temporal"][0]["drawn"]
        == "`go` computes its target state"
    )


def test_an_unused_transition_is_not_fair() -> None:
    """A poison message fails and is retried, and no handler ever dead-letters it."""
    arrows = "initial: queued queued -> done queued -> failed -> queued failed -> dead"
    body = (
        f'{LOG} on done(id: String) {{ transition(id, "done") }}'
        ' on fail(id: String) { transition(id, "failed") }'
        ' on again(id: String) { transition(id, "queued") }'
    )
    toml = '[verify]\nfair = ["failed -> dead"]\neventually = ["done", "dead"]'
    assert [*statuses(machine(arrows, body), toml).values()] == ["pass", "fail"]
    given_up = f'{body} on give_up(id: String) {{ transition(id, "dead") }}'
    assert [*statuses(machine(arrows, given_up), toml).values()] == ["pass", "pass"]


def test_a_machine_without_a_final_state_is_inconclusive_with_a_hint() -> None:
    body = (
        'on hold(id: String) { transition(id, "held") }'
        ' on leave(id: String) { transition(id, "free") }'
    )
    program = machine("initial: free free -> held -> free", body)
    report = report_on(program)
    (line,) = [line for line in lines(report) if "liveness" in line]
    assert line.startswith("W liveness violation: states [free, held] cannot reach any terminal")
    assert '`final = ["free"]` under [verify] in soma.toml' in line
    assert report.passed
    settled = report_on(program, '[verify]\nfinal = ["free"]')
    assert "P liveness: every state can eventually reach a final state" in lines(settled)


def test_the_last_line_has_the_sum_of_all_failures() -> None:
    both = machine("initial: a a -> b z -> y") + "cell B { }"
    assert summary_lines(report_on(both, '[verify]\nnever = ["b"]'))[-2:] == [
        "note: verification is per-cell. Cross-cell signal composition is not yet verified.",
        "2 failures in total, including properties",
    ]


@pytest.mark.parametrize("level", ["eventual", "causal", "strong"])
def test_duplicate_execution_is_reported_first(level: str) -> None:
    program = (
        f"cell Jobs {{ {LOG} scale {{ replicas: 3 shard: log consistency: {level} }}\n"
        "state job { initial: queued queued -> claimed -> done }\n"
        'on claim(id: String) { transition(id, "claimed") }\n'
        'on done(id: String) { transition(id, "done") } }'
    )
    report = report_on(program)
    if level == "strong":
        assert not headlines(report)
        assert not [line for line in replica_lines(report) if "twice" in line]
        return
    text = "⚠ queued → claimed can succeed on two replicas for one entity: `claim` can run twice"
    assert headlines(report) == [f"{text} (app.cell:3)"]
    shown = replica_lines(report)
    assert shown[1] == f"  {text} (app.cell:3)"
    assert shown[4].split()[:2] == ["claimed", "queued"]
    assert shown[5].split()[:2] == ["claimed", "claimed"]
    assert "`done` can run twice (app.cell:4)" in shown[7]
