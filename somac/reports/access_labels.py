"""Compares a program with an access file of format 1, whose entries are labels.

Different conditions can have the same label, so this finds only some of the wider access.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ..access.table_file import WRITE_COMMAND
from ..frontend.declarations.policies import READ
from ..frontend.program import Program
from ..manifest import Manifest
from ..prove.budget import WorkBudget
from ..resolve.access.policies import RowPolicy
from ..resolve.access.unchecked_code import routes_using, unchecked_operations
from ..verify.access_file import line_text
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
from ..verify.results.findings import INCONCLUSIVE, TESTED, VIOLATED, Finding

if TYPE_CHECKING:
    from .policy_verdicts import ShownAccess

FIX = f"restrict it or, if it is intended, record it with `{WRITE_COMMAND}`"
LOSS_FIX = f"run `{WRITE_COMMAND}`, or that access could return unnoticed"
WEAKER_CHECK = (
    "has format 1, whose check misses changed conditions, guards and fields;"
    f" replace it with `{WRITE_COMMAND}`"
)
_UNCHANGED = "it has no new entry; conditions were not compared"
_OVER_BUDGET = "the budget has ended before all routes were compared with this file of format 1"


class LabelComparison:
    """The recorded labels of a program and, after `decide`, those that it has now."""

    def __init__(self, program: Program, recorded: AccessTable, file: str) -> None:
        self._program = program
        self._recorded = recorded
        self._file = file
        self._current: AccessTable | None = None
        self._is_partial = False

    def decide(self, manifest: Manifest, cache: ModelCache | None, budget: WorkBudget) -> str:
        """Find the labels of the program. Return why that has failed, or ""."""
        from ..prove.access.table import access_table  # imports the prover
        from ..prove.smt.reply_cache import ReplyCache
        from ..prove.smt.solver import SolverError

        replies = ReplyCache(cache, "access")
        replies.budget = budget
        try:
            self._current = access_table(self._program, manifest, replies)
        except SolverError as error:
            return f"cannot decide the access table: {error}"
        replies.save()
        self._is_partial = not budget.left
        return ""

    def accounts_for(self, access: ShownAccess) -> bool:
        """Return whether the table has a demonstrated access. If it is new, that is a failure."""
        entries = self._recorded if self._is_partial else self._current or self._recorded
        return any(self._shows(access, entry) for entry in entries)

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

    def routes_around(self, policy: RowPolicy) -> list[str] | None:
        """Return the routes that have an entry for an operation of a policy, if that is known."""
        if self._current is None or self._is_partial or policy.is_open:
            return None
        slot = slot_names(self._program).get(id(policy.slot))
        own = (x for x in self._current if x.slot == slot and x.operation in policy.operations)
        return list(dict.fromkeys(entry.route for entry in own if entry.route))

    def findings(self, shown: Sequence[ShownAccess]) -> list[Finding]:
        """Return the verdict and then further problems, or nothing before `decide`."""
        if self._current is None:
            return []
        if gains := self._current.beyond(self._recorded):
            first, *others = self._gain_findings(AccessTable(gains), shown)
            return [replace(first, verdict=VIOLATED), *others]
        if self._is_partial:
            remarks = (("continue", "soma access --check"),)
            return [Finding("warning", _OVER_BUDGET, verdict=INCONCLUSIVE, remarks=remarks)]
        findings = [Finding("pass", _UNCHANGED, extent=_UNCHANGED, verdict=TESTED)]
        if losses := AccessTable(self._recorded.beyond(self._current)).lines():
            sentence = f"{self._file} allows more than the program: {line_text(losses[0])}"
            findings.append(
                Finding("warning", sentence, counted=False, remarks=(("fix", LOSS_FIX),))
            )
        return findings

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
                remarks=(("fix", FIX),),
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
