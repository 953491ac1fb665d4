"""One way in which a program does not fit stored data."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from ..storage.rows import Key
from ..values import Value

RowTest = Callable[[Key, Value], bool]

CONTINUES = "continues"
"""In place of a harm: runs go on from another version's position. Any `advice` is a warning."""


@dataclass(frozen=True)
class Difference:
    """A way in which a program would lose or misread the rows of a stored table.

    `line` is the source line that settles it, and `advice` the way out if there is no such line.
    `affects` tests a stored row; without it, every row is affected. `is_legacy` marks a difference
    that concerns only rows which earlier versions of Soma or older editions could store.
    With a `lifetime`, it affects the rows that would expire earlier. If it `stops_runs`, the
    rows are runs of a workflow that would not go on.

    `subject` names the field, variant or state concerned, if there is one. `suffix` names
    the table beside `table` that has the rows. Unless it `can_wait`, rejecting the affected writes
    during a deploy would not help, because they follow from a login or a call that has happened.
    If it `is_converted`, the rows are runs or their jobs, and fit only if a conversion succeeds.
    """

    table: str
    harm: str
    text: str
    line: str = ""
    advice: str = ""
    affects: RowTest | None = field(default=None, compare=False)
    is_legacy: bool = False
    lifetime: int | None = None
    stops_runs: bool = False
    subject: str = ""
    suffix: str = ""
    can_wait: bool = True
    is_converted: bool = False

    @property
    def remedy(self) -> str:
        """What to do about it."""
        return ", or ".join(filter(None, [self.line and f"write `{self.line}`", self.advice]))
