"""What the verifier found, as data. `somac.verify.text_report` turns it into text, and
`somac.verify.json_report` into JSON."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING

from ..frontend.diagnostics import Diagnostic
from ..frontend.lazy_dataclass import Frozen
from ..frontend.source import Span
from .findings import Finding
from .trace_steps import TraceStep

if TYPE_CHECKING:
    from .properties import TemporalProperty
    from .replica_counterexamples import (
        ReplicaCounterexample,  # it imports the runtime, which most reports do without
    )


class CheckSubject(Frozen):
    """What a line is about, for whoever says it in other words (`telling`): a kind that lines of
    one sort share, what they name, and the place in the source. An `advisory` is said of any
    program that is built that way, and no doubt about this one."""

    kind: str
    names: tuple[str, ...] = ()
    place: Span | None = None
    aside: bool = False


class CheckResult(Frozen):
    """One structural line: status is "pass", "warning" or "fail"; `trace` has its elements."""

    status: str
    message: str
    trace: tuple[str, ...] = ()
    about: CheckSubject | None = field(default=None, compare=False)

    @property
    def doubted(self) -> bool:
        """Whether the line is a doubt about this program."""
        return self.status == "warning" and not (self.about is not None and self.about.aside)


def passed(message: str, about: CheckSubject | None = None) -> CheckResult:
    return CheckResult("pass", message, (), about)


def warned(message: str, about: CheckSubject | None = None) -> CheckResult:
    return CheckResult("warning", message, (), about)


def failed(message: str, *trace: str, about: CheckSubject | None = None) -> CheckResult:
    return CheckResult("fail", message, trace, about)


def advisory(message: str, kind: str = "", *names: str) -> CheckResult:
    """A warning that is no doubt about this program."""
    return warned(message, CheckSubject(kind, names, aside=True))


class ReportBlock(Frozen):
    """The lines on one machine, scale section, interior or protocol."""

    name: str
    states: tuple[str, ...] = ()
    initial: str = ""
    terminal: tuple[str, ...] = ()
    checks: tuple[CheckResult, ...] = ()


class PropertyVerdict(Frozen):
    """One temporal property of one machine. A failed one has a counter-example, and a property
    that some path shows to hold has a witness. A `doubtful` one was not refuted, and is no proof
    either: its message says what could break it. `demand` is what the user wrote, if it was one."""

    property: str
    passed: bool
    message: str
    counter_example: tuple[str, ...] = ()
    witness: tuple[str, ...] = ()
    steps: tuple[TraceStep, ...] = ()
    loop: int | None = None  # where among the steps a lasso begins again
    doubtful: bool = False
    demand: TemporalProperty | None = field(default=None, compare=False)

    def on(self, demand: TemporalProperty | None, doubt: str = "") -> PropertyVerdict:
        """The same as the answer to a demand; with a `doubt` it says that, and is no proof."""
        message, doubtful = doubt or self.message, bool(doubt) or self.doubtful
        shown = self.counter_example, self.witness, self.steps, self.loop
        return PropertyVerdict(self.property, self.passed, message, *shown, doubtful, demand)


def status_of(verdict: PropertyVerdict) -> str:
    """The status of a verdict, in the words of `CheckResult`."""
    if not verdict.passed:
        return "fail"
    return "warning" if verdict.doubtful else "pass"


class TemporalResults(Frozen):
    """The properties of one machine, in the order of the manifest's keys. `drawn` says why it was
    judged as it is drawn, and not on the steps of handlers; it is empty where these are known."""

    machine: str
    verdicts: tuple[PropertyVerdict, ...]
    drawn: str = ""


class ReplicationReport(Frozen):
    """The lines on one machine on its replicas, or on the cluster itself. Each comes with the lines
    of a space-time diagram, if something goes wrong; on replicas it is told in `stories`, too.
    `headline` is the line that people must not miss, if there is one."""

    machine: str
    title: str
    checks: tuple[tuple[CheckResult, tuple[str, ...]], ...]
    stories: tuple[ReplicaCounterexample, ...] = ()
    of_cluster: bool = False
    headline: str = ""


class VerifyReport(Frozen):
    """All that was found about some programs. `diagnostics` are about the manifest and about places
    in the source; an error among them means that nothing was verified. `notes` are what else there
    is to know of the cells. `findings` are about data: rules, and calls that fail."""

    blocks: tuple[ReportBlock, ...] = ()
    temporal: tuple[TemporalResults, ...] = ()
    survivals: tuple[ReplicationReport, ...] = ()
    diagnostics: tuple[Diagnostic, ...] = ()
    notes: tuple[str, ...] = ()
    findings: tuple[Finding, ...] = ()
    user_properties: int = 0
    cells: int = 0

    @property
    def is_empty(self) -> bool:
        """Whether there was nothing to examine."""
        return not self.blocks and not self.temporal and not self.findings

    @property
    def checks(self) -> list[CheckResult]:
        return [check for block in self.blocks for check in block.checks]

    @property
    def verdicts(self) -> list[PropertyVerdict]:
        return [verdict for machine in self.temporal for verdict in machine.verdicts]

    @property
    def passed(self) -> bool:
        """Whether nothing failed; warnings do not count."""
        found = [check.status for check in self.checks]
        found += [finding.status for finding in self.findings]
        return "fail" not in found and all(verdict.passed for verdict in self.verdicts)

    @property
    def has_warnings(self) -> bool:
        """Whether something about this program is in doubt: what `--strict` refuses."""
        on_replicas = [check for machine in self.survivals for check, _ in machine.checks]
        return (
            any(check.doubted for check in (*self.checks, *on_replicas))
            or "warning" in map(status_of, self.verdicts)
            or any(finding.refused for finding in self.findings)
            or any(diagnostic.counted for diagnostic in self.diagnostics)
        )
