"""Events of one node for the SSE and WebSocket clients of all others (spec 3 §8.4, §8.6).

An event leaves when its transaction is durable, once to each node with a link. Clients of a node
that is cut off miss it, like clients that were not connected. What a transaction of strong cells
emits is part of its entry in the log: each node shows it when it applies the entry, even if the
node that ran the handler has died since.
"""

from __future__ import annotations

from ..protocols.raft.proposal import Emitted
from ..protocols.wire.messages import Signal
from ..txn.event_hub import Event, EventHub
from ..values import json_codec
from .replication.core import ClusterCore


class ClusterEventFeed:
    """Carries events between the event hubs of nodes. Attach it to the hub of its own node."""

    def __init__(self, core: ClusterCore, hub: EventHub, origin: str, boot: int) -> None:
        self._core = core
        self._hub = hub
        self._origin = origin
        self._number = boot << 24
        self._seen: dict[str, int] = {}
        hub.attach(self, carries=True)

    def offer(self, event: Event) -> bool:
        """Sends an event of this node's own to all others."""
        context = self._core.context
        if context.linked:
            self._number += 1
            args = json_codec.to_json(list(event.args))
            signal = Signal(self._origin, self._number, event.name, args, event.published)
            for peer in sorted(context.linked):
                context.send(peer, signal)
            context.wake()
        return True

    def close(self) -> None:
        """Nothing to close: the links belong to the bus."""

    def applied(self, emitted: tuple[Emitted, ...], own: bool) -> None:
        """What a transaction of the log has emitted, on this node (`own`) or another one."""
        events = [
            Event(name, tuple(args), published)
            for name, text, published in emitted
            if isinstance(args := json_codec.from_json(text), list)
        ]
        if own:
            self._hub.deliver(events, agreed=True)
        else:
            self._hub.show(events)

    def receive(self, signal: Signal) -> None:
        """Shows an event of another node to this node's clients. It is not passed on to other
        nodes."""
        if signal.number <= self._seen.get(signal.origin, 0):
            return
        self._seen[signal.origin] = signal.number
        args = json_codec.from_json(signal.args)
        if isinstance(args, list):
            self._hub.show([Event(signal.name, tuple(args), signal.published)])
