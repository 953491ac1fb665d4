"""The part of the storage interface that keeps the histories and statistics of state machines."""

from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

from .overlay import Overlay
from .readers import Reader, TableHandle
from .rows import Key, Move, TableEntry

KEEP, DAYS = 12, 90
"""The defaults for `[history]` in soma.toml: the transitions retained per entity, and the days for
which each is retained.
"""


class MachineLayout(NamedTuple):
    """A state machine's declaration. `history` is the `[history]` section of soma.toml.

    `home` is the slot table in which entities are found that have made no transition yet.
    """

    cell: str
    initial: str
    states: tuple[str, ...]
    final: frozenset[str]
    home: TableHandle | None
    history: Mapping[str, Any]


class HistoryRecord(NamedTuple):
    """A transition: its Unix time in ms, new state, handler, caller and cluster node. Unknown
    fields are empty.
    """

    at: int
    state: str
    handler: str = ""
    by: str = ""
    node: str = ""


class TypicalDuration(NamedTuple):
    """The median time in a state, and the time after which an entity is overdue (`late`), in ms."""

    median: int
    late: int


class OverdueEntities(NamedTuple):
    """The entities that have been in a state for longer than usual: their number (capped at
    `limits.LATE_COUNTED`), and the oldest ones with the Unix time (ms) at which they entered it.
    """

    number: int
    oldest: list[tuple[Key, int]]


class StateSummary(NamedTuple):
    """The entities in one state. With `at_least`, some may not have been counted."""

    number: int
    at_least: bool
    oldest: tuple[Key, int] | None
    usual: TypicalDuration | None


class Entities(Protocol):
    """The histories and statistics of one state machine.

    Statistics are hints. Those of a remote table may raise `NotFetched`.
    """

    @property
    def loading(self) -> bool:
        """Whether asking for statistics would block, because the node is still starting."""

    def entry(self, transaction: Overlay[TableHandle], move: Move) -> TableEntry:
        """Return the entry whose commit stores a transition and adds it to the history."""

    def forget(self, transaction: Overlay[TableHandle], entity: str) -> None:
        """Delete an entity's history, in the transaction that deletes its state."""

    def history(self, reader: Reader, entity: str) -> list[HistoryRecord]:
        """Return an entity's known transitions, oldest first."""

    def is_new(self, entity: str) -> bool:
        """Return whether an entity is known to exist without having made a transition."""

    def summaries(self) -> dict[str, StateSummary]:
        """Return a summary of each state. Raises SomaError."""

    def overdue(self, state: str, before: int) -> OverdueEntities:
        """Return the entities that entered `state` before the time `before`."""


def parse_history_row(row: str) -> list[HistoryRecord]:
    """Parse a history row, in which each line has a time followed by the other fields."""
    found = []
    for line in row.split("\n"):
        at, *words = line.split("\t")
        if words and at.isdigit():
            found.append(parse_record(int(at), words))
    return found


def parse_record(at: int, words: list[str]) -> HistoryRecord:
    """Build a record, ignoring any extra fields written by a later version."""
    return HistoryRecord(at, *words[: len(HistoryRecord._fields) - 1])
