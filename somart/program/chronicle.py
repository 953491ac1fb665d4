"""The history of an entity: when it came into each state, by which handler, for whom, and where.

It is stored in the same commit as the state (`backlog.py` says how), and replicated with it. It is
one text, a line for each transition: that is the cheapest to append to, to store and to send. The
newest lines are kept, and all of them go some time after the last one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from itertools import pairwise
from typing import TYPE_CHECKING, Any, NamedTuple

from ..memory.properties import SlotRules
from ..memory.table import Entry, Moved, Table
from ..printable import printable
from .backlog import BACKLOG, Backlog
from .causes import BY_HAND, Cause
from .transaction import Transaction

if TYPE_CHECKING:
    from ..engines.base import Engine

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

_NOBODY = Cause("", "")


class Step(NamedTuple):
    """A transition: when (ms since the epoch), to which state, by which handler, for whom, and on
    which node of a cluster. What is not known is empty."""

    at: int
    state: str
    handler: str = ""
    by: str = ""
    node: str = ""


class Chronicle:
    """The histories of the entities of one machine, whose states lie in `states`."""

    def __init__(
        self, engine: Engine, states: Table, cell: str, settings: Mapping[str, Any]
    ) -> None:
        self._states = states
        self._cell = cell
        self._keep = min(int(settings.get("keep", KEEP)), _MOST)
        self._life = int(settings.get("days", DAYS) * _DAY_MS)
        self._day = self._night = self._end = 0
        """When a day begins and ends, and when the row of a step of it goes: the same for all."""
        rules = SlotRules(persistent=states.durable, ttl=DAYS * _DAY_MS)  # each row has its own end
        self.table = engine.table(states.name + HISTORY, rules)
        if not states.agreed:  # the log of strong memory knows single rows
            pages = engine.table(states.name + BACKLOG, SlotRules(persistent=states.durable))
            states.beside = Backlog(states, self.table, pages, engine.clock, self._rebuilt)

    def entry(self, transaction: Transaction, instance: str, state: str, now: int) -> Entry:
        """The entry of an entity that comes into a state, to be written now. Its history goes along
        with it, or is written here.

        A history changes only together with the state, and the transaction has read that: what is
        read here needs no watching.
        """
        if self._keep < 1:
            return Entry(state, now)
        if not self._day <= now < self._night:
            self._begin_day(now)
        cause = transaction.cause or _NOBODY
        told = _told(self._cell, cause.cell, cause.handler, cause.by)
        step = f"{now}\t{state}\t{told}\t{transaction.app.node}\n"
        pending = transaction.writes.get(self._states)
        if pending is None or instance not in pending.data:
            find = self._states.entry  # an attribute, no method: it is called sooner by this way
            last = find(instance)
            if last.__class__ is Moved and last.lines:  # it has moved here since the start
                past, lines = last.past or self._written(instance), last.lines
                if past and lines == self._keep:
                    return Moved(state, now, past.partition("\n")[2] + step, self._end, lines, step)
                if past:
                    return Moved(state, now, past + step, self._end, lines + 1, step)
        return self._after(transaction, instance, state, now, step)

    def _after(
        self, transaction: Transaction, instance: str, state: str, now: int, step: str
    ) -> Entry:
        """The same for any history, wherever it is."""
        beside, news = self._states.beside, step
        pending = transaction.writes.get(self._states)
        own = None if pending is None else pending.data.get(instance)
        if own.__class__ is Moved:
            past, news = own.past, own.news and own.news + step
        elif beside is None:
            row = transaction.read(self.table, instance)
            past = self._newest(step if row is None else row.value + step)[0]
            transaction.write(self.table, instance, Entry(past, now, self._end))
            return Entry(state, now)
        else:
            beside.ready()
            row = beside.entry(instance)
            past, news = ("", "") if row is None else (row.value, step)
        past, lines = self._newest(past + step)
        return Moved(state, now, past, self._end, lines, news)

    def _written(self, instance: str) -> str:
        row = self.table.entry(instance)
        return "" if row is None else row.value

    def _newest(self, past: str) -> tuple[str, int]:
        """The lines that are kept, and their number."""
        lines = past.count("\n")
        if lines <= self._keep or self._keep < 1:
            return past, lines
        return past.split("\n", lines - self._keep)[-1], self._keep

    def _begin_day(self, now: int) -> None:
        self._night = _night_of(now)
        self._day, self._end = self._night - _DAY_MS, self._night + self._life

    def _rebuilt(self, lines: str) -> Moved:
        """The history of these lines, as the last of its steps has left it."""
        past, count = self._newest(lines)
        found = steps(past[past.rfind("\n", 0, -1) + 1 :])
        last = found[-1] if found else Step(0, "")
        return Moved(last.state, last.at, past, _night_of(last.at) + self._life, count)

    def of(self, instance: str, now: int) -> list[Step]:
        """The steps that are known of an entity, the oldest first."""
        holder = self._states.beside or self.table
        holder.ready()
        entry = holder.entry(instance)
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


def _night_of(at: int) -> int:
    return (at // _DAY_MS + 1) * _DAY_MS


@lru_cache(maxsize=1_024)
def _told(home: str, cell: str, handler: str, by: str) -> str:
    """Handler and caller, as the history of an entity of a cell names them."""
    return f"{handler if cell in (home, '') else f'{cell}.{handler}'}\t{_word(by)}"


def _word(text: str) -> str:
    return (text if text.isascii() and text.isprintable() else printable(text))[:_WORD]
