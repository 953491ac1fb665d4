"""The summary page that `soma verify` shows on a terminal: problems, properties and notes.

The page is cached before layout, so showing it again does not import the compiler.
"""

from __future__ import annotations

import os
import sys
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Literal, NamedTuple

from ..base.terminal import print_error
lazy from ...verify.model_checker.results.finding_messages import ReportSummary
lazy from ...verify.model_checker.results.findings import Finding, Scope, Status, VerdictKind

MARKS = {"pass": ("✓", "32"), "warning": ("⚠", "33"), "fail": ("✗", "31")}
MARKS["unproved"] = "~", "36"
WORST_FIRST = ("fail", "warning", "unproved", "pass")
WIDEST = 120  # columns: longer lines are hard to read
NARROWEST = 40
PROPERTIES_MAX = 8  # limit on passing properties listed; the others are always listed
WARNING_CALLS_MAX = 5
WARNINGS_MAX = 7  # failures have no such limits
LINES_MAX = 25
LARGE = 30  # with more properties in several files, those that pass are counted by module
MACHINES_MAX = 3
HINTS = ("bug", "hint", "fix", "needs", "assumes", "continue")
"""The remarks that say what to do next."""
BRIEF_REMARKS = ("replicas",)  # `--full` also has lemmas and the like
VERDICTS = ("proved", "checked", "unchecked", "enforced", "inconclusive", "violated")
HARD = "\u00a0"  # non-breaking space


class SummaryEntry(NamedTuple):
    """A property, a problem, or both.

    `number` is the problem's number, or 0. `see` is the number of the problem that affects this
    property.
    """

    status: Status
    prop: str
    sentence: str
    location: str
    code: str
    steps: Sequence[str]
    calls: Sequence[str]
    extent: str = ""
    number: int = 0
    see: int = 0
    verdict: Literal[VerdictKind, ""] = ""
    remarks: Sequence[Sequence[str]] = ()
    scope: Scope = ""
    module: str = ""  # the file that declares the property
    consistency: str | None = None
    shows_steps: bool = False
    is_requested: bool = False

    @property
    def mark(self) -> str:
        """The key of the entry's mark."""
        is_unproved = self.status == "pass" and self.verdict in ("checked", "unchecked")
        return "unproved" if is_unproved else self.status

    @property
    def label(self) -> str:
        return f"{self.verdict} {self.scope}".rstrip()


class VerifySummary(NamedTuple):
    """The summary for a program. `mistakes` holds messages about its `check` errors."""

    machines: Sequence[str]
    entries: Sequence[SummaryEntry]
    hints: Sequence[str]
    fine: Sequence[str]
    mistakes: Sequence[str] = ()
    scope_notes: Sequence[str] = ()  # Unlike the other notes, it is never left out.

    @property
    def problems(self) -> list[SummaryEntry]:
        return [entry for entry in self.entries if entry.number]

    @property
    def modules(self) -> dict[str, list[SummaryEntry]]:
        """The properties of each file if the report is large, and otherwise none."""
        properties = [entry for entry in self.entries if entry.prop]
        modules: dict[str, list[SummaryEntry]] = {}
        for entry in properties:
            modules.setdefault(entry.module, []).append(entry)
        return modules if len(properties) > LARGE and len(modules) > 1 else {}

    @property
    def has_failures(self) -> bool:
        return any(entry.status == "fail" for entry in self.problems)


class Detail(NamedTuple):
    """How much a page shows besides its failures, which it always shows with all their calls."""

    passes: int = PROPERTIES_MAX
    notes: int | None = None  # all of them
    has_brief_remarks: bool = True
    has_hints_on_passes: bool = True
    has_calls_of_warnings: bool = True
    warnings: int = WARNINGS_MAX

    def remarks_on(self, entry: SummaryEntry) -> tuple[str, ...]:
        """Return the labels of the remarks to show below a property."""
        if entry.status == "pass" and entry.verdict == "checked" and not entry.is_requested:
            return ()  # It needs no action.
        labels: tuple[str, ...] = BRIEF_REMARKS if self.has_brief_remarks else ()
        if entry.consistency == "strong":  # Every rule then behaves as on one node.
            labels = tuple(label for label in labels if label != "replicas")
        if entry.status != "pass" or self.has_hints_on_passes:
            labels += HINTS
        return labels


def _shorter_details(page: VerifySummary) -> Iterator[Detail]:
    """Yield ever shorter ways to show a page. What needs no action is left out first."""
    if page.modules:  # It fits no screen.
        yield Detail(passes=0, notes=3, has_brief_remarks=False)
        return
    detail = Detail()
    yield detail
    yield (detail := detail._replace(has_brief_remarks=False))
    if not page.problems:
        return  # the passes and their conditions are all that there is to read
    if page.has_failures:
        yield (detail := detail._replace(has_hints_on_passes=False))
    for count in (3, 0):
        yield (detail := detail._replace(notes=count))
        yield (detail := detail._replace(passes=count))
    yield (detail := detail._replace(has_calls_of_warnings=False))
    for count in range(WARNINGS_MAX - 1, 2, -1):
        yield detail._replace(warnings=count)


def summary_from_json(data: list[Any]) -> VerifySummary:
    """Rebuild a summary from JSON. Raises TypeError or ValueError if it is malformed."""
    machines, entries, *others = data
    return VerifySummary(machines, [SummaryEntry(*entry) for entry in entries], *others)


def summary_from_report(
    summary: ReportSummary, mistakes: Sequence[str] = (), scope_notes: Sequence[str] = ()
) -> VerifySummary:
    """Build the summary of a report.

    Equal problems are listed once, failures first. A property refers to its problem.
    """
    reported = {f.sentence for f in summary.findings if f.status != "pass" and not f.prop}
    numbers: dict[tuple[object, ...], int] = {}
    entries = []
    failures_first = sorted(summary.findings, key=lambda finding: finding.status != "fail")
    for entry in map(_entry, failures_first):
        problem = entry.status, entry.sentence, entry.location, *entry.calls
        if entry.status == "pass" or (entry.prop and entry.sentence in reported):
            entries.append(entry)
        elif problem not in numbers:
            numbers[problem] = len(numbers) + 1
            entries.append(entry._replace(number=numbers[problem]))
        elif entry.prop:
            entries.append(entry._replace(see=numbers[problem]))
    separate = {entry.sentence: entry.number for entry in entries if not entry.prop}
    entries = [
        entry if entry.number or entry.see else entry._replace(see=separate.get(entry.sentence, 0))
        for entry in entries
    ]
    return VerifySummary(
        summary.machines, entries, summary.hints, summary.fine, mistakes, scope_notes
    )


def _entry(finding: Finding) -> SummaryEntry:
    location, code = "", ""
    if finding.location is not None and finding.location.source.path:
        location = f"{finding.location.source.path}:{finding.location.line}"
        span = finding.location
        code = span.source.text[span.start : span.end].partition("\n")[0].strip()
    return SummaryEntry(
        finding.status,
        printable(finding.prop),
        printable(finding.sentence),
        location,
        printable(code),
        [printable(step) for step in finding.steps],
        [printable(call) for call in finding.calls],
        finding.extent,
        verdict=finding.verdict,
        remarks=[(label, printable(text)) for label, text in finding.remarks],
        scope=finding.scope,
        consistency=finding.consistency,
        module=printable(finding.declared.source.path) if finding.declared else "",
        shows_steps=finding.shows_steps,
        is_requested=finding.is_requested,
    )


def printable(text: str) -> str:
    """Replace unprintable characters, which could control the terminal."""
    return "".join(c if c.isprintable() else "�" for c in text)


class SummaryRenderer:
    """Lays out a summary for a terminal of a given width."""

    def __init__(self, width: int, colour: bool) -> None:
        self.width = max(NARROWEST, min(width, WIDEST))
        self.colour = colour

    def lines(self, page: VerifySummary) -> list[str]:
        """Return the most detailed form of the page that fits a screen, or else the shortest."""
        for detail in _shorter_details(page):
            # Unless they would push a failure off the screen, hints may make the page longer.
            measured = detail if page.has_failures else detail._replace(has_hints_on_passes=False)
            if len(list(self.render(page, measured))) <= LINES_MAX:
                break
        lines = list(self.render(page, detail))
        return lines if lines[0] else lines[1:]

    def render(self, page: VerifySummary, detail: Detail) -> Iterator[str]:
        """Yield the lines of a page: its problems, properties, notes and verdict."""
        for text in page.mistakes:
            yield from self.marked("fail", text, "")
        if not page.modules:
            yield from self.machines(page.machines)
        if not (page.machines or page.entries):
            subject = "selection" if page.scope_notes else "program"
            yield f"Nothing to verify: the {subject} has no state machines or rules."
            yield from self.notes(page.scope_notes, Detail())
            return
        if page.problems:
            yield from ("", self.paint("Problems", "1"))
            yield from self.problems(page.problems, detail)
        properties = [entry for entry in page.entries if entry.prop]
        listed = properties
        if page.modules:
            listed = [entry for entry in properties if entry.mark != "pass"]
        if listed:
            yield from ("", self.paint("Properties", "1"))
            yield from self.properties(listed, detail)
        if page.modules:
            yield from ("", self.paint("Modules", "1"))
            yield from self.modules(page.modules)
        yield from self.notes(page.hints, detail)
        for text in page.scope_notes:
            yield from self.wrapped(text, "  → ")
        yield ""
        if page.fine:
            yield self.fine(
                "Other checks passed" if properties or page.problems else "Checks passed", page.fine
            )
        yield from self.verdict(page, properties)

    def problems(self, problems: Sequence[SummaryEntry], detail: Detail) -> Iterator[str]:
        warnings = [entry for entry in problems if entry.status != "fail"]
        for entry in problems:
            if entry.status == "fail":
                yield from self.problem(entry)
                if entry.shows_steps:
                    yield from self.calls(entry.steps)
                yield from self.calls(entry.calls)
        for entry in warnings[: detail.warnings]:
            yield from self.problem(entry)
            if detail.has_calls_of_warnings:
                yield from self.first_calls(entry)
        if omitted := warnings[detail.warnings :]:
            yield f"  … and {len(omitted)} more: --explain {omitted[0].number}, or --full"

    def notes(self, notes: Sequence[str], detail: Detail) -> Iterator[str]:
        # The first notes describe the proofs. The last ones say what to change, so they stay.
        omitted = 0 if detail.notes is None else max(0, len(notes) - detail.notes)
        shown = notes[omitted:]
        for text in shown:
            yield from self.wrapped(text, "  → ")
        if omitted:
            yield f"  → {pluralize(omitted, 'more note' if shown else 'note')}: --full"

    def machines(self, machines: Sequence[str]) -> Iterator[str]:
        for text in machines[:MACHINES_MAX]:
            yield from self.wrapped(text, "")
        if len(machines) > MACHINES_MAX:
            yield f"… and {len(machines) - MACHINES_MAX} more state machines"

    def properties(self, properties: Sequence[SummaryEntry], detail: Detail) -> Iterator[str]:
        passed = [entry for entry in properties if entry.mark == "pass"]
        passed.sort(key=_rank_of_pass)
        hidden = {id(entry) for entry in passed[detail.passes :]}
        for entry in properties:
            if id(entry) not in hidden:
                number = entry.number or entry.see
                notes = filter(None, [entry.label, f"see{HARD}{number}" if number else ""])
                extent = f", {entry.extent}" if entry.extent else ""
                yield from self.marked(entry.mark, entry.prop + extent, f" ({', '.join(notes)})")
                for label, text in entry.remarks:
                    if label in detail.remarks_on(entry):
                        yield from self.remark(label, text)
        if hidden:
            text = f"and {len(hidden)} more" if detail.passes else f"{len(hidden)} passed"
            yield from self.marked("pass", text, "")

    def modules(self, modules: dict[str, list[SummaryEntry]]) -> Iterator[str]:
        """Yield a line with the verdicts of each module, the worst first."""
        width = max(map(len, modules))
        ranks = {path: min(WORST_FIRST.index(x.mark) for x in own) for path, own in modules.items()}
        for path in sorted(modules, key=lambda path: (ranks[path], path)):
            text = f"{path:{width}}  {_verdict_counts(modules[path])}"
            yield from self.marked(WORST_FIRST[ranks[path]], text, "")

    def remark(self, label: str, text: str) -> list[str]:
        """Return the lines of a remark. A rule or a command is not wrapped, so it can be pasted."""
        line = f"{label}: {text}"
        return [f"      {line}"] if label == "continue" else self.wrapped(line, "      ")

    def problem(self, entry: SummaryEntry) -> Iterator[str]:
        """Yield a problem's number, description and source line."""
        yield from self.marked(entry.status, entry.sentence, "", f"{entry.number} ")
        indent = " " * (4 + len(str(entry.number)) + 1)
        if entry.location:
            room = self.width - len(indent) - len(entry.location) - 2
            yield indent + self.paint(
                f"{entry.location}  {truncate_line(entry.code, room)}".rstrip(), "2"
            )

    def calls(self, calls: Sequence[str]) -> Iterator[str]:
        """Yield the calls that lead to a problem, unwrapped so that they can be pasted."""
        return (f"      {call}" for call in calls)

    def first_calls(self, entry: SummaryEntry) -> Iterator[str]:
        """Yield the first calls that lead to a warning, and how to see the others."""
        omitted = len(entry.calls) - WARNING_CALLS_MAX
        if omitted <= 1:  # one more call is no longer than the line that announces it
            yield from self.calls(entry.calls)
        else:
            yield from self.calls(entry.calls[:WARNING_CALLS_MAX])
            yield f"      … and {omitted} more: --explain {entry.number}"

    def render_problem(self, entry: SummaryEntry) -> Iterator[str]:
        """Yield a problem with all its steps."""
        yield from self.problem(entry)
        if entry.prop:
            yield from self.wrapped(f"Property: {entry.prop} ({entry.label})", "      ")
        for label, text in entry.remarks:
            yield from self.remark(label, text)
        yield ""
        for text in (*entry.calls, *entry.steps):
            yield f"      {text}"

    def fine(self, head: str, what: Sequence[str]) -> str:
        """Return one line that lists as many of the passed checks as fit."""
        text = f"{head}."
        for count in range(1, len(what) + 1):
            longer = f"{head}: {', '.join(what[:count])}."
            if len(longer) > self.width:
                break
            text = longer
        return text

    def verdict(self, page: VerifySummary, properties: Sequence[SummaryEntry]) -> Iterator[str]:
        """Yield the final line, with the full counts and the options that show more."""
        states = [entry.status for entry in page.entries if entry.prop or entry.number]
        failures = states.count("fail") + len(page.mistakes)
        verdicts = _verdict_counts(properties)
        warnings = [entry.status for entry in page.problems].count("warning")
        problems = f"{pluralize(warnings, 'warning')}, {pluralize(failures, 'failure')}"
        text = f"{verdicts}; {problems}" if verdicts else problems
        worst = "fail" if failures else "warning" if warnings else "pass"
        if worst == "pass" and any(entry.verdict == "unchecked" for entry in properties):
            worst = "unproved"
        more = "--explain 1, --full" if page.problems else "--full"
        yield from self.marked(worst, text, f" (more: {more})", indent="")

    # --- line formatting --------------------------------------------------------------------------

    def marked(
        self, status: str, text: str, behind: str, number: str = "", indent: str = "  "
    ) -> Iterator[str]:
        mark, code = MARKS[status]
        first, *others = self.wrapped(text + behind, f"{indent}{number}{mark} ")
        yield first.replace(mark, self.paint(mark, code), 1)
        yield from others

    def wrapped(self, text: str, head: str) -> list[str]:
        """Wrap `text`, with `head` before the first line and a matching indent on the rest."""
        lines = textwrap.wrap(
            text.replace(" → ", f" →{HARD}"),
            self.width,
            initial_indent=head,
            subsequent_indent=" " * len(head),
            break_long_words=False,
            break_on_hyphens=False,
        )
        return [line.replace(HARD, " ") for line in lines]

    def paint(self, text: str, code: str) -> str:
        return f"\x1b[{code}m{text}\x1b[0m" if self.colour else text


def _rank_of_pass(entry: SummaryEntry) -> tuple[bool, bool, bool]:
    """Return a sort key that puts first the access table, conditions and exceptions."""
    has_exception = entry.verdict == "enforced" and bool(entry.extent)
    comes_first = entry.scope in ("if clients call", "for all routes")
    return not comes_first, not has_exception, entry.verdict == "proved"


def _verdict_counts(properties: Sequence[SummaryEntry]) -> str:
    verdicts = [entry.verdict for entry in properties]
    return ", ".join(f"{verdicts.count(word)} {word}" for word in VERDICTS if word in verdicts)


def print_summary(page: VerifySummary, explain: int | None) -> bool:
    """Print the page, or problem number `explain` in full. Return False if it does not exist."""
    width = (sys.stdout.isatty() and os.get_terminal_size().columns) or WIDEST  # may report 0
    layout = SummaryRenderer(width, sys.stdout.isatty() and "NO_COLOR" not in os.environ)
    lines: Iterable[str] = layout.lines(page)
    if explain is not None:
        selected = [entry for entry in page.problems if entry.number == explain]
        if not selected:
            available = f"there are {len(page.problems)}" if page.problems else "there are none"
            print_error(f"--explain {explain}: no such problem; {available}")
            return False
        lines = layout.render_problem(selected[0])
    sys.stdout.write("".join(f"{line}\n" for line in lines))
    return True


def truncate_line(text: str, room: int) -> str:
    """Truncate a source line at a space if it is longer than `room`."""
    if len(text) <= room:
        return text
    passed = text[: max(room - 1, 0)].rpartition(" ")[0]
    return f"{passed}…" if passed else ""


def pluralize(number: int, what: str) -> str:
    return f"{number} {what}{'' if number == 1 else 's'}"
