"""Events of one node reach the clients of the others, once, and go no further."""

from types import SimpleNamespace
from typing import Any

import trio

from somart.cluster.event_broadcast import ClusterEventFeed
from somart.core.protocols.wire.messages import Signal
from somart.core.txn.event_hub import Event, EventHub


class Broadcaster:
    def __init__(self, name: str, boot: int = 1) -> None:
        self.sent: list[tuple[str, Signal]] = []
        self.context = context = SimpleNamespace(
            linked={"b": True, "c": True},
            send=lambda to, signal: self.sent.append((to, signal)),
            wake=lambda: None,
        )
        core: Any = SimpleNamespace(context=context)
        self.hub = EventHub()
        self.feed = ClusterEventFeed(core, self.hub, name, boot)


def test_an_event_goes_to_every_linked_node_with_its_arguments() -> None:
    one, other = Broadcaster("a~1"), Broadcaster("b~1")

    async def run() -> None:
        with other.hub.subscribe() as feed:
            one.hub.deliver([Event("sold", ("T1", 5)), Event("shown", (None,), published=True)])
            assert [to for to, _ in one.sent] == ["b", "c", "b", "c"]
            for _, signal in one.sent:  # each twice: duplicates are ignored
                other.feed.receive(signal)
            assert await feed.receive() == Event("sold", ("T1", 5), number=1)
            assert await feed.receive() == Event("shown", (None,), published=True, number=2)
            other.hub.close()
            assert [event async for event in feed] == []

    trio.run(run)
    assert other.sent == []


def test_an_event_keeps_its_channels_on_another_node() -> None:
    one, other = Broadcaster("a~1"), Broadcaster("b~1")
    channels = frozenset(["home:ann", "public"])

    async def run() -> None:
        with other.hub.subscribe(channels) as feed, other.hub.subscribe(["update"]) as by_name:
            one.hub.deliver([Event("update", (1,), to=channels)])
            other.feed.receive(one.sent[0][1])
            other.hub.close()
            assert [event async for event in feed] == [Event("update", (1,), number=1, to=channels)]
            assert [event async for event in by_name] == []

    trio.run(run)


def test_event_numbers_continue_after_a_restart() -> None:
    before, after, other = (
        Broadcaster("a~1", boot=1),
        Broadcaster("a~1", boot=2),
        Broadcaster("b~1"),
    )
    before.hub.deliver([Event("x", ())])
    after.hub.deliver([Event("y", ())])

    async def run() -> None:
        with other.hub.subscribe() as feed:
            for node in (before, after):
                other.feed.receive(node.sent[0][1])
            assert [(await feed.receive()).name, (await feed.receive()).name] == ["x", "y"]

    trio.run(run)


def test_events_lost_in_a_partition_are_reported_as_a_gap() -> None:
    one, other = Broadcaster("a~1"), Broadcaster("b~1")
    for name in ("x", "lost", "y", "z"):
        one.context.linked = {} if name == "lost" else {"b": True}
        one.hub.deliver([Event(name, ())])

    async def run() -> None:
        with other.hub.subscribe(gaps=True) as feed:
            for _, signal in one.sent:
                other.feed.receive(signal)
            feed.close()
            assert [event.name async for event in feed] == ["x", "gap", "y", "z"]

    trio.run(run)
