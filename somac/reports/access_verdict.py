"""Compares a program's access table with the recorded one (design/access-proofs.md)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ..frontend.declarations.policies import READ
from ..frontend.program import Program
from ..frontend.source import Source, Span
from ..input_files import access_path
from ..manifest import Manifest
from ..resolve.access.policies import RowPolicy, policies_of
from ..resolve.access.policy_gaps import bypassing_routes
from ..resolve.access.unchecked_code import routes_using, unchecked_operations
from ..verify.access_file import (
    WRITE_COMMAND,
    InvalidAccessFile,
    line_text,
    read_access_file,
)
from ..verify.access_table import (
    ACT_AS,
    COPY_TO,
    AccessTable,
    Entry,
    Grant,
    Line,
    route_name,
    slot_names,
)
from ..verify.logic.model_cache import ModelCache
from ..verify.results.finding_messages import LISTED
from ..verify.results.findings import INCONCLUSIVE, PROVED, VIOLATED, Finding
from ..verify.results.report import VerifyReport

if TYPE_CHECKING:
    from .policy_verdicts import ShownAccess

_NO_FILE = f"no access table is recorded; after `{WRITE_COMMAND}`, wider access fails `verify`"
_FIX = f"restrict it or, if it is intended, record it with `{WRITE_COMMAND}`"
_ASSUMED = (
    "enforced and `[proved]` rules hold; only handlers write the rows; timers, operators and other"
    " code that runs as the system are not covered"
)


def decided_table(program: Program, manifest: Manifest, cache: ModelCache | None) -> AccessTable:
    """Return the table of a program that passes `check`. Raises SolverError without z3."""
    from ..prove.access.table import access_table  # imports the prover
    from ..prove.smt.reply_cache import ReplyCache

    replies = ReplyCache(cache, "access")
    table = access_table(program, manifest, replies)
    replies.save()
    return table


class AccessReview:
    """The recorded table of a program and, after `decide`, the one that it has now."""

    def __init__(self, program: Program) -> None:
        self._program = program
        self._path = access_path(program.source.path)
        self._file = self._path.name
        self._recorded: AccessTable | None = None
        self._current: AccessTable | None = None
        self._problem = ""
        try:
            self._recorded = read_access_file(program.source.path)
        except InvalidAccessFile as error:
            self._problem = str(error)

    def decide(self, manifest: Manifest, cache: ModelCache | None) -> None:
        if self._recorded is None:
            return
        from ..prove.smt.solver import SolverError

        try:
            self._current = decided_table(self._program, manifest, cache)
        except SolverError as error:
            self._problem = f"cannot decide the access table: {error}"

    # --- For the verdicts on policies -------------------------------------------------------------

    def accounts_for(self, access: ShownAccess) -> bool:
        """Return whether the table has a demonstrated access. If it is new, that is a failure."""
        return any(self._shows(access, entry) for entry in self._current or self._recorded or ())

    def _shows(self, access: ShownAccess, entry: Entry) -> bool:
        if entry.slot != slot_names(self._program)[id(access.slot)]:
            return False
        if entry.operation.startswith(COPY_TO):  # Any route can show a public copy.
            return access.operation == READ
        if not entry.route or entry.operation != access.operation:
            return False
        if entry.route == route_name(access.route):
            return True
        # A route without a bypass of its own shows what another has read, such as a job's result.
        own = unchecked_operations(self._program, [access.route], is_system=False)
        return not any(slot is access.slot for slot, _, _ in own)

    def routes_around(self, policy: RowPolicy) -> list[str]:
        """Return the routes that may exceed the policies for an operation of this one."""
        if self._current is None or policy.is_open:
            return bypassing_routes(self._program, policy)
        slot = slot_names(self._program).get(id(policy.slot))
        own = (x for x in self._current if x.slot == slot and x.operation in policy.operations)
        return list(dict.fromkeys(entry.route for entry in own if entry.route))

    # --- The verdict ------------------------------------------------------------------------------

    def added_to(self, report: VerifyReport, shown: Sequence[ShownAccess] = ()) -> VerifyReport:
        """Return a report with the verdict on the table. It must have the verdicts on rules."""
        title = f"no access beyond {self._file}"
        if self._problem:
            findings = [Finding("fail", self._problem, title, verdict=INCONCLUSIVE)]
        elif self._recorded is None or self._current is None:
            lacks_file = self._recorded is None and policies_of(self._program)
            return replace(report, advice=(*report.advice, _NO_FILE)) if lacks_file else report
        elif gains := self._current.beyond(self._recorded):
            first, *others = self._gain_findings(AccessTable(gains), shown)
            findings = [replace(first, prop=title, verdict=VIOLATED), *others]
        else:
            findings = [_unchanged(report, title)]
            if losses := AccessTable(self._recorded.beyond(self._current)).lines():
                sentence = f"{self._file} allows more than the program: {line_text(losses[0])}"
                fix = "fix", f"run `{WRITE_COMMAND}`, or that access could return unnoticed"
                findings.append(Finding("warning", sentence, counted=False, remarks=(fix,)))
        findings[0] = replace(findings[0], declared=Span(Source(str(self._path), ""), 0, 0))
        return replace(report, findings=(*findings, *report.findings))

    def _gain_findings(self, gains: AccessTable, shown: Sequence[ShownAccess]) -> Iterator[Finding]:
        """Yield a failure for each route and set of callers. A new role thus gets only a few."""
        groups: dict[tuple[str, tuple[Grant, ...]], list[Line]] = {}
        for line in sorted(gains.lines(), key=lambda line: (line.grants[0].rank, not line.route)):
            groups.setdefault((line.route, line.grants), []).append(line)
        for lines in groups.values():
            first = lines[0]
            subjects = {(first.route, first.slot, operation) for operation in first.operations}
            entries = [entry for entry in gains if entry.subject in subjects]
            calls = (x.calls for x in shown if any(self._shows(x, entry) for entry in entries))
            yield Finding(
                "fail",
                self._sentence(lines),
                location=entries[0].location,
                calls=next(calls, ()),
                remarks=(("fix", _FIX),),
            )

    def _sentence(self, lines: list[Line]) -> str:
        route, slot, operations, grants = lines[0]
        gain = f"{', '.join(map(str, grants))} can now {_listed([*map(_action, lines)], '; ')}"
        if route:
            return f"wider access through `{route}`: {gain}"
        users = routes_using(self._program, operations)
        names = slot_names(self._program)
        routes = [f"`{route_name(body)}`" for body, used in users if names.get(id(used)) == slot]
        through = f", as in {_listed(list(dict.fromkeys(routes)), ', ')}" if routes else ""
        return f"wider access under the policies: {gain}{through}"


def _action(line: Line) -> str:
    verbs = [x for x in line.operations if not x.startswith((COPY_TO, ACT_AS))]
    targets = [x.removeprefix(COPY_TO) for x in line.operations if x.startswith(COPY_TO)]
    actions = [f"{', '.join(verbs)} `{line.slot}`"] if verbs else []
    actions += (f"{x} in `{line.slot}`" for x in line.operations if x.startswith(ACT_AS))
    actions += (f"see values of `{line.slot}` in {target}" for target in targets)
    return "; ".join(actions)


def _listed(items: list[str], separator: str) -> str:
    more = f" and {len(items) - LISTED} more" if items[LISTED:] else ""
    return separator.join(items[:LISTED]) + more


def _unchanged(report: VerifyReport, title: str) -> Finding:
    for rule in report.findings:
        if rule.kind == "rule" and ("proof", "required") in rule.remarks:
            sentence = f'the access table assumes the rule "{rule.prop}", which has no proof'
            return Finding("warning", sentence, title, rule.declared, verdict=INCONCLUSIVE)
    sentence = "holds for all data, callers and routes"
    proved = Finding("pass", sentence, title, verdict=PROVED, scope="for all routes")
    return replace(proved, remarks=(("assumptions", _ASSUMED),))
