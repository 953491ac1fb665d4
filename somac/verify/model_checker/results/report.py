"""The verifier's results as data. `text_report` and `json_report` format them."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field, replace
from typing import Any, Literal

from somart.core.base.lazy_dataclass import Frozen

from ....frontend.diagnostics import Diagnostic
from ....frontend.source import Span
from ....plan.verdicts import Verdict
from ..machines.trace_steps import TraceStep
from .findings import (
    CHECKED,
    INCONCLUSIVE,
    PROVED,
    SHORT_SEARCHES,
    UNCHECKED,
    VIOLATED,
    Finding,
    Status,
    VerdictKind,
)
lazy from ....check.storage.shard_routing import Routing
lazy from ..machines.handler_graph import EffectiveMachine
lazy from ..machines.properties import TemporalProperty
lazy from ..replicas.replica_counterexamples import ReplicaCounterexample

_GraphProblem = Literal[
    "unreachable", "endless", "no end", "no state", "no transition", "unused", "never entered"
]
_ReplicaProblem = Literal["twice", "lost", "backwards", "unseen", "missed", "client", "remedy"]
_Covered = Literal["covered by the deadlock verdict", "covered by its verdict"]
_Passed = Literal[
    "the state graph has no deadlocks", "no transition is lost", "all handlers terminate"
]
CheckKind = Literal["", _GraphProblem, _ReplicaProblem, _Covered, _Passed]


class CheckSubject(Frozen):
    """The structured content of a check result, from which `finding_messages` rewords it.

    `kind` groups similar results, `names` are the things that it mentions, and `location` is its
    source location. `is_advisory` marks an advisory, which applies to any program built this way
    and casts no doubt on this one.
    """

    kind: CheckKind
    names: tuple[str, ...] = ()
    location: Span | None = None
    is_advisory: bool = False


class CheckResult(Frozen):
    """The result of one check.

    `trace` holds the elements of a counterexample, if there is one.
    """

    status: Status
    message: str
    trace: tuple[str, ...] = ()
    about: CheckSubject | None = field(default=None, compare=False)

    @property
    def is_inconclusive(self) -> bool:
        """Whether the result is a warning about this program, as opposed to an advisory."""
        return self.status == "warning" and not (self.about is not None and self.about.is_advisory)


def passed(message: str, about: CheckSubject | None = None) -> CheckResult:
    return CheckResult("pass", message, (), about)


def warned(message: str, about: CheckSubject | None = None) -> CheckResult:
    return CheckResult("warning", message, (), about)


def failed(message: str, *trace: str, about: CheckSubject | None = None) -> CheckResult:
    return CheckResult("fail", message, trace, about)


def advisory(message: str, kind: CheckKind = "", *names: str) -> CheckResult:
    """Return a warning that casts no doubt on this program."""
    return warned(message, CheckSubject(kind, names, is_advisory=True))


class ReportBlock(Frozen):
    """The check results for one machine, scale section, interior or protocol."""

    name: str
    states: tuple[str, ...] = ()
    initial: str = ""
    terminal: tuple[str, ...] = ()
    checks: tuple[CheckResult, ...] = ()


class PropertyVerdict(Frozen):
    """The verdict on one temporal property of one machine.

    A failed property has a counterexample, and an existential one that holds has a witness. A
    `inconclusive` verdict is inconclusive, and its message says what could violate the property.
    `prop` is the user's property, or None for a built-in check.

    Unless it `is_about_graph`, it is about the running program. A violation then has the `calls`
    that reproduce the search's `example`. `remarks` are as in a `Finding`.
    """

    property: str
    passed: bool
    message: str
    counter_example: tuple[str, ...] = ()
    witness: tuple[str, ...] = ()
    steps: tuple[TraceStep, ...] = ()
    loop: int | None = None  # the step at which a lasso's loop starts
    inconclusive: bool = False
    prop: TemporalProperty | None = field(default=None, compare=False)
    is_about_graph: bool = True
    location: Span | None = None
    calls: tuple[str, ...] = ()
    example: Any = field(default=None, compare=False)
    remarks: tuple[tuple[str, str], ...] = field(default=(), compare=False)
    fails_only_on_replicas: bool = False

    def on(self, prop: TemporalProperty | None, caveat: str = "") -> PropertyVerdict:
        """Return a copy tied to `prop`. A `caveat` makes it inconclusive, with that message."""
        message, inconclusive = caveat or self.message, bool(caveat) or self.inconclusive
        return replace(self, message=message, inconclusive=inconclusive, prop=prop)


def status_of(verdict: PropertyVerdict) -> Status:
    """Return a verdict's status, using the values of `CheckResult.status`."""
    if not verdict.passed:
        return "fail"
    return "warning" if verdict.inconclusive else "pass"


def verdict_of(verdict: PropertyVerdict) -> VerdictKind:
    """Return the word for the verdict on a temporal property."""
    if not verdict.passed:
        return VIOLATED
    return INCONCLUSIVE if verdict.inconclusive else PROVED


class TemporalResults(Frozen):
    """The verdicts on one machine, in the order of the manifest's keys.

    `declared` says why the declared graph was checked instead of the transitions that handlers
    take. It is empty if those are known.
    """

    machine: str
    verdicts: tuple[PropertyVerdict, ...]
    declared: str = ""
    effective: EffectiveMachine | None = field(default=None, compare=False, repr=False)
    is_fair: bool = False


class ReplicationReport(Frozen):
    """The check results for one machine on its replicas, or for the cluster itself.

    A violation comes with the lines of a space-time diagram; on replicas its counterexample is also
    in `counterexamples`. `headline` is the warning to show first, if any. `violations` lists all
    that were found, although only the first or worst of each kind has a check.
    """

    machine: str
    title: str
    checks: tuple[tuple[CheckResult, tuple[str, ...]], ...]
    counterexamples: tuple[ReplicaCounterexample, ...] = ()
    of_cluster: bool = False
    headline: str = ""
    violations: frozenset[tuple[str, ...]] = frozenset()


def _counted(noun: str, count: int) -> str:
    plural = "policies" if noun == "policy" else f"{noun}s"
    return f"{count} {noun if count == 1 else plural}"


class VerifyReport(Frozen):
    """The complete result of verifying some programs.

    `diagnostics` concern the manifest and source locations; if they include an error, nothing was
    verified. `notes` are additional remarks on the cells, and `advice` those that the summary shows
    too. `findings` concern data: rules and failing calls. `routings` say which shards each handler
    and timer uses, and `costs` what it reads. If it `is_short`, longer searches may find more.
    `left_out` counts the properties of each kind that a selection has skipped. `unmarked` names the
    proved rules that lack `[proved]`.
    """

    blocks: tuple[ReportBlock, ...] = ()
    temporal: tuple[TemporalResults, ...] = ()
    survivals: tuple[ReplicationReport, ...] = ()
    diagnostics: tuple[Diagnostic, ...] = ()
    notes: tuple[str, ...] = ()
    routings: tuple[Routing, ...] = ()
    costs: tuple[Verdict, ...] = ()
    findings: tuple[Finding, ...] = ()
    user_properties: int = 0
    cells: int = 0
    advice: tuple[str, ...] = ()
    compiles: bool = True
    is_short: bool = False
    left_out: tuple[tuple[str, int], ...] = ()
    unmarked: tuple[str, ...] = ()

    @property
    def scope_notes(self) -> list[str]:
        """The notes on what this run has not done, or a later one would not notice."""
        notes = list(self._idle_writers_note())
        if self.unmarked:
            names = ", ".join(f'"{name}"' for name in self.unmarked)
            notes.append(f"add `[proved]`, so that `verify` fails if a proof is lost: {names}")
        if self.is_short:
            notes.append(SHORT_SEARCHES)
        if self.left_out:
            counts = ", ".join(_counted(kind, count) for kind, count in self.left_out)
            notes.append(f"left out by the selection: {counts}")
        return notes

    def _idle_writers_note(self) -> Iterator[str]:
        """Yield the note on the handlers that may break an open rule, but have never committed."""
        searched = [finding for finding in self.findings if finding.verdict in (CHECKED, UNCHECKED)]
        writers = {*finding.writers for finding in searched}
        if idle := sorted({*finding.idle_writers for finding in searched}):
            yield (
                f"the search committed {len(writers) - len(idle)} of {len(writers)} writing"
                f" handlers; write a test that reaches {', '.join(idle)}"
            )

    @property
    def is_empty(self) -> bool:
        """Whether there was nothing to verify."""
        return self.compiles and not (
            self.blocks or self.temporal or self.findings or self.left_out
        )

    @property
    def checks(self) -> list[CheckResult]:
        return [*block.checks for block in self.blocks]

    @property
    def verdicts(self) -> list[PropertyVerdict]:
        return [*machine.verdicts for machine in self.temporal]

    @property
    def passed(self) -> bool:
        """Whether nothing failed. Warnings do not count."""
        found = [check.status for check in self.checks]
        found += [finding.status for finding in self.findings]
        return (
            self.compiles
            and "fail" not in found
            and all(verdict.passed for verdict in self.verdicts)
        )

    @property
    def has_warnings(self) -> bool:
        """Whether there is a warning about this program, which `--strict` rejects."""
        on_replicas = [check for machine in self.survivals for check, _ in machine.checks]
        return (
            any(check.is_inconclusive for check in (*self.checks, *on_replicas))
            or "warning" in map(status_of, self.verdicts)
            or any(finding.fails_strict for finding in self.findings)
            or any(diagnostic.counted for diagnostic in self.diagnostics)
        )
