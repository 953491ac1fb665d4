"""The terminal summary: golden files for the examples, and its behavior on other programs."""

import json
import os
from dataclasses import replace
from pathlib import Path

import pytest

from somac.cli.verify_commands.verify_summary import (
    LINES_MAX,
    SummaryRenderer,
    VerifySummary,
    summary_from_json,
    summary_from_report,
)
from somac.frontend.source import Source, Span
from somac.load import load_text
from somac.manifest import load_manifest
from somac.verify.model_checker import verify
from somac.verify.model_checker.results.finding_messages import entity_noun, summarize_report
from somac.verify.model_checker.results.findings import Finding
from somart.core.protocols.capabilities import delivers
from tests.compiler.verify.verify_programs import machine, report_on
from tests.support.paths import TESTS

GOLDEN = Path(__file__).parent / "golden"
EXAMPLES = ("pricing-paper", "jobqueue-paper", "chat", "pricing", "jobqueue")


def page(example: str) -> VerifySummary:
    path = TESTS / "programs" / example / "app.cell"
    loaded = load_text(path.read_text("utf-8"), "app.cell")
    assert loaded.program is not None
    return summary_from_report(
        summarize_report(verify([loaded.program], load_manifest(str(path))[0], delivers))
    )


def laid_out(shown: VerifySummary, width: int = 80) -> list[str]:
    return list(SummaryRenderer(width, colour=False).lines(shown))


@pytest.mark.slow
@pytest.mark.parametrize("example", EXAMPLES)
def test_the_examples_fit_a_screen(example: str) -> None:
    """UPDATE_GOLDEN=1 rewrites the files."""
    found = page(example)
    for width in (80, 120):
        lines = laid_out(found, width)
        # The routes that a property needs are shown even if the page gets longer.
        bare = found._replace(entries=[entry._replace(remarks=()) for entry in found.entries])
        assert len(laid_out(bare, width)) <= LINES_MAX
        assert max(map(len, lines)) <= width
    text = "\n".join(laid_out(found)) + "\n"
    if found.problems:
        text += "\n".join(
            ["", "--explain 1", *SummaryRenderer(80, False).render_problem(found.problems[0])]
        )
        text += "\n"
    golden = GOLDEN / f"{example}.txt"
    if os.environ.get("UPDATE_GOLDEN"):
        golden.parent.mkdir(exist_ok=True)
        golden.write_text(text, "utf-8")
    assert text == golden.read_text("utf-8")


def test_a_cached_report_is_identical() -> None:
    found = page("pricing-paper")
    assert laid_out(summary_from_json(json.loads(json.dumps(found)))) == laid_out(found)


def test_findings_about_data_are_numbered_with_their_calls() -> None:
    place = Span(Source("app.cell", "a\nrule x\n"), 2, 8)
    broken = Finding("fail", "`refund` breaks it", "refunds fit", place, calls=('refund("a", 1)',))
    kept = Finding("pass", "holds", "one leader", extent="in all 9 states that two steps reach")
    findings = replace(kept, verdict="checked"), replace(broken, verdict="violated")
    report = replace(report_on(machine("a -> b")), findings=findings)
    assert laid_out(summary_from_report(summarize_report(report))) == [
        "m: 2 states, initial state 'a'; checked as declared, because no handler performs",
        "its transitions",
        "",
        "Problems",
        "  1 ✗ `refund` breaks it",
        "      app.cell:2  rule x",
        '      refund("a", 1)',
        "  2 ⚠ no handler performs the transition a → b for an entity",
        "      app.cell:2  a -> b",
        "",
        "Properties",
        "  ✗ refunds fit (violated, see 1)",
        "  ~ one leader, in all 9 states that two steps reach (checked)",
        "  → a node checks a rule at commit; `--rule NAME` says why one has no proof",
        "",
        "Other checks passed: the state graph has no deadlocks.",
        "✗ 1 checked, 1 violated; 1 warning, 1 failure (more: --explain 1, --full)",
    ]


def test_summary_with_calls_fits_on_a_screen() -> None:
    calls = tuple(f"soma run app.cell buy {number}" for number in range(6))
    outcome = "can fail with an error"
    doubt = Finding("warning", f"`buy(1)` {outcome}", calls=calls, call_outcome=outcome)
    same = replace(doubt, sentence=f"`sell(1)` {outcome}")
    broken = Finding("fail", "it happens", "no order ships unpaid", calls=calls[:3])
    report = replace(report_on(machine("a -> b")), findings=(broken, doubt, same))
    lines = laid_out(summary_from_report(summarize_report(report)))
    assert len([line for line in lines if line.endswith(("buy 0", "buy 2"))]) == 4
    assert not any("sell" in line for line in lines)  # for the same reason
    many = [Finding("warning", f"`buy` can fail: {number}", calls=calls) for number in range(9)]
    lines = laid_out(
        summary_from_report(summarize_report(replace(report, findings=(broken, *many))))
    )
    assert len(lines) <= LINES_MAX
    assert [line for line in lines if "soma run" in line] == [f"      {c}" for c in calls[:3]]
    assert any("more: --explain" in line for line in lines)


def crowded_page(failures, calls):
    """Return a page whose failures follow a warning, twenty passes and ten notes."""
    remarks = (("assumes", "something about the data"),)
    findings = [Finding("warning", "it is open", "an open rule", verdict="inconclusive")]
    for number in range(20):
        findings.append(
            Finding("pass", "holds", f"rule {number}", verdict="proved", remarks=remarks)
        )
    for number in range(failures):
        trace = tuple(f"soma run app.cell step {number} {step}" for step in range(calls))
        name = f"broken {number}" if number else ""  # a failure need not be of a property
        findings.append(Finding("fail", f"fault {number}", name, calls=trace))
    summary = summarize_report(replace(report_on("cell A { }"), findings=tuple(findings)))
    return summary_from_report(summary)._replace(hints=[f"note {number}" for number in range(10)])


@pytest.mark.parametrize(("failures", "calls"), [(2, 3), (1, 12), (9, 7)])
def test_failures_come_first_with_all_their_calls(failures, calls):
    lines = laid_out(crowded_page(failures, calls))
    assert lines[0] == "Problems"
    assert [line[:5] for line in lines[1 :: calls + 1][:failures]] == [
        f"  {number + 1} ✗" for number in range(failures)
    ]
    assert sum("soma run" in line for line in lines) == failures * calls
    assert f"  {failures + 1} ⚠ it is open" in lines


def test_passes_and_notes_make_room_for_failures():
    lines = laid_out(crowded_page(failures=2, calls=3))
    assert len(lines) <= LINES_MAX
    assert {"  ✓ and 17 more", "  → 7 more notes: --full"} <= set(lines)
    assert not any("assumes" in line for line in lines)


def test_a_page_without_problems_keeps_its_notes_and_the_conditions_of_its_proofs():
    page = crowded_page(failures=0, calls=0)
    lines = laid_out(page._replace(entries=[x for x in page.entries if x.status == "pass"]))
    assert sum("assumes" in line for line in lines) == 8
    assert sum("→ note" in line for line in lines) == 10


def test_wrapping_preserves_words_and_strips_escapes() -> None:
    report = report_on("cell A { }")
    report = replace(report, findings=(Finding("fail", "x\x1b[2J" + " long-word" * 30),))
    lines = laid_out(summary_from_report(summarize_report(report)), 60)
    assert all("\x1b" not in line and len(line) <= 60 for line in lines)
    words = {word for line in lines if "long" in line for word in line.split()}
    assert words <= {"1", "✗", "x�[2J", "long-word"}


def test_a_machine_without_a_final_state_gets_a_hint_and_passes() -> None:
    handlers = """on hold(id: String) { transition(id, "held") }
        on leave(id: String) { transition(id, "free") }"""
    report = report_on(machine("initial: free free -> held -> free", handlers))
    assert report.passed
    assert not any(check.is_inconclusive for check in report.checks)
    assert 'final = ["free"]' in " ".join(summarize_report(report).hints)


def test_entity_nouns_derive_from_machine_names() -> None:
    names = ("job_lifecycle", "order", "parcel_state", "m", "lifecycle", "big_deal_status")
    assert [*map(entity_noun, names)] == ["job", "order", "parcel", "entity", "entity", "big deal"]


def test_without_machines_there_is_one_line() -> None:
    assert (
        len(laid_out(summary_from_report(summarize_report(report_on("cell A { on f() { 1 } }")))))
        == 1
    )


def test_stuck_entities_are_explained() -> None:
    handler = 'on pay(id: String) { transition(id, "paid") }'
    shown = "\n".join(
        laid_out(
            summary_from_report(
                summarize_report(report_on(machine("new -> paid -> sent", handler)))
            )
        )
    )
    assert "an entity can get stuck: no handler leaves [paid]" in shown
