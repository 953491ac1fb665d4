"""Fetches another node's error report over a separate admin connection."""

from collections.abc import Sequence

from ..core.bus.channel import LinkError
from ..core.bus.operator_key import dial_with_key
from ..core.operations.status.error_stats import TROUBLES
from ..core.protocols.wire.cluster_config import ClusterConfig
from ..core.protocols.wire.cluster_options import split_address
from ..core.protocols.wire.handshake import Hello
from ..core.protocols.wire.messages import Command, Message, Status
from ..core.protocols.wire.transport_security import BusSecurity, is_loopback


async def fetch_peer_errors(
    protection: BusSecurity, config: ClusterConfig, member: str, address: str
) -> str | None:
    """Return a member's error report, or None if it is unreachable or sends none."""
    host, _ = split_address(address) or ("", 0)
    if not (protection.authenticates or is_loopback(host)):
        return None  # an unauthenticated bus accepts only local commands

    def check_peer(peer: Hello) -> str | None:
        return None if peer.id == member else f"the peer is not node '{member}'"

    me = Hello("admin", "page")
    try:
        channel = await dial_with_key(address, me, protection, config, check_peer)
    except LinkError:
        return None
    responses: list[str] = []

    async def receive(batch: Sequence[tuple[Message, int]]) -> None:
        responses.extend(message.json for message, _ in batch if isinstance(message, Status))
        channel.finish()

    channel.send(Command(TROUBLES))
    await channel.run(receive)
    return responses[0] if responses else None
