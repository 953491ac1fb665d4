"""Rows as transactions and backends exchange them. A row is never mutated once it is committed."""

from collections.abc import Iterable, Sequence
from typing import Any, Protocol

from ..context.call_context import CallContext

Key = Any  # str, or int for logs

Move = tuple[str, str, int, CallContext, str]
"""A transition that is not yet encoded: entity, state, time, call context and node."""


class TableEntry:
    """A stored value. `expires` and `written` are in milliseconds, or 0 if the slot has no times.

    `revision` is the commit that wrote it, or 1 if it was loaded. Revision 0 denotes an absent key.
    """

    __slots__ = ("expires", "revision", "value", "written")

    def __init__(self, value: Any, written: int = 0, expires: int = 0, revision: int = 1) -> None:
        self.value = value
        self.written = written
        self.expires = expires
        self.revision = revision


class RowHeader(TableEntry):
    """A stored row whose value has not been read, and which therefore has no `value` attribute."""

    __slots__ = ()

    def __init__(self, written: int, expires: int, revision: int) -> None:
        self.written = written
        self.expires = expires
        self.revision = revision


class HeaderKey(tuple[Any, Key]):
    """A table and a key in a list of rows to fetch, for which a `RowHeader` is enough."""

    __slots__ = ()


def distinct_rows[Row: tuple[Any, Key]](rows: Iterable[Row]) -> list[Row]:
    """Return each table and key once. It is a `HeaderKey` only if all its repeats are."""
    distinct: dict[Row, Row] = {}
    for row in rows:
        if type(row) is not HeaderKey or row not in distinct:
            distinct[row] = row
    return list(distinct.values())


class IncrementEntry(TableEntry):
    """An Int after an increment. Concurrent increments on other nodes are summed, not overwritten.

    `amount` is what the transaction added, and `default` the starting value of an absent key.
    `base` is the `KeyState` reported by other nodes, or None if they were not queried.
    """

    __slots__ = ("amount", "base", "default")

    def __init__(self, value: int, amount: int, default: int, base: Any = None) -> None:
        super().__init__(value)
        self.amount = amount
        self.default = default
        self.base = base


class TransitionEntry(TableEntry):
    """An entity's state, with the transitions that its commit adds to the history.

    The backend stores them atomically with the state.
    """

    __slots__ = ("transitions",)

    def __init__(self, value: Any, written: int, transitions: Sequence[Move]) -> None:
        self.value = value
        self.written = written
        self.expires = 0
        self.revision = 1
        self.transitions = transitions


Item = tuple[Key, TableEntry]


class Event(Protocol):
    """A signal or published event, which is delivered if its transaction commits."""

    @property
    def wire_form(self) -> tuple[str, Any, bool]: ...


def is_reserved_key(key: Key) -> bool:
    """Return whether a key is reserved, and so hidden from `keys`, `values` and `len`."""
    return key.__class__ is str and key[:2] == "__"


def slot_of(table: str) -> str:
    """Return the user-visible name of the slot that a table such as `Cell.slot#log` belongs to."""
    return table.partition("#")[0].rstrip(".") or table
