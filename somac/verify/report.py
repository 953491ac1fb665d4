"""What the verifier found, as data. `somac.verify.output` turns it into text, and
`somac.verify.data` into JSON."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING

from ..frontend.diagnostics import Diagnostic
from ..frontend.frozen import Frozen
from ..frontend.source import Span
from .findings import Finding
from .moves import Move

if TYPE_CHECKING:
    from .properties import Demand
    from .stories import Story  # it imports the runtime, which most reports do without


class Step(Frozen):
    """One edge of a trace: who takes it, and where that is written (None: nobody does). `moves`
    are the calls of `transition` in the takers, under their names."""

    source: str
    target: str
    takers: tuple[str, ...] = ()
    place: Span | None = None
    moves: tuple[tuple[str, Move], ...] = ()

    @property
    def told(self) -> str:
        """The step in words: who takes it, and where."""
        who = ", ".join(f"`{name}`" for name in self.takers) or "no handler"
        return f"{self.source} → {self.target}: {who}{self.where}"

    @property
    def where(self) -> str:
        """The place in brackets, behind a space; empty without one."""
        if self.place is None or not self.place.source.path:
            return ""
        return f" ({self.place.source.path}:{self.place.line})"


class About(Frozen):
    """What a line is about, for whoever says it in other words (`telling`): a kind that lines of
    one sort share, what they name, and the place in the source. An `aside` is said of any program
    that is built that way, and no doubt about this one."""

    kind: str
    names: tuple[str, ...] = ()
    place: Span | None = None
    aside: bool = False


class Check(Frozen):
    """One structural line: status is "pass", "warning" or "fail"; `trace` has its elements."""

    status: str
    message: str
    trace: tuple[str, ...] = ()
    about: About | None = field(default=None, compare=False)

    @property
    def doubted(self) -> bool:
        """Whether the line is a doubt about this program."""
        return self.status == "warning" and not (self.about is not None and self.about.aside)


def passed(message: str, about: About | None = None) -> Check:
    return Check("pass", message, (), about)


def warned(message: str, about: About | None = None) -> Check:
    return Check("warning", message, (), about)


def failed(message: str, *trace: str, about: About | None = None) -> Check:
    return Check("fail", message, trace, about)


def aside(message: str, kind: str = "", *names: str) -> Check:
    """A warning that is no doubt about this program."""
    return warned(message, About(kind, names, aside=True))


class Block(Frozen):
    """The lines on one machine, scale section, interior or protocol."""

    name: str
    states: tuple[str, ...] = ()
    initial: str = ""
    terminal: tuple[str, ...] = ()
    checks: tuple[Check, ...] = ()


class Verdict(Frozen):
    """One temporal property of one machine. A failed one has a counter-example, and a property
    that some path shows to hold has a witness. A `doubtful` one was not refuted, and is no proof
    either: its message says what could break it. `demand` is what the user wrote, if it was one."""

    property: str
    passed: bool
    message: str
    counter_example: tuple[str, ...] = ()
    witness: tuple[str, ...] = ()
    steps: tuple[Step, ...] = ()
    loop: int | None = None  # where among the steps a lasso begins again
    doubtful: bool = False
    demand: Demand | None = field(default=None, compare=False)

    def on(self, demand: Demand | None, doubt: str = "") -> Verdict:
        """The same as the answer to a demand; with a `doubt` it says that, and is no proof."""
        message, doubtful = doubt or self.message, bool(doubt) or self.doubtful
        shown = self.counter_example, self.witness, self.steps, self.loop
        return Verdict(self.property, self.passed, message, *shown, doubtful, demand)


def status_of(verdict: Verdict) -> str:
    """The status of a verdict, in the words of `Check`."""
    if not verdict.passed:
        return "fail"
    return "warning" if verdict.doubtful else "pass"


class Temporal(Frozen):
    """The properties of one machine, in the order of the manifest's keys. `drawn` says why it was
    judged as it is drawn, and not on the steps of handlers; it is empty where these are known."""

    machine: str
    verdicts: tuple[Verdict, ...]
    drawn: str = ""


class Survival(Frozen):
    """The lines on one machine on its replicas, or on the cluster itself. Each comes with the lines
    of a space-time diagram, if something goes wrong; on replicas it is told in `stories`, too.
    `headline` is the line that people must not miss, if there is one."""

    machine: str
    title: str
    checks: tuple[tuple[Check, tuple[str, ...]], ...]
    stories: tuple[Story, ...] = ()
    of_cluster: bool = False
    headline: str = ""


class Report(Frozen):
    """All that was found about some programs. `diagnostics` are about the manifest and about places
    in the source; an error among them means that nothing was verified. `notes` are what else there
    is to know of the cells. `findings` are about data: rules, and calls that fail."""

    blocks: tuple[Block, ...] = ()
    temporal: tuple[Temporal, ...] = ()
    survivals: tuple[Survival, ...] = ()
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
    def checks(self) -> list[Check]:
        return [check for block in self.blocks for check in block.checks]

    @property
    def verdicts(self) -> list[Verdict]:
        return [verdict for machine in self.temporal for verdict in machine.verdicts]

    @property
    def passed(self) -> bool:
        """Whether nothing failed; warnings do not count."""
        found = [check.status for check in self.checks]
        found += [finding.status for finding in self.findings]
        return "fail" not in found and all(verdict.passed for verdict in self.verdicts)

    @property
    def warned(self) -> bool:
        """Whether something about this program is in doubt: what `--strict` refuses."""
        on_replicas = [check for machine in self.survivals for check, _ in machine.checks]
        return (
            any(check.doubted for check in (*self.checks, *on_replicas))
            or "warning" in map(status_of, self.verdicts)
            or any(finding.refused for finding in self.findings)
            or any(diagnostic.counted for diagnostic in self.diagnostics)
        )
