"""Histories on their way into their rows (decision 031).

A row for each transition would cost a busy node a fifth of its calls. So a group of commits stores
its steps as one row, a *page*, and the rows of the entities are written later: one for all steps
that an entity has made meanwhile. Until then its history is here, in memory, and the next process
reads it from the pages. A node with little to do, or one that is closed, writes rows at once.

A page is JSON: the entities whose rows are written together with it, so that earlier pages say
nothing new of them; then pairs of an entity and its new lines. An empty line before these says that
they are its whole history.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from .. import limits
from ..memory.table import Applied, Entry, Key, Moved, Table, Written

BACKLOG = ".#backlog"
"""Ends the names of tables of pages."""

_WHOLE = "\n"


class _Group(NamedTuple):
    """What is being stored: steps on a page; rows, and those of them that had waited here; the
    first page and the next one, as they were before."""

    paged: list[tuple[Key, Moved]]
    rows: dict[Key, Moved]
    waited: dict[Key, Moved]
    pages: tuple[int, int]


class Backlog:
    """See above, and `memory.table.Beside`. `rebuilt` makes a history of lines that were read."""

    def __init__(
        self,
        states: Table,
        rows: Table,
        pages: Table,
        clock: Callable[[], int],
        rebuilt: Callable[[str], Moved],
    ) -> None:
        self._states = states
        self.rows = rows
        self.pages = pages
        self._clock = clock
        self._rebuilt = rebuilt
        self._read = False
        self._young: dict[Key, Moved] = {}
        """Entities that are on pages from `_cut` on, each with its last entry that is stored."""
        self._old: dict[Key, Moved] = {}
        """The same for earlier pages, which go when these entities have got their rows."""
        self._first = self._cut = self._next = 0
        self._steps = self._began = 0
        """How many steps the young pages have, and when the first of them was made."""
        self._group: _Group | None = None
        pages.looked_through = True
        pages.observer = self._changed

    # --- reading ---------------------------------------------------------------------------------

    @property
    def waits(self) -> bool:
        """See `Beside.waits`."""
        return self._first < self._next

    def entry(self, key: Key) -> Entry | None:
        """See `Beside.entry`."""
        found = self._states.entry(key)
        if not (isinstance(found, Moved) and found.past):
            found = self._young.get(key) or self._old.get(key)
        return _row(found) if isinstance(found, Moved) else self.rows.entry(key)

    def unwritten(self, applied: Iterable[Applied]) -> dict[Key, Entry]:
        """See `Beside.unwritten`."""
        self.ready()
        newest = {**self._old, **self._young, **dict(self._moves(applied))}
        return {key: _row(moved) for key, moved in newest.items()}

    def ready(self) -> None:
        """See `Beside.ready`."""
        self.rows.ready()
        if self._read:
            return
        self._states.ready()
        self.pages.ready()
        pages = sorted((int(key), entry.value) for key, entry in self.pages.scan())
        self._young, self._old = {}, dict(self._replayed(text for _, text in pages))
        self._first = pages[0][0] if pages else 0
        self._cut = self._next = pages[-1][0] + 1 if pages else 0
        self._steps, self._read = 0, True

    def _replayed(self, pages: Iterable[str]) -> Iterator[tuple[Key, Moved]]:
        news: dict[Key, list[str]] = {}
        for page in pages:
            with suppress(ValueError, TypeError):  # as with a line that nobody can read
                written, steps = json.loads(page)
                for key in written:
                    news.pop(key, None)
                for key, lines in steps:
                    if lines[:1] == _WHOLE or key not in news:
                        news[key] = []
                    news[key].append(lines)
        for key, parts in news.items():
            row = None if parts[0][:1] == _WHOLE else self.rows.entry(key)
            lines = "".join(parts).removeprefix(_WHOLE)
            yield key, self._rebuilt(lines if row is None else row.value + lines)

    def _changed(self, _table: Table, key: Key | None) -> None:
        if key is None:  # the data are opened anew
            self._read, self._first = False, self._next

    # --- writing ---------------------------------------------------------------------------------

    def writes(self, applied: Iterable[Applied], last: bool) -> list[Written]:
        """See `Beside.writes`."""
        moves = self._moves(applied)
        if not (moves or self.waits):
            return []
        paged = [] if last or len(moves) < limits.BACKLOG_LEAST else moves
        direct = {} if paged else dict(moves)
        if last or (not self._old and self._is_due()):
            self._old.update(self._young)
            self._young, self._cut, self._steps = {}, self._next, 0
        most = limits.BACKLOG_PACE * len(moves) + limits.BACKLOG_FEW
        waited = self._take(len(self._old) if last else most, direct)
        rows = {**waited, **direct}
        self._group = _Group(paged, rows, waited, (self._first, self._next))
        table = self.rows
        found: list[Written] = [
            (table, key, Entry(one.past, one.written, one.ends)) for key, one in rows.items()
        ]
        return found + self._turn_pages(paged, list(waited), last)

    def _moves(self, applied: Iterable[Applied]) -> list[tuple[Key, Moved]]:
        states = self._states
        return [
            (key, entry)
            for changes in applied
            for table, key, _, entry in changes
            if table is states and entry.__class__ is Moved
        ]

    def _is_due(self) -> bool:
        """Whether the young pages have become too many for memory and for a start, or too old."""
        most = limits.BACKLOG_ENTITIES if self.rows.resident else limits.BACKLOG_ENTITIES_ON_DISK
        return self._next > self._cut and (
            self._steps >= limits.BACKLOG_STEPS
            or len(self._young) >= most
            or not 0 <= self._clock() - self._began < limits.BACKLOG_MS
        )

    def _take(self, most: int, others: Iterable[Key]) -> dict[Key, Moved]:
        """Takes so many of the old entities out, and some others if they are here."""
        old, young = self._old, self._young
        taken = dict([old.popitem() for _ in range(min(most, len(old)))])
        for key in others:
            if (found := old.pop(key, None) or young.get(key)) is not None:
                taken[key] = found
        for key in young.keys() & taken.keys():
            taken[key] = young.pop(key)
        return taken

    def _turn_pages(
        self, paged: list[tuple[Key, Moved]], written: list[Key], last: bool
    ) -> list[Written]:
        """Deletes pages that nobody needs, the oldest first, and adds one if there is news."""
        end = self._first if self._old else self._cut if self._young or paged else self._next
        if not last:
            end = min(end, self._first + limits.BACKLOG_FEW)
        found: list[Written] = [(self.pages, str(n), None) for n in range(self._first, end)]
        self._first, self._cut = end, max(end, self._cut)
        if paged or (written and self.waits):
            from msgspec.json import encode

            steps = [(key, moved.news or _WHOLE + moved.past) for key, moved in paged]
            found.append((self.pages, str(self._next), Entry(encode((written, steps)).decode())))
            if self._next == self._cut:
                self._began = self._clock()
            self._next += 1
            self._steps += len(paged) + limits.BACKLOG_LEAST  # a page takes room itself
        return found

    def settled(self, stored: bool) -> None:
        """See `Beside.settled`."""
        group, self._group = self._group, None
        if group is None:
            return
        if stored:
            self._young.update(group.paged)
            for moved in group.rows.values():
                moved.past = moved.news = ""  # its row has it now, and may go to disk
        else:
            self._old.update(group.waited)
            self._first, self._next = group.pages
            self._cut = min(self._cut, self._next)


def _row(moved: Moved) -> Entry:
    return Entry(moved.past, moved.written, moved.ends)
