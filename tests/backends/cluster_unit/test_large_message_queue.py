"""Large messages are sent in chunks. Heartbeats overtake them; other messages stay in order."""

from functools import partial

import pytest
import trio
from trio.testing import memory_stream_pair

from somart.core.bus.channel import Channel
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.frames import FrameReader, FrameWriter
from somart.core.protocols.wire.handshake import NONCE_BYTES, Handshake, Hello
from somart.core.protocols.wire.large_message_queue import (
    CHUNK_BYTES,
    LargeMessageQueue,
)
from somart.core.protocols.wire.messages import Alive, Message, Signal
from somart.core.protocols.wire.raft_messages import Append, Entry, Heartbeat
from somart.core.protocols.wire.transport_security import BusSecurity

KEY = b"k" * 32
LARGE = Append(3, "a~1", 7, 2, 6, 0, (Entry(8, 3, "data", bytes(range(256)) * 12_288),))
AFTER = Signal("a", 1, "tick", "[1]")
BEAT = Heartbeat(3, "a~1", 6, 0)


def handshakes() -> tuple[Handshake, Handshake]:
    """Both ends, which have come to trust each other."""
    ends = [
        Handshake(Hello("node", name), dials, KEY, name.encode() * NONCE_BYTES, lambda _: None)
        for name, dials in (("a", True), ("b", False))
    ]
    said, turn = ends[0].start(), 1
    while said is not None:
        said, turn = ends[turn].receive(said), 1 - turn
    return ends[0], ends[1]


def talk(sent: list[Message], config: ClusterConfig) -> tuple[list[Message], str]:
    """Post the messages at once. Return those that arrive, and why the link closed."""
    found: list[Message] = []

    async def run() -> str:
        streams = memory_stream_pair()
        protection = BusSecurity(secret=KEY)
        channels = [
            Channel(stream, FrameReader(100), shaken, protection, config, dials)
            for stream, shaken, dials in zip(streams, handshakes(), (True, False), strict=True)
        ]

        async def receive(batch: list[tuple[Message, int]]) -> None:
            found.extend(message for message, _ in batch)
            if len(found) == len(sent):
                channels[1].finish()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(channels[1].run, receive)
            nursery.start_soon(partial(channels[0].run, receive))
            await trio.testing.wait_all_tasks_blocked()
            for message in sent:
                channels[0].send(message)
            await channels[0].ended.wait()
            await channels[1].ended.wait()
        return channels[0].reason or ""

    return found, trio.run(run)


def test_only_heartbeats_overtake_a_large_message() -> None:
    sent = [LARGE, AFTER, BEAT, Alive(1, "a", [])]
    found, reason = talk(sent, config=ClusterConfig())
    assert (found, reason) == ([BEAT, Alive(1, "a", []), LARGE, AFTER], "")


def test_one_message_may_exceed_the_queue_limit() -> None:
    config = ClusterConfig(queue_bytes=1024 * 1024, frame_bytes=CHUNK_BYTES * 2)
    assert talk([LARGE, AFTER, BEAT], config=config)[1] == ""
    found, reason = talk([LARGE, LARGE, AFTER], config=config)
    assert found == []
    assert reason.startswith("peer reads too slowly: 2 frames (314")


def test_a_queued_message_is_sent_chunk_by_chunk() -> None:
    writer = FrameWriter(2 * CHUNK_BYTES, KEY)
    held = LargeMessageQueue(writer)
    size = held.add(writer.body(LARGE))
    held.add(writer.body(AFTER))
    reader, found, frames = FrameReader(100), [], 0
    reader.begin(2 * CHUNK_BYTES, KEY)
    while held.bodies:
        reader.feed(held.next_frame())
        found += reader.messages()
        frames += 1
    assert [message for message, _ in found] == [LARGE, AFTER]
    assert frames == size // CHUNK_BYTES + 2
    with pytest.raises(ValueError, match="cannot be sent"):
        held.add(bytes(256 * 1024 * 1024 + 1))
