"""The text and JSON output of `check`."""

import json

from hypothesis import given, settings
from hypothesis import strategies as st

from somac.check.report import full_report, json_report
from somac.frontend.diagnostics import Diagnostic, Severity

ERROR = Diagnostic("E110", Severity.ERROR, "duplicate", kind="duplicate_slot", fix="rename")
WARNING = Diagnostic("W101", Severity.WARNING, "unknown", fix="remove")
NOTE = Diagnostic("N102", Severity.NOTE, "added", fix="write it")
PROVEN = Diagnostic("N197", Severity.NOTE, "proven", notes=("    detail",))


def test_nothing_to_report() -> None:
    assert full_report([]) == "✓ All checks passed.\n"


def test_notes_do_not_count() -> None:
    assert full_report([PROVEN]) == "note: proven\n    detail\n✓ All checks passed (1 note).\n"
    assert full_report([PROVEN, PROVEN]).endswith("✓ All checks passed (2 notes).\n")


def test_warnings_come_before_errors() -> None:
    assert full_report([ERROR, WARNING, NOTE, PROVEN]).splitlines() == [
        "warning: unknown",
        "  = fix: remove",
        "note: added",
        "note: proven",
        "    detail",
        "error: duplicate",
        "  = fix: rename",
        "✗ 1 error(s), 1 warning(s).",
    ]


def test_only_warnings() -> None:
    assert full_report([WARNING]).splitlines()[-1] == "✓ 1 warning(s), no errors."


def test_json_keeps_prefixes_and_counts_notes() -> None:
    report = json.loads(json_report([ERROR, NOTE, PROVEN]))
    for entry in (*report["errors"], *report["warnings"]):
        for key in ("code", "severity", "file", "range", "hint", "edits"):
            del entry[key]
    assert report == {
        "error_count": 1,
        "errors": [
            {"fix": "rename", "kind": "duplicate_slot", "level": "error", "message": "duplicate"}
        ],
        "passed": False,
        "warning_count": 2,
        "warnings": [
            {"fix": "write it", "level": "warning", "message": "note: added"},
            {"fix": "", "level": "warning", "message": "note: proven\n    detail"},
        ],
    }


def test_empty_json_report() -> None:
    assert json_report([]).splitlines()[:4] == [
        "{",
        '  "error_count": 0,',
        '  "errors": [],',
        '  "passed": true,',
    ]


@given(st.lists(st.sampled_from([ERROR, WARNING, NOTE, PROVEN]), max_size=8))
@settings(max_examples=40, deadline=None)
def test_every_finding_is_shown_once(found: list[Diagnostic]) -> None:
    text = full_report(found)
    report = json.loads(json_report(found))
    assert text.count("error: duplicate") == report["error_count"] == found.count(ERROR)
    assert len(found) == report["error_count"] + report["warning_count"]
    assert text.startswith("✗") or "✗" not in text.splitlines()[0]
    assert report["passed"] is (ERROR not in found)


def test_full_report_lists_errors_last_and_counts_by_severity() -> None:
    lines = full_report([ERROR, WARNING, NOTE, PROVEN]).splitlines()
    labels = [line.split()[0] for line in lines if not line.startswith(" ")]
    assert labels == ["warning:", "note:", "note:", "error:", "✗"]
    assert lines[-1] == "✗ 1 error(s), 1 warning(s)."
