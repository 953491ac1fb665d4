"""The findings shown to the user: one sentence each, with a location and a counterexample."""

from collections.abc import Sequence
from typing import Final, Literal

from somart.core.base.lazy_dataclass import Frozen

from ....frontend.source import Span

Status = Literal["pass", "warning", "fail"]
VerdictKind = Literal["proved", "checked", "unchecked", "enforced", "inconclusive", "violated"]
PropertyKind = Literal["rule", "policy", "possible", "together", "at_most_one", "once"]
Scope = Literal["", "for the state graph", "if clients call", "for all routes"]

PROVED: Final = "proved"
CHECKED: Final = "checked"
"""The verdict on a rule without a proof or a counterexample, which a node checks at commit."""
UNCHECKED: Final = "unchecked"
"""The same if no node checks it."""
VIOLATED: Final = "violated"
INCONCLUSIVE: Final = "inconclusive"
"""The verdict on an open property of a state machine, and on any that could not be explored."""
ENFORCED: Final = "enforced"
"""The verdict on a policy or a foreign key, on whose rejections any code may rely."""
UNPROVED = "unproved"
"""The key of the mark for a rule that passes without a proof."""
CONTINUE = "continue"
"""The label of the remark with a command that goes on where the budget has ended."""
SHORT_SEARCHES = "searches for counterexamples were short; `--thorough` runs the long ones"
TIMED_OUT = "a limit on CPU time cut the search short, so it may have missed violations"
"""A report with this advice depends on the machine, and is not cached."""


class Finding(Frozen):
    """The result for a declared property, or a possible problem. All strings are plain text.

    `status` is "pass", "warning" or "fail". `prop` describes the user's property, and is empty
    for a built-in check. A finding that did not pass is numbered in the summary and shown with its
    `sentence` and the source line at `location`. A property that passed is listed with its
    `extent`, which says how far a search went. `steps` explain the counterexample, and
    `calls` are the shell commands that reproduce it.

    A warning that casts no doubt on this program is not `counted`, so `--strict` accepts it. If
    data blocks an entity, `stuck` names the machine and the state.

    A property has a `verdict`, and `remarks` with a label each, such as a "hint". Its status is
    "fail" if it is violated or lacks a required proof. A data property also has its `kind`, such as
    "rule", and the place where it is `declared`.

    A policy is never proved itself. It has the statement about its slot that is `proved`, if any,
    and the routes that it is `bypassed_by`.
    """

    status: Status
    sentence: str
    prop: str = ""
    location: Span | None = None
    steps: tuple[str, ...] = ()
    calls: tuple[str, ...] = ()
    counted: bool = True
    extent: str = ""
    stuck: tuple[str, str] | None = None
    kind: Literal[PropertyKind, ""] = ""
    declared: Span | None = None
    verdict: Literal[VerdictKind, ""] = ""
    remarks: tuple[tuple[str, str], ...] = ()
    facts: str = ""  # what its proof assumes about stored data, for a node to validate
    scope: Scope = ""  # what qualifies the verdict
    call_outcome: str = ""  # how a failing call ends; the summary shows one call for each
    consistency: str | None = None  # the weakest level of the replicated cells that it reads
    shows_steps: bool = False  # whether they are short enough for the summary
    is_requested: bool = False  # whether `--rule` names it, so that the summary explains it
    proved: str = ""
    bypassed_by: tuple[str, ...] = ()
    writers: tuple[str, ...] = ()  # the public handlers that can influence a searched rule
    idle_writers: tuple[str, ...] = ()  # those of them that the search has never got to commit

    @property
    def fails_strict(self) -> bool:
        """Whether `--strict` rejects the program because of this finding."""
        return self.status == "fail" or (self.status == "warning" and self.counted)


def finding_lines(findings: Sequence[Finding], marks: dict[str, str]) -> list[str]:
    """Return the "Rules" section of the detailed report, with each finding in full."""
    lines = ["", "  Rules:"] if findings else []
    for found in findings:
        is_unproved = found.status == "pass" and found.verdict in (CHECKED, UNCHECKED)
        mark = UNPROVED if is_unproved else found.status
        lines.append(f"  {marks[mark]} {found.prop or found.sentence}")
        lines[-1] += f" — {found.sentence}" if found.prop else ""
        remarks = list(found.remarks)
        if found.verdict and found.status == "pass":
            lines[-1] += f" ({found.verdict})"
        elif found.verdict:  # scripts compare the lines of the other marks
            remarks.insert(0, ("verdict", found.verdict))
        lines += [f"    call: {call}" for call in found.calls]
        lines += [f"    {step}" for step in found.steps]
        lines += [f"    {label}: {text}" for label, text in remarks]
    return lines
