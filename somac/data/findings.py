"""What `soma migrate` reports about a deploy. No I/O.

Each finding has a weight. "breaks" leaves stored data orphaned or misread: `core.schema` decides
that. "stop" is safe as long as old and new nodes never run together. "adds" allows a rolling
deploy.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from somart.core.schema.comparison import is_validated_later
from somart.core.schema.difference import CONTINUES, Difference
from somart.core.schema.file_changes import MISPLACES_FILES
from somart.core.schema.model import Schema
from somart.core.schema.scale_changes import STOP
from somart.core.schema.type_changes import WIDENS

from .drafts import draft_of

if TYPE_CHECKING:
    from somart.core.txn.program import ProgramSpec

Weight = Literal["breaks", "stop", "adds"]

DEPENDS_ON_DATA = "only a dry run can tell"
"""Begins the hint of a finding that may prevent the start although the sources are compatible."""
NO_OLD_FORM = "a write that has no exact old form"
"""Begins the hint of a migration whose way back may not cover every value."""
NOT_READY = "new nodes will not be ready"
"""Begins the text of a finding that stopping all nodes does not settle."""
REVIEW = "check this before the deploy"
"""Begins the hint of a finding that is a warning."""

VALIDATED = f"{DEPENDS_ON_DATA} whether stored rows violate it; old nodes do not enforce it"

KEPT = "a rollback leaves this data unused"


@dataclass(frozen=True)
class Versions:
    """A deploy of the program `spec`, whose schema is `new`, over the schema `old`.

    The `deployed` program is unknown if `old` comes from stored data. A dry run then examines the
    rows themselves. If it `is_rollback`, `spec` has run on the data before.
    """

    old: Schema
    new: Schema
    spec: ProgramSpec
    deployed: ProgramSpec | None = None
    is_rollback: bool = False


@dataclass(frozen=True, slots=True)
class MigrationFinding:
    """One difference, with its severity, description and an optional hint.

    `draft` is the source text that settles it, and `rows` the number of rows that it affects,
    if data was examined.
    """

    weight: Weight
    text: str
    hint: str = ""
    draft: str = ""
    rows: int | None = None

    @property
    def is_warning(self) -> bool:
        """Whether the user has to decide if it matters."""
        return self.hint.startswith(REVIEW)


def warning(text: str, advice: str) -> MigrationFinding:
    """Return a finding that the user has to review."""
    return MigrationFinding("adds", text, f"{REVIEW}; {advice}")


NOTHING_COMPARED = warning(
    "nothing was compared, because both versions are the same",
    "pass the deployed revision as OLD, or commit the schema file of `soma migrate --write`",
)


def finding_of(
    old: Schema, new: Schema, change: Difference, rows: int | None = None
) -> MigrationFinding:
    """Return a difference of schemas as a finding."""
    if change.harm == CONTINUES:
        hint = change.advice and f"{REVIEW}; {change.advice}"
        return MigrationFinding("adds", change.text, hint, rows=rows)
    if change.harm == WIDENS:
        return MigrationFinding("stop", f"{change.text}, which old nodes cannot read", STOP)
    if rows is None and is_validated_later(old, change):
        return MigrationFinding("adds", change.text, VALIDATED)
    draft = draft_of(old, new, change)
    if (change.is_legacy or change.harm in MISPLACES_FILES) and rows is None:
        hint = f"{DEPENDS_ON_DATA} whether there are any; if so, {change.remedy}"
        return MigrationFinding("adds", change.text, hint, draft)
    return MigrationFinding("breaks", change.text, change.remedy, draft, rows)


def version_finding(message: str) -> MigrationFinding:
    """Return the message of a `WrongVersion` as a finding."""
    text, _, hint = message.partition(". ")
    return MigrationFinding("breaks", text, hint[:1].lower() + hint[1:])
