"""One way in which a program does not fit stored data."""

from collections.abc import Callable
from dataclasses import field
from typing import Final, Literal

from ..base.lazy_dataclass import Frozen
from ..storage.rows import Key
from ..values import Value

RowTest = Callable[[Key, Value], bool]
Harm = Literal[
    "orphans",
    "misreads",
    "misnames",
    "widens",
    "defaults",
    "constrains",
    "lacks",
    "ids",
    "initial",
    "unfinished",
    "expires",
    "diverges",
    "versions",
    "continues",
]

CONTINUES: Final = "continues"
"""In place of a harm: runs go on from another version's position. Any `advice` is a warning."""
_MIGRATION = "migrate N {"


def has_migration(source: str) -> bool:
    """Return whether a proposed source text declares a migration."""
    return _MIGRATION in source


def is_renaming(source: str) -> bool:
    """Return whether a proposed source text declares a former name."""
    return "[was " in source


class Difference(Frozen):
    """A way in which a program would lose or misread the rows of a stored table.

    `line` is the source line that settles it, and `advice` the way out if there is no such line.
    `advised` is the source text that the advice quotes: a migration or a `was`.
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
    harm: Harm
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
    advised: str = ""

    @property
    def migration(self) -> str:
        """The draft of a migration that the advice proposes, or ""."""
        return self.advised if has_migration(self.advised) else ""

    @property
    def converts_keys(self) -> bool:
        """Whether that migration converts the keys of a slot."""
        return self.advised.startswith(f"{_MIGRATION} convert keys ")

    @property
    def has_generated_migration(self) -> bool:
        """Whether `soma migrate --write` writes that migration.

        It converts no runs, and it does not see rows that were stored against their declared type.
        """
        moves_runs = self.advised.startswith(f"{_MIGRATION} convert workflow")
        return bool(self.migration) and not (moves_runs or self.is_legacy)

    @property
    def remedy(self) -> str:
        """What to do about it."""
        return ", or ".join(filter(None, [self.line and f"write `{self.line}`", self.advice]))
