"""An in-process Raft cluster with production components, real sockets and data directories."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

import trio

from somart import App, ProgramSpec
from somart.cluster.bootstrap import ClusterNode
from somart.core.backends.placement import strong_tables_of
from somart.core.bus.server import Bus
from somart.core.node.options import ServeOptions
from somart.core.node.single_node import NodeAddresses
from somart.core.protocols.wire.cluster_config import ClusterConfig
from somart.core.protocols.wire.cluster_options import ClusterOptions
from somart.core.protocols.wire.transport_security import BusSecurity
from tests.support.waiting import until

CONFIG = ClusterConfig(election_ms=300, dial_first_ms=5, dial_most_ms=50)
AUTOPILOT_MS = 20
START_SECONDS = 60


@dataclass
class EmbeddedNode:
    app: App
    member: ClusterNode
    address: str
    notes: list[str]

    def voters(self) -> int:
        """How many members vote, as this node knows."""
        service = self.member.engine.log.service
        return 0 if service is None else len(service.raft.configuration.voters)


async def _started(
    nursery: trio.Nursery, spec: ProgramSpec, data: Path, seeds: tuple[str, ...]
) -> EmbeddedNode:
    notes: list[str] = []
    cluster = ClusterOptions(join=seeds, config=CONFIG)
    member = ClusterNode(
        spec,
        ServeOptions(data=data, node_id=data.name, cluster=cluster),
        notes.append,
        lambda: None,
    )
    app = App(spec, member.engine)
    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    address = f"127.0.0.1:{listeners[0].socket.getsockname()[1]}"
    member.attach(NodeAddresses(address, ""), app.events)
    bus = Bus(
        member.hello(NodeAddresses(address, "")),
        config=CONFIG,
        protection=BusSecurity(None),
        clock=member.clock,
        rng=member.rng,
        log=notes.append,
        core=member.driver,
    )
    member.run_with(bus)
    nursery.start_soon(bus.run, listeners)
    nursery.start_soon(member.run)
    return EmbeddedNode(app, member, address, notes)


async def _wait(condition: Callable[[], bool]) -> None:
    with trio.fail_after(START_SECONDS):
        await until(condition)


@asynccontextmanager
async def embedded_nodes(
    spec: ProgramSpec, folder: Path, number: int
) -> AsyncIterator[list[EmbeddedNode]]:
    """Nodes that all vote. They end with the block, all at once."""
    found: list[EmbeddedNode] = []
    try:
        with patch("somart.cluster.driver.AUTOPILOT_MS", AUTOPILOT_MS):
            async with trio.open_nursery() as nursery:
                for index in range(number):
                    seeds = tuple(node.address for node in found[:1])
                    node = await _started(nursery, spec, folder / f"n{index}", seeds)
                    found.append(node)
                    await _wait(lambda node=node: not node.member.unready())
                if strong_tables_of(spec):
                    await _wait(lambda: all(node.voters() == number for node in found))
                yield found
                nursery.cancel_scope.cancel()
    finally:  # when nothing is on its way to disk any more
        for node in found:
            node.app.close()
