"""Describes one way in which a new program does not fit the data of an older one.

`comparison.py` finds the differences between two schemas. A node that starts counts the rows that
each affects, and `soma migrate` reports them.
"""

from collections.abc import Callable
from dataclasses import field
from enum import Enum, auto

from ..base.lazy_dataclass import Frozen
from ..storage.rows import Key
from ..values import Value
from .source_edits import (
    Advice,
    ConvertWorkflow,
    MigrationStep,
    SourceEdit,
    edits_in,
    format_advice,
)

RowTest = Callable[[Key, Value], bool]


class Impact(Enum):
    """What a change of the program means for the data that is already stored."""

    ORPHANED_DATA = auto()
    """The program would ignore stored data, such as a removed slot, field, state or job."""
    MISREAD_DATA = auto()
    """A stored value does not have the type or the meaning that the program expects."""
    UNSUPPORTED_VALUE = auto()
    """The program lacks a stored variant, or streamed files. It cannot skip those like a field."""
    RENAMED_RECORD = auto()
    """A stored record has the name of another record type."""
    CHANGED_DEFAULT = auto()
    """The rows that lack a field would be read with another default."""
    NEW_CONSTRAINT = auto()
    """A value keeps its type, but may violate a constraint. In a slot, validation finds those."""
    WIDER_TYPE = auto()
    """All stored rows fit, but the old program would misread those that the new one writes."""
    REUSED_IDS = auto()
    """Another counter would hand out the stored ids again."""
    NEW_INITIAL_STATE = auto()
    """The entities that have made no transition would be in another state."""
    UNFINISHED_MIGRATION = auto()
    """The program lacks a migration that has converted only some rows."""
    SHORTER_TTL = auto()
    """Stored rows would expire earlier."""
    UNREPLICATED_FILES = auto()
    """Rows would be replicated without their streamed files, which only PostgreSQL prevents."""
    VERSIONED_FILES = auto()
    """A row with a streamed file could not change, because a previous value cannot hold one."""
    COMPATIBLE = auto()
    """Stored runs or jobs continue in the new program. Any `advice` is only a warning."""


class Difference(Frozen):
    """A change of the program, its impact on the stored `table`, and what the user can do."""

    table: str
    impact: Impact
    text: str
    """The description for the user."""
    fix: SourceEdit | None = None
    """The edit that probably removes the difference, which is proposed first."""
    advice: Advice = ""
    """What to do instead of that edit, or without one."""
    affects: RowTest | None = field(default=None, compare=False)
    """Tests whether a stored row is affected. Without it, every row is."""
    is_legacy: bool = False
    """Whether only earlier releases or editions of Soma could store an affected row."""
    ttl: int | None = None
    """For `SHORTER_TTL`, the new limit in milliseconds. The rows that outlive it are affected."""
    stops_runs: bool = False
    """Whether the rows are workflow runs that could not continue."""
    subject: str = ""
    """The field, variant or state that has changed, if there is one."""
    table_suffix: str = ""
    """If the rows are in an auxiliary table, what its name adds to `table`."""
    can_wait: bool = True
    """Whether a deploy can reject the affected writes until it is complete.

    It cannot if they follow from a login or a call that has already happened.
    """
    is_converted: bool = False
    """Whether the rows are runs or their jobs, which fit only if a migration can convert them."""

    @property
    def migration(self) -> MigrationStep | None:
        """The step of a migration that the `advice` proposes, if there is one."""
        return next((x for x in edits_in(self.advice) if isinstance(x, MigrationStep)), None)

    @property
    def has_generated_migration(self) -> bool:
        """Whether `soma migrate --write` writes that step.

        It converts no runs, and it does not see rows that were stored against their declared type.
        """
        return not (self.is_legacy or isinstance(self.migration, ConvertWorkflow | None))

    @property
    def remedies(self) -> Advice:
        """The `fix` and then the `advice`."""
        if self.fix is None:
            return self.advice
        return "write ", self.fix, ", or " if self.advice else "", self.advice

    @property
    def hint(self) -> str:
        """The `remedies` as they are printed."""
        return format_advice(self.remedies)
