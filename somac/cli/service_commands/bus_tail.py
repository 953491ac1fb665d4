"""`soma bus tail`: a live view of the messages that a node sends and receives."""

from collections.abc import Sequence
from datetime import datetime
lazy import sys

lazy import msgspec

from somart.operator_commands.bus_client import NodeEndpoint, with_bus
lazy from somart.core.base.log_escaping import printable
lazy from somart.core.bus.channel import Channel
lazy from somart.core.protocols.wire.messages import Message, Traffic

from ..base.terminal import print_stderr, print_stdout


def tail_bus(endpoint: NodeEndpoint, json: bool) -> int:
    """Print the node's bus traffic until it disconnects or the user presses Ctrl-C."""

    async def watch(channel: Channel) -> None:
        await _watch(channel, endpoint.address, json)

    return with_bus(endpoint, "tail", watch)


async def _watch(channel: Channel, address: str, json: bool) -> None:
    print_stderr(f"watching {channel.peer.id or address}")

    async def receive(batch: Sequence[tuple[Message, int]]) -> None:
        for message, _ in batch:
            if isinstance(message, Traffic):
                print_stdout(_as_json(message) if json else _as_line(message))
        _flush()

    await channel.run(receive)
    print_stderr(f"the node closed the connection{f': {channel.reason}' if channel.reason else ''}")


def _flush() -> None:
    sys.stdout.flush()


def _as_json(traffic: Traffic) -> str:
    return msgspec.json.encode(msgspec.structs.asdict(traffic)).decode()


def _as_line(traffic: Traffic) -> str:
    time = datetime.fromtimestamp(traffic.time / 1000).strftime("%H:%M:%S.%f")[:-3]
    arrow = "→" if traffic.direction == "out" else "←"
    lost = f"({traffic.lost} messages not shown)\n" if traffic.lost else ""
    size = f"{traffic.size} B"
    return lost + printable(
        f"{time} {arrow} {traffic.peer}  {traffic.name}  {size}  {traffic.summary}"
    )
