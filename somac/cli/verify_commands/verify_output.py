"""The result of `soma verify` in all its formats, so that no option for output repeats the run."""

import os
import sys
from collections.abc import Sequence
from typing import Any, NamedTuple

lazy from somart.core.model.step_labels import with_labels

from ..base.terminal import print_stderr, use_colour
lazy from ...frontend.diagnostic_renderer import render
lazy from ...frontend.diagnostics import Diagnostic
lazy from ...verify.model_checker.results import json_report, text_report
lazy from ...verify.model_checker.results.finding_messages import summarize_report
lazy from ...verify.model_checker.results.report import VerifyReport
lazy from .verify_summary import print_summary, summary_from_json, summary_from_report

_BOTH = (False, True)


class VerifyOutput(NamedTuple):
    """The cacheable result of a run.

    The `summary` page follows the `notes`. The other formats are `json` and the full `text`, with
    `before` and `after` on stderr. `text` and `before` are given without and with colour, and
    `after` briefly and in full.
    """

    failed: bool
    is_inconclusive: bool
    notes: Sequence[str]
    summary: Any
    json: str
    text: Sequence[str]
    before: Sequence[str]
    after: Sequence[str]

    def code(self, strict: bool) -> int:
        return int(self.failed or (strict and self.is_inconclusive))

    def print_summary(self, explained: int | None) -> bool:
        """Print the summary page. Return False if it has no problem with the `explained` number."""
        for note in self.notes:
            print_stderr(note)
        return print_summary(summary_from_json(self.summary), explained)

    def print_report(self, as_json: bool, is_full: bool) -> None:
        has_colour = sys.stdout.isatty() and "NO_COLOR" not in os.environ
        for stream, part in (
            (sys.stderr, self.before[use_colour()]),
            (sys.stdout, self.json if as_json else self.text[has_colour]),
            (sys.stderr, self.after[is_full]),
        ):
            stream.write(part)
            stream.flush()


def output_of(
    report: VerifyReport,
    log: Sequence[str | Diagnostic],
    mistakes: Sequence[str],
    notes: Sequence[str],
) -> VerifyOutput:
    """Return a report in all formats. The `log` of the run precedes those with details."""
    before = [log_text([*log, *text_report.headlines(report)], colour) for colour in _BOTH]
    parts = with_labels(
        [
            summary_from_report(summarize_report(report), mistakes, report.scope_notes),
            json_report.json_report(report),
            ["" if report.is_empty else text_report.text_report(report, x) for x in _BOTH],
            before,
            [log_text(_closing_lines(report, is_full), False) for is_full in _BOTH],
        ]
    )
    return VerifyOutput(not report.passed, report.has_warnings, notes, *parts)


def log_text(log: Sequence[str | Diagnostic], colour: bool) -> str:
    lines = (entry if isinstance(entry, str) else render(entry, colour=colour) for entry in log)
    return "".join(f"{line}\n" for line in lines)


def _closing_lines(report: VerifyReport, is_full: bool) -> list[str]:
    if report.is_empty:
        return ["No state machines found.", *text_report.cost_lines(report)]
    return [
        *text_report.step_lines(report),
        *text_report.replica_lines(report, full=is_full),
        *text_report.shard_lines(report),
        *text_report.cost_lines(report),
        *text_report.note_lines(report),
        *text_report.summary_lines(report),
    ]
