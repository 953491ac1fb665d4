"""Findings about data in machine-readable output: text, JSON, counts and the exit code."""

import json
from dataclasses import replace

from somac.frontend.source import Source, Span
from somac.verify.model_checker.results.findings import Finding
from somac.verify.model_checker.results.json_report import json_report, summary
from somac.verify.model_checker.results.report import VerifyReport
from somac.verify.model_checker.results.text_report import summary_lines, text_report
from tests.compiler.verify.verify_programs import machine, report_on

PLACE = Span(Source("shop/app.cell", "cell A {\n  rule x\n}"), 11, 15)
KEPT = Finding("pass", "holds in all 12 states that two calls reach", "no order ships unpaid")
BROKEN = Finding("fail", "`refund` breaks it", "refunds fit", PLACE, calls=('refund("a", 1)',))
DOUBT = Finding("warning", "`reserve` can be rejected", counted=False)


def with_findings(*findings: Finding) -> VerifyReport:
    return replace(report_on(machine("a -> b { guard { true } }")), findings=findings)


def test_a_broken_rule_fails_the_program() -> None:
    report = with_findings(KEPT, BROKEN)
    assert not report.passed
    assert text_report(report).startswith(
        "\n  Rules:\n"
        "  ✓ no order ships unpaid — holds in all 12 states that two calls reach\n"
        "  ✗ refunds fit — `refund` breaks it\n"
        '    call: refund("a", 1)\n'
    )
    assert "Rules: 1 passed, 1 failed" in summary_lines(report)
    found = json.loads(json_report(report))["rules"][1]
    assert (found["file"], found["line"], found["calls"]) == (
        "shop/app.cell",
        2,
        ['refund("a", 1)'],
    )
    assert summary(report)["rules"][1]["file"] == "app.cell"  # no path of the build machine


def test_strict_rejects_only_counted_warnings() -> None:
    before = with_findings().has_warnings
    assert with_findings(KEPT, DOUBT).has_warnings == before
    assert with_findings(replace(DOUBT, counted=True)).has_warnings
