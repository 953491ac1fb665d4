"""What `soma migrate` reports about a deploy. No I/O.

Each finding has a weight. "breaks" leaves stored data orphaned or misread: `core.schema` decides
that. "stop" is safe as long as old and new nodes never run together. "adds" allows a rolling
deploy.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from somart.core.schema.comparison import is_validated_later
from somart.core.schema.difference import Difference, Impact
from somart.core.schema.file_changes import MISPLACES_FILES
from somart.core.schema.model import Schema
from somart.core.schema.scale_changes import STOP
from somart.core.schema.source_edits import Rename, edits_in, format_advice
lazy from somart.core.txn.program import ProgramSpec

from .drafts import Draft, draft_of

Weight = Literal["breaks", "stop", "adds"]
Caveat = Literal["depends on data", "no old form", "not ready", "review", "sign in again"]
"""How a finding qualifies the report's conclusion.

* "depends on data": it may prevent the start although the sources are compatible.
* "no old form": a migration's way back may not cover every value.
* "not ready": stopping all nodes does not settle it.
* "review": it is a warning.
* "sign in again": existing sessions and tokens become invalid.
"""

DEPENDS_ON_DATA = "only a dry run can tell"
NOT_READY = "new nodes will not be ready"
REVIEW = "check this before the deploy"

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

    `draft` is the edit that settles it, and `rows` the number of rows that it affects,
    if data was examined. It `suggests_renaming` if its hint has a `was` for anything but a slot.
    """

    weight: Weight
    text: str
    hint: str = ""
    draft: Draft | None = None
    rows: int | None = None
    caveat: Caveat | None = None
    suggests_renaming: bool = False

    def as_json(self) -> dict[str, object]:
        """Return the finding as `soma migrate --json` prints it."""
        return {
            "weight": self.weight,
            "text": self.text,
            "hint": self.hint,
            "draft": self.draft.source if self.draft else "",
            "rows": self.rows,
        }

    @property
    def is_warning(self) -> bool:
        """Whether the user has to decide if it matters."""
        return self.caveat == "review"


def warning(text: str, advice: str) -> MigrationFinding:
    """Return a finding that the user has to review."""
    return MigrationFinding("adds", text, f"{REVIEW}; {advice}", caveat="review")


NOTHING_COMPARED = warning(
    "nothing was compared, because both versions are the same",
    "pass the deployed revision as OLD, or commit the schema file of `soma migrate --write`",
)


def finding_of(
    old: Schema, new: Schema, change: Difference, rows: int | None = None
) -> MigrationFinding:
    """Return a difference of schemas as a finding."""
    if change.impact == Impact.COMPATIBLE:
        hint = f"{REVIEW}; {format_advice(change.advice)}" if change.advice else ""
        return MigrationFinding(
            "adds", change.text, hint, rows=rows, caveat="review" if hint else None
        )
    if change.impact == Impact.WIDER_TYPE:
        return MigrationFinding("stop", f"{change.text}, which old nodes cannot read", STOP)
    if rows is None and is_validated_later(old, change):
        return MigrationFinding("adds", change.text, VALIDATED, caveat="depends on data")
    draft = draft_of(old, new, change)
    if (change.is_legacy or change.impact in MISPLACES_FILES) and rows is None:
        hint = f"{DEPENDS_ON_DATA} whether there are any; if so, {change.hint}"
        return MigrationFinding("adds", change.text, hint, draft, caveat="depends on data")
    renames = any(isinstance(x, Rename) and x.kind != "slot" for x in edits_in(change.remedies))
    return MigrationFinding(
        "breaks", change.text, change.hint, draft, rows, suggests_renaming=renames
    )


def version_finding(message: str) -> MigrationFinding:
    """Return the message of a `WrongVersion` as a finding."""
    text, _, hint = message.partition(". ")
    return MigrationFinding("breaks", text, hint[:1].lower() + hint[1:])
