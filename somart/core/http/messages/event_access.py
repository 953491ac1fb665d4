"""Which events a listener may receive (design/serving.md).

A handler that can return `sse(…)` offers those channels under its guards. The offers that name a
channel most precisely decide who gets it, so a broader stream or a WebSocket cannot bypass them.
"""

import math
from collections.abc import Awaitable, Callable, Mapping
from functools import cache, lru_cache
from typing import NamedTuple

from ...model.program_spec import Exposure, HandlerInfo
from ...txn.event_hub import Channels, Event

AccessCheck = Callable[[int | None], Awaitable[bool]]
"""Returns whether a listener passes a handler's guards, as of the event with a number."""
EventFilter = Callable[[Event], Awaitable[bool]]
EventScreen = Callable[[Event], Awaitable[Event | None]]
"""Returns what a listener receives for an event: the event, `GAP` in its place, or nothing."""

_CACHED_NAMES = 64
"""All listeners of a node see the same event at about the same time."""


class EventOffer(NamedTuple):
    """A channel that a handler can stream.

    `parts` is the literal text around the name's interpolations, and is empty for all channels.
    `is_personal` means that the handler's code also decides who gets it, besides its guards.
    """

    cell: str
    handler: str
    parts: tuple[str, ...]
    is_personal: bool

    @property
    def precision(self) -> float:
        """How much of the name is known."""
        if len(self.parts) < 2:
            return math.inf if self.parts else -1
        return sum(map(len, self.parts))

    def matches(self, name: str) -> bool:
        """Return whether the offer can have this name."""
        if len(self.parts) < 2:
            return self.parts in ((), (name,))
        first, *middle, last = self.parts
        rest = name.removeprefix(first)
        for part in filter(None, middle):
            _, found, rest = rest.partition(part)
            if not found:
                return False
        return name.startswith(first) and rest.endswith(last)


class EventAccess:
    """The offers of one program."""

    def __init__(self, exposure: Exposure, handlers: Mapping[tuple[str, str], HandlerInfo]) -> None:
        self._offers = [EventOffer(*fields) for fields in exposure.offers]
        self._handlers = handlers
        self._deciding = lru_cache(_CACHED_NAMES)(self._most_precise)

    def _most_precise(self, name: str) -> list[EventOffer]:
        matching = [offer for offer in self._offers if offer.matches(name)]
        best = max((offer.precision for offer in matching), default=0)
        return [offer for offer in matching if offer.precision == best]

    def filter_for(
        self,
        chooser: tuple[str, str] | None,
        chosen: Channels,
        check_of: Callable[[HandlerInfo], AccessCheck],
    ) -> EventFilter:
        """Return a listener's filter. `chooser` is the handler that chose its channels, if any."""
        own = [offer for offer in self._offers if offer[:2] == chooser]
        access = self._handlers[chooser].access if chooser and own else None
        # A stream for a role, such as an audit log, may include the events of single users.
        is_privileged = access is not None and bool(access.roles)
        checks = cache(lambda cell, handler: check_of(self._handlers[cell, handler]))

        async def passes(offer: EventOffer, event: Event) -> bool:
            is_shared = is_privileged or not offer.is_personal
            return is_shared and await checks(offer.cell, offer.handler)(event.number)

        async def admits_on(channel: str, event: Event) -> bool:
            deciding = self._deciding(channel)
            if not deciding or any(offer in own for offer in deciding):
                return True
            if any(one.is_personal and one.parts and one.matches(channel) for one in own):
                return True  # the handler has examined this caller, and chosen the name for it
            passed = [await passes(offer, event) for offer in deciding]
            # It is unknown which of several computed names the channel really has.
            return all(passed) if len(deciding[0].parts) > 1 else any(passed)

        async def admits(event: Event) -> bool:
            for channel in event.channels_among(chosen):
                if await admits_on(channel, event):
                    return True
            return False

        return admits
