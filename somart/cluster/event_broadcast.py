"""Broadcasts a node's events to the SSE and WebSocket clients of the other nodes.

An event is sent once to each connected node when its transaction is durable. Clients of a
partitioned node miss it, and are told of the gap before the sender's next event. Events of strong
transactions are part of the Raft entry instead: each node delivers them when it applies the entry,
even if the node that ran the handler has died.
"""

from ..core.protocols.wire.messages import Signal
from ..core.txn.event_hub import FORMAT_2, Event, EventHub
from ..core.values import json_codec
from .raft.proposal import Emitted
from .replication.core import ClusterCore


class ClusterEventFeed:
    """Forwards events between the event hubs of nodes. It subscribes to the local `hub`."""

    def __init__(self, core: ClusterCore, hub: EventHub, origin: str, boot: int) -> None:
        self._core = core
        self._hub = hub
        self._origin = origin
        self._number = boot << 24
        """The number of the last event sent. Each run starts above those of the run before."""
        self._seen: dict[str, int] = {}
        """Per origin, the number of the last event received."""
        hub.attach(self, carries=True)

    def offer(self, event: Event) -> bool:
        """Send a local event to all connected nodes."""
        context = self._core.context
        self._number += 1
        if context.linked:
            name, content, published = event.wire_form
            args = json_codec.to_json(content)
            signal = Signal(self._origin, self._number, name, args, published)
            for peer in sorted(context.linked):
                context.send(peer, signal)
            context.wake()
        return True

    def close(self) -> None:
        """Do nothing, because the bus owns the links."""

    def applied(self, emitted: tuple[Emitted, ...], own: bool) -> None:
        """Deliver the events of an applied Raft entry. `own` is true if this node proposed it."""
        events = [
            Event.of(name, args, published)
            for name, text, published in emitted
            if _is_content(args := json_codec.from_json(text))
        ]
        if own:
            self._hub.deliver(events, agreed=True)
        else:
            self._hub.show(events)

    def receive(self, signal: Signal) -> None:
        """Deliver another node's event to local clients, without forwarding it."""
        if signal.number <= self._seen.get(signal.origin, 0):
            return  # a duplicate
        if signal.number > self._seen.get(signal.origin, signal.number) + 1:
            self._hub.report_gap()
        self._seen[signal.origin] = signal.number
        args = json_codec.from_json(signal.args)
        if _is_content(args):
            self._hub.show([Event.of(signal.name, args, signal.published)])


def _is_content(value: object) -> bool:
    """Return whether decoded JSON has one of the forms of an event's content."""
    if isinstance(value, dict):
        return value.keys() - {FORMAT_2} == {"args", "rows"}
    return isinstance(value, list)
