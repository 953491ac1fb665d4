"""Follows a progress stream for one client, as server-sent events (design/jobs.md)."""

import math
import re
from contextlib import AbstractContextManager

import trio

from ...base import limits
from ...errors import SomaError
from ...storage.interface import Conflict
from ...txn.event_hub import GAP, NOBODY, Event
from ...txn.outbox.progress_log import ProgressEvent
from ..messages.event_access import EventScreen
lazy from ...executor.app import App

_POSITION = re.compile(r"(\w{0,8})-([0-9]{1,18})", re.ASCII)
"""One part of an event id: a segment and a number."""
_GAP = "event: gap\ndata: {}\n\n"


class ProgressFollower:
    """Reads the events of a cell's stream after the event id `seen`, or else all stored ones."""

    def __init__(
        self, app: App, cell: str, name: str, seen: str, screen: EventScreen | None = None
    ) -> None:
        self._screen = screen
        self._clock = app.engine.clock
        self._opened_at = self._clock()
        self._unrecorded = NOBODY if app.policies and app.policies.hides_rows else ""
        """The audience of events that were stored without one."""
        assert app.progress is not None
        self._streams = app.progress
        self._stream = app.cells[cell], name
        positions = map(_POSITION.fullmatch, seen.split("."))
        self._cursor = {found[1]: int(found[2]) for found in positions if found}
        self._changed = trio.Event()
        self._ended = False

    def following(self) -> AbstractContextManager[None]:
        """Return the context in which `next` hears of new events."""
        return self._streams.following(*self._stream, self._wake)

    def end(self) -> None:
        """Make `next` return None."""
        self._ended = True
        self._wake()

    def _wake(self) -> None:
        self._changed.set()

    async def next(self, seconds: float) -> bytes | None:
        """Return the frames of the next events, or nothing after `seconds` without any."""
        with trio.move_on_after(seconds):
            while not self._ended:
                self._changed = trio.Event()
                try:
                    events = await self._streams.read(*self._stream, self._cursor)
                except SomaError, Conflict:  # the store reports its own outages
                    await trio.sleep(limits.PROGRESS_RETRY_SECONDS)
                    continue
                if not events:
                    await self._changed.wait()
                elif frames := await self._frames(events):
                    return frames
        return None if self._ended else b""

    async def _frames(self, events: list[ProgressEvent]) -> bytes:
        """Move the cursor past events, and return the frames of those that the client may see."""
        recent = max(self._opened_at, self._clock() - 1000 * limits.EVENT_LATE_SECONDS)
        verdicts: dict[tuple[str, bool], Event | None] = {}
        frames = []
        for event in events:
            frame, kind = self._advance(event), (event.rows, event.time < recent)
            if kind not in verdicts:
                verdicts[kind] = await self._screened(*kind)
                if verdicts[kind] is GAP:
                    frames.append(_GAP)
            if verdicts[kind] is not None and verdicts[kind] is not GAP:
                frames.append(frame)
        return "".join(frames).encode()

    async def _screened(self, rows: str, is_late: bool) -> Event | None:
        late_at = -math.inf if is_late else math.inf
        event = Event("progress", (), rows=rows or self._unrecorded, late_at=late_at)
        return event if self._screen is None else await self._screen(event)

    def _advance(self, event: ProgressEvent) -> str:
        """Move the cursor past an event, and return its frame."""
        self._cursor[event.segment] = event.number
        id = ".".join([f"{segment}-{number}" for segment, number in self._cursor.items()])
        return f"{_GAP if event.after_gap else ''}id: {id}\nevent: progress\ndata: {event.data}\n\n"
