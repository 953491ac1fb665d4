"""What all kinds of constraint have in common, so that one validation serves them all."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

from ..errors import SomaError
from ..storage.interface import TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.prefetch import batching
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT
from ..values import Lambda, Value
from ..values.slot_keys import unescaped


class Source(NamedTuple):
    """A table of a slot or, without one, of a state machine."""

    name: str
    table: TableHandle
    slot: Slot | None = None

    def value(self, entry: TableEntry) -> Value:
        """Return a stored row as the program sees it."""
        return entry.value if self.slot is None else self.slot.read(entry.value)

    def key(self, stored: Key) -> Value:
        """Return a stored key as the program sees it, or as a String if it has another type."""
        if self.table.log:
            return stored
        try:
            return unescaped(stored) if self.slot is None else self.slot.visible_key(stored)
        except SomaError:
            return stored


class Check(Protocol):
    """A test of each row of some `sources`, in the current transaction.

    A problem completes the sentence "it …", and is empty if there is none.
    """

    sources: Sequence[Source]

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        """Return the problem of a row."""

    async def overall_problem(self) -> str:
        """Return a problem that no single row has."""
        return ""


@dataclass(eq=False)
class Constraint:
    """Checks that are validated together. `digest` changes whenever their result may.

    An `enforced` constraint is checked by each commit. One `is_suspect` while stored rows may
    violate it. If its checks are the assumptions of the proof of a rule, it `proves` the rule with
    that title. It is validated only after the constraints that it `needs`.
    """

    title: str
    digest: str
    checks: Sequence[Check]
    tables: Sequence[TableHandle]
    enforced: bool = True
    proves: str = ""
    needs: Sequence[Constraint] = ()
    is_suspect: bool = False

    @property
    def must_wait(self) -> bool:
        """Whether old violations of what it `needs` may still lead to new ones of its own."""
        return any(needed.is_suspect for needed in self.needs)


class Undecidable(Exception):
    """A check cannot be evaluated on stored data. The argument says why."""


@contextmanager
def sharing_aggregates() -> Iterator[None]:
    """Have one condition compute each aggregate once, during a block that writes nothing."""
    transaction = CURRENT.get()
    transaction.aggregates = {}
    try:
        yield
    finally:
        transaction.aggregates = None


async def for_all(function: Callable[[Any], Awaitable[Any]], items: Sequence[Any]) -> list[Any]:
    """Return the results of a function without effects, whose reads share round trips."""
    if len(items) == 1:  # most checks have one row, for which a batch would cost as much again
        return [await function(items[0])]
    return await batching.apply(Lambda("", function, batched=True), items)
