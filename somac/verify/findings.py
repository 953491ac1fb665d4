"""What a person is told of a program: one sentence each, with its place and how it comes about."""

from __future__ import annotations

from collections.abc import Sequence

from ..frontend.lazy_dataclass import Frozen
from ..frontend.source import Span


class Finding(Frozen):
    """What was demanded, or that can go wrong. Texts are plain, without marks or colours.

    `status` is "pass", "warning" or "fail". `demand` is what the user wrote, in words; it is empty
    where nobody asked. What is no pass gets a number on the page, its `sentence`, and the line at
    `place`; a pass that was demanded is listed with its demand and its `extent`: how far was
    looked, where that is not everywhere. `steps` say how it comes about, and `calls` are those of
    handlers that lead there, as one types them into the shell.
    A warning that is no doubt about this program is not `counted`: `--strict` lets it pass.
    `stuck` names a machine and the state in which data keep its entities, if it is about that.
    """

    status: str
    sentence: str
    demand: str = ""
    place: Span | None = None
    steps: tuple[str, ...] = ()
    calls: tuple[str, ...] = ()
    counted: bool = True
    extent: str = ""
    stuck: tuple[str, str] | None = None

    @property
    def refused(self) -> bool:
        """Whether `--strict` refuses a program for it."""
        return self.status == "fail" or (self.status == "warning" and self.counted)


def finding_lines(findings: Sequence[Finding], marks: dict[str, str]) -> list[str]:
    """Findings in the report for programs: all of each, one below the other."""
    lines = ["", "  Rules:"] if findings else []
    for found in findings:
        lines.append(f"  {marks[found.status]} {found.demand or found.sentence}")
        lines[-1] += f" — {found.sentence}" if found.demand else ""
        lines += [f"    call: {call}" for call in found.calls]
        lines += [f"    {step}" for step in found.steps]
    return lines
