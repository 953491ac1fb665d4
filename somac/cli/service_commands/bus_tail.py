"""`soma bus tail`: a live view of the messages that a node sends and receives."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import TYPE_CHECKING

from somart.operator_commands.bus_client import NodeEndpoint, with_bus

from ..base.terminal import print_stderr, print_stdout

if TYPE_CHECKING:
    from somart.core.bus.channel import Channel
    from somart.core.protocols.wire.messages import Traffic


def tail_bus(endpoint: NodeEndpoint, json: bool) -> int:
    """Print the node's bus traffic until it disconnects or the user presses Ctrl-C."""

    async def watch(channel: Channel) -> None:
        await _watch(channel, endpoint.address, json)

    return with_bus(endpoint, "tail", watch)


async def _watch(channel: Channel, address: str, json: bool) -> None:
    from somart.core.protocols.wire.messages import Message, Traffic

    print_stderr(f"watching {channel.peer.id or address}")

    async def receive(batch: Sequence[tuple[Message, int]]) -> None:
        for message, _ in batch:
            if isinstance(message, Traffic):
                print_stdout(_as_json(message) if json else _as_line(message))
        _flush()

    await channel.run(receive)
    print_stderr(f"the node closed the connection{f': {channel.reason}' if channel.reason else ''}")


def _flush() -> None:
    import sys

    sys.stdout.flush()


def _as_json(traffic: Traffic) -> str:
    import msgspec

    return msgspec.json.encode(msgspec.structs.asdict(traffic)).decode()


def _as_line(traffic: Traffic) -> str:
    from somart.core.base.log_escaping import printable

    time = datetime.fromtimestamp(traffic.time / 1000).strftime("%H:%M:%S.%f")[:-3]
    arrow = "→" if traffic.direction == "out" else "←"
    lost = f"({traffic.lost} messages not shown)\n" if traffic.lost else ""
    size = f"{traffic.size} B"
    return lost + printable(
        f"{time} {arrow} {traffic.peer}  {traffic.name}  {size}  {traffic.summary}"
    )
