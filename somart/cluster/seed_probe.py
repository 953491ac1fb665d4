"""Reads the status of the other seeds before a node with data of its own founds a cluster.

Such a node cannot dial them as a joining node does, because a member would admit it with its data.
"""

import json
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import trio

from ..core.bus.channel import Channel, LinkError
from ..core.bus.operator_key import dial_with_key
from ..core.protocols.wire.cluster_config import ClusterConfig
from ..core.protocols.wire.cluster_options import ClusterOptions, bus_address_for
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.messages import Message, Status
from ..core.protocols.wire.transport_security import BusSecurity, bus_security_of

_REDIAL_SECONDS = 0.2


def probe_seeds(cluster: ClusterOptions) -> dict[str, bool]:
    """Return whether each of the other seeds that reply within a handshake's time has a cluster.

    It blocks, like the other checks that precede the opening of the data directory.
    """
    with ThreadPoolExecutor(1) as thread:  # the caller's thread already runs an event loop
        return thread.submit(trio.run, _probe_all, cluster).result()


async def _probe_all(cluster: ClusterOptions) -> dict[str, bool]:
    """Query the other seeds concurrently. They may be starting at the same time as this node."""
    protection = bus_security_of(cluster)
    replies: dict[str, bool] = {}

    async def probe(seed: str) -> None:
        async def receive(batch: Sequence[tuple[Message, int]]) -> None:
            for reply, _ in batch:
                if isinstance(reply, Status):
                    replies[seed] = _has_cluster(reply)

        while seed not in replies and not any(replies.values()):
            with suppress(LinkError):
                channel = await _connect(seed, protection, cluster.config)
                await channel.run(receive)
            await trio.sleep(_REDIAL_SECONDS)

    with trio.move_on_after(cluster.config.handshake_ms / 1000):
        async with trio.open_nursery() as nursery:
            for seed in cluster.other_seeds:
                nursery.start_soon(probe, seed)
    return replies


async def _connect(seed: str, protection: BusSecurity, config: ClusterConfig) -> Channel:
    """Connect to the bus of a seed, which may be an HTTP address. Raises LinkError."""
    me = Hello("status", "first seed")
    try:
        return await dial_with_key(seed, me, protection, config, lambda _peer: None)
    except LinkError as error:
        if not error.speaks_http or (bus := bus_address_for(seed)) is None:
            raise
    return await dial_with_key(bus, me, protection, config, lambda _peer: None)


def _has_cluster(reply: Status) -> bool:
    """Return whether a status shows a cluster. One that an early release founded has no name."""
    status = json.loads(reply.json)
    return bool(status.get("cluster")) or len(status["members"]) > 1
