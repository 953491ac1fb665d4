"""The history of an entity: when it came into each state, by which handler, for whom, and where.

A row beside that of the machine, written in the same commit and replicated with it. It is one text,
a line for each transition: that is the cheapest to append to, to store and to send. The newest
lines are kept, and the row goes some time after the last one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from itertools import pairwise
from typing import Any, NamedTuple

from .causes import BY_HAND
from .memory.properties import SlotRules
from .memory.table import Entry, Moved, Table
from .printable import printable
from .transaction import Transaction

HISTORY = ".#history"
"""Ends the names of tables that say how entities came to their states."""

KEEP, DAYS = 12, 90
"""What `[history]` in soma.toml says unless it is there: transitions for each entity, and days
after the last one."""

_MOST = 1_000
"""Each transition writes all lines of its entity."""

_DAY_MS = 86_400_000
_WORD = 100
"""Characters of a name in a line: users and addresses come from outside."""


class Step(NamedTuple):
    """A transition: when (ms since the epoch), to which state, by which handler, for whom, and on
    which node of a cluster. What is not known is empty."""

    at: int
    state: str
    handler: str = ""
    by: str = ""
    node: str = ""


class Full(Entry):
    """A history that has as many lines as are kept, so that nobody has to count them."""

    __slots__ = ()


class Chronicle:
    """The histories of the entities of one machine."""

    def __init__(self, table: Table, cell: str, settings: Mapping[str, Any]) -> None:
        self.table = table
        self._cell = cell
        self._keep = min(int(settings.get("keep", KEEP)), _MOST)
        self._life = int(settings.get("days", DAYS) * _DAY_MS)
        self._day, self._end = -_DAY_MS, 0
        """When a day began, and when the row of a step of that day goes: the same for all."""

    def entry(
        self, transaction: Transaction, states: Table, instance: str, state: str, now: int
    ) -> Entry:
        """The entry for `states` of an entity that comes into a state, to be written now. Its
        history goes along with it, or is written here.

        A history changes only together with the state, and the transaction has read that: what is
        read here needs no watching.
        """
        if self._keep < 1:
            return Entry(state, now)
        table = self.table
        if states.beside is None:
            before = transaction.read(table, instance)
            transaction.write(table, instance, self._after(before, transaction, state, now))
            return Entry(state, now)
        pending = transaction.writes.get(states)
        own = None if pending is None else pending.data.get(instance)
        if own.__class__ is Moved:
            before = own.along
        else:
            table.ready()
            find = table.entry  # an attribute, no method: it is called sooner by this way
            before = find(instance)
        return Moved(state, now, self._after(before, transaction, state, now))

    def _after(self, entry: Entry | None, transaction: Transaction, state: str, now: int) -> Entry:
        """A history with one step more."""
        cause = transaction.cause
        told = "\t" if cause is None else _told(self._cell, cause.cell, cause.handler, cause.by)
        if not 0 <= now - self._day < _DAY_MS:
            self._day = now // _DAY_MS * _DAY_MS
            self._end = self._day + self._life + _DAY_MS
        step = f"{now}\t{state}\t{told}\t{transaction.app.node}\n"
        if entry.__class__ is Full:  # which most are where much happens
            lines: str = entry.value
            return Full(lines[lines.index("\n") + 1 :] + step, now, self._end)
        lines = step if entry is None else entry.value + step
        over = lines.count("\n") - self._keep
        if over < 0:
            return Entry(lines, now, self._end)
        return Full("".join(lines.splitlines(keepends=True)[over:]), now, self._end)

    def of(self, instance: str, now: int) -> list[Step]:
        """The steps that are known of an entity, the oldest first."""
        self.table.ready()
        entry = self.table.entry(instance)
        return [] if entry is None or 0 < entry.expires <= now else steps(entry.value)

    def by_hand(self, instance: str, at: int) -> bool:
        """Whether a person has moved an entity at that time."""
        return any(step.at == at and step.handler == BY_HAND for step in self.of(instance, at))

    def stays(self, instances: Iterable[str], now: int) -> dict[str, list[int]]:
        """How long these entities have stayed in each state, in ms, unless a person helped."""
        found: dict[str, list[int]] = {}
        for instance in instances:
            for step, after in pairwise(self.of(instance, now)):
                if after.handler != BY_HAND:
                    found.setdefault(step.state, []).append(after.at - step.at)
        return found


def steps(lines: str) -> list[Step]:
    """The steps of a row. A later version may have more to say of each."""
    found = []
    for line in lines.split("\n"):
        at, *words = line.split("\t")
        if words and at.isdigit():
            found.append(Step(int(at), *words[: len(Step._fields) - 1]))
    return found


def rules_for(persistent: bool) -> SlotRules:
    """Rules of a table of histories: each row has its own end."""
    return SlotRules(persistent=persistent, ttl=DAYS * _DAY_MS)


@lru_cache(maxsize=1_024)
def _told(home: str, cell: str, handler: str, by: str) -> str:
    """Handler and caller, as the history of an entity of a cell names them."""
    return f"{handler if cell == home else f'{cell}.{handler}'}\t{_word(by)}"


def _word(text: str) -> str:
    return (text if text.isascii() and text.isprintable() else printable(text))[:_WORD]
