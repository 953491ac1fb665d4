"""The verdict of `soma verify` on a program's access file (design/access-control.md)."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from ...frontend.declarations.policies import READ
from ...frontend.program import Program
from ...frontend.source import Source, Span
from ...input_files import access_path
from ...manifest import Manifest
from ...resolve.access.entry_names import route_name, slot_names
from ...resolve.access.policies import RowPolicy, policies_of
from ...resolve.access.policy_gaps import bypassing_routes
from ...resolve.access.rights import client_handlers
from ...resolve.access.unchecked_code import unchecked_operations
from ...resolve.code.bodies import Body
from ..access_table.changes import Change, Kind
from ..access_table.comparison import changes_since
from ..access_table.recording import table_of
from ..access_table.table import Table
from ..access_table.table_file import WRITE_COMMAND, InvalidAccessFile, read_access_file
from ..model_checker.results.findings import INCONCLUSIVE, PROVED, VIOLATED, Finding, VerdictKind
from ..model_checker.results.report import VerifyReport
lazy from .policy_verdicts import ShownAccess

_NO_FILE = f"no access table is recorded; after `{WRITE_COMMAND}`, wider access fails `verify`"
_REVIEW = f"review the change and, if it is intended, record it with `{WRITE_COMMAND}`"
_FIXES = {
    Kind.WIDER: f"restrict it or, if it is intended, record it with `{WRITE_COMMAND}`",
    Kind.CHANGED: _REVIEW,
    Kind.NARROWER: f"run `{WRITE_COMMAND}`, or that access could return unnoticed",
    Kind.RENAMED: f"run `{WRITE_COMMAND}`, so that later changes are compared with the new names",
}
_SHOWN = "no policy is wider; guards, their data, bypasses and copies are unchanged or narrower"
_ASSUMED = (
    "only handlers and timers write the rows; Python code, operators and migrations are not"
    " compared"
)


class AccessReview:
    """The recorded table of a program and, after `decide`, how the program differs from it."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._path = access_path(program.source.path)
        self._title = f"no access beyond {self._path.name}"
        self._table: Table | None = None
        self._changes: list[Change] | None = None
        self._problem = ""
        try:
            self._table = read_access_file(program.source.path)
        except InvalidAccessFile as error:
            self._problem = str(error)

    def decide(self, manifest: Manifest) -> None:
        """Compare the program with its file."""
        if self._table:
            current = table_of(self._program, manifest)
            self._changes = changes_since(self._table, current, self._program, manifest)
            self._table = current  # Whatever it adds is a failure.

    # --- For the verdicts on policies -------------------------------------------------------------

    def accounts_for(self, access: ShownAccess) -> bool:
        """Return whether the table has a demonstrated access. If it is new, that is a failure."""
        if self._table is None:
            return False
        bypassing = [
            route for route in client_handlers(self._program) if self._bypasses(route, access)
        ]
        if any(route.root is access.route.root for route in bypassing):
            bypassing = [access.route]
        # Any other route shows what one of those has read, such as a job's result, or a copy.
        if any(route_name(route) in self._table.routes for route in bypassing):
            return True
        name, entries = slot_names(self._program)[id(access.slot)], self._table.routes.values()
        return access.operation == READ and any(name in entry.copied for entry in entries)

    def _bypasses(self, route: Body, access: ShownAccess) -> bool:
        uses = unchecked_operations(self._program, [route], is_system=False)
        return any(slot is access.slot and name == access.operation for slot, name, _ in uses)

    def routes_around(self, policy: RowPolicy) -> list[str]:
        """Return the routes that may exceed the policies for an operation of this one."""
        return bypassing_routes(self._program, policy)

    # --- The verdict ------------------------------------------------------------------------------

    def findings(self, shown: Sequence[ShownAccess] = ()) -> list[Finding]:
        """Return the verdict and then further problems, or nothing if nothing was compared."""
        if self._problem:
            findings = [Finding("fail", self._problem, verdict=INCONCLUSIVE)]
        else:
            findings = [] if self._changes is None else list(self._of_changes(self._changes, shown))
        if findings:
            declared = Span(Source(str(self._path), ""), 0, 0)
            findings[0] = replace(findings[0], prop=self._title, declared=declared)
        return findings

    def _of_changes(self, changes: list[Change], shown: Sequence[ShownAccess]) -> Iterator[Finding]:
        failures = [change for change in changes if change.fails]
        is_wider = any(change.kind is Kind.WIDER for change in failures)
        for change in failures:
            calls = (
                x.calls
                for x in shown
                if x.route.handler and x.route.handler.span == change.location
            )
            finding = Finding(
                "fail",
                change.sentence,
                location=change.location,
                steps=tuple(f"{label}: {text}" for label, text in change.details),
                shows_steps=True,
                calls=next(calls, ()),
                remarks=(("fix", _FIXES[change.kind]),),
            )
            is_verdict = change is failures[0]
            verdict: VerdictKind = VIOLATED if is_wider or finding.calls else INCONCLUSIVE
            yield replace(finding, verdict=verdict) if is_verdict else finding
        if failures:
            return
        yield Finding(
            "pass",
            _SHOWN,
            verdict=PROVED,
            scope="for all routes",
            remarks=(("assumptions", _ASSUMED),),
        )
        for change in (x for x in changes if x.kind in (Kind.NARROWER, Kind.RENAMED)):
            sentence = f"{self._path.name} is out of date: {change.sentence}"
            yield Finding(
                "warning", sentence, counted=False, remarks=(("fix", _FIXES[change.kind]),)
            )

    @property
    def notes(self) -> list[str]:
        """What the user should know about the file, apart from its findings."""
        if self._table is None and not self._problem and policies_of(self._program):
            return [_NO_FILE]
        return [change.sentence for change in self._changes or () if change.kind is Kind.EQUAL]

    def added_to(self, report: VerifyReport, shown: Sequence[ShownAccess] = ()) -> VerifyReport:
        """Return a report with the verdict on the table."""
        findings = (*self.findings(shown), *report.findings)
        return replace(report, findings=findings, advice=(*report.advice, *self.notes))
